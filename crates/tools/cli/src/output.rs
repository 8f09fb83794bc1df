//! Text for people and JSON for programs.

use crate::args::{Listing, ListingFormat};
use anabranch_types::Timestamp;
use indicatif::{ProgressBar, ProgressStyle};
use serde::Serialize;
use std::io::{self, Write};
use std::time::{Duration, SystemTime};

/// Whether a terminal would act on `c` instead of showing it: a control character, or one that reorders text.
fn is_unsafe(c: char) -> bool {
    (c.is_control() && c != '\t') || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Makes any bytes one line that is safe for a terminal.
pub(crate) fn escape(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                _ if !is_unsafe(c) => text.push(c),
                _ if c.is_ascii() => text.extend((c as u8).escape_ascii().map(char::from)),
                _ => text.extend(c.escape_unicode()),
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

/// Escapes the unsafe characters that JSON allows in strings.
pub(crate) fn escape_json(json: String) -> String {
    let needs_escape = |c: char| c > '~' && is_unsafe(c);
    if !json.contains(needs_escape) {
        return json;
    }
    json.chars().map(|c| if needs_escape(c) { format!("\\u{:04x}", u32::from(c)) } else { c.to_string() }).collect()
}

/// Writes a line to standard output. A closed pipe is no error.
pub(crate) fn print(text: &str) -> anyhow::Result<()> {
    match writeln!(io::stdout(), "{text}") {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(()),
    }
}

/// Writes a line to standard error, if that is possible.
pub(crate) fn note(text: &str) {
    drop(writeln!(io::stderr(), "{}", escape(text.as_bytes())));
}

/// Prints `value` in the chosen format.
pub(crate) fn list<T: Serialize>(listing: Listing, value: &T, to_text: impl Fn(&T) -> String) -> anyhow::Result<()> {
    match listing.output {
        ListingFormat::Text => print(&to_text(value)),
        ListingFormat::Json => print(&escape_json(serde_json::to_string_pretty(value)?)),
    }
}

/// Aligns escaped cells in columns.
pub(crate) fn table<const N: usize>(head: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let rows = rows.into_iter().map(|row| row.map(|cell| escape(cell.as_bytes())));
    let rows: Vec<_> = std::iter::once(head.map(str::to_owned)).chain(rows).collect();
    let widths: [usize; N] =
        std::array::from_fn(|at| rows.iter().map(|row| row[at].chars().count()).max().unwrap_or(0));
    let line = |row: &[String; N]| {
        let cells: Vec<_> = row.iter().zip(widths).map(|(cell, width)| format!("{cell:<width$}")).collect();
        cells.join("  ").trim_end().to_owned()
    };
    rows.iter().map(line).collect::<Vec<_>>().join("\n")
}

/// A table cell. An unknown value is a dash.
pub(crate) fn cell(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Rounds up to seconds, so that only a reader without unprocessed records shows `0s`.
pub(crate) fn lag(millis: Option<u64>) -> String {
    cell(millis.map(|millis| humantime::format_duration(Duration::from_secs(millis.div_ceil(1_000)))))
}

/// Aligns escaped values after their labels.
pub(crate) fn facts<const N: usize>(rows: [(&str, String); N]) -> String {
    let width = rows.iter().map(|(label, _)| label.len()).max().unwrap_or(0);
    rows.map(|(label, value)| format!("{label:<width$}  {}", escape(value.as_bytes()))).join("\n")
}

/// RFC 3339 in UTC, with milliseconds.
pub(crate) fn timestamp(time: SystemTime) -> String {
    Timestamp::from(time).to_rfc3339()
}

/// A count with its noun, such as `1 shard` or `2 shards`.
pub(crate) fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// A progress indicator on standard error. It shows only on a terminal, and disappears when it is dropped.
pub(crate) fn progress(template: &str, length: Option<u64>) -> ProgressBar {
    let style = ProgressStyle::with_template(template).expect("templates are constants");
    let bar = length.map_or_else(ProgressBar::new_spinner, ProgressBar::new).with_style(style);
    if !bar.is_hidden() {
        bar.enable_steady_tick(Duration::from_millis(100));
    }
    bar
}

/// Reads a line of standard input, and returns whether it confirms.
pub(crate) async fn read_yes() -> anyhow::Result<bool> {
    let line = tokio::task::spawn_blocking(|| io::stdin().lines().next()).await?.transpose()?;
    Ok(line.is_some_and(|line| line.trim().eq_ignore_ascii_case("yes")))
}

/// Asks on the terminal before `what` is lost.
pub(crate) async fn confirm_deletion(what: &str) -> anyhow::Result<()> {
    note(&format!("This permanently deletes {what}. Type yes to continue:"));
    anyhow::ensure!(read_yes().await?, "nothing was deleted");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_and_invalid_bytes_are_escaped() {
        let bytes = ["é\t\x1b[2J\r\n\u{9b}\u{202e}".as_bytes(), b"\xff"].concat();
        assert_eq!(escape(&bytes), "é\t\\x1b[2J\\r\\n\\u{9b}\\u{202e}\\xff");
        assert_eq!(escape_json("\"é\u{7f}\u{9b}\"\n".to_owned()), "\"é\\u007f\\u009b\"\n");
    }
}
