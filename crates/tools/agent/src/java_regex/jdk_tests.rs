//! Compares generated patterns with `java.util.regex`. `cargo xtask test --full` runs this, and
//! `ANABRANCH_SEED` selects other patterns.

use super::*;
use anabranch_runtime::{Random, SeededRandom};
use std::io::Write;
use std::process::{Command, Stdio};

const PATTERNS: u64 = 6_000;
const TEXTS_PER_PATTERN: usize = 24;

/// Each list of choices is separated by `·`.
const ATOMS: &str = r"a·a·a·b·b·b·A·1·é·É·😀· ·-·]·}·#·.·.·.·\w·\W·\d·\D·\s·\S·\h·\H·\v·\V·\R·\n·\r·\t·\.·\-·\<·\ ·\x61·\xe9·\x{1F600}·\u00e9·\uD83D\uDE00·\0141·\cJ·\e·\Qa.\E·\Q\E·\Q-\E·[ab]·[^a]·[\w-.]";
const ASSERTIONS: &str = r"^·$·$·\A·\z·\Z·\b·\B·\1·\2·\k<n>";
const MEMBERS: &str =
    r"a·b·A·é·😀·1·-·-·^·]·&·&&·&&·.· ·a-c·A-Z·+--·à-ÿ·\w·\W·\d·\s·\h·\v·\n·\]·\\·\x61-\x{62}·\Q^]\E·\p{L}·\P{Lower}";
const PROPERTIES: &str = "Lower·Upper·ASCII·Alpha·Digit·Alnum·Punct·Graph·Print·Blank·Cntrl·XDigit·Space·L·Lu·Ll·Lt·LC·LD·L1·N·Nd·\
    P·Pd·S·Sc·Z·Zl·C·Cc·M·all·IsL·IsLu·gc=Ll·IsLatin·sc=Greek·script=Han·IsAlphabetic·IsAlpha·IsAlnum·IsAssigned·IsBlank·\
    IsControl·IsDigit·IsGraph·IsHex_Digit·IsIdeographic·IsJoin_Control·IsLetter·IsLower·IsLowercase·IsPrint·IsPunct·\
    IsPunctuation·IsTitlecase·IsUppercase·IsWhite_Space·IsWord·javaAlphabetic·javaDefined·javaDigit·javaISOControl·\
    javaIdeographic·javaLetter·javaLetterOrDigit·javaLowerCase·javaSpaceChar·javaTitleCase·javaUpperCase·javaWhitespace";
const FLAGS: &str = "i·i·s·m·d·x·iu·U·iU·md·-i";
const QUANTIFIERS: &str = "?·*·+·+·{2}·{0,2}·{1,}·{1,2}·{0}";
const COMMON_TEXT: &str = "a·a·a·a·b·b·b·A·1·é· ·\n";
const RARE_TEXT: &str =
    "B·É·😀·-·.·_·]·^·&·,·#·<·$·\\·\t·\r·\r\n·\u{b}·\u{1b}·\u{1c}·\u{85}·\u{a0}·\u{2028}·ǅ·λ·中·٣·Ａ·€·«";

struct Generator(SeededRandom);

impl Generator {
    fn below(&self, bound: usize) -> usize {
        (self.0.u64() % bound as u64) as usize
    }

