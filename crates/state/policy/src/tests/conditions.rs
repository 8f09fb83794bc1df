//! Conditions.

use super::*;

/// Whether a statement with this condition applies to the call.
fn holds(call: &Call, condition: &str) -> bool {
    let fields = format!(r#""Effect": "Allow", "Action": "*", "Resource": "*", "Condition": {{{condition}}}"#);
    call.decide(Some(&[&statement(&fields)]), None).is_ok()
}

#[test]
fn every_operator_holds_and_does_not_hold() {
    let call = Call::default();
    for condition in [
        r#""StringEquals": {"aws:username": ["bob", "alice"]}"#,
        r#""StringNotEquals": {"aws:username": ["bob", "Alice"]}"#,
        r#""StringEqualsIgnoreCase": {"aws:username": "ALICE"}"#,
        r#""StringNotEqualsIgnoreCase": {"aws:username": "BOB"}"#,
        r#""StringLike": {"aws:PrincipalArn": "arn:aws:iam::*:user/al?ce"}"#,
        r#""StringNotLike": {"aws:username": ["b*", "c*"]}"#,
        r#""NumericEquals": {"aws:EpochTime": 1797556020}"#,
        r#""NumericNotEquals": {"aws:EpochTime": "1"}"#,
        r#""NumericLessThan": {"aws:EpochTime": 1797556021}"#,
        r#""NumericLessThanEquals": {"aws:EpochTime": 1797556020}"#,
        r#""NumericGreaterThan": {"aws:EpochTime": 1797556019}"#,
        r#""NumericGreaterThanEquals": {"aws:EpochTime": 1797556020}"#,
        r#""DateEquals": {"aws:CurrentTime": "2026-12-18T02:07:00+01:00"}"#,
        r#""DateNotEquals": {"aws:CurrentTime": "2026-12-18"}"#,
        r#""DateLessThan": {"aws:CurrentTime": "2026-12-18T01:07:01Z"}"#,
        r#""DateLessThanEquals": {"aws:EpochTime": "2026-12-18T01:07:00Z"}"#,
        r#""DateGreaterThan": {"aws:CurrentTime": "2026-12-18"}"#,
        r#""DateGreaterThanEquals": {"aws:CurrentTime": "1797556020"}"#,
        r#""Bool": {"aws:SecureTransport": true}"#,
        r#""IpAddress": {"aws:SourceIp": ["10.0.0.0/8", "203.0.113.0/24"]}"#,
        r#""NotIpAddress": {"aws:SourceIp": ["10.0.0.0/8", "::/0"]}"#,
        r#""ArnEquals": {"aws:PrincipalArn": "arn:aws:iam::000000000042:user/alice"}"#,
        r#""ArnLike": {"aws:PrincipalArn": "arn:*:iam::*:user/*"}"#,
        r#""ArnNotEquals": {"aws:PrincipalArn": "arn:aws:iam::000000000042:user/bob"}"#,
        r#""ArnNotLike": {"aws:PrincipalArn": "arn:aws:iam::*:role/*"}"#,
        r#""Null": {"aws:MultiFactorAuthPresent": "true"}"#,
        r#""Null": {"aws:username": false}"#,
    ] {
        assert!(holds(&call, condition), "{condition}");
    }
    for condition in [
        r#""StringEquals": {"aws:username": "Alice"}"#,
        r#""StringNotEquals": {"aws:username": ["bob", "alice"]}"#,
        r#""StringEqualsIgnoreCase": {"aws:username": "alic"}"#,
        r#""StringNotEqualsIgnoreCase": {"aws:username": "ALICE"}"#,
        r#""StringLike": {"aws:username": "b*"}"#,
        r#""StringNotLike": {"aws:username": ["b*", "a*"]}"#,
        r#""NumericEquals": {"aws:EpochTime": 1}"#,
        r#""NumericLessThan": {"aws:EpochTime": 1797556020}"#,
        r#""NumericGreaterThan": {"aws:username": 1}"#,
        r#""DateLessThan": {"aws:CurrentTime": "2026-12-18T01:07:00Z"}"#,
        r#""DateGreaterThan": {"aws:CurrentTime": "2026-12-19"}"#,
        r#""Bool": {"aws:SecureTransport": "false"}"#,
        r#""IpAddress": {"aws:SourceIp": "203.0.114.0/24"}"#,
        r#""NotIpAddress": {"aws:SourceIp": ["10.0.0.0/8", "203.0.113.7"]}"#,
        r#""ArnLike": {"aws:PrincipalArn": "arn:aws:iam::000000000043:user/*"}"#,
        r#""ArnNotLike": {"aws:PrincipalArn": "arn:aws:iam::*:user/*"}"#,
        r#""Null": {"aws:username": "true"}"#,
    ] {
        assert!(!holds(&call, condition), "{condition}");
    }
}

#[test]
fn every_key_has_its_value() {
    let call = Call::default();
    for (key, value) in [
        ("aws:PrincipalArn", "arn:aws:iam::000000000042:user/alice"),
        ("aws:PrincipalAccount", "000000000042"),
        ("aws:PrincipalType", "User"),
        ("aws:username", "alice"),
        ("AWS:USERNAME", "alice"),
        ("aws:SourceIp", "203.0.113.7"),
        ("aws:SecureTransport", "true"),
        ("aws:CurrentTime", "2026-12-18T01:07:00Z"),
        ("aws:EpochTime", "1797556020"),
        ("aws:RequestedRegion", "eu-west-1"),
        ("aws:ResourceAccount", "000000000042"),
        ("aws:ResourceTag/team", "Billing"),
        ("aws:ResourceTag/Team", "Billing"),
        ("aws:ViaAWSService", "false"),
    ] {
        assert!(holds(&call, &format!(r#""StringEquals": {{"{key}": "{value}"}}"#)), "{key}");
    }
}

#[test]
fn all_conditions_have_to_hold() {
    let call = Call::default();
    let (is_alice, is_bob) = (r#""aws:username": "alice""#, r#""aws:username": "bob""#);
    let is_tls = r#""Bool": {"aws:SecureTransport": "true"}"#;
    assert!(holds(&call, &format!(r#""StringEquals": {{{is_alice}, "aws:PrincipalType": "User"}}, {is_tls}"#)));
    assert!(!holds(&call, &format!(r#""StringEquals": {{{is_alice}, "aws:PrincipalType": "Root"}}, {is_tls}"#)));
    assert!(!holds(&call, &format!(r#""StringEquals": {{{is_bob}}}, {is_tls}"#)));
}

#[test]
fn an_absent_value_matches_nothing_but_satisfies_if_exists() {
    let call = Call { source: Source::default(), path: None, tags: Tags::new(), ..Call::default() };
    for key in ["aws:SourceIp", "aws:ResourceAccount", "aws:ResourceTag/team", "aws:PrincipalTag/team", "aws:SourceVpc"]
    {
        assert!(!holds(&call, &format!(r#""StringLike": {{"{key}": "*"}}"#)), "{key}");
        assert!(holds(&call, &format!(r#""StringLikeIfExists": {{"{key}": "none"}}"#)), "{key}");
        assert!(holds(&call, &format!(r#""StringNotLike": {{"{key}": "*"}}"#)), "{key}");
        assert!(holds(&call, &format!(r#""Null": {{"{key}": "true"}}"#)), "{key}");
    }
    assert!(!holds(&call, r#""StringEqualsIfExists": {"aws:username": "bob"}"#), "it exists");
    assert!(holds(&call, r#""Bool": {"aws:SecureTransport": "false"}"#));
}

#[test]
fn unsupported_conditions_are_rejected_instead_of_ignored() {
    let refused = |condition: &str| {
        let fields = format!(r#""Effect": "Deny", "Action": "*", "Resource": "*", "Condition": {{{condition}}}"#);
        Policy::parse_identity(&statement(&fields)).expect_err(condition).to_string()
    };
    for (condition, text) in [
        (r#""StringIs": {"aws:username": "a"}"#, "Invalid Condition type : StringIs"),
        (r#""BinaryEquals": {"aws:username": "YQ=="}"#, "Invalid Condition type : BinaryEquals"),
        (r#""ForAllValues:Null": {"aws:TagKeys": "a"}"#, "Invalid Condition type : ForAllValues:Null"),
        (r#""NullIfExists": {"aws:username": "true"}"#, "Invalid Condition type : NullIfExists"),
        (r#""StringEquals": {"aws:UserAgent": "a"}"#, "Condition key aws:UserAgent is not supported"),
        (r#""StringEquals": {"kms:ViaService": "a"}"#, "Condition key kms:ViaService is not supported"),
        (
            r#""StringEquals": {"aws:username": "${aws:userid}"}"#,
            "Policy variables other than aws:username and aws:PrincipalAccount are not supported: ${aws:userid}",
        ),
        (r#""IpAddress": {"aws:SourceIp": "10.0.0.0/33"}"#, "\"10.0.0.0/33\" is not a valid value for IpAddress"),
        (r#""Bool": {"aws:SecureTransport": "yes"}"#, "\"yes\" is not a valid value for Bool"),
        (r#""DateLessThan": {"aws:CurrentTime": "soon"}"#, "\"soon\" is not a valid value for DateLessThan"),
        (r#""NumericEquals": {"aws:EpochTime": "NaN"}"#, "\"NaN\" is not a valid value for NumericEquals"),
        (r#""ArnLike": {"aws:PrincipalArn": "alice"}"#, "\"alice\" is not a valid value for ArnLike"),
    ] {
        assert_eq!(refused(condition), text);
    }
    for malformed in
        [r#""Bool": "true""#, r#""Bool": {"aws:SecureTransport": []}"#, r#""Bool": {"aws:SecureTransport": null}"#]
    {
        assert!(refused(malformed).starts_with("Syntax error at position (1,"), "{malformed}");
    }
}
