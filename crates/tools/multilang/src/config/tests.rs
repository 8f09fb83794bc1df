use super::*;
use proptest::prelude::*;

const FILE: &str = "# From C:\\users\nexecutableName = python3 \\\n  café.py\nstreamName: clicks\napplicationName app\n\
                    kinesisEndpoint=http://127.0.0.1:4567\n";

fn with(lines: &str) -> Result<Config, String> {
    Config::parse(format!("{FILE}{lines}").as_bytes(), None)
}

#[test]
fn a_file_means_the_same_however_an_editor_saved_it() {
    let utf16 = format!("{BOM}{FILE}").encode_utf16().flat_map(u16::to_le_bytes).skip(2).collect::<Vec<u8>>();
    let after_comment = utf16.iter().position(|byte| *byte == b'\n').expect("a line");
    for bytes in [
        FILE.as_bytes().to_vec(),
        FILE.trim_end().as_bytes().to_vec(),
        format!("{BOM}{}", FILE.replace('\n', "\r\n")).into_bytes(),
        FILE.replace("s\n", "s \t\n").replace("4567", "4567  ").into_bytes(),
        FILE.replace('é', "\\u00e9").into_bytes(),
        FILE.chars().map(|latin1| latin1 as u8).collect(),
        [&[0xff, 0xfe][..], &utf16[after_comment..]].concat(),
    ] {
        let config = Config::parse(&bytes, None).expect("a valid file");
        assert_eq!(config.processor.program, "python3");
        assert_eq!(config.processor.arguments, ["café.py"]);
        assert_eq!((&*config.consumer.stream, &*config.consumer.group), ("clicks", "app"));
        assert_eq!(config.client.endpoints, ["http://127.0.0.1:4567"]);
        assert_eq!((config.consumer.start, config.warnings.len()), (Start::Latest, 0));
    }
}

#[test]
fn optional_keys_take_effect() {
    let lines = "streamArn=arn\nworkerId=w\nfailoverTimeMillis=10\nmaxRecords=7\ninitialPositionInStreamExtended=60\n\
                 callProcessRecordsEvenForEmptyRecordList=True\ntimeoutInSeconds=2\nregionName=eu-west-1";
    let Config { client, consumer, processor, .. } = with(lines).expect("a valid file");
    let second = Duration::from_secs(1);
    assert_eq!((&*consumer.stream, &*consumer.worker_name, &*client.region), ("arn", "w", "eu-west-1"));
    assert_eq!((consumer.lease_time, consumer.start), (Some(second), Start::At(UNIX_EPOCH + 60 * second)));
    assert_eq!(consumer.max_records, NonZeroU32::new(7));
    assert_eq!((processor.empty_batch_after, processor.response_timeout), (Some(second), Some(2 * second)));
}

#[test]
fn ignored_keys_are_named_without_their_values() {
    let config = with("AWSCredentialsProvider=secret\nMaxRecords=1\nmetricsLevel=NONE\nretrievalMode=POLLING");
    assert_eq!(
        config.expect("a valid file").warnings(),
        [
            "AWSCredentialsProvider is ignored; credentials come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
            "MaxRecords is ignored because keys are case-sensitive; write maxRecords",
            "these keys are ignored: metricsLevel, retrievalMode",
        ]
    );
}

#[test]
fn an_error_names_the_key() {
    for (lines, expected) in [
        ("kinesisEndpoint=", "kinesisEndpoint is not set; set it or --endpoint"),
        ("kinesisEndpoint=kinesis.us-east-1.amazonaws.com", "belongs to AWS"),
        ("streamName=\nStreamName=x", "streamName is not set (keys are case-sensitive, and the file has StreamName)"),
        ("executableName=  ", "executableName is not set"),
        ("maxRecords=0", "maxRecords must be a whole number from 1"),
        ("initialPositionInStream=first", "initialPositionInStream must be"),
        ("initialPositionInStream=AT_TIMESTAMP", "needs initialPositionInStreamExtended"),
        ("key=\\u12", "line_number = 7"),
    ] {
        let error = with(lines).expect_err(lines);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn the_flag_replaces_the_endpoint_of_the_file() {
    let file = format!("{FILE}kinesisEndpoint=kinesis.us-east-1.amazonaws.com");
    let config = Config::parse(file.as_bytes(), Some("http://a:1, b:2")).expect("a valid file");
    assert_eq!(config.client.endpoints, ["http://a:1", "https://b:2"]);
}

proptest! {
    #![proptest_config(crate::seeded())]

    #[test]
    fn arbitrary_text_is_rejected_without_a_panic(text in "[a-cu0=:#! \\\\\r\n\t\u{feff}é]{0,40}") {
        prop_assert!(Config::parse(text.as_bytes(), None).is_err());
    }
}