    fn pick(&self, choices: &'static str) -> &'static str {
        let choices: Vec<_> = choices.split('·').collect();
        choices[self.below(choices.len())]
    }

    fn some(&self, max: usize, one: impl Fn() -> String) -> String {
        (0..=self.below(max)).map(|_| one()).collect()
    }

    fn class(&self) -> String {
        let member = || if self.below(8) == 0 { self.class() } else { self.pick(MEMBERS).to_owned() };
        format!("[{}{}]", self.pick("··^"), self.some(4, member))
    }

    /// Java keeps what a look-ahead or an atomic part captured in a failed attempt, so those get no capturing groups.
    /// For a repeated group inside another repetition, it can report an earlier iteration than the last.
    fn pattern(&self, depth: usize, captures: bool, in_loop: bool) -> String {
        let term = || {
            let (is_repeated, mode) = (self.below(5) < 2, self.pick("····?·+"));
            let captures = captures && !(is_repeated && (mode == "+" || in_loop));
            let in_loop = in_loop || is_repeated;
            let group = |open: &str, captures| format!("({open}{})", self.pattern(depth - 1, captures, in_loop));
            let atom = match self.below(if depth == 0 { 14 } else { 21 }) {
                0..=8 => self.pick(ATOMS).to_owned(),
                9 => return self.pick(ASSERTIONS).to_owned(),
                10 | 11 => self.class(),
                12 => format!(r"\{}{{{}}}", self.pick("p·p·P"), self.pick(PROPERTIES)),
                13 => return format!("(?{})", self.pick(FLAGS)),
                14..=16 if captures => group(self.pick("·····?<n>"), true),
                14..=17 => group(&format!("?{}:", if self.below(2) == 0 { "" } else { self.pick(FLAGS) }), captures),
                18 => group("?>", false),
                _ => return group(self.pick("?=·?!·?<=·?<!"), false),
            };
            if is_repeated { format!("{atom}{}{mode}", self.pick(QUANTIFIERS)) } else { atom }
        };
        let first = self.some(3, term);
        if self.below(4) == 0 { format!("{first}|{}", self.some(2, term)) } else { first }
    }

    fn text(&self) -> String {
        (0..self.below(6)).map(|_| self.pick(if self.below(4) == 0 { RARE_TEXT } else { COMMON_TEXT })).collect()
    }
}

fn hex(bytes: impl AsRef<[u8]>) -> String {
    bytes.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns a line of results for each case, or `None` without JDK 17. Later versions changed the meaning of `\b`.
fn run_java(cases: &[(String, Vec<String>)]) -> Option<Vec<String>> {
    let program = concat!(env!("CARGO_MANIFEST_DIR"), "/src/java_regex/Oracle.java");
    let java = glob::glob("/usr/lib/jvm/*-17-*/bin/java").unwrap().flatten().next()?;
    let mut java = Command::new(java).arg(program).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut stdin = java.stdin.take().unwrap();
    for (pattern, texts) in cases {
        writeln!(stdin, "{} {}", hex(pattern), texts.iter().map(hex).collect::<Vec<_>>().join(" ")).unwrap();
    }
    drop(stdin);
    let output = java.wait_with_output().unwrap();
    assert!(output.status.success());
    Some(String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect())
}

/// The result in the format of Oracle.java, for the anchors' kind of match.
fn describe(regex: &JavaRegex, anchors: Anchors, text: &str) -> String {
    match anchors {
        Anchors::Both => regex.captures(text).unwrap().map_or("false".to_owned(), |groups| {
            groups
                .iter()
                .fold("true".to_owned(), |all, group| format!("{all},{}", group.map_or("null".to_owned(), hex)))
        }),
        Anchors::Start => regex.is_match(text.as_bytes()).to_string(),
        Anchors::None => regex.split(text).unwrap().iter().map(|field| hex(field) + ",").collect(),
    }
}

#[test]
#[ignore = "the full tier runs it"]
fn generated_patterns_mean_the_same_as_in_the_jdk() {
    let seed = std::env::var("ANABRANCH_SEED").map_or(1, |seed| seed.parse().unwrap());
    let generator = Generator(SeededRandom::new(seed));
    let texts = || (0..TEXTS_PER_PATTERN).map(|_| generator.text()).collect();
    let mut cases: Vec<_> = (0..PATTERNS).map(|_| (generator.pattern(2, true, false), texts())).collect();
    for (name, flags) in PROPERTIES.split('·').flat_map(|name| ["", "(?i)", "(?U)"].map(|flags| (name, flags))) {
        let characters = RARE_TEXT.split('·').map(String::from).chain(('\0'..='\x7f').map(String::from));
        cases.push((format!(r"{flags}\p{{{name}}}"), characters.collect()));
    }
    let results = run_java(&cases).expect("this test needs JDK 17 in /usr/lib/jvm");
    assert_eq!(results.len(), cases.len());
    let (mut compared, mut matches, mut differences) = (0, 0, Vec::new());
    for ((pattern, texts), results) in cases.iter().zip(&results) {
        for (column, anchors) in [Anchors::Both, Anchors::Start, Anchors::None].into_iter().enumerate() {
            let regex = match JavaRegex::new(pattern, anchors) {
                Ok(regex) if regex.warning().is_none() => regex,
                Err(reason) if reason.contains("cannot be compiled") => {
                    differences.push(format!("{pattern} is rejected without a named construct: {reason}"));
                    break;
                }
                _ => continue,
            };
            if results == "invalid" {
                differences.push(format!("{pattern} is invalid in Java"));
                break;
            }
            compared += 1;
            // Java can start a search between the two UTF-16 halves of a character.
            let is_comparable = |text: &str| anchors != Anchors::None || !text.contains('😀');
            differences.extend(texts.iter().zip(results.split(' ')).find_map(|(text, result)| {
                let (ours, java) = (describe(&regex, anchors, text), result.split(';').nth(column).unwrap());
                matches += usize::from(ours.starts_with("true"));
                (ours != java && is_comparable(text))
                    .then(|| format!("{pattern} {anchors:?} {text:?}: {ours}, not {java}"))
            }));
        }
    }
    println!("compared {compared} uses of {} patterns, with {matches} matches", cases.len());
    assert!(differences.is_empty(), "{} differences:\n{}", differences.len(), differences.join("\n"));
    assert!(compared > 2 * cases.len() && matches > compared, "too few cases were compared");
}
