//! Fuzzes the parser of paths, and tests its limits. The SQL tests have PostgreSQL's answers.

use super::*;
use proptest::prelude::*;

#[rustfmt::skip]
const PIECES: &[&str] = &[
    "$", "@", "$v", "$\"a b\"", ".", ".a", ".*", ".**", "{", "}", "[", "]", "[*]", "(", ")", "?", "? (", ",", " to ", " last ", " ", "+",
    "-", "*", "/", "%", "==", "<>", "<", "&&", "||", "!", " exists ", " is unknown ", " starts with ", " like_regex ", " flag ", "\"i\"",
    "\"", "\\", "\\u", "\\u{", "\\x", "d83d", "0", "1", "1.5", "e", "_", "0x", "null", "true", "é", "/*", "*/", ".size()", ".datetime(",
    "strict ",
];

/// Valid paths, in which predicates and operators are followed by steps, too.
fn paths() -> impl Strategy<Value = String> {
    let leaves =
        prop::sample::select(vec!["$", "$v", "1", "-2.50", "1e3", "\"a\\n\"", "null", "$.a.**{1 to last}"]);
    #[rustfmt::skip]
    let forms = vec![
        "A + B", "A * B", "A - (B)", "-A", "(A).abs()", "(A)[B to last]", "(A) ? (@ > B)", "(A == B).type()", "(exists (A)).type()",
        "(!(A < B)).a", "((A != B) is unknown)[*]", "$ ? (A like_regex \"^a\" flag \"si\" && B starts with \"a\" && @ == 1 || @ > 1)",
    ];
    leaves.prop_map(str::to_owned).prop_recursive(5, 40, 2, move |inner| {
        (prop::sample::select(forms.clone()), inner.clone(), inner)
            .prop_map(|(form, a, b)| form.replace('A', &a).replace('B', &b))
    })
}

/// A path is either refused with an error for the client, or its normalised text has the same tree.
fn check(text: &str) {
    match JsonPath::parse(text) {
        Ok(path) => assert_eq!(JsonPath::parse(&path.to_string()).expect(text), path, "{text}"),
        Err(error) => assert_ne!(error.state(), SqlState::INTERNAL_ERROR, "{text}"),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn any_text_is_parsed_or_refused(text in "\\PC{0,20}") {
        check(&text);
    }

    #[test]
    fn any_sequence_of_tokens_is_parsed_or_refused(pieces in prop::collection::vec(prop::sample::select(PIECES), 0..10)) {
        check(&pieces.concat());
        check(&format!("${}", pieces.concat()));
    }

    #[test]
    fn a_valid_path_survives_printing_and_damage(text in paths(), at: prop::sample::Index, piece in prop::sample::select(PIECES)) {
        prop_assert!(JsonPath::parse(&text).is_ok(), "{}", text);
        check(&text);
        let (before, after) = text.split_at(at.index(text.len()));
        check(before);
        check(&format!("{before}{piece}{after}"));
    }
}

#[test]
fn a_long_chain_of_conditions_is_not_deep() {
    let conditions: Vec<String> = (0..10_000).map(|number| format!("@ == {number}")).collect();
    let normalised = normalize(&format!("$ ? ({})", conditions.join(" || "))).expect("a path");
    assert_eq!(normalize(&normalised).expect("a path"), normalised);
}

#[test]
fn deep_and_long_paths_are_refused() {
    let state = |text: String| normalize(&text).expect_err("a refusal").state();
    for deep in ["$[", "$ ? (exists (", "1 + ", "!("] {
        let text = format!("{}$ > 1{}", deep.repeat(10_000), ")".repeat(10_000));
        assert_eq!(state(text), SqlState::STATEMENT_TOO_COMPLEX, "{deep}");
    }
    assert_eq!(state(format!("{}$", "-".repeat(100_000))), SqlState::STATEMENT_TOO_COMPLEX);
    assert_eq!(state(format!("$.{}", "a".repeat(BYTES_MAX))), SqlState::PROGRAM_LIMIT_EXCEEDED);
    assert_eq!(state(format!("$[{}0]", "1e-16000,".repeat(100))), SqlState::PROGRAM_LIMIT_EXCEEDED);
}
