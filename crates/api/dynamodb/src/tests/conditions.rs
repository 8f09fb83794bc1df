use proptest::prelude::*;

use super::*;

fn holds(request: Json) -> Result<bool, Error> {
    match Fixture::new().on_item("DeleteItem", request) {
        Err(error) if error.code == "ConditionalCheckFailedException" => Ok(false),
        result => result.map(|_| true),
    }
}

fn evaluate(expression: &str) -> Result<bool, Error> {
    holds(json!({"ConditionExpression": expression}))
}

#[test]
fn conditions_that_hold() {
    let expressions = "n = :2; n<:10; n >= :2; :1 < n; n <> :a; gone <> :1; s > :a; b > :b0; ss = :ba; t = :yes; \
        n between :1 and :2; n IN (:1, :a, :2); n In (l[0], n); #dot = m.x; m.y[0].z = l[2]; (n) = (:2); \
        attribute_exists (z); attribute_not_exists(l[3]); attribute_not_exists(s.x); attribute_type(ss, :SS); \
        begins_with(s, :a); begins_with(b, :b0); contains(s, :bc); contains(b, :b1); contains(ss, :a); \
        contains(ns, :2); contains(bs, :b1); contains(l, :3); size(s) = :3; size(m) = size(ss); \
        n = :2 OR n = :1 AND n = :3; NOT n = :1 AND NOT (n = :3 OR n = :10); (size(b) = :3) and (n) in (:2)";
    for expression in expressions.split(';') {
        assert!(evaluate(expression).unwrap(), "{expression}");
    }
}

#[test]
fn conditions_that_do_not_hold() {
    let expressions = "n = :a; n <> :2; n < :2; n < :a; n >= :a; gone = :1; gone < :1; gone = lost; t <= t; ss = :ac; \
        n BETWEEN :3 AND :10; s BETWEEN :1 AND :3; gone IN (:1); attribute_exists(a.b); attribute_exists(m[0]); \
        attribute_type(s, :SS); begins_with(s, :bc); begins_with(n, :a); contains(ss, :1); contains(m, :1); \
        size(n) = :1; size(gone) < :1; (n = :2 OR n = :1) AND n = :3; NOT n = :2 AND n = :1";
    for expression in expressions.split(';') {
        assert!(!evaluate(expression).unwrap(), "{expression}");
    }
}

#[test]
fn an_invalid_condition_is_rejected_with_its_cause() {
    let cases = [
        (" ", "Invalid ConditionExpression: The expression can not be empty"),
        ("n", "Syntax error; token: \"<EOF>\", near: \"n\""),
        ("n == :1", "token: \"=\""),
        ("n = 1", "token: \"1\""),
        ("n = :1 é", "token: \"é\""),
        ("(n = :1", "<EOF>"),
        ("l[-1] = :1", "token: \"-\""),
        ("l[99999999999] = :1", "Syntax error"),
        ("and = :1", "token: \"and\""),
        ("n IN ()", "token: \")\""),
        ("size(s)", "Syntax error"),
        ("attribute_exists(:1)", "token: \":1\""),
        ("Contains(s, :a)", "function: Contains"),
        ("n = contains(s, :a)", "function: contains"),
        ("n = :missing", "attribute value: :missing"),
        ("#missing = :1", "attribute name: #missing"),
        ("n < :yes", "operator or function: <, operand type: BOOL"),
        ("begins_with(s, :1)", "operand type: N"),
        ("attribute_type(s, :a)", "Invalid attribute type name"),
        ("n BETWEEN :3 AND :1", "upper bound"),
        ("n BETWEEN :1 AND :a", "same data type"),
    ];
    for (expression, cause) in cases {
        assert_invalid(evaluate(expression), cause);
    }
}

