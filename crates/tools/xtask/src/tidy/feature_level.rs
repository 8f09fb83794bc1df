//! The table of releases in the manual has this version with its feature level.

use super::SourceFile;
use std::path::Path;

const SOURCE: &str = "crates/state/catalog/src/feature_level.rs";
const PAGE: &str = "docs/operations/upgrades.md";

/// The row that the table lacks.
pub fn findings(files: &[SourceFile]) -> Vec<String> {
    let text =
        |path: &str| files.iter().find(|file| file.path == Path::new(path)).map_or("", |file| file.text.as_str());
    let level = text(SOURCE).lines().find_map(|line| line.strip_prefix("pub const FEATURE_LEVEL: u16 = "));
    let Some(level) = level else { return vec![format!("{SOURCE}: no FEATURE_LEVEL")] };
    let row = format!("| {} | {} |", env!("CARGO_PKG_VERSION"), level.trim_end_matches(';'));
    if text(PAGE).contains(&row) { Vec::new() } else { vec![format!("{PAGE}: no row `{row}`")] }
}

#[cfg(test)]
mod tests {
    use super::super::file;
    use super::*;

    #[test]
    fn a_row_with_an_older_level_is_reported() {
        for (level, count) in [(22, 0), (18, 1)] {
            let page = file(PAGE, &format!("| {} | {level} |", env!("CARGO_PKG_VERSION")));
            assert_eq!(findings(&[file(SOURCE, "pub const FEATURE_LEVEL: u16 = 22;"), page]).len(), count);
        }
    }
}
