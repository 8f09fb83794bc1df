use super::*;
use crate::config::tests::flow;
use crate::seeded;
use proptest::prelude::*;
use serde_json::json;

fn pipeline(options: Value) -> Pipeline {
    flow(json!({"dataProcessingOptions": options})).unwrap().pipeline
}

fn run(pipeline: &mut Pipeline, data: &[u8], truncated: bool) -> (Result<String, Problem>, Vec<Problem>) {
    let (record, mut notes) = (Record { line: 1, data: data.to_vec(), truncated }, Vec::new());
    let result = pipeline.convert(record, Timestamp::from_millis(86_400_007), &mut notes);
    (result.map(|data| String::from_utf8(data.unwrap_or_default()).unwrap()), notes)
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
    assert_eq!(run(&mut pipeline, b"1,2,3\n", false).1, [Problem::FieldCount { found: 3, expected: 2 }]);
    assert_eq!(run(&mut pipeline, b"1,caf\xe9\n", false).1, [Problem::InvalidUtf8]);
    assert_eq!(run(&mut pipeline, b"\r\n", false), (Ok(String::new()), vec![]));
    for row in ["1,\"2\n", "1,\"2\"x\n", "1\0,\x002\n", "1,2\n3,4\n", "1,2\r3,4\r"] {
        assert!(matches!(run(&mut pipeline, row.as_bytes(), false).0, Err(Problem::InvalidCsv(_))), "{row:?}");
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
    assert_eq!(convert(option, "<7> OK then\n"), Err(Problem::NoMatch));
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
fn an_oversized_record_is_truncated_unless_it_would_become_json() {
    let (sent, notes) = run(&mut pipeline(json!([])), &vec![b'x'; RECORD_BYTES_MAX], true);
    assert!(sent.is_ok_and(|sent| sent.len() == RECORD_BYTES_MAX && sent.ends_with("x\n")));
    assert_eq!(notes, [Problem::TooLarge]);
    assert_eq!(run(&mut pipeline(json!([csv(",")])), b"1,2", true).0, Err(Problem::TooLarge));
}
