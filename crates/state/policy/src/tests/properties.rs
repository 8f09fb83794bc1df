//! Properties of arbitrary policies and calls.

use super::*;
use proptest::prelude::*;
use proptest::sample::select;

const ACTIONS: &[&str] = &["kinesis:PutRecords", "kinesis:PutRecord", "kinesis:GetRecords", "kinesis:ListStreams"];

/// Statement fields that often match the calls below.
fn condition() -> impl Strategy<Value = String> {
    let operators = &[
        "StringEquals",
        "StringNotLike",
        "StringLikeIfExists",
        "IpAddress",
        "NotIpAddress",
        "ArnLike",
        "DateLessThan",
        "Bool",
    ];
    let keys = &[
        "aws:username",
        "aws:SourceIp",
        "aws:PrincipalArn",
        "aws:CurrentTime",
        "aws:SecureTransport",
        "aws:SourceVpc",
    ];
    let values = &["alice", "b*", "203.0.113.0/24", "arn:aws:iam::*:user/*", "2027-01-01", "true"];
    (select(operators), select(keys), select(values))
        .prop_map(|(operator, key, value)| format!(r#", "Condition": {{"{operator}": {{"{key}": "{value}"}}}}"#))
}

fn statement_of(effect: &'static str) -> impl Strategy<Value = String> {
    let action =
        select(&[r#""Action": "kinesis:Put*""#, r#""Action": "*""#, r#""NotAction": "kinesis:GetRecords""#][..]);
    let resource = select(
        &[
            r#""Resource": "*""#,
            r#""Resource": "arn:aws:kinesis:*:*:stream/orders""#,
            r#""NotResource": "arn:aws:kinesis:*:*:stream/orders""#,
        ][..],
    );
    let condition = prop_oneof![Just(String::new()), condition()];
    (action, resource, condition).prop_map(move |(action, resource, condition)| {
        format!(r#"{{"Effect": "{effect}", {action}, {resource}{condition}}}"#)
    })
}

/// A policy of `statements`, or `None` if an operator cannot compare one of their values.
fn policy_of(statements: &[String]) -> Option<Policy> {
    Policy::parse_identity(&format!(r#"{{"Statement": [{}]}}"#, statements.join(", "))).ok()
}

fn call() -> impl Strategy<Value = Call> {
    let path = select(&[Some("stream/orders"), Some("stream/parcels"), None][..]);
    (select(ACTIONS), path, select(&["alice", "bob"][..]), any::<bool>()).prop_map(|(action, path, user, is_tls)| {
        let source = Source { is_tls, ..Call::default().source };
        Call { action, path, user: user.to_owned(), source, ..Call::default() }
    })
}

/// Arbitrary JSON built from the vocabulary of policies.
fn any_json() -> impl Strategy<Value = String> {
    let words = &[
        "Version",
        "2012-10-17",
        "Statement",
        "Effect",
        "Allow",
        "Deny",
        "Principal",
        "AWS",
        "*",
        "Action",
        "NotAction",
        "kinesis:PutRecords",
        "Resource",
        "Condition",
        "StringLike",
        "aws:username",
        "Sid",
        "000000000042",
        "${a}",
        "",
    ];
    let leaf = prop_oneof![
        select(&words[..]).prop_map(|word| format!("\"{word}\"")),
        any::<i32>().prop_map(|number| number.to_string()),
        Just("null".to_owned()),
        Just("true".to_owned()),
    ];
    leaf.prop_recursive(5, 64, 5, move |inner| {
        let members = proptest::collection::vec((select(&words[..]), inner.clone()), 0..6);
        prop_oneof![
            proptest::collection::vec(inner, 0..4).prop_map(|items| format!("[{}]", items.join(", "))),
            members.prop_map(|members| {
                let members: Vec<_> = members.iter().map(|(name, value)| format!("\"{name}\": {value}")).collect();
                format!("{{{}}}", members.join(",\n"))
            }),
        ]
    })
}

proptest! {
    #[test]
    fn a_deny_can_only_take_away(allows in proptest::collection::vec(statement_of("Allow"), 0..4),
                                 deny in statement_of("Deny"), call in call()) {
        let (Some(policy), Some(denying)) = (policy_of(&allows), policy_of(std::slice::from_ref(&deny))) else {
            return Ok(());
        };
        let request = call.request();
        let together = policy_of(&[&allows[..], std::slice::from_ref(&deny)].concat()).expect("each was read");
        let before = decide(Some(std::slice::from_ref(&policy)), None, &request);
        for after in [decide(Some(&[together]), None, &request), decide(Some(&[policy, denying.clone()]), None, &request)] {
            prop_assert!(after.is_err() || before.is_ok());
        }
        prop_assert!(decide(Some(&[denying]), None, &request).is_err(), "a deny allows nothing");
    }

    #[test]
    fn an_allow_can_only_give(statements in proptest::collection::vec(
                                  prop_oneof![statement_of("Allow"), statement_of("Deny")], 1..4),
                              allow in statement_of("Allow"), call in call()) {
        let (Some(policy), Some(allowing)) = (policy_of(&statements), policy_of(&[allow])) else { return Ok(()) };
        let request = call.request();
        let before = decide(Some(std::slice::from_ref(&policy)), None, &request);
        let after = decide(Some(&[policy, allowing]), None, &request);
        prop_assert!(before.is_err() || after.is_ok());
    }

    #[test]
    fn any_document_is_either_usable_or_rejected(text in prop_oneof![any_json(), "\\PC{0,80}"], call in call()) {
        let policies = [Policy::parse_identity(&text), Policy::parse_resource(&text), Policy::validate_resource(&text, "a", STREAM_ACTIONS)];
        for policy in policies {
            match policy {
                Ok(policy) => {
                    let decided = decide(Some(std::slice::from_ref(&policy)), None, &call.request());
                    let denied = decide::<Policy>(None, Some(&policy), &call.request()).is_err();
                    prop_assert!(!(denied && decided.is_ok()), "what is allowed is not denied");
                }
                Err(refused) => prop_assert!(!refused.to_string().is_empty()),
            }
        }
    }
}
