//! The command line of `cargo xtask bench`.

use super::links::Links;
use super::loads::SUSTAINED_SECONDS;
use std::num::NonZeroU32;
use std::path::PathBuf;

/// A benchmark suite.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Suite {
    /// Two builds of Anabranch by short turns, for tuning.
    Turns,
    /// Anabranch alone, under sustained loads.
    Quick,
    /// Anabranch and its rivals, each with its best setting.
    Compare,
}

/// The options of a run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Options {
    /// Uses the binaries of the last build.
    pub as_built: bool,
    /// Runs each load once and briefly, as a smoke test.
    pub trial: bool,
    /// The server to use instead of building one.
    pub server: Option<PathBuf>,
    /// The load generator to use instead of building one.
    pub client: Option<PathBuf>,
    /// A second server, measured by turns with the first.
    pub baseline: Option<PathBuf>,
    /// The names of the rows to measure. Empty means all.
    pub only: Vec<String>,
    pub links: Links,
    /// Keeps the samples of the last run, and takes only the missing ones.
    pub resume: bool,
    repeats: Option<usize>,
    sustained_seconds: Option<NonZeroU32>,
}

impl Suite {
    /// Parses a suite's name.
    pub fn parse(word: &str) -> Result<Suite, String> {
        match word {
            "turns" => Ok(Suite::Turns),
            "quick" => Ok(Suite::Quick),
            "compare" => Ok(Suite::Compare),
            other => Err(format!("bench: {other:?} is not a suite; use turns, quick or compare")),
        }
    }

    /// The name on the command line and of the result files.
    pub fn name(self) -> &'static str {
        match self {
            Suite::Turns => "turns",
            Suite::Quick => "quick",
            Suite::Compare => "compare",
        }
    }
}

impl Options {
    /// Parses the arguments after the suite's name.
    pub fn parse(words: &[&str]) -> Result<Options, String> {
        let mut options = Options::default();
        let mut words = words.iter().copied();
        while let Some(word) = words.next() {
            let mut value = || words.next().ok_or_else(|| format!("bench: {word} needs a value"));
            let path = |text: &str| std::path::absolute(text).map_err(|error| format!("bench: {word}: {error}"));
            let positive = |text: &str| text.parse().map_err(|_| format!("bench: {word} needs a whole number above 0"));
            match word {
                "--as-built" => options.as_built = true,
                "--trial" => options.trial = true,
                "--resume" => options.resume = true,
                "--seconds" => options.sustained_seconds = Some(positive(value()?)?),
                "--server" => options.server = Some(path(value()?)?),
                "--client" => options.client = Some(path(value()?)?),
                "--baseline" => options.baseline = Some(path(value()?)?),
                "--round-trip" => options.links.round_trip_ms = Some(positive(value()?)?),
                "--megabits" => options.links.megabits = Some(positive(value()?)?),
                "--only" => options.only.extend(value()?.split(',').map(str::to_owned)),
                "--repeats" => match value()?.parse::<usize>() {
                    Ok(repeats @ 1..=100) => options.repeats = Some(repeats),
                    _ => return Err("bench: --repeats needs a number from 1 to 100".to_owned()),
                },
                other => return Err(format!("bench: {other:?} is not an option")),
            }
        }
        Ok(options)
    }

    /// Whether an option applies only to sustained loads.
    pub fn is_for_samples(&self) -> bool {
        self.resume || self.sustained_seconds.is_some()
    }

    /// How often each load is measured.
    pub fn repeats(&self) -> usize {
        self.repeats.unwrap_or(if self.trial { 1 } else { 3 })
    }

    /// The length of a sustained write.
    pub fn sustained_seconds(&self, suite: Suite) -> u32 {
        self.sustained_seconds.map_or(if suite == Suite::Quick { 10 } else { SUSTAINED_SECONDS }, NonZeroU32::get)
    }

    /// The records that a read finds in its stream.
    pub fn backlog_records(&self) -> u64 {
        if self.trial { 100_000 } else { 2_000_000 }
    }

    /// The length of a load that normally takes `seconds`.
    pub fn seconds(&self, seconds: u32) -> u32 {
        if self.trial { 1 } else { seconds }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Options, String> {
        Options::parse(&line.split_whitespace().collect::<Vec<_>>())
    }

    #[test]
    fn options_are_read_in_any_order() {
        let options = parse("--only a,b --trial --server /bin/new --repeats 5 --as-built").expect("all are known");
        assert!(options.trial && options.as_built);
        assert_eq!(options.only, ["a", "b"]);
        assert_eq!((options.repeats(), options.server), (5, Some(PathBuf::from("/bin/new"))));
        assert_eq!(Suite::parse("compare"), Ok(Suite::Compare));
    }

    #[test]
    fn a_bad_option_is_named() {
        for line in ["--fast", "--baseline", "--repeats 0", "--repeats x", "--megabits 0", "--round-trip 5ms"] {
            let name = line.split(' ').next().expect("a word");
            assert!(parse(line).expect_err(line).contains(name), "{line}");
        }
    }
}
