//! The partition of an ARN never changes a decision.

use super::*;

#[test]
fn a_deny_on_the_callers_arn_holds_in_every_partition() {
    let allow = statement(r#""Effect": "Allow", "Action": "*", "Resource": "*""#);
    for operator in ["ArnEquals", "ArnLike", "StringEquals", "StringLike"] {
        for partition in ["aws", "aws-cn"] {
            let arn = format!("arn:{partition}:iam::{ACCOUNT}:user/alice");
            let condition = format!(r#""Condition": {{"{operator}": {{"aws:PrincipalArn": "{arn}"}}}}"#);
            let deny = statement(&format!(r#""Effect": "Deny", "Action": "*", "Resource": "*", {condition}"#));
            for region in ["eu-west-1", "cn-north-1", "us-gov-west-1"] {
                let alice = Call { region: Region::parse(region).expect("a region"), ..Call::default() };
                let decision = alice.decide(Some(&[&allow, &deny]), None);
                assert_eq!(decision, Err(Denial::DeniedByIdentity), "{operator} {arn} in {region}");
                assert_eq!(Call { user: "bob".to_owned(), ..alice }.decide(Some(&[&allow, &deny]), None), Ok(()));
            }
        }
    }
}

#[test]
fn a_resource_policy_may_name_its_resource_in_another_partition() {
    let arn = |partition| format!("arn:{partition}:kinesis:cn-north-1:{ACCOUNT}:stream/orders");
    let text = statement(&format!(
        r#""Effect": "Deny", "Principal": {{"AWS": "{ACCOUNT}"}}, "Action": "kinesis:PutRecords", "Resource": "{}""#,
        arn("aws")
    ));
    assert!(Policy::validate_resource(&text, &arn("aws-cn"), STREAM_ACTIONS).is_ok());
}
