//! How the names of two files relate.
//!
//! A name is relative to the flow's directory, or absolute. A name alone never causes a file to be skipped. It only
//! limits which files are compared by content, and which other files are read.

use regex::Regex;
use std::collections::{BTreeSet, HashMap};
use std::path::Path;
use std::sync::LazyLock;

const SEPARATORS: [char; 4] = ['.', '_', '-', ':'];
/// The length of a date without separators.
pub(crate) const DATE_LEN: usize = 8;

static DATE: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"[._-]([12][0-9]{3}-?[01][0-9]-?[0-3][0-9])").expect("valid"));
/// `app.log-20260131`, `app.log.2026-01-31_12` or `app-2026-01-31.1.log`.
static DATED: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"^(.+?)[._-][12][0-9]{3}-?[01][0-9]-?[0-3][0-9](?:[T._:-]?[0-9]+)*(\.[A-Za-z]+)?$").expect("valid")
});
/// `app-7.log` or `app.log.7`.
static COUNTED: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"^(.+?)[._-][0-9]+(\.[A-Za-z]+)?$").expect("valid"));
/// The parts of a name that change from one rotation to the next.
static COUNTER: LazyLock<Regex> = LazyLock::new(|| {
    let words = "Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec|Mon|Tue|Wed|Thu|Fri|Sat|Sun";
    Regex::new(&format!("(?:[0-9a-f]{{8,}}|[0-9]|{words})+")).expect("valid")
});

/// The directory part of a name. It is empty for the flow's directory.
pub(crate) fn directory(name: &str) -> &Path {
    Path::new(name).parent().unwrap_or(Path::new(""))
}

/// The last component of a name, without `.gz`.
pub(crate) fn plain(name: &str) -> &str {
    let name = name.rsplit_once('/').map_or(name, |(_, name)| name);
    name.strip_suffix(".gz").unwrap_or(name)
}

/// `app` of `app.log`.
pub(crate) fn stem(name: &str) -> &str {
    plain(name).split('.').find(|part| !part.is_empty()).unwrap_or(name)
}

/// Whether both names start with the same word, such as `app` of `app.log`.
pub(crate) fn is_related(original: &str, name: &str) -> bool {
    let rest = plain(name).trim_start_matches('.').strip_prefix(stem(original));
    rest.is_some_and(|rest| !rest.starts_with(char::is_alphabetic))
}

/// Whether two names differ only in their counters and in `.gz`.
pub(crate) fn is_renumbered(original: &str, name: &str) -> bool {
    let shape = |name| COUNTER.replace_all(plain(name), "#");
    directory(original) == directory(name) && shape(original) == shape(name)
}

/// The name without its date and the numbers that follow the date.
pub(crate) fn undated(name: &str) -> Option<String> {
    without(&DATED, name)
}

/// The name without a number at its end or before its extension.
pub(crate) fn uncounted(name: &str) -> Option<String> {
    without(&COUNTED, name)
}

fn without(pattern: &Regex, name: &str) -> Option<String> {
    let parts = pattern.captures(name)?;
    Some(format!("{}{}", &parts[1], parts.get(2).map_or("", |extension| extension.as_str())))
}

/// The name without a number at its end.
pub(crate) fn unnumbered(name: &str) -> Option<&str> {
    let (original, number) = name.rsplit_once(['.', '-'])?;
    (!number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit())).then_some(original)
}

/// The series of a name, and a text that orders the series from old to new. Only a date or a final `.N` is removed,
/// because other numbers can be hosts or process IDs.
pub(crate) fn series(name: &str) -> (String, &str) {
    match (DATE.captures(name).and_then(|parts| parts.get(1)), unnumbered(name)) {
        (Some(date), _) => (format!("{}{}", &name[..date.start() - 1], &name[date.end()..]), date.as_str()),
        (None, Some(original)) if name[original.len()..].starts_with('.') => (original.to_owned(), ""),
        _ => (name.to_owned(), "live"),
    }
}

/// The common start of both names, the rest of `name`, and the common end.
fn difference<'a>(original: &str, name: &'a str) -> (&'a str, &'a str, &'a str) {
    fn common(pairs: impl Iterator<Item = (char, char)>) -> usize {
        pairs.take_while(|(left, right)| left == right).map(|(left, _)| left.len_utf8()).sum()
    }
    let (prefix, rest) = name.split_at(common(original.chars().zip(name.chars())));
    let (middle, suffix) =
        rest.split_at(rest.len() - common(original[prefix.len()..].chars().rev().zip(rest.chars().rev())));
    (prefix, middle, suffix)
}

/// What a name adds to the name `app.log`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Addition {
    /// `app.log.1`, `app.log1798282300` or `app.log.gz`.
    Appended,
    /// `app.1.log` or `app-2026-01-31.log`.
    Inserted,
    /// `app-2.log` or `app.log.old`. Such a name often belongs to another log.
    Ambiguous,
}

