//! Fuzzes the parsers, and checks that each form of a value can be read back.

use super::{analyzer, carrier, query, written};
use crate::*;
use proptest::collection::vec;
use proptest::prelude::*;

const TEXT: &str = "([abe019 .:/@~_+&;#<>!?'\"\\\\éж語\u{301}-]|\\.org|://|<a |<!--|-->|<script>|\\PC){0,40}";
const QUERY_NOISE: &str = "([ab'\\\\:*AD!&|()\"<>01 é-]|<->| or |the){0,16}";
const VECTOR_NOISE: &str = "[abé'\\\\:,*AD019 ]{0,20}";
const VECTOR: &str = "([abé]{1,2}(:[1-9][ABC]?(,[1-9]){0,3})? ){0,6}";
const OPTIONS: &str =
    "((MinWords|MaxWords|ShortWord|MaxFragments|HighlightAll|StartSel)=-?[0-9],|['\"=E\\\\]){0,4}";

fn queries() -> impl Strategy<Value = String> {
    "[abé]{1,2}(:[*ABD]{1,2})?".prop_recursive(5, 24, 2, |inner| {
        (inner.clone(), "[&|]!?|<[-02]>!?", inner)
            .prop_map(|(left, operator, right)| format!("({left}{operator}{right})"))
    })
}

/// Changes some bytes and may cut the end off.
fn damage(mut bytes: Vec<u8>, changes: &[(usize, u8)], length: usize) -> Vec<u8> {
    for (at, value) in changes {
        if let Some(at) = at.checked_rem(bytes.len()) {
            bytes[at] = *value;
        }
    }
    bytes.truncate(length);
    bytes
}

proptest! {
    #[test]
    fn tokens_cover_the_text(text in TEXT) {
        let parts: String = parse(&text).filter(|it| !it.kind.is_compound()).map(|it| it.text).collect();
        // The exception is an unfinished tag that ends with an escape.
        prop_assert!(parts == text || text.strip_prefix(&parts).is_some_and(|it| it.starts_with('<') && it.contains('\\')));
    }

    #[test]
    fn terms_are_the_lexemes_of_the_vector(text in TEXT, language in 0..Configuration::builtins().len()) {
        let configuration = &Configuration::builtins()[language].configuration;
        let text = text.replace(|letter: char| configuration.is_unspaced(letter), " ");
        let mut analyzer = Analyzer::new(configuration);
        let bytes = written(|out| analyzer.to_tsvector(&text, out));
        let mut terms = std::collections::BTreeMap::new();
        analyzer.terms(&text, |term| *terms.entry(term.to_owned()).or_default() += 1)?;
        let entries = Vector::new(&bytes).entries().map(|it| (it.lexeme().to_owned(), it.positions().len()));
        prop_assert_eq!(Vec::from_iter(terms), entries.collect::<Vec<_>>());
    }

    #[test]
    fn a_text_matches_its_own_phrase(text in TEXT) {
        let bytes = written(|out| analyzer("english").to_tsvector(&text, out));
        let phrase = analyzer("english").to_tsquery(&text, Syntax::Phrase)?;
        prop_assert_eq!(Matcher::new(&phrase).matches(Vector::new(&bytes))?, !bytes.is_empty());
    }

    #[test]
    fn vectors_survive_their_forms(text in prop_oneof![VECTOR, VECTOR_NOISE]) {
        let (mut bytes, mut binary) = (Vec::new(), Vec::new());
        if Vector::parse(&text, &mut bytes).is_ok() {
            prop_assert_eq!(&carrier(&Vector::new(&bytes).to_string()), &bytes);
            Vector::new(&bytes).send(&mut binary);
            prop_assert_eq!(written(|out| Vector::receive(&binary, out)), bytes);
        }
    }

    #[test]
    fn queries_survive_their_forms(text in prop_oneof![queries(), QUERY_NOISE]) {
        prop_assert!(analyzer("english").to_tsquery(&text, Syntax::WebSearch).is_ok());
        if let Ok(parsed) = Query::parse(&text) {
            let (mut bytes, mut binary) = (Vec::new(), Vec::new());
            parsed.encode(&mut bytes);
            parsed.send(&mut binary);
            prop_assert_eq!(&Query::decode(&bytes)?, &parsed);
            prop_assert_eq!(&Query::receive(&binary)?, &parsed);
            prop_assert_eq!(query(&parsed.to_string()).to_string(), parsed.to_string());
        }
    }

    #[test]
    fn damaged_bytes_cause_no_panic(
        vector in VECTOR, text in queries(), changes in vec((any::<usize>(), any::<u8>()), 0..3), length in 0..400usize
    ) {
        let damaged = |bytes| damage(bytes, &changes, length);
        let (parsed, bytes) = (query(&text), carrier(&vector));
        let (mut encoded, mut sent_query, mut sent_vector) = (Vec::new(), Vec::new(), Vec::new());
        parsed.encode(&mut encoded);
        parsed.send(&mut sent_query);
        Vector::new(&bytes).send(&mut sent_vector);
        let mut received = Vec::new();
        if Vector::receive(&damaged(sent_vector), &mut received).is_err() {
            prop_assert!(received.is_empty());
        }
        let queries = [Ok(parsed), Query::decode(&damaged(encoded)), Query::receive(&damaged(sent_query))];
        let vectors = [received, damaged(bytes)];
        for mut matcher in queries.iter().flatten().map(Matcher::new) {
            for vector in vectors.iter().map(|bytes| Vector::new(bytes)) {
                matcher.matches(vector)?;
                vector.concat(vector, &mut Vec::new())?;
                prop_assert!(matcher.rank(vector, &RankWeights::default(), 63)? >= 0.0);
                prop_assert!(matcher.rank_cd(vector, &RankWeights::default(), 63)? >= 0.0);
            }
        }
    }

    #[test]
    fn a_headline_consists_of_the_words_of_its_text(text in "([abé]{1,2}[ ,-]){0,30}", terms in queries(), options in OPTIONS) {
        if let Ok(options) = HeadlineOptions::parse(&format!("{options} StartSel='', StopSel='', FragmentDelimiter=|")) {
            let mut headline = String::new();
            analyzer("simple").headline(&text, &query(&terms), &options, &mut headline)?;
            prop_assert!(headline.split('|').all(|fragment| text.contains(fragment)), "{headline}");
        }
    }
}
