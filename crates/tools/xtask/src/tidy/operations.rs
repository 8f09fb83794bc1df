//! The table of operations in docs/reference/compatibility.md matches the sources.
//!
//! The operations, their protocols and the clients that call them in tests are found by searching the source text.
//! The last two columns, proof and notes, are hand-written and preserved.

use super::SourceFile;
use std::collections::BTreeMap;
use std::path::Path;

/// The page with the table.
const PAGE: &str = "docs/reference/compatibility.md";
/// The prefix of the table's header line.
const TABLE: &str = "| operation |";
const HEAD: &str = "| operation | JSON | CBOR | gRPC | called by | proof | notes |\n|---|---|---|---|---|---|---|\n";
/// The table that defines the operations.
const OPERATIONS: &str = "crates/engine/service/src/operations.rs";

/// An AWS client: the folders with its tests, and the syntax of its calls.
struct Client {
    name: &'static str,
    folders: &'static [&'static str],
    /// `{Name}`, `{name}`, `{na_me}` and `{na-me}` stand for an operation's name.
    calls: &'static [&'static str],
}

const CLIENTS: &[Client] = &[
    Client {
        name: "boto3",
        folders: &["tests/aws", "tests/clients/boto3", "examples/boto3"],
        calls: &[".{na_me}(", ".{na_me},", "paginator(\"{na_me}\")"],
    },
    Client {
        name: "CLI",
        folders: &["tests/aws", "tests/clients/cli", "examples/cli"],
        calls: &["\"{na-me}\"", "kinesis {na-me} "],
    },
    Client {
        name: "JavaScript",
        folders: &["tests/clients/javascript", "examples/javascript"],
        calls: &["{Name}Command("],
    },
    Client { name: "Java", folders: &["tests/clients/java", "examples/java"], calls: &[".{name}("] },
    Client { name: "Go", folders: &["tests/clients/go", "examples/go"], calls: &[".{Name}("] },
    Client { name: "Rust", folders: &["tests/clients/rust", "examples/rust"], calls: &[".{na_me}()"] },
];

/// The hand-written cells of an operation.
#[derive(Default)]
struct Remarks<'a> {
    proof: Vec<&'a str>,
    notes: Vec<&'a str>,
}

/// Reports a table that is missing or out of date.
pub fn findings(files: &[SourceFile]) -> Vec<String> {
    match written(files) {
        None => vec![format!("{PAGE}: the table of operations is missing")],
        Some((_, page)) if page == text(files, PAGE) => Vec::new(),
        Some(_) => vec![format!("{PAGE}: the table of operations differs from the sources: cargo xtask fix")],
    }
}

/// The page's path and its text with a regenerated table, or `None` if the page has no table.
pub fn written(files: &[SourceFile]) -> Option<(&'static Path, String)> {
    let page = text(files, PAGE);
    let start = page.find(&format!("\n{TABLE}"))? + 1;
    let end = page[start..].find("\n\n").map_or(page.len(), |length| start + length + 1);
    let remarks = remarks(&page[start..end]);
    let rows: String = operations(files).map(|operation| row(files, operation, remarks.get(operation))).collect();
    Some((Path::new(PAGE), format!("{}{HEAD}{rows}{}", &page[..start], &page[end..])))
}

fn text<'a>(files: &'a [SourceFile], path: &str) -> &'a str {
    files.iter().find(|file| file.path == Path::new(path)).map_or("", |file| &file.text)
}

/// The names of the AWS operations in table order. Their rows start with `Name [Read` or `Name [Write`, and those of
/// the operations that only the gRPC API has continue with `as`.
fn operations(files: &[SourceFile]) -> impl Iterator<Item = &str> {
    let rows = text(files, OPERATIONS).lines().filter_map(|line| line.trim().split_once(" ["));
    let rows = rows.filter(|(_, attributes)| matches!(attributes.split([',', ']']).next(), Some("Read" | "Write")));
    rows.map(|(name, _)| name).filter(|name| name.chars().all(char::is_alphanumeric))
}

