//! Properties of the two forms, and the agreement of the paths for small and for large numbers.

use super::*;
use crate::SqlType;
use proptest::prelude::*;

fn number(text: &str) -> Numeric {
    text.parse().expect("the test's text is a number")
}

fn any_finite() -> impl Strategy<Value = Numeric> {
    "-?[019]{1,45}(\\.[0159]{0,45})?(e-?[0-9]{1,2})?|-?[0-9]{1,3}\\.[05]{0,2}".prop_map(|text| number(&text))
}

fn any_numeric() -> impl Strategy<Value = Numeric> {
    prop_oneof![8 => any_finite(), 1 => "NaN|-?inf".prop_map(|text| number(&text))]
}

fn encoded(value: &Numeric) -> Vec<u8> {
    let mut out = Vec::new();
    bytes::put(value, &mut out);
    out
}

proptest! {
    #[test]
    fn the_variable_form_keeps_the_scale_and_its_keys_sort_by_value(a in any_numeric(), b in any_numeric()) {
        let (one, other) = (encoded(&a), encoded(&b));
        prop_assert_eq!(bytes::read(&one).to_string(), a.to_string());
        prop_assert_eq!(bytes::read(bytes::key(&one)).to_string(), a.trimmed().to_string());
        prop_assert_eq!(bytes::key(&one).cmp(bytes::key(&other)), a.cmp(&b));
        prop_assert_eq!(one.as_slice() < bytes::key(&other), a < b);
        prop_assert_eq!(one <= [bytes::key(&other), &bytes::ABOVE_ALL_SCALES].concat(), a <= b);
    }

    #[test]
    fn the_bounds_of_a_fixed_form_compare_as_the_value(a in any_numeric(), b in any_numeric(), scale in 0..4_u8) {
        for fixed in [Fixed { precision: 4, scale }, Fixed::RELEASED] {
            let stored = fixed.floor(&a);
            let value = fixed.value(stored);
            prop_assert_eq!(stored < fixed.ceiling(&b), value < b);
            prop_assert_eq!(stored <= fixed.floor(&b), value <= b);
            prop_assert_eq!(Some(stored) == fixed.exact(&b), value == b);
        }
    }

    #[test]
    fn a_quotient_is_the_same_on_both_paths(a in any_finite(), b in any_finite(), scale in 0..45_u32) {
        prop_assume!(!b.is_zero());
        let (dividend, divisor, _) = a.aligned(&b).expect("both are finite");
        for rounding in [Rounding::Nearest, Rounding::Floor, Rounding::Ceiling, Rounding::Truncate] {
            let large = Numeric::of_big(rounding.quotient(&dividend, scale.into(), &divisor), scale);
            prop_assert_eq!(a.quotient(&b, scale as i32, rounding).to_string(), large.to_string());
        }
        prop_assert_eq!(a.whole_quotient(&b)?.times(&b).plus(&a.remainder(&b)?), a);
    }
}

#[test]
fn the_stored_bytes_never_change() {
    let hex = |text| encoded(&number(text)).iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    assert_eq!(hex("12.50"), "c00000000000000000190de0b6b3a76400000002");
    assert_eq!(hex("-1"), "3ffffffffffffffffffd0000");
    assert_eq!(["0.0", "NaN", "inf", "-inf"].map(hex), ["80000001", "ffff0000", "fffe0000", "00000000"]);
}

#[test]
fn numbers_beyond_the_limits_are_refused() {
    let stored = |text: &str, ty| NumericBuilder::new(&ty, 1).push(&text.parse()?);
    for text in ["1e131072", "1e-16384", "1e1000000000", "1e99999999999999999999"] {
        let state = stored(text, SqlType::Numeric(None)).map_err(|error| error.state());
        assert_eq!(state, Err(SqlState::NUMERIC_VALUE_OUT_OF_RANGE), "{text}");
    }
    assert!(stored("9e131071", SqlType::Numeric(None)).is_ok());
    assert!(stored("1e-1000000000", SqlType::Numeric(Some((5, 2)))).is_ok());
}
