use super::*;
use anabranch_runtime::{Random, SeededRandom};

/// The pattern of a field, a value that matches it, and one that does not.
const CASES: [(&str, &str, &str); 30] = [
    (r#"["a", "b"]"#, r#"["x", "b"]"#, r#""B""#),
    ("[5]", "5.0", r#""5""#),
    ("[9007199254740993]", "9007199254740993", "9007199254740992"),
    ("[null]", "null", r#""""#),
    (r#"[{"prefix": "a."}]"#, r#""a.b""#, r#""ab""#),
    (r#"[{"suffix": {"equals-ignore-case": ".PNG"}}]"#, r#""a.Png""#, r#""a.png\n""#),
    (r#"[{"equals-ignore-case": "Ärger"}]"#, r#""äRGER""#, r#""ärgern""#),
    (r#"[{"wildcard": "a*\\*"}]"#, r#""a\nb*""#, r#""ab""#),
    (r#"[{"anything-but": "a"}]"#, "1", r#""a""#),
    (r#"[{"anything-but": [1, 2]}]"#, "3", "[]"),
    (r#"[{"anything-but": {"prefix": ["a", "b"]}}]"#, r#""ca""#, r#""bc""#),
    (r#"[{"numeric": [">", 0, "<=", 5]}]"#, "5", "0"),
    (r#"[{"numeric": ["=", 1e2]}]"#, "100", r#""100""#),
    (r#"[{"cidr": "10.0.0.0/23"}]"#, r#""10.0.1.9""#, r#""10.0.2.0""#),
    (r#"[{"cidr": "::/0"}]"#, r#""ffff::1""#, r#""10.0.0.1""#),
    (r#"[{"exists": true}]"#, "null", r#"{"a": 1}"#),
    (r#"{"a": {"b": [{"exists": false}]}}"#, "{}", r#"{"a": {"b": 1}}"#),
    (r#"{"a": [1], "b": [2]}"#, r#"[{"a": 1, "b": 2}]"#, r#"{"a": 1}"#),
    (r#"{"$or": [{"a": [1]}, {"b": [2]}]}"#, r#"{"b": 2}"#, r#"{"a": 2}"#),
    (r#"{"a.b": [1]}"#, r#"{"a": {"b": 1}}"#, r#"{"a": 1}"#),
    (r#"{"a.b": [1]}"#, r#"{"a.b": 1}"#, r#"{"b": 1}"#),
    (r#"{"a": {"b": [1]}}"#, r#"{"a.b": 1, "a": {"b": 2}}"#, r#"{"ab": 1}"#),
    (r#"{"a.b": [1], "a.c": [2]}"#, r#"{"a": [{"b": 1}, {"b": 1, "c": 2}]}"#, r#"{"a": [{"b": 1}, {"c": 2}]}"#),
    (r#"{"a": [1]}"#, r#"{"\udc00": "\ud83d", "b": 1e999, "a": 1}"#, r#"{"a": 1e999}"#),
    (r#"[{"prefix": "a"}]"#, r#""a\ud83d""#, r#""\ud83da""#),
    (r#"{"a": [1]}"#, r#"{"a": 1, "a": 2}"#, r#"{"a": 2, "a": 3}"#),
    (r#"{"a.b": [1], "a": {"b": [2]}}"#, r#"{"a.b": 2}"#, r#"{"a.b": 1}"#),
    (r#"[{"exists": false}]"#, "[]", "not JSON"),
    (r#"{"a": [{"exists": false}]}"#, "[{}]", r#"[{}, {"a": 1}]"#),
    (r#"{"a": [1], "b": [{"exists": false}]}"#, r#"[{"a": 1}, {"b": 1}]"#, r#"[{"a": 1, "b": 1}, {}]"#),
];

fn in_data(field: &str) -> String {
    format!(r#"{{"data": {{"field": {field}}}}}"#)
}

fn accepts(filter: &Filter, field: &str) -> bool {
    verdict(filter, field).unwrap()
}

fn verdict(filter: &Filter, field: &str) -> Option<bool> {
    filter.matches(&[], format!(r#" {{"field": {field}}}"#).as_bytes()).ok()
}

#[test]
fn only_deep_nesting_of_a_named_field_prevents_a_verdict() {
    let filter = Filter::parse(&in_data(r#"{"a": [1]}"#)).unwrap();
    let deep = "[".repeat(10_000) + &"]".repeat(10_000);
    assert_eq!(verdict(&filter, &format!(r#"{{"b": {deep}, "a": 1}}"#)), Some(true));
    assert_eq!(verdict(&filter, &format!(r#"{{"a": {deep}}}"#)), None);
}

#[test]
fn long_arrays_do_not_multiply_the_search() {
    let filter = Filter::parse(&in_data(r#"{"a.n": [1], "b.n": [1], "c.n": [2]}"#)).unwrap();
    let long = vec![json!({"n": 1}); 2000];
    assert_eq!(verdict(&filter, &json!({"a": long, "b": long, "c": long}).to_string()), Some(false));
}

#[test]
fn each_operator_separates_its_values() {
    for (pattern, good, bad) in CASES {
        let filter = Filter::parse(&in_data(pattern)).unwrap();
        assert!(accepts(&filter, good) && !accepts(&filter, bad), "{pattern}");
    }
}

#[test]
fn a_pattern_that_cannot_match_is_rejected_with_its_cause() {
    for (pattern, cause) in [
        (r#"{"type": ["a"]}"#, "only the fields data"),
        (r#"{"$or": [{"Data": {"a": [1]}}]}"#, "only the fields data"),
        (r#"{"data": ["text"]}"#, "only JSON data"),
        (r#"{"data": {"a": "b"}}"#, r#""data": "a": expected a list, such as ["b"]"#),
        (r#"{"data": {"a": []}}"#, "empty list"),
        (r#"{"data": {"a": [{"numeric": [">"]}]}}"#, "valid use"),
        (r#"{"Filters": [{"pattern": "{}"}]}"#, "Pattern"),
    ] {
        let error = Filter::parse(pattern).unwrap_err();
        assert!(error.contains(cause), "{pattern}: {error}");
    }
}

#[test]
fn a_mutated_pattern_means_the_same_alone_and_in_filter_criteria() {
    for seed in 0..3000 {
        let random = SeededRandom::new(seed);
        let below = |bound: usize| random.u64() as usize % bound;
        let (pattern, good, bad) = CASES[below(CASES.len())];
        let mut characters: Vec<char> = pattern.chars().collect();
        let (to, from) = (below(characters.len()), below(characters.len()));
        characters[to] = characters[from];
        let pattern = in_data(&String::from_iter(characters));
        let results = |text: &str| Filter::parse(text).map(|filter| [good, bad].map(|field| accepts(&filter, field)));
        assert_eq!(results(&pattern), results(&json!({"Filters": [{"Pattern": pattern}]}).to_string()), "seed {seed}");
    }
}
