use super::*;
use crate::config::tests::flow;
use crate::seeded;
use proptest::prelude::*;
use serde_json::json;

fn pipeline(options: Value) -> Pipeline {
    flow(json!({"dataProcessingOptions": options})).unwrap().pipeline
}

const BYTES_MAX: usize = 10_000;

/// The pieces are joined.
fn run(pipeline: &mut Pipeline, data: &[u8], is_cut: bool) -> (Result<String, Problem>, Vec<Problem>) {
    let (record, mut notes) = (Record { line: 1, data: data.to_vec(), is_cut, is_rest: false }, Vec::new());
    let result = pipeline.convert(record, BYTES_MAX, Timestamp::from_millis(86_400_007), &mut notes);
    assert!(result.iter().flatten().all(|piece| piece.data.len() <= BYTES_MAX));
    (result.map(|pieces| pieces.into_iter().map(|piece| String::from_utf8(piece.data).unwrap()).collect()), notes)
}

fn objects(lines: &str) -> Vec<Value> {
    serde_json::Deserializer::from_str(lines).into_iter().map(Result::unwrap).collect()
}

fn convert(option: Value, text: &str) -> Result<String, Problem> {
    run(&mut pipeline(json!([option])), text.as_bytes(), false).0
}

fn csv(delimiter: &str) -> Value {
    json!({"optionName": "CSVTOJSON", "customFieldNames": ["b", "a"], "delimiter": delimiter})
}

fn log(format: &str, line: &str) -> Value {
    serde_json::from_str(&convert(json!({"optionName": "LOGTOJSON", "logFormat": format}), line).unwrap()).unwrap()
}

proptest! {
    #![proptest_config(seeded(100))]

    #[test]
    fn any_rows_from_a_csv_writer_are_read_back(rows in prop::collection::vec(("[a,\"\n é]{0,6}", "[a,\"\n é]{1,6}"), 1..5)) {
        let mut pipeline = pipeline(json!([csv(",")]));
        for (b, a) in rows {
            let mut writer = csv::WriterBuilder::new().terminator(csv::Terminator::CRLF).from_writer(Vec::new());
            writer.write_record([&b, &a]).unwrap();
            let expected = format!("{{\"b\":{},\"a\":{}}}\n", json!(b), json!(a));
            prop_assert_eq!(run(&mut pipeline, &writer.into_inner().unwrap(), false), (Ok(expected), vec![]));
        }
    }
}

#[test]
fn a_delimiter_is_a_character_an_escaped_character_or_a_pattern() {
    for (delimiter, row) in [("\t", "1\t2"), ("\\t", "\"1\"\t2"), ("|", "1|2"), ("\\|", "1|2"), ("\\s+", "1   2")] {
        assert_eq!(convert(csv(delimiter), row).unwrap(), "{\"b\":\"1\",\"a\":\"2\"}\n", "{delimiter}");
    }
}

#[test]
fn odd_csv_rows_are_reported() {
    let mut pipeline = pipeline(json!([csv(",")]));
    let short = (Ok("{\"b\":\"1;2\",\"a\":null}\n".to_owned()), vec![Problem::FieldCount { found: 1, expected: 2 }]);
    assert_eq!(run(&mut pipeline, b"1;2\n", false), short);
    let (long, notes) = run(&mut pipeline, b"1,2,,4,\n", false);
    assert_eq!(objects(&long.unwrap()), [json!({"b": "1", "a": "2", "_extra": ["", "4"]})]);
    assert_eq!(notes, [Problem::FieldCount { found: 5, expected: 2 }]);
    assert_eq!(run(&mut pipeline, b"1,caf\xe9\n", false).1, [Problem::InvalidUtf8]);
    assert_eq!(run(&mut pipeline, b"\r\n", false), (Ok(String::new()), vec![]));
    for row in ["1,\"2\n", "1,\"2\"x\n", "1\0,\x002\n", "1,2\n3,4\n", "1,2\r3,4\r"] {
        let (sent, notes) = run(&mut pipeline, row.as_bytes(), false);
        assert_eq!(objects(&sent.unwrap()), [json!({"_unparsed": row.trim_end(), "_reason": "invalid_csv"})]);
        assert!(matches!(notes[..], [Problem::InvalidCsv(_)]), "{row:?}");
    }
}

