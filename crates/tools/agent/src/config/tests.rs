use super::*;
use serde_json::json;

fn with_flow(extra: Value) -> Value {
    let mut flow = json!({"filePattern": "/logs/app.log*", "kinesisStream": "logs"});
    flow.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
    json!({"kinesis.endpoint": "http://node.test:4567", "flows": [flow]})
}

fn parse(json: Value) -> Result<Config, String> {
    Config::parse(json, &Overrides::default()).and_then(|config| config.check_flows().map(|()| config))
}

/// A flow with these options in addition to the required ones.
pub(crate) fn flow(extra: Value) -> Result<FlowConfig, String> {
    Ok(parse(with_flow(extra))?.flows.remove(0))
}

#[test]
fn every_ignored_option_is_named() {
    let mut json = with_flow(
        json!({"aggregatedRecordSizeBytes": 9, "skipHeaderLine": 1, "truncatedRecordTerminator": "\n", "maxBufferAgeMillis": "1000"}),
    );
    json["flows"].as_array_mut().unwrap().push(json!({"filePattern": "/logs/*", "deliveryStream": "s3"}));
    (json["assumeRoleExternalId"], json["cloudwatch.emitMetrics"], json["firehose.endpoint"]) =
        (json!("role"), json!(true), json!(""));
    let config = parse(json).unwrap();
    let named: Vec<_> = config.warnings.iter().filter_map(|warning| warning.split(' ').next()).collect();
    let in_flows = [
        "flows[0].aggregatedRecordSizeBytes",
        "flows[0].skipHeaderLine",
        "flows[0].truncatedRecordTerminator",
        "flows[1].deliveryStream",
    ];
    assert_eq!(named, [&in_flows[..], &["assumeRoleExternalId", "cloudwatch.emitMetrics"]].concat());
    assert_eq!(config.flows.len(), 1);
}

#[test]
fn an_invalid_flow_option_is_named_with_its_cause() {
    let processing = |option| json!({"dataProcessingOptions": [option]});
    for (extra, cause) in [
        (json!({"kinesisStream": ""}), "flows[0].kinesisStream is required"),
        (json!({"filePattern": "/logs/*/app.log"}), "only in the file name"),
        (json!({"filePattern": "/logs/"}), "must end in a file name"),
        (json!({"filePattern": "/var/lib/anabranch-agent/*"}), "matches the checkpointFile"),
        (json!({"skipHeaderLines": -1}), "skipHeaderLines must be a whole number"),
        (json!({"initialPosition": "LATEST"}), "START_OF_FILE, END_OF_FILE"),
        (json!({"multiLineStartPattern": r"\X"}), r"multiLineStartPattern is invalid: the grapheme cluster `\X`"),
        (processing(json!({"optionName": "ADDEC2METADATA"})), "ADDEC2METADATA is not supported"),
        (processing(json!({"optionName": "USINGPLUGGIN"})), "\"USINGPLUGGIN\" is not supported"),
        (processing(json!({"optionName": "CSVTOJSON"})), "dataProcessingOptions[0].customFieldNames is required"),
        (processing(json!({"optionName": "LOGTOJSON", "logFormat": "SYSLOG", "matchPattern": "(a)"})), "1 group,"),
    ] {
        let error = flow(extra).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn the_endpoint_is_required_and_must_not_be_the_aws_service() {
    assert!(parse(json!({"kinesis.endpoint": ""})).is_err_and(|error| error.contains("kinesis.endpoint is required")));
    for aws in ["kinesis.eu-west-1.amazonaws.com", "https://KINESIS.us-east-1.api.aws.:443", "http://169.254.169.254"] {
        assert!(node_url("kinesis.endpoint", aws).unwrap_err().contains("belongs to AWS"), "{aws}");
    }
    assert!(node_url("kinesis.endpoint", "kinesis-1.elb.eu-west-1.amazonaws.com").is_ok());
    assert_eq!(node_url("kinesis.endpoint", " node.test:4568").unwrap(), "https://node.test:4568");
    assert!(node_url("kinesis.endpoint", "ftp://node.test").is_err());
}

#[test]
fn comments_a_bom_and_the_flows_of_agent_d_are_read() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("agent.json");
    let main = r#"{ // one
        "kinesis.endpoint": "http://node.test", /* two */ "flows": [{"filePattern": "/a/*", "kinesisStream": "a"}] }"#;
    std::fs::write(&path, format!("\u{feff}{main}")).unwrap();
    std::fs::create_dir(path.with_file_name("agent.d")).unwrap();
    let more = json!({"flows": [{"filePattern": "/b/*", "kinesisStream": "b"}]}).to_string();
    std::fs::write(path.with_file_name("agent.d/b.json"), &more).unwrap();
    assert_eq!(Config::load(&path, &Overrides::default()).unwrap().summary(), "/a/* -> a\n/b/* -> b\n");
    std::fs::write(path.with_file_name("agent.d/c.json"), &more).unwrap();
    assert!(Config::load(&path, &Overrides::default()).is_err_and(|error| error.reason.contains("two flows")));
}