#[test]
fn length_and_nesting_are_bounded() {
    let nested = |levels| format!("{}n = :2{}", "(".repeat(levels), ")".repeat(levels));
    assert!(evaluate(&nested(100)).unwrap());
    assert_invalid(evaluate(&nested(101)), "limit of 100 levels");
    assert_invalid(evaluate(&format!("{}n = :2", "NOT ".repeat(1000))), "limit of 100 levels");
    assert!(evaluate(&format!("{:4096}", "n = :2")).unwrap());
    assert_invalid(evaluate(&format!("{:4097}", "n = :2")), "4096 bytes");
    assert_invalid(evaluate(&format!("n IN (:1{})", ",:1".repeat(100))), "too many operands");
    assert_invalid(evaluate(&format!("n{} = :1", ".n".repeat(33))), "too many nesting levels");
}

#[test]
fn legacy_operators_compare_like_expressions() {
    let cases = "n EQ :2 true; gone NE :1 true; n LT :2 false; n LE :2 true; n GT :1 true; n GE :3 false; \
        z NOT_NULL true; z NULL false; gone NULL true; s CONTAINS :bc true; ss NOT_CONTAINS :bc true; \
        ss NOT_CONTAINS :a false; gone NOT_CONTAINS :a false; s BEGINS_WITH :a true; n IN :1 :2 true; \
        n BETWEEN :3 :10 false; a.b EQ :1 true";
    for case in cases.split(';') {
        let [name, operator, operands @ .., expected] = &Vec::from_iter(case.split_whitespace())[..] else { panic!() };
        let list = Vec::from_iter(operands.iter().map(|operand| values()[operand].clone()));
        let request = json!({"Expected": {*name: {"ComparisonOperator": operator, "AttributeValueList": list}}});
        assert_eq!(holds(request).unwrap().to_string(), *expected, "{case}");
    }
}

#[test]
fn contradictory_legacy_parameters_are_rejected() {
    let one = json!({"N": "1"});
    let cases = [
        (json!({}), "Value must be provided"),
        (json!({"Exists": false, "Value": one}), "Value cannot be used"),
        (json!({"Exists": true, "ComparisonOperator": "NULL"}), "cannot be used together"),
        (json!({"AttributeValueList": [one]}), "only be used with a ComparisonOperator"),
        (json!({"ComparisonOperator": "BETWEEN", "Value": one}), "number of argument(s) for the BETWEEN"),
        (json!({"ComparisonOperator": "CONTAINS", "Value": {"L": []}}), "not valid for L"),
        (json!({"ComparisonOperator": "LIKE"}), "enum value set"),
    ];
    for (expectation, cause) in cases {
        assert_invalid(holds(json!({"Expected": {"n": expectation}})), cause);
    }
    assert_invalid(holds(json!({"ConditionalOperator": "OR"})), "without Expected");
    assert_invalid(
        holds(json!({"Expected": {}, "ConditionExpression": "n = :1"})),
        "both expression and non-expression",
    );
}

/// An expression with as few parentheses as precedence allows, its truth, and the precedence of its outer operator.
fn formula() -> impl Strategy<Value = (String, bool, u8)> {
    let leaf =
        any::<bool>().prop_map(|truth| (if truth { "n BETWEEN :1 AND :3" } else { "n = :1" }.to_owned(), truth, 3));
    let operand =
        |(text, _, own): &(String, bool, u8), outer| if *own < outer { format!("({text})") } else { text.clone() };
    leaf.prop_recursive(5, 24, 2, move |inner| {
        (inner.clone(), inner, 0..3u8).prop_map(move |(a, b, precedence)| match precedence {
            0 => (format!("{} OR {}", a.0, b.0), a.1 || b.1, 0),
            1 => (format!("{} AND {}", operand(&a, 1), operand(&b, 1)), a.1 && b.1, 1),
            _ => (format!("NOT {}", operand(&a, 2)), !a.1, 2),
        })
    })
}

proptest! {
    #![proptest_config(seeded(256))]

    #[test]
    fn not_binds_tighter_than_and_which_binds_tighter_than_or((expression, truth, _) in formula()) {
        prop_assert_eq!(evaluate(&expression).unwrap(), truth);
    }
}
