//! Another account in a policy restricts as the cluster's own does, and grants nothing.

use super::*;

const ALLOW: &str = r#""Effect": "Allow", "Action": "*""#;
const DENY: &str = r#""Effect": "Deny", "Action": "*""#;
const ORDERS: &str = "arn:aws:kinesis:eu-west-1:123456789012:stream/orders";
const ALICE: &str = "arn:aws:iam::123456789012:user/alice";

fn is_allowed(call: &Call, fields: &str, with_allow_all: bool) -> bool {
    let policies = [statement(fields), statement(&format!(r#"{ALLOW}, "Resource": "*""#))];
    let policies: Vec<_> = policies.iter().take(1 + usize::from(with_allow_all)).map(String::as_str).collect();
    call.decide(Some(&policies), None).is_ok()
}

#[test]
fn a_resource_of_another_account_restricts_and_never_grants() {
    let calls = [Call::default(), Call { path: Some("stream/other"), ..Call::default() }];
    for (effect, element, expected) in [
        (DENY, "Resource", [false, true]),
        (ALLOW, "NotResource", [false, true]),
        (ALLOW, "Resource", [false, false]),
        (DENY, "NotResource", [false, false]),
    ] {
        let fields = format!(r#"{effect}, "{element}": "{ORDERS}""#);
        assert_eq!(calls.each_ref().map(|call| is_allowed(call, &fields, effect == DENY)), expected, "{fields}");
        let warnings = identity_warnings(&statement(&fields), account(), &["kinesis:PutRecords".to_owned()]);
        assert_eq!(warnings.is_empty(), expected[1], "{fields}");
    }
}

#[test]
fn a_condition_on_another_account_restricts_and_never_grants() {
    let calls = [Call::default(), Call { user: "bob".to_owned(), ..Call::default() }];
    for (effect, operator, key, value, expected) in [
        (DENY, "ArnLike", "aws:PrincipalArn", ALICE, [false, true]),
        (DENY, "StringEquals", "aws:PrincipalArn", ALICE, [false, true]),
        (ALLOW, "StringNotLike", "aws:PrincipalArn", ALICE, [false, true]),
        (ALLOW, "ArnEquals", "aws:PrincipalArn", ALICE, [false, false]),
        (DENY, "ArnNotEquals", "aws:PrincipalArn", ALICE, [false, false]),
        (DENY, "StringEquals", "aws:ResourceAccount", "123456789012", [false, false]),
        (ALLOW, "StringEquals", "aws:PrincipalAccount", "123456789012", [false, false]),
    ] {
        let fields = format!(r#"{effect}, "Resource": "*", "Condition": {{"{operator}": {{"{key}": "{value}"}}}}"#);
        assert_eq!(calls.each_ref().map(|call| is_allowed(call, &fields, effect == DENY)), expected, "{fields}");
    }
}

#[test]
fn a_principal_of_another_account_is_denied_and_never_allowed() {
    let policy = |effect| statement(&format!(r#"{effect}, "Principal": {{"AWS": "{ALICE}"}}, "Resource": "{ORDERS}""#));
    let bob = Call { user: "bob".to_owned(), ..Call::default() };
    assert_eq!(Call::default().decide(None, Some(&policy(DENY))), Err(Denial::DeniedByResource));
    assert_eq!(bob.decide(None, Some(&policy(DENY))), Ok(()));
    assert_eq!(Call::default().decide(Some(&[]), Some(&policy(ALLOW))), Err(Denial::NotAllowed));
}
