//! Every metric is documented, and every documented metric exists.

use super::SourceFile;
use super::production::production;
use std::collections::BTreeSet;
use std::path::Path;

/// The page that documents every metric.
const PAGE: &str = "docs/reference/metrics.md";
/// The prefix of all metric names.
const START: &str = "anabranch_";

/// Metrics that appear only in the code or only on the page.
pub fn findings(files: &[SourceFile]) -> Vec<String> {
    let code = production(files).into_iter().filter(|file| !file.path.starts_with("crates/tools/xtask"));
    // Log targets and the keys of profiles have the same prefix.
    let is_other_name = |line: &str| line.contains("_TARGET: &str") || line.contains("_KEY: &str");
    let lines = code.flat_map(|file| file.lines).filter(|line| !is_other_name(line));
    let used: BTreeSet<&str> = lines.flat_map(|line| names(line, '"')).collect();
    let page = files.iter().find(|file| file.path == Path::new(PAGE));
    let documented: BTreeSet<&str> =
        page.into_iter().flat_map(|page| page.text.lines()).flat_map(|line| names(line, '`')).collect();
    let missing = used.difference(&documented).map(|name| format!("{PAGE}: {name} is not documented"));
    let stale = documented.difference(&used).map(|name| format!("{PAGE}: {name} is not used by any crate"));
    missing.chain(stale).collect()
}

/// The metric names that are enclosed in `quote`.
fn names(line: &str, quote: char) -> impl Iterator<Item = &str> {
    let quoted = line.split(quote).skip(1).step_by(2);
    quoted.filter(|name| name.strip_prefix(START).is_some_and(|rest| !rest.is_empty() && rest.chars().all(is_name)))
}

fn is_name(letter: char) -> bool {
    letter.is_ascii_lowercase() || letter.is_ascii_digit() || letter == '_'
}

#[cfg(test)]
mod tests {
    use super::super::file;
    use super::*;

    #[test]
    fn code_and_page_must_name_the_same_metrics() {
        let code = "use anabranch_types::X;\ncounter!(\"anabranch_walog_syncs_total\");\n\"anabranch_walog=debug\"";
        let page = "| `anabranch_gone_total` | |\n| `anabranch_*` | |";
        let findings = findings(&[file("crates/engine/walog/src/metrics.rs", code), file(PAGE, page)]);
        let expected = [
            "docs/reference/metrics.md: anabranch_walog_syncs_total is not documented",
            "docs/reference/metrics.md: anabranch_gone_total is not used by any crate",
        ];
        assert_eq!(findings, expected);
    }
}
