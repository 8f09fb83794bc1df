//! The table of keys in docs/reference/configuration.md matches the file that `anabranch config example` prints.
//!
//! The comment above a key is its description. Its default is the sentence `Defaults to …` of that comment, or else
//! its value in the example. A commented-out key has none, and the sentence `Required.` marks one that needs a value.

use super::SourceFile;
use std::path::Path;

const PAGE: &str = "docs/reference/configuration.md";
const EXAMPLE: &str = "crates/server/src/config/example.rs";
const HEAD: &str = "| key | default | description |\n|---|---|---|\n";

/// A key of the example.
struct Key<'a> {
    /// With its table, as in `cluster.zone`.
    name: String,
    /// `None` if the key is commented out.
    value: Option<&'a str>,
    comment: String,
}

/// Reports a table that is missing or out of date, and keys without a comment.
pub fn findings(files: &[SourceFile]) -> Vec<String> {
    let bare = keys(text(files, EXAMPLE)).into_iter().filter(|key| key.comment.is_empty());
    let mut findings: Vec<_> = bare.map(|key| format!("{EXAMPLE}: {} has no comment", key.name)).collect();
    match written(files) {
        None => findings.push(format!("{PAGE}: the table of keys is missing, or {EXAMPLE} has no key")),
        Some((_, page)) if page == text(files, PAGE) => {}
        Some(_) => findings.push(format!("{PAGE}: the table of keys differs from the example: cargo xtask fix")),
    }
    findings
}

/// The page's path and its text with a regenerated table, or `None` if the table or the example is missing.
pub fn written(files: &[SourceFile]) -> Option<(&'static Path, String)> {
    let (before, table) = text(files, PAGE).split_once(HEAD)?;
    let after: String = table.split_inclusive('\n').skip_while(|line| line.starts_with('|')).collect();
    let rows: String = keys(text(files, EXAMPLE)).iter().map(|key| row(files, key)).collect();
    (!rows.is_empty()).then(|| (Path::new(PAGE), format!("{before}{HEAD}{rows}{after}")))
}

fn text<'a>(files: &'a [SourceFile], path: &str) -> &'a str {
    files.iter().find(|file| file.path == Path::new(path)).map_or("", |file| &file.text)
}

fn keys(source: &str) -> Vec<Key<'_>> {
    let is_name = |word: &str| word.chars().all(|letter| letter.is_ascii_alphanumeric() || matches!(letter, '_' | '.'));
    let mut keys = Vec::new();
    let mut table = String::new();
    let mut comment = Vec::new();
    for line in source.lines() {
        let bare = line.strip_prefix("# ").unwrap_or(line);
        let is_commented = bare != line;
        if let Some((name, value)) = bare.split_once(" = ").filter(|(name, _)| is_name(name)) {
            // The keys with a capital letter name operations, and share one row.
            let name = if name.starts_with(char::is_uppercase) { "OPERATION" } else { name };
            let value = (!is_commented).then_some(value);
            keys.push(Key { name: format!("{table}{name}"), value, comment: comment.join(" ") });
        } else if bare.starts_with('[') && is_name(bare.trim_matches(['[', ']'])) {
            table = format!("{}.", bare.trim_matches(['[', ']']));
        } else if is_commented {
            comment.push(bare);
            continue;
        }
        comment.clear();
    }
    keys.dedup_by(|later, earlier| later.name == earlier.name);
    keys
}

fn row(files: &[SourceFile], key: &Key<'_>) -> String {
    let mut default = key.value.map_or_else(|| "none".to_owned(), |value| format!("`{value}`"));
    let mut description = Vec::new();
    for sentence in key.comment.trim_end_matches('.').split(". ") {
        if let Some(stated) = sentence.strip_prefix("Defaults to ") {
            default = if stated.contains(' ') { stated.to_owned() } else { format!("`{stated}`") };
        } else if sentence == "Required" {
            "required".clone_into(&mut default);
        } else {
            description.push(sentence.split(' ').map(|word| linked(files, word)).collect::<Vec<_>>().join(" "));
        }
    }
    format!("| `{}` | {default} | {} |\n", key.name, description.join(". "))
}

/// Turns the path of a page into a link with its title, and returns any other word as it is.
fn linked(files: &[SourceFile], word: &str) -> String {
    let title = || text(files, word).lines().next()?.strip_prefix("# ");
    let link = word.strip_prefix("docs/").and_then(|path| Some(format!("[{}](../{path})", title()?)));
    link.unwrap_or_else(|| word.to_owned())
}

#[cfg(test)]
mod tests {
    use super::super::file;
    use super::*;

    const KEYS: &str = "pub const EXAMPLE: &str = r#\"# A file.\n\n\
                        # The address. Required.\nlisten = \"a\"\n\
                        # The groups. See\n# docs/nodes.md.\ngroups = 4\n\n\
                        # A table.\n# [tls]\n# A key.\n# key = \"b\"\n# A mode. Defaults to true.\n# on = false\n\n\
                        [rates]\n# A rate. Defaults to that of AWS.\nPutRecord = 5\nGetRecords = 1\n";

    fn files(example: &str, rows: &str) -> [SourceFile; 3] {
        let page = format!("# Page\n\n{HEAD}{rows}\nAfter.\n");
        [file(PAGE, &page), file(EXAMPLE, example), file("docs/nodes.md", "# Add nodes\n")]
    }

    #[test]
    fn each_key_gets_a_row_with_its_default_and_its_comment() {
        let rows = "| `listen` | required | The address |\n\
                    | `groups` | `4` | The groups. See [Add nodes](../nodes.md) |\n\
                    | `tls.key` | none | A key |\n\
                    | `tls.on` | `true` | A mode |\n\
                    | `rates.OPERATION` | that of AWS | A rate |\n";
        let (_, page) = written(&files(KEYS, "| `gone` | none | Old |\n")).unwrap();
        assert_eq!(page, format!("# Page\n\n{HEAD}{rows}\nAfter.\n"));
        assert_eq!(findings(&files(KEYS, rows)), Vec::<String>::new());
    }

    #[test]
    fn a_stale_table_and_a_key_without_a_comment_are_found() {
        let findings = findings(&files("groups = 4\n", ""));
        assert_eq!(findings[0], format!("{EXAMPLE}: groups has no comment"));
        assert!(findings[1].ends_with("differs from the example: cargo xtask fix"), "{findings:?}");
    }

    #[test]
    fn a_moved_example_does_not_empty_the_table() {
        assert!(written(&files("", "")).is_none());
    }
}
