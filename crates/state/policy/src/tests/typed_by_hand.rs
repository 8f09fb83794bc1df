//! Misspelled names and byte order marks.

use super::*;

fn warnings(action: &str, resource: &str) -> Vec<Warning> {
    let text = statement(&format!(r#""Effect": "Allow", "Action": {action:?}, "Resource": {resource:?}"#));
    Policy::parse_identity(&text).expect("a valid policy");
    identity_warnings(&text, account(), &["kinesis:PutRecord".to_owned(), "dynamodb:Scan".to_owned()])
}

#[test]
fn an_action_that_no_request_needs_is_reported() {
    for action in ["*", "kinesis:*", "KINESIS:putrecord", "kinesis:Put?ecord", "*:Scan"] {
        assert_eq!(warnings(action, "*"), [], "{action}");
    }
    for action in ["kinesis:PutRecrod", "kinesys:*", "kinesis:PutRecord ", " kinesis:Put*", "kinesis:Scan"] {
        assert_eq!(warnings(action, "*"), [Warning::Action(action.to_owned())]);
    }
}

#[test]
fn a_resource_that_cannot_exist_is_reported() {
    for resource in [
        "arn:aws:*",
        "arn:aws-cn:kinesis:cn-north-1:000000000042:stream/Orders_1.a-b",
        "arn:aws:kinesis:*:*:*orders",
        "arn:aws:kinesis:*:*:stream/*/consumer/audit:*",
        "arn:aws:kinesis:*:*:stream/orders/*",
        "arn:aws:dynamodb:*:*:table/leases/index/*",
    ] {
        assert_eq!(warnings("*", resource), [], "{resource}");
    }
    for resource in [
        "arn:aws:kinesys:*:*:stream/orders",
        "arn:aws:kinesis:*:*:stream/orders ",
        "arn:aws:kinesis:*:*:stream/* ",
        "arn:aws:kinesis:*:*:streams/*",
        "arn:aws:kinesis:*:*:orders",
        "arn:aws:kinesis:*:*:stream/",
        "arn:aws:kinesis:*:*:stream/orders/consumer/audit",
        "arn:aws:kinesis:*:*:table/leases",
    ] {
        assert_eq!(warnings("*", resource), [Warning::Resource(resource.to_owned())]);
    }
    let name = "arn:aws:kinesis:*:123456789012:stream/orders".to_owned();
    assert_eq!(warnings("*", &name), [Warning::Account { name, own: account() }]);
}

#[test]
fn a_principal_that_no_caller_can_be_is_reported() {
    let [root, alice, typo, role] =
        ["root", "user/alice", "user/alcie", "role/reader"].map(|who| format!("arn:aws:iam::{ACCOUNT}:{who}"));
    let other = "123456789012".to_owned();
    let text = statement(&format!(
        r#""Effect": "Allow", "Principal": {{"AWS": {:?}}}, "Action": "kinesis:PutRecord", "Resource": "a""#,
        [&root, &alice, &typo, &role, &other]
    ));
    let expected = [Warning::User(typo), Warning::Role(role), Warning::Account { name: other, own: account() }];
    assert_eq!(resource_warnings(&text, account(), |user| user == "alice", |role| role == "writer"), expected);
}

#[test]
fn a_warning_escapes_its_value() {
    let message = warnings("kinesis:Put\nRecord", "*")[0].to_string();
    assert!(message.starts_with(r#"action "kinesis:Put\nRecord" matches nothing"#), "{message}");
}

#[test]
fn a_byte_order_mark_is_ignored() {
    let text = statement(r#""Effect": "Allow", "Action": "*", "Resource": "*""#);
    let plain = Policy::parse_identity(&text).expect("a valid policy");
    assert_eq!(Policy::parse_identity(&format!("\u{feff}{text}")), Ok(plain));
}
