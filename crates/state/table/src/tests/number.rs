use proptest::prelude::*;

use super::seeded;
use crate::Number;

fn parse(text: &str) -> Number {
    text.parse().unwrap()
}

#[test]
fn numbers_print_in_one_form() {
    let forms = [("007", "7"), ("+1.50", "1.5"), ("-0.0", "0"), (".5e-1", "0.05"), ("-12E2", "-1200"), ("1.", "1")];
    for (written, printed) in forms {
        assert_eq!(parse(written).to_string(), printed);
    }
}

#[test]
fn malformed_and_unrepresentable_numbers_are_rejected() {
    let cause = |text: &str| text.parse::<Number>().unwrap_err().to_string();
    for text in ["", ".", "-", "1e", "e1", " 1", "1_0", "--1", "1.2.3", "NaN", "Infinity", "0x10", "1e99999999999"] {
        assert!(cause(text).contains("cannot be converted"), "{text}");
    }
    assert!(cause(&"1".repeat(39)).contains("38 significant digits"));
    assert!(cause(&"9".repeat(1000)).contains("38 significant digits"));
    assert!(cause("1e126").contains("overflow"));
    assert!(cause("0.9e-130").contains("underflow"));
    assert!(parse("1e-130") < parse(&format!("{}e88", "9".repeat(38))));
}

#[test]
fn a_sum_is_exact_or_an_error() {
    let sum = |a: &str, b: &str| parse(a).checked_add(parse(b)).ok();
    let nines = "9".repeat(38);
    assert_eq!(sum("0.1", "0.2"), Some(parse("0.3")));
    assert_eq!(sum(&nines, "1"), Some(parse("1e38")));
    assert_eq!(sum("1e38", "-1"), Some(parse(&nines)));
    // The intermediate sum does not fit in an i128.
    assert_eq!(sum(&nines, &format!("{}1", "9".repeat(37))), Some(parse(&format!("1{}e1", "9".repeat(37)))));
    assert_eq!(sum("1e125", "0"), Some(parse("1e125")));
    for (a, b) in [(nines.as_str(), "2"), ("1e38", "1"), ("1e100", "-1e-100"), ("9e125", "1e125")] {
        assert_eq!(sum(a, b), None, "{a} + {b}");
    }
}

/// An integer of up to 37 digits, often with trailing zeros.
fn integer() -> impl Strategy<Value = i128> {
    (any::<i128>(), 0..=37u32, 0..=5u32)
        .prop_map(|(seed, digits, zeros)| seed % 10i128.pow(digits) / 10i128.pow(zeros) * 10i128.pow(zeros))
}

proptest! {
    #![proptest_config(seeded(2000))]

    #[test]
    fn order_and_sums_agree_with_integers_at_any_scale(a in integer(), b in integer(), scale in -130..=88) {
        let scaled = |integer: i128| parse(&format!("{integer}e{scale}"));
        prop_assert_eq!(scaled(a).cmp(&scaled(b)), a.cmp(&b));
        prop_assert_eq!(scaled(a).checked_add(scaled(b)), Ok(scaled(a + b)));
        prop_assert_eq!(scaled(a).checked_add(-scaled(b)), Ok(scaled(a - b)));
        prop_assert_eq!(parse(&scaled(a).to_string()), scaled(a));
    }
}
