//! Statement matching and the combination of policies.

use super::*;

const ALLOW_ALL: &str = r#"{"Statement": {"Effect": "Allow", "Action": "*", "Resource": "*"}}"#;
const DENY_PUTS: &str = r#"{"Statement": {"Effect": "Deny", "Action": "kinesis:Put*", "Resource": "*"}}"#;
const ALLOW_READS: &str = r#"{"Statement": {"Effect": "Allow", "Action": "kinesis:Get*", "Resource": "*"}}"#;

fn resource_policy(effect: &str, principal: &str) -> String {
    let fields = format!(
        r#""Effect": "{effect}", "Principal": {{"AWS": "{principal}"}}, "Action": "kinesis:PutRecords", "Resource": "any""#
    );
    statement(&fields)
}

#[test]
fn a_caller_without_policies_may_do_everything_and_others_only_what_is_allowed() {
    let call = Call::default();
    assert_eq!(call.decide(None, None), Ok(()));
    assert_eq!(call.decide(Some(&[]), None), Err(Denial::NotAllowed));
    assert_eq!(call.decide(Some(&[ALLOW_READS]), None), Err(Denial::NotAllowed));
    assert_eq!(call.decide(Some(&[ALLOW_READS, ALLOW_ALL]), None), Ok(()));
}

#[test]
fn a_deny_wins_in_any_position() {
    let call = Call::default();
    for policies in [[DENY_PUTS, ALLOW_ALL], [ALLOW_ALL, DENY_PUTS]] {
        assert_eq!(call.decide(Some(&policies), None), Err(Denial::DeniedByIdentity));
    }
    let (allow, deny) = ("arn:aws:iam::000000000042:user/alice", "arn:aws:iam::000000000042:root");
    let (allowing, denying) = (resource_policy("Allow", allow), resource_policy("Deny", deny));
    assert_eq!(call.decide(Some(&[DENY_PUTS]), Some(&allowing)), Err(Denial::DeniedByIdentity));
    assert_eq!(call.decide(Some(&[ALLOW_ALL]), Some(&denying)), Err(Denial::DeniedByResource));
    assert_eq!(call.decide(None, Some(&denying)), Err(Denial::DeniedByResource));
    assert_eq!(call.decide(Some(&[DENY_PUTS]), Some(&denying)), Err(Denial::DeniedByIdentity), "reported first");
}

#[test]
fn a_resource_policy_allows_a_user_but_only_delegates_to_an_account() {
    let call = Call::default();
    let decide = |principal: &str, identity| call.decide(identity, Some(&resource_policy("Allow", principal)));
    let nothing: Option<&[&str]> = Some(&[]);
    assert_eq!(decide("arn:aws:iam::000000000042:user/alice", nothing), Ok(()));
    for other in [
        "arn:aws:iam::000000000042:user/bob",
        "arn:aws:iam::000000000043:user/alice",
        "arn:aws:iam::000000000042:role/alice",
        "arn:aws:iam::000000000042:root",
        "000000000042",
    ] {
        assert_eq!(decide(other, nothing), Err(Denial::NotAllowed), "{other}");
        assert_eq!(decide(other, Some(&[ALLOW_ALL])), Ok(()), "{other}");
    }
}