#[test]
fn every_log_format_yields_the_fields_of_the_kinesis_agent() {
    let access = r#"2001:db8::7 - ada [31/Jan/2026:08:00:01 +0100] "GET /é?q=\"x\" HTTP/2" 304 - "-" "curl/8""#;
    let mut expected = json!({"host": "2001:db8::7", "ident": null, "authuser": "ada", "response": "304", "bytes": null,
        "datetime": "31/Jan/2026:08:00:01 +0100", "request": r#"GET /é?q=\"x\" HTTP/2"#});
    assert_eq!(log("COMMONAPACHELOG", access), expected);
    (expected["referer"], expected["agent"]) = (Value::Null, json!("curl/8"));
    assert_eq!(log("COMBINEDAPACHELOG", access), expected);
    assert_eq!(
        log("APACHEERRORLOG", "[Sat Jan 31 08:00:01.5 2026] [ssl:warn] [pid 7:tid 8] [client 10.0.0.1:5] no SNI\r\n"),
        json!({"timestamp": "Sat Jan 31 08:00:01.5 2026", "module": "ssl", "severity": "warn", "processid": "7",
            "threadid": "8", "client": "10.0.0.1:5", "message": "no SNI"})
    );
    for (format, time) in [("SYSLOG", "Feb  3 08:00:01"), ("RFC3339SYSLOG", "2026-02-03T08:00:01.25+01:00")] {
        assert_eq!(
            log(format, &format!("{time} web1 postfix/qmgr[42]: -\n")),
            json!({"timestamp": time, "hostname": "web1", "program": "postfix/qmgr", "processid": "42", "message": "-"})
        );
    }
}

#[test]
fn a_match_pattern_must_match_the_whole_record() {
    let option = json!({"optionName": "LOGTOJSON", "logFormat": "SYSLOG", "matchPattern": r"(?i)\<(\d+)\> (ok)?",
        "customFieldNames": ["n", "ok"], "jsonFormat": "PRETTYPRINT"});
    assert_eq!(convert(option.clone(), "<7> \n").unwrap(), "{\n  \"n\" : \"7\",\n  \"ok\" : null\n}\n");
    let sent = convert(option.clone(), "<7> OK then\n").unwrap();
    assert_eq!(objects(&sent), [json!({"_unparsed": "<7> OK then", "_reason": "no_match"})]);
    let mut filter = flow(json!({"dataProcessingOptions": [option], "skipUnmatchedLines": true})).unwrap().pipeline;
    assert_eq!(run(&mut filter, b"<7> OK then\n", false).0, Err(Problem::NoMatch));
}

#[test]
fn converters_are_applied_in_order() {
    let metadata = json!({"optionName": "ADDMETADATA", "timestamp": "true", "metadata": {"host": "web1"}});
    let mut chain = pipeline(json!([{"optionName": "SINGLELINE"}, metadata]));
    let expected = r#"{"ts":"1970-01-02T00:00:00.007Z","metadata":{"host":"web1"},"data":"a bc"}"#;
    assert_eq!(run(&mut chain, b" a b \r\n\tc\n", false).0.unwrap(), format!("{expected}\n"));
    let verbatim = json!({"optionName": "SINGLELINE", "parseOptions": ["NO_TRIM", "ESCAPE_NEW_LINE"]});
    assert_eq!(convert(verbatim, "a\n b\n").unwrap(), "a\\\\n b\n");
    assert_eq!(convert(json!({"optionName": "ADDBRACKETS"}), "a\n").unwrap(), "{a\n}");
}

#[test]
fn the_pieces_of_an_oversized_record_have_all_its_text_and_are_valid_json() {
    let line = "é\u{1}\" 😀,".repeat(BYTES_MAX) + "\n";
    assert_eq!(run(&mut pipeline(json!([])), line.as_bytes(), false), (Ok(line.clone()), vec![Problem::TooLarge]));
    for (option, field) in [(csv("\""), "_unparsed"), (json!({"optionName": "ADDMETADATA"}), "data")] {
        let (sent, notes) = run(&mut pipeline(json!([option])), line.as_bytes(), false);
        let text: String = objects(&sent.unwrap()).iter().map(|piece| piece[field].as_str().unwrap()).collect();
        assert_eq!((text == line, notes), (true, vec![Problem::TooLarge]));
    }
}

#[test]
fn a_part_of_a_line_is_not_parsed() {
    let sent = run(&mut pipeline(json!([csv(",")])), b"1,2", true).0.unwrap();
    assert_eq!(objects(&sent), [json!({"_unparsed": "1,2", "_reason": "too_large"})]);
}
