//! The features of policies that were written for AWS.

use super::*;
use proptest::prelude::*;

const ALL: &str = r#""Action": "*", "Resource": "*""#;
const UNKNOWN: &str = r#""Condition": {"StringNotEquals": {"kms:ViaService": "a"}}"#;

fn parse(effect: &str, fields: &str) -> Result<Policy, InvalidPolicy> {
    Policy::parse_identity(&statement(&format!(r#""Effect": "{effect}", {fields}"#)))
}

/// Whether a statement applies as an `Allow`, and as a `Deny`.
fn applies(fields: &str, request: &Request<'_>) -> [bool; 2] {
    ["Allow", "Deny"]
        .map(|effect| decide(Some(&[parse(effect, fields).unwrap()]), None, request) != Err(Denial::NotAllowed))
}

#[test]
fn an_unsupported_deny_is_skipped_only_if_it_cannot_apply() {
    for (fields, is_skipped) in [
        (r#""Action": ["kms:*", "iam:CreateRole", "kinesisvideo:*"], "Resource": "*""#, true),
        (r#""Action": "*", "Resource": "arn:aws:s3:::home/${aws:userid}""#, true),
        (r#""Action": ["kms:*", "KINESIS:Put*"], "Resource": "*""#, false),
        (r#""Action": "k*:*", "Resource": "*""#, false),
        (r#""Action": "iam:*", "Resource": "*""#, false),
        (r#""NotAction": "kms:*", "Resource": "*""#, false),
        (r#""Action": "*", "NotResource": "arn:aws:s3:::home""#, false),
        (r#""Action": "*", "Resource": "arn:${AWS::Partition}:kinesis:*:*:*""#, false),
        (r#""Action": "*", "Resource": "arn:kinesis:eu-west-1:*:stream/a""#, false),
    ] {
        assert_eq!(parse("Deny", &format!("{fields}, {UNKNOWN}")).is_ok(), is_skipped, "{fields}");
    }
}

#[test]
fn an_unsupported_allow_allows_nothing_and_is_reported() {
    let text = statement(&format!(r#""Effect": "Allow", {ALL}, {UNKNOWN}"#));
    assert_eq!(Call::default().decide(Some(&[&text]), None), Err(Denial::NotAllowed));
    let warnings = identity_warnings(&text, account(), &["kinesis:PutRecord".to_owned()]);
    assert_eq!(warnings, [Warning::Omitted(1, InvalidPolicy::Key("kms:ViaService".to_owned()))]);
}

#[test]
fn conditions_see_every_tag_of_a_request() {
    let call = Call::default();
    for (operator, key, tags, expected) in [
        ("ForAllValues:StringEquals", "TagKeys", "", [true, true]),
        ("ForAllValues:StringEquals", "TagKeys", "a=1 b=1", [true, true]),
        ("ForAllValues:StringEquals", "TagKeys", "a=1 c=1", [false, false]),
        ("ForAllValues:StringNotEquals", "TagKeys", "a=1 c=1", [false, false]),
        ("ForAnyValue:StringEquals", "TagKeys", "a=1 c=1", [true, true]),
        ("ForAnyValue:StringNotEquals", "TagKeys", "a=1 c=1", [true, true]),
        ("ForAnyValue:StringNotEquals", "TagKeys", "", [false, false]),
        ("StringEquals", "TagKeys", "a=1 c=1", [false, true]),
        ("StringEquals", "RequestTag/Team", "team=a c=1", [true, true]),
        ("StringEquals", "RequestTag/team", "", [false, false]),
        ("StringEquals", "RequestTag/team", "team=a TEAM=c", [false, true]),
    ] {
        let pairs = tags.split(' ').filter_map(|tag| tag.split_once('='));
        let tags: Tags = pairs.map(|(key, value)| (TagKey::new(key).unwrap(), TagValue::new(value).unwrap())).collect();
        let fields = format!(r#"{ALL}, "Condition": {{"{operator}": {{"aws:{key}": ["a", "b"]}}}}"#);
        let request = Request { details: Details::adding(&tags), ..call.request() };
        assert_eq!(applies(&fields, &request), expected, "{fields} {tags:?}");
    }
}

#[test]
fn a_user_name_is_never_a_pattern_and_a_session_has_none() {
    let own = r#""Action": "*", "Resource": "arn:aws:kinesis:*:${aws:PrincipalAccount}:stream/${aws:username}-*""#;
    let others = own.replace("Resource", "NotResource");
    let call = Call { path: Some("stream/alice-1"), ..Call::default() };
    let session = Session::default();
    for (user, session, expected) in [
        ("alice", None, [[true, true], [false, false]]),
        ("bob", None, [[false, false], [true, true]]),
        ("a*", None, [[false, true], [false, true]]),
        ("alice", Some(&session), [[false, false], [false, true]]),
    ] {
        let request = Request { user, session, ..call.request() };
        assert_eq!([applies(own, &request), applies(&others, &request)], expected, "{user} {session:?}");
    }
    let tagged = format!(r#"{ALL}, "Condition": {{"StringEquals": {{"aws:ResourceTag/team": "${{aws:username}}"}}}}"#);
    assert_eq!(applies(&tagged, &Request { user: "Billing", ..call.request() }), [true, true]);
    assert_eq!(applies(&tagged, &call.request()), [false, false]);
    let unversioned = format!(r#"{{"Statement": {{"Effect": "Allow", {own}}}}}"#);
    assert_eq!(Policy::parse_identity(&unversioned), Err(InvalidPolicy::VariableVersion));
}

#[test]
fn a_trust_policy_that_admits_any_subject_is_reported() {
    for (pattern, is_open) in [
        ("*", true),
        ("?*", true),
        ("system:serviceaccount:*:*", true),
        ("repo:*", true),
        ("system:serviceaccount:shop:*", false),
        ("repo:shop/*", false),
        ("*@shop.example", false),
    ] {
        let text = statement(&format!(
            r#""Effect": "Allow", "Action": "sts:*", "Principal": {{"Federated": "idp"}},
               "Condition": {{"StringLike": {{"idp:sub": ["pod", "{pattern}"]}}}}"#
        ));
        let expected = Vec::from_iter(is_open.then(|| Warning::AnySubject("idp".to_owned())));
        assert_eq!(trust_warnings(&text, account(), |_| true, |_| true), expected, "{pattern}");
    }
}

proptest! {
    #[test]
    fn a_deny_whose_action_matches_is_never_skipped(action in "(k|K|[*?])(inesis|ms|[*]):(Put|Get|[*?])(Records|[*])") {
        let call = Call::default();
        let is_denied = applies(&format!(r#""Action": "{action}", "Resource": "*""#), &call.request())[1];
        prop_assert_eq!(is_denied, crate::glob::Glob::new(&action).matches_ignore_case(call.action));
    }
}