/// The last two cells of each row, by operation. A row may name several operations, and cells of one are merged.
fn remarks(table: &str) -> BTreeMap<&str, Remarks<'_>> {
    let mut remarks: BTreeMap<&str, Remarks<'_>> = BTreeMap::new();
    for row in table.lines().skip(2) {
        let cells: Vec<&str> = row.trim_matches('|').split('|').map(str::trim).collect();
        let [names, .., proof, notes] = cells.as_slice() else { continue };
        for name in names.split(", ") {
            let entry = remarks.entry(name).or_default();
            for (cell, merged) in [(proof, &mut entry.proof), (notes, &mut entry.notes)] {
                if !cell.is_empty() && !merged.contains(cell) {
                    merged.push(cell);
                }
            }
        }
    }
    remarks
}

fn row(files: &[SourceFile], operation: &str, remarks: Option<&Remarks<'_>>) -> String {
    let has = |folder: &str, words: String| {
        files.iter().any(|file| file.path.starts_with(folder) && file.text.contains(&words))
    };
    let grpc = has("proto/anabranch/v1", format!("rpc {operation}("));
    let calls = |client: &&Client| {
        let spelled = client.calls.iter().map(|call| spell(call, operation));
        spelled.into_iter().any(|call| client.folders.iter().any(|folder| has(folder, call.clone())))
    };
    let callers: Vec<&str> = CLIENTS.iter().filter(calls).map(|client| client.name).collect();
    let (proof, notes) =
        remarks.map_or_else(Default::default, |cells| (cells.proof.join(", "), cells.notes.join("; ")));
    let cells = [operation, "yes", "yes", if grpc { "yes" } else { "no" }, &callers.join(", "), &proof, &notes];
    cells.iter().map(|cell| format!("| {cell}{}", if cell.is_empty() { "" } else { " " })).collect::<String>() + "|\n"
}

/// `pattern` with the name of the operation as a client spells it.
fn spell(pattern: &str, operation: &str) -> String {
    let words = |between: char| {
        let letters = operation.char_indices().flat_map(|(at, letter)| {
            let gap = (at > 0 && letter.is_ascii_uppercase()).then_some(between);
            gap.into_iter().chain([letter.to_ascii_lowercase()])
        });
        letters.collect::<String>()
    };
    let camel = operation[..1].to_ascii_lowercase() + &operation[1..];
    let pattern = pattern.replace("{Name}", operation).replace("{name}", &camel);
    pattern.replace("{na_me}", &words('_')).replace("{na-me}", &words('-'))
}

#[cfg(test)]
mod tests {
    use super::super::file;
    use super::*;

    fn files(table: &str) -> Vec<SourceFile> {
        vec![
            file(PAGE, &format!("# Page\n\n{table}\nAfter.\n")),
            file(
                OPERATIONS,
                "/// Name [Read]\n    PutRecord [Write]\n        records::put_record(request) -> ();\n\
                 UpdateStreamMode [Write]\n    RebalanceStream [Write as UpdateShardCount]\n",
            ),
            file("proto/anabranch/v1/records.proto", "  rpc PutRecord(PutRecordRequest)"),
            file("tests/aws/test_a.py", "client.put_record(x)\nclient.update_stream_mode(x)"),
            file("tests/clients/cli/life.sh", "kinesis put-records --x"),
            file("examples/go/main.go", "client.PutRecord(ctx)"),
        ]
    }

    #[test]
    fn an_old_table_is_regenerated_with_its_hand_written_cells() {
        let old = "| operation | served | proof | notes |\n|---|---|---|---|\n\
                   | PutRecord | yes | [a](b) | |\n| PutRecord, Gone | yes | [a](b) | of 1 MiB |\n";
        let files = files(old);
        assert_eq!(findings(&files).len(), 1);
        let rows = "| PutRecord | yes | yes | yes | boto3, Go | [a](b) | of 1 MiB |\n\
                    | UpdateStreamMode | yes | yes | no | boto3 | | |\n";
        let (path, page) = written(&files).unwrap();
        assert_eq!(page, format!("# Page\n\n{HEAD}{rows}\nAfter.\n"));
        let files: Vec<SourceFile> =
            files.into_iter().filter(|file| file.path != path).chain([file(PAGE, &page)]).collect();
        assert_eq!(findings(&files), Vec::<String>::new());
    }

    #[test]
    fn a_page_without_the_table_is_found() {
        assert_eq!(findings(&files("")), ["docs/reference/compatibility.md: the table of operations is missing"]);
    }

    #[test]
    fn every_client_has_its_spelling() {
        assert_eq!(
            spell("{Name} {name} {na_me} {na-me}", "ListTagsForStream"),
            "ListTagsForStream listTagsForStream list_tags_for_stream list-tags-for-stream"
        );
    }
}
