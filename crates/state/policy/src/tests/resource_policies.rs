//! The errors of PutResourcePolicy, as recorded from AWS.

use super::*;

const ARN: &str = "arn:aws:kinesis:us-east-1:000000000042:stream/orders";

fn refused(text: &str) -> String {
    Policy::validate_resource(text, ARN, STREAM_ACTIONS).expect_err(text).to_string()
}

/// A document with one statement, which starts at column 41. Missing fields are filled in.
fn document(fields: &str) -> String {
    let mut statement = fields.to_owned();
    for (name, value) in [
        ("Effect", r#""Allow""#),
        ("Principal", r#"{"AWS": "000000000042"}"#),
        ("Action", r#""kinesis:GetRecords""#),
        ("Resource", &format!("\"{ARN}\"")),
    ] {
        if !fields.contains(&format!("{name}\":")) {
            statement += &format!(", \"{name}\": {value}");
        }
    }
    format!(r#"{{"Version": "2012-10-17", "Statement": [{{{}}}]}}"#, statement.trim_start_matches(", "))
}

#[test]
fn malformed_documents_are_rejected_with_the_aws_messages() {
    let size = "Resource policy size should be greater than 0 and less than 20000 bytes";
    let sid = document(r#""Sid": 5"#);
    for (text, message) in [
        ("", size),
        (&*"x".repeat(20_001), size),
        ("not json", "This policy contains invalid Json"),
        ("[]", "This policy contains invalid Json"),
        ("{}", "Missing required field Version"),
        (r#"{"Version": "bogus", "Statement": []}"#, "The policy must contain a valid version string"),
        (r#"{"Version": "2012-10-17"}"#, "Missing required field Statement"),
        (r#"{"Version": "2012-10-17", "Statement": []}"#, "Could not parse the policy: Statement is empty!"),
        (r#"{"Version": "2012-10-17", "Statement": [], "Foo": 1}"#, "Unknown field Foo"),
        (r#"{"Version": "2012-10-17", "Statement": [{"Principal": "*"}]}"#, "Missing required field Effect"),
        (&document(r#""Effect": "MaybeAllow""#), "Invalid effect: MaybeAllow"),
        (&document(r#""NotAction": "kinesis:PutRecord""#), "Has prohibited field NotAction"),
        (&document(r#""NotPrincipal": {"AWS": "000000000042"}"#), "Has prohibited field NotPrincipal"),
        (&sid, "Syntax error at position (1,50)"),
    ] {
        assert_eq!(refused(text), message);
    }
}

#[test]
fn a_prohibited_statement_is_reported_with_its_position() {
    for (fields, rule) in [
        (r#""Sid": "a b""#, "The following Statement Ids are invalid: a b, "),
        (
            r#""Action": ["kinesis:CreateStream", "kinesis:Nope"]"#,
            "The following action names are invalid: \"kinesis:CreateStream\", \"kinesis:Nope\"",
        ),
        (
            r#""Action": "kinesis:SubscribeToShard""#,
            "The following action names are invalid: \"kinesis:SubscribeToShard\"",
        ),
        (r#""Action": "kinesis:*""#, "The resource policy cannot contain invalid actions: [kinesis:*]."),
        (
            r#""Action": "s3:GetObject""#,
            "Action field includes AWS services that are inconsistent with specified vendor",
        ),
        (r#""Principal": "*""#, "The resource policy cannot contain the wildcard principal."),
        (r#""Principal": {"AWS": ["*"]}"#, "The resource policy cannot contain the wildcard principal."),
        (
            r#""Principal": {"Service": "lambda.amazonaws.com"}"#,
            "The resource policy cannot contain Service principals.",
        ),
        (r#""Resource": "*""#, "The resource policy's resource must be the same as the resource ARN."),
        (r#""Resource": []"#, "The resource policy must contain exactly one resource."),
    ] {
        let place = "Resource policy contains invalid statement at line 1, column 41: ";
        assert_eq!(refused(&document(fields)), format!("{place}{rule}"));
    }
}

#[test]
fn a_duplicate_sid_is_reported_at_the_second_statement() {
    let statement = format!(
        r#"{{"Sid": "a", "Effect": "Allow", "Principal": {{"AWS": "000000000042"}}, "Action": "kinesis:GetRecords", "Resource": "{ARN}"}}"#
    );
    let text =
        format!("{{\n  \"Version\": \"2012-10-17\",\n  \"Statement\": [\n    {statement},\n    {statement}\n  ]\n}}");
    let place = format!("line 4, column {}", 4 + statement.len() + 1);
    let message = format!(
        "Resource policy contains invalid statement at {place}: The Statement Ids in the policy are not unique"
    );
    assert_eq!(refused(&text), message);
}

#[test]
fn invalid_principals_are_rejected() {
    for principals in [r#""alice""#, "[]", r#"["000000000042", "arn:aws:iam::000000000042:user/*"]"#] {
        let text = document(&format!(r#""Principal": {{"AWS": {principals}}}"#));
        assert_eq!(refused(&text), "Invalid principal in policy document.");
    }
}

#[test]
fn policies_that_aws_accepts_are_accepted() {
    let text = document(
        r#""Sid": "a1", "Principal": {"AWS": ["000000000042", "arn:aws:iam::000000000042:role/reader"]}, "Condition": {"StringEquals": {"aws:PrincipalTag/marker": "é"}}"#,
    );
    let policy = Policy::validate_resource(&text, ARN, STREAM_ACTIONS).expect("a policy");
    assert_eq!(Policy::parse_resource(&text), Ok(policy));
    let consumer = document(r#""Action": ["kinesis:SubscribeToShard", "kinesis:describestreamconsumer"]"#);
    assert!(Policy::validate_resource(&consumer, ARN, CONSUMER_ACTIONS).is_ok());
}
