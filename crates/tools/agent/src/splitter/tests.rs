use super::*;
use crate::java_regex::Anchors;
use crate::seeded;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use std::sync::LazyLock;

const MAX: usize = 16;
static START: LazyLock<JavaRegex> = LazyLock::new(|| JavaRegex::new("^>", Anchors::Start).unwrap());

fn splitter(framing: Framing) -> Splitter {
    Splitter { framing, header_lines: 0, footer: None, record_bytes_max: MAX }
}

fn multi_line() -> Splitter {
    splitter(Framing::StartPattern(START.clone()))
}

fn drain(splitter: &Splitter, cursor: &mut Cursor, file: &[u8], end: End) -> Vec<Record> {
    std::iter::from_fn(|| {
        let input = &file[cursor.offset as usize..];
        splitter.next(cursor, input, end)
    })
    .collect()
}

fn texts(splitter: &Splitter, file: &str, end: End) -> Vec<String> {
    let records = drain(splitter, &mut Cursor::default(), file.as_bytes(), end);
    records.into_iter().map(|record| String::from_utf8(record.data).unwrap()).collect()
}

fn any_file() -> impl Strategy<Value = Vec<u8>> {
    let pieces = vec!["a", "bcdefgh", ">", "\n", "\n>", "\r\n", "\"", ",", "\0", "\u{feff}", "😀"];
    vec(select(pieces), 0..60).prop_map(|pieces| pieces.concat().into_bytes())
}

proptest! {
    #![proptest_config(seeded(500))]

    #[test]
    fn records_do_not_depend_on_how_the_file_grew_and_little_input_is_ever_pending(
        file in any_file(), steps in vec(1..12usize, 0..60), kind in 0..3usize, header_lines in 0..3u64,
    ) {
        let framing = [Framing::Lines, multi_line().framing, Framing::Csv(b',')][kind].clone();
        let splitter = Splitter { header_lines, ..splitter(framing) };
        let (mut cursor, mut len, mut records) = (Cursor::default(), 0, Vec::new());
        for step in steps {
            len = file.len().min(len + step);
            records.extend(drain(&splitter, &mut cursor, &file[..len], End::Open));
            prop_assert!(len - cursor.offset as usize <= 2 * MAX);
        }
        records.extend(drain(&splitter, &mut cursor, &file, End::Final));
        prop_assert_eq!(cursor.offset, file.len() as u64);
        prop_assert_eq!(records, drain(&splitter, &mut Cursor::default(), &file, End::Final));
    }

    #[test]
    fn each_group_of_lines_becomes_one_record_or_parts_of_whole_characters(
        groups in vec(vec("[xé😀]{0,20}\n", 1..4), 0..8),
    ) {
        let written: Vec<_> = groups.iter().map(|lines| format!(">{}", lines.concat())).collect();
        let (mut joined, mut was_cut) = (Vec::<String>::new(), false);
        for record in drain(&multi_line(), &mut Cursor::default(), written.concat().as_bytes(), End::Paused) {
            prop_assert!(record.data.len() <= MAX && record.is_rest == was_cut);
            let start = if record.is_rest { joined.pop().unwrap() } else { String::new() };
            joined.push(start + str::from_utf8(&record.data).unwrap());
            was_cut = record.is_cut;
        }
        prop_assert_eq!(joined, written);
    }
}

#[test]
fn a_pause_ends_a_multi_line_record_but_not_a_line() {
    assert_eq!(texts(&multi_line(), ">a\nb\n>c\nd\n", End::Open), [">a\nb\n"]);
    assert_eq!(texts(&multi_line(), ">a\nb\n>c\nd\n", End::Paused), [">a\nb\n", ">c\nd\n"]);
    assert_eq!(texts(&splitter(Framing::Lines), "a\nb", End::Paused), ["a\n"]);
    assert_eq!(texts(&splitter(Framing::Lines), "a\nb", End::Final), ["a\n", "b"]);
}

#[test]
fn a_bom_a_hole_headers_and_everything_from_the_footer_on_are_skipped() {
    let rules =
        Splitter { header_lines: 1, footer: JavaRegex::new("^END$", Anchors::Both).ok(), ..splitter(Framing::Lines) };
    assert_eq!(texts(&rules, "a header longer than the limit\na\nEND\r\nb\n", End::Final), ["a\n"]);
    assert_eq!(texts(&splitter(Framing::Lines), "\u{feff}a\n", End::Open), ["a\n"]);
    assert_eq!(texts(&splitter(Framing::Lines), &("\0".repeat(99) + "a\n"), End::Open), ["a\n"]);
}

#[test]
fn a_quoted_newline_stays_in_its_csv_row_and_a_stray_quote_affects_one_line() {
    let csv = splitter(Framing::Csv(b','));
    assert_eq!(texts(&csv, "1,\"a\nb\"\n2,5\" c\n", End::Open), ["1,\"a\nb\"\n", "2,5\" c\n"]);
    assert_eq!(texts(&csv, "1,\"a\n2,b\n3,\"c\"\n", End::Open), ["1,\"a\n", "2,b\n", "3,\"c\"\n"]);
}

#[test]
fn a_dollar_in_a_start_pattern_matches_before_the_line_end() {
    let rules = splitter(Framing::StartPattern(JavaRegex::new("^>$", Anchors::Start).unwrap()));
    assert_eq!(texts(&rules, ">\n>a\n>\r\nb\n>\n", End::Paused), [">\n>a\n", ">\r\nb\n", ">\n"]);
}

#[test]
fn an_unclosed_quote_holds_back_later_rows_only_until_the_file_is_quiet() {
    let csv = splitter(Framing::Csv(b','));
    assert!(texts(&csv, "1,\"a\n2,b\n", End::Paused).is_empty());
    for file in ["1,\"a\n2,b\n", "1,\"a\n2,b\n3,"] {
        assert_eq!(texts(&csv, file, End::Quiet), ["1,\"a\n", "2,b\n"]);
    }
    assert!(texts(&csv, "1,\"a\nb\",c", End::Quiet).is_empty());
}

#[test]
fn the_rest_of_a_long_line_is_no_footer_and_follows_a_stored_cursor() {
    let rules = Splitter { footer: JavaRegex::new("END", Anchors::Both).ok(), ..splitter(Framing::Lines) };
    let file = "x".repeat(MAX) + "END\nnext\n";
    assert_eq!(texts(&rules, &file, End::Open), [&file[..MAX], "END\n", "next\n"]);
    let mut stored = serde_json::from_str(r#"{"offset":16,"lines":0,"state":"skip_line"}"#).unwrap();
    assert_eq!(drain(&rules, &mut stored, file.as_bytes(), End::Open)[0].data, b"END\n");
}