/// `None` unless `name` is `original` with an addition. It ignores directories.
pub(crate) fn addition(original: &str, name: &str) -> Option<Addition> {
    let (prefix, middle, suffix) = difference(plain(original), plain(name));
    if prefix.len() + suffix.len() < plain(original).len() {
        return None;
    } else if middle.is_empty() {
        return name.ends_with(".gz").then_some(Addition::Appended);
    }
    let shape = COUNTER.replace_all(middle, "#");
    let counts = shape.contains('#') && shape.chars().all(|part| SEPARATORS.contains(&part) || "#TZ".contains(part));
    let separated = middle.contains(SEPARATORS);
    match (counts, suffix.is_empty()) {
        (true, true) if separated || !prefix.ends_with(|last: char| last.is_ascii_digit()) => Some(Addition::Appended),
        (true, false) if middle.len() >= DATE_LEN || (prefix.ends_with('.') && middle.ends_with('.')) => {
            Some(Addition::Inserted)
        }
        (true, false) if separated => Some(Addition::Ambiguous),
        (false, true) if middle.starts_with(SEPARATORS) => Some(Addition::Ambiguous),
        _ => None,
    }
}

/// Finds the names that a given one extends, without a pass over all of them.
#[derive(Default)]
pub(crate) struct Originals {
    indexes: HashMap<Vec<u8>, Vec<usize>>,
    lengths: BTreeSet<usize>,
}

impl Originals {
    /// `original` is a [`plain`] name.
    pub fn add(&mut self, original: &str, index: usize) {
        self.indexes.entry(original.into()).or_default().push(index);
        self.lengths.insert(original.len());
    }

    /// The indexes of the originals that become the plain form of `name` by at most one insertion.
    pub fn of(&self, name: &str) -> BTreeSet<usize> {
        let name = plain(name).as_bytes();
        let cuts =
            self.lengths.range(..=name.len()).flat_map(|length| (0..=*length).map(move |kept| (kept, length - kept)));
        let shortened = cuts.map(|(start, end)| [&name[..start], &name[name.len() - end..]].concat());
        shortened.filter_map(|original| self.indexes.get(&original)).flatten().copied().collect()
    }
}

/// The form of the names that a rotation gives to a log, learnt from one example.
#[derive(Debug, Clone)]
pub(crate) struct Form {
    prefix: String,
    /// The text between prefix and suffix, with `#` for each counter.
    shape: String,
    suffix: String,
}

impl Form {
    /// `None` if the rotation added no counter, so that it cannot keep several generations.
    pub fn of(original: &str, rotated: &str) -> Option<Self> {
        let (prefix, middle, suffix) = difference(plain(original), plain(rotated));
        let shape = COUNTER.replace_all(middle, "#").into_owned();
        shape.contains('#').then(|| Form { prefix: prefix.to_owned(), shape, suffix: suffix.to_owned() })
    }

    /// What all names of this form extend.
    pub fn common(&self) -> String {
        [&*self.prefix, &self.suffix].concat()
    }

    pub fn fits(&self, name: &str) -> bool {
        let middle = plain(name).strip_prefix(&self.prefix).and_then(|rest| rest.strip_suffix(&self.suffix));
        middle.is_some_and(|middle| COUNTER.replace_all(middle, "#") == self.shape)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn the_index_finds_exactly_the_originals_that_a_name_extends(
            all in prop::collection::vec("[aé1.]{1,3}", 0..20),
            name in "[aé1.]{1,6}(\\.gz)?",
        ) {
            let mut originals = Originals::default();
            all.iter().enumerate().for_each(|(index, original)| originals.add(original, index));
            let is_extended = |index: &usize| {
                let (prefix, _, suffix) = difference(&all[*index], plain(&name));
                prefix.len() + suffix.len() == all[*index].len()
            };
            prop_assert_eq!(originals.of(&name), (0..all.len()).filter(is_extended).collect());
        }
    }

    #[test]
    fn one_rotated_name_selects_the_other_generations_and_no_other_log() {
        for (original, example, generation, other) in [
            ("app.log", "app.2.log", "app.10.log.gz", "app.db.log"),
            ("app.log", "app.log1798282300", "app.log1798282999", "app.log.1"),
            ("web1.log", "old/web1.log.1", "old/web1.log.2", "old/web2.log.1"),
            ("app.log", "app-31-Jan-2026.log", "app-01-Feb-2026.log", "app-2.log"),
            ("current", "@4000000065b9f0a1.s", "@4000000065ba0fff.s", "lock"),
        ] {
            let form = Form::of(original, example).unwrap();
            assert!(form.fits(generation) && !form.fits(other), "{example}");
        }
        assert!(Form::of("app.log", "app.log.old").is_none());
    }

    #[test]
    fn a_number_that_extends_another_number_is_no_addition() {
        for (original, name) in [("part1.csv", "part12.csv"), ("log1", "log12"), ("a/0.log", "b/0.log")] {
            assert_eq!(addition(original, name), None, "{name}");
        }
    }

    proptest! {
        #![proptest_config(crate::seeded(300))]

        #[test]
        fn a_form_fits_its_own_example(original in "[aé1./-]{0,8}", name in "[aé12./-]{0,12}") {
            let _ = (addition(&original, &name), series(&name), is_related(&original, &name));
            prop_assert!(Form::of(&original, &name).is_none_or(|form| form.fits(&name)));
        }
    }
}
