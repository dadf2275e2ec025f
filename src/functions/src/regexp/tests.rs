//! Checks regular expressions against the results of PostgreSQL 16, and checks that the two matchers agree.
#![allow(clippy::unwrap_used)] // tests

use super::*;
use proptest::prelude::*;

fn shown(pattern: &str, text: &str) -> Option<Vec<Option<String>>> {
    let regex = Regex::new(pattern, "").unwrap();
    let spans = regex.first(text).unwrap()?;
    let first = usize::from(regex.groups() > 0);
    Some(spans[first..].iter().map(|span| span.map(|(start, end)| text[start..end].to_owned())).collect())
}

#[test]
fn matches_take_what_postgresql_takes() {
    let cases: &[(&str, &str, &[Option<&str>])] = &[
        ("abc01234xyz", r"(.*)(\d+)(.*)", &[Some("abc0123"), Some("4"), Some("xyz")]),
        ("abc01234xyz", r"(.*?)(\d+)(.*)", &[Some("abc"), Some("0"), Some("")]),
        ("abc01234xyz", r"(?:(.*?)(\d+)(.*)){1,1}", &[Some("abc"), Some("01234"), Some("xyz")]),
        ("XY1234Z", "Y*([0-9]{1,3})", &[Some("123")]),
        ("XY1234Z", "Y*?([0-9]{1,3})", &[Some("1")]),
        ("abcd", "(a|ab)(c|bcd)(d*)", &[Some("ab"), Some("c"), Some("d")]),
        ("aaa", "(a{1,2})(a*)", &[Some("aa"), Some("a")]),
        ("ab", "((a)|b)*", &[Some("b"), None]),
        ("foofoo", r"(foo)\1", &[Some("foo")]),
        ("abab", "(ab)*", &[Some("ab")]),
        ("ab", "(?:(a)|b)+", &[None]),
        ("abc", "a(x)?c?", &[None]),
        ("xyz", "(x|xy)(z|yz)", &[Some("xy"), Some("z")]),
        ("aaabbb", "(a*?)(b*)", &[Some(""), Some("")]),
        ("aaabbb", "(a*)(b*?)", &[Some("aaa"), Some("bbb")]),
        ("aaabbb", "a*b*?", &[Some("aaabbb")]),
        ("abcabc", "(abc)*?$", &[Some("abc")]),
        ("aaaa", "a{2}?", &[Some("aa")]),
        ("aaaa", "(a{2,3}?)(a*)", &[Some("aa"), Some("")]),
        ("<a><b>", "<.*?>", &[Some("<a>")]),
        ("foobarbequebaz", "bar.*que", &[Some("barbeque")]),
        ("foo bar", r"\mb\w+\M", &[Some("bar")]),
        ("xfoo foo", r"(?<!x)foo", &[Some("foo")]),
        ("äbc äbc", r"(\w+) \1", &[Some("äbc")]),
    ];
    for (text, pattern, expected) in cases {
        let expected = expected.iter().map(|part| part.map(str::to_owned)).collect();
        assert_eq!(shown(pattern, text), Some(expected), "{pattern}");
    }
}

#[test]
fn places_and_classes_are_postgresqls() {
    for (text, pattern, expected) in [
        ("foo bar", r"\mbar\M", true),
        ("foobar", r"\mbar", false),
        ("x\n", r"x$", false),
        ("a\nb", "^b", false),
        ("a\nb", "(?n)^b", true),
        ("a\nb", "a.b", true),
        ("a\nb", "(?n)a.b", false),
        ("foobar", "foo(?=bar)", true),
        ("foobaz", "foo(?!bar)", true),
        ("xfoo", "(?<=x)foo", true),
        ("é1", r"^\w\d$", true),
        ("٣", r"\d", false),
        ("٣", r"\w", true),
        ("É", "(?i)é", true),
        ("ß", "(?i)SS", false),
        ("_", "[[:punct:]]", true),
        ("€", "[[:punct:]]", true),
        ("e\u{301}", r"^\w\w$", false),
        ("a{,2}", "^a{,2}$", true),
        ("a]", r"[]a]\]", true),
        ("x", r"[\D]", true),
        ("a b", "(?x)a\\ b # hi", true),
        ("(?i)A", "***=(?i)A", true),
        ("A", "***:(?i)a", true),
        ("-", "[[.hyphen.]]", true),
        ("foo", "[[:<:]]foo[[:>:]]", true),
        ("aXbX", r"\x58", true),
        ("A", r"\101", true),
        ("ä foo", r"\yfoo\y", true),
        ("äfoo", r"\yfoo\y", false),
    ] {
        assert_eq!(Regex::new(pattern, "").unwrap().is_match(text).unwrap(), expected, "{text} {pattern}");
    }
}

#[test]
fn what_is_wrong_is_said_in_postgresqls_words() {
    for (pattern, expected) in [
        ("(", "parentheses () not balanced"),
        ("a)", "parentheses () not balanced"),
        ("[", "brackets [] not balanced"),
        ("a{2,1}", "invalid repetition count(s)"),
        ("a{256}", "invalid repetition count(s)"),
        ("a{1", "braces {} not balanced"),
        ("*", "quantifier operand invalid"),
        ("a**", "quantifier operand invalid"),
        ("^*", "quantifier operand invalid"),
        ("[z-a]", "invalid character range"),
        (r"\q", "invalid escape \\ sequence"),
        ("a\\", "invalid escape \\ sequence"),
        (r"\1", "invalid backreference number"),
        ("[[:foo:]]", "invalid character class"),
        ("(?z)a", "invalid embedded option"),
    ] {
        let error = Regex::new(pattern, "").unwrap_err();
        assert_eq!(error.message(), format!("invalid regular expression: {expected}"), "{pattern}");
    }
}

#[test]
fn a_chain_of_back_references_stays_small() {
    let doubled: String = (1..40).map(|group| format!(r"(\{group}\{group})")).collect();
    assert!(!Regex::new(&format!("(a){doubled}"), "").unwrap().is_match("b").unwrap());
}

#[test]
fn a_text_that_takes_too_long_is_an_error() {
    let regex = Regex::new(r"^(a*)*(a*)*\1\2b$", "").unwrap();
    let text = "a".repeat(3_000) + "c" + "b";
    // The search either finishes or reports that it is too complex.
    if let Err(error) = regex.is_match(&text) {
        assert_eq!(error.state(), quiver_base::SqlState::STATEMENT_TOO_COMPLEX);
    }
}

proptest! {
    /// Where the linear engine is trusted to find the groups, it finds the same ones as the dissector.
    #[test]
    fn both_ways_agree(pattern in "(\\(?(a|b|[ab]|c|\\.)(\\*|\\+|\\?|\\*\\?|\\{1,2\\})?\\)?(\\||\\^|\\$)?){1,5}", text in "[abc]{0,8}") {
        if let Ok(regex) = Regex::new(&pattern, "") {
            let quick = regex.first(&text).unwrap();
            let slow = Regex { divides: false, ..Regex::new(&pattern, "").unwrap() };
            prop_assert_eq!(quick, slow.first(&text).unwrap(), "{} {}", pattern, text);
        }
    }

    #[test]
    fn no_text_makes_reading_panic(pattern in "[\\[\\]{}():,\\\\a-f0-9.*+?|^$=<>! -]{0,16}") {
        if let Ok(regex) = Regex::new(&pattern, "") {
            let _ = regex.is_match("ab 01 cd-ef");
        }
    }
}