#[test]
fn actions_match_by_name_or_pattern_ignoring_case() {
    let call = Call::default();
    let decide = |action: &str| {
        call.decide(Some(&[&statement(&format!(r#""Effect": "Allow", {action}, "Resource": "*""#))]), None).is_ok()
    };
    for matches in [
        r#""Action": "kinesis:PutRecords""#,
        r#""Action": "KINESIS:putrecords""#,
        r#""Action": ["s3:GetObject", "kinesis:Put*"]"#,
        r#""Action": "kinesis:PutRecord?""#,
        r#""Action": "*""#,
        r#""NotAction": "kinesis:Get*""#,
        r#""NotAction": ["kinesis:PutRecord", "s3:*"]"#,
    ] {
        assert!(decide(matches), "{matches}");
    }
    for other in [
        r#""Action": "kinesis:PutRecord""#,
        r#""Action": "s3:*""#,
        r#""NotAction": "kinesis:*""#,
        r#""NotAction": ["s3:*", "kinesis:PutRecords"]"#,
    ] {
        assert!(!decide(other), "{other}");
    }
}

#[test]
fn resources_match_by_arn_pattern_or_negation() {
    let orders = "arn:aws:kinesis:us-east-1:000000000042:stream/orders";
    let decide = |field: &str, names: &str, path| {
        let policy = statement(&format!(r#""Effect": "Allow", "Action": "kinesis:*", "{field}": {names}"#));
        Call { path, ..Call::default() }.decide(Some(&[&policy]), None).is_ok()
    };
    let (stream, other) = (Some("stream/orders"), Some("stream/orders-old"));
    assert!(decide("Resource", &format!("[\"{orders}\"]"), stream));
    assert!(!decide("Resource", &format!("\"{orders}\""), other));
    assert!(decide("Resource", &format!("\"{orders}*\""), other));
    assert!(!decide("NotResource", &format!("\"{orders}\""), stream));
    assert!(decide("NotResource", &format!("\"{orders}\""), other));
    assert!(decide("Resource", "\"*\"", None) && !decide("Resource", &format!("\"{orders}*\""), None));
}

#[test]
fn invalid_identity_policies_are_rejected() {
    let refused = |text: &str| Policy::parse_identity(text).expect_err(text).to_string();
    let of = |fields: &str| refused(&statement(fields));
    assert_eq!(refused("{"), "This policy contains invalid Json");
    assert_eq!(refused(r#"{"Version": "2012-10-17"}"#), "Missing required field Statement");
    assert_eq!(
        refused(r#"{"Version": "2026-01-01", "Statement": []}"#),
        "The policy must contain a valid version string"
    );
    assert_eq!(refused(r#"{"Statement": ["x"]}"#), "Could not parse the policy: Statement is not well formatted.");
    assert_eq!(of(r#""Effect": "Allow", "Resource": "*""#), "Missing required field Action");
    assert_eq!(of(r#""Effect": "Allow", "Action": "*""#), "Missing required field Resource");
    assert_eq!(of(r#""Action": "*", "Resource": "*""#), "Missing required field Effect");
    assert_eq!(of(r#""Effect": "allow", "Action": "*", "Resource": "*""#), "Invalid effect: allow");
    for nothing in
        [r#""Effect": "Deny", "Action": "*", "Resource": []"#, r#""Effect": "Allow", "Action": "*", "NotResource": []"#]
    {
        assert_eq!(of(nothing), "Policy statement must contain resources");
    }
    let principal = r#""Effect": "Allow", "Principal": "*", "Action": "*", "Resource": "*""#;
    assert_eq!(of(principal), "Has prohibited field Principal");
    let both = r#""Effect": "Allow", "Action": "*", "NotAction": "s3:*", "Resource": "*""#;
    assert_eq!(of(both), "Has prohibited field NotAction");
    assert_eq!(of(r#""Effect": "Allow", "Action": "PutRecords", "Resource": "*""#), "Could not parse vendor in action");
    let over_a_colon = r#""Effect": "Deny", "Action": "*", "Resource": "arn:aws:*:stream/orders""#;
    assert_eq!(of(over_a_colon), "Resource arn:aws:*:stream/orders is neither * nor an ARN of six parts");
    let variable = r#""Effect": "Deny", "Action": "*", "Resource": "arn:aws:kinesis:*:*:stream/${aws:userid}""#;
    assert!(of(variable).starts_with("Policy variables other than "));
}

#[test]
fn another_name_escapes_a_denial_unless_one_that_is_as_strict_names_it() {
    const PLAIN: &str = r#", "Condition": {"Bool": {"aws:SecureTransport": "false"}}"#;
    let deny = |name: &str, condition: &str| {
        let fields = format!(r#""Effect": "Deny", "Action": "*", "Resource": "arn:aws:kinesis:*:*:stream/{name}""#);
        Policy::parse_identity(&statement(&(fields + condition))).expect("valid")
    };
    let copy = Resource::Named { account: account(), path: "stream/orders-copy" };
    for (policies, escapes) in [
        (vec![deny("orders", "")], true),
        (vec![deny("orders", PLAIN)], true),
        (vec![deny("orders", ""), deny("orders-copy", PLAIN)], true),
        (vec![deny("orders", PLAIN), deny("orders-copy", PLAIN)], false),
        (vec![deny("orders", PLAIN), deny("orders-copy", "")], false),
        (vec![deny("orders*", "")], false),
        (vec![deny("other", "")], false),
    ] {
        assert_eq!(crate::escapes_denial(&policies, &Call::default().request(), copy), escapes, "{policies:?}");
    }
}
