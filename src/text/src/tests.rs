//! Examples with PostgreSQL's answers, and the limits.

mod properties;

use crate::*;
use quiver_base::{Result, SqlState};

fn analyzer(name: &str) -> Analyzer<'static> {
    Analyzer::new(&Configuration::builtin(name).expect("a built-in configuration").configuration)
}

fn written(write: impl FnOnce(&mut Vec<u8>) -> Result<()>) -> Vec<u8> {
    let mut out = Vec::new();
    write(&mut out).expect("a vector");
    out
}

fn shown(write: impl FnOnce(&mut Vec<u8>) -> Result<()>) -> String {
    Vector::new(&written(write)).to_string()
}

fn carrier(text: &str) -> Vec<u8> {
    written(|out| Vector::parse(text, out))
}

fn query(text: &str) -> Query {
    Query::parse(text).expect("a query")
}

fn state<T>(result: Result<T>) -> Option<SqlState> {
    result.err().map(|error| error.state())
}

fn dictionary(template: Template, options: &[(&str, &str)]) -> Result<Dictionary> {
    let options: Vec<_> = options.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
    Dictionary::new("own", template, &options)
}

#[test]
fn the_parser_knows_every_token_type() {
    let text = "cat été b2 a@b.org http://c.org/d 1e5 1.2.3 x-y é-z x-2b <b> /e/f 1.5 -1 7 &lt;";
    let tokens = parse(text).filter(|it| it.text != " ").map(|it| format!("{}={}", it.kind.alias(), it.text));
    assert_eq!(
        tokens.collect::<Vec<_>>().join(" "),
        "asciiword=cat word=été numword=b2 email=a@b.org protocol=http:// url=c.org/d host=c.org url_path=/d \
         sfloat=1e5 version=1.2.3 asciihword=x-y hword_asciipart=x blank=- hword_asciipart=y hword=é-z hword_part=é \
         blank=- hword_asciipart=z numhword=x-2b hword_asciipart=x blank=- hword_numpart=2b tag=<b> file=/e/f \
         float=1.5 int=-1 uint=7 entity=&lt;"
    );
}

#[test]
fn texts_that_make_a_scanner_fail_late_take_linear_time() {
    for piece in ["a_", "1_", "/.", "~/", "<!--", "<a '", "a@", "a.bc@", "&a", "a-1-", "-1.2."] {
        assert!(parse(&piece.repeat(200_000)).count() > 0, "{piece}");
    }
}

#[test]
fn vectors_of_texts() {
    let vector = |name, texts: &[&str]| shown(|out| analyzer(name).to_tsvector_of_all(texts, out));
    assert_eq!(vector("english", &["The Fat Rats ate a rat"]), "'ate':4 'fat':2 'rat':3,6");
    assert_eq!(vector("russian", &["Книги и cats"]), "'cat':3 'книг':1");
    assert_eq!(vector("english", &["fat cats", "the", "rats"]), "'cat':2 'fat':1 'rat':5");
    assert!(vector("simple", &[&"a ".repeat(300)]).ends_with(",254,255"));
    assert_eq!(vector("english", &[&"the ".repeat(20_000), "cat cat"]), "'cat':16383");
}

#[test]
fn the_stem_cache_tells_dictionaries_apart() {
    let with_stop_words = &Dictionary::builtin("english_stem").expect("built in").dictionary;
    let without = dictionary(Template::Snowball, &[("language", "English")]).expect("a dictionary");
    for _ in 0..2 {
        assert_eq!(with_stop_words.lexize("Having"), Some(vec![]));
        assert_eq!(without.lexize("Having"), Some(vec!["have".into()]));
    }
}

#[test]
fn dictionaries_filter_and_pass_on() {
    let list = [
        dictionary(Template::Unaccent, &[("rules", "unaccent")]),
        dictionary(Template::Simple, &[("stopwords", "english"), ("accept", "false")]),
        dictionary(Template::Snowball, &[("language", "porter")]),
    ];
    let mut configuration = Configuration::default();
    configuration.set_mapping(TokenType::Word, &list.map(|it| it.expect("a dictionary")));
    assert_eq!(
        shown(|out| Analyzer::new(&configuration).to_tsvector("thé unmapped Hôtels", out)),
        "'hotel':2"
    );
    configuration.set_mapping(TokenType::Word, &[]);
    assert_eq!(configuration, Configuration::default());
    assert_eq!(state(dictionary(Template::Snowball, &[])), Some(SqlState::INVALID_PARAMETER_VALUE));
    assert_eq!(
        state(dictionary(Template::Simple, &[("stopwords", "greek")])),
        Some(SqlState::CONFIG_FILE_ERROR)
    );
}

#[test]
fn built_in_objects_have_the_oids_of_postgresql() {
    let name = |oid| Configuration::builtin_by_oid(oid).map(|it| it.name);
    assert_eq!([3748, 12361, 12403].map(name), [Some("simple"), Some("english"), Some("yiddish")]);
    assert_eq!(Dictionary::builtin("german_stem").map(|it| it.oid), Some(12366));
}

#[test]
fn terms_for_bm25_have_true_counts_and_bigrams() {
    let mut terms = Vec::new();
    analyzer("english")
        .query_terms("向量数据cats 猫, the 한국어-rats", |term| terms.push(term.to_owned()))
        .expect("terms");
    assert_eq!(terms, ["向量", "量数", "数据", "cat", "猫", "한국", "국어", "rat"]);
    let (text, mut count) = ("rats ".repeat(20_000) + &"猫".repeat(1001), 0);
    analyzer("english").terms(&text, |_| count += 1).expect("terms");
    assert_eq!(count, 22_001);
}

#[test]
fn queries_of_texts() {
    let query = |text, syntax| analyzer("english").to_tsquery(text, syntax).expect("a query").to_string();
    assert_eq!(query("Cats:*A <-> the <-> !rats", Syntax::Operators), "'cat':*A <2> !'rat'");
    assert_eq!(query("the fat & rats", Syntax::Plain), "'fat' & 'rat'");
    assert_eq!(query("cats and the rats", Syntax::Phrase), "'cat' <3> 'rat'");
    assert_eq!(query("\"sad cat\" or fat -rats", Syntax::WebSearch), "'sad' <-> 'cat' | 'fat' & !'rat'");
    let mut english = analyzer("english");
    assert!(english.to_tsquery("the", Syntax::Plain).expect("a query").is_empty());
}

#[test]
fn vectors_are_edited() {
    let bytes = carrier("b:3,1A a c:2B b:1");
    let vector = Vector::new(&bytes);
    assert_eq!(vector.to_string(), "'a' 'b':1A,3 'c':2B");
    assert_eq!(shown(|out| vector.strip(out)), "'a' 'b' 'c'");
    assert_eq!(shown(|out| vector.set_weight(Weight::C, Some(&["a", "b"]), out)), "'a' 'b':1C,3C 'c':2B");
    assert_eq!(shown(|out| vector.delete(&["b", "z"], out)), "'a' 'c':2B");
    assert_eq!(shown(|out| vector.filter(&[Weight::A], out)), "'b':1A");
    assert_eq!(shown(|out| vector.concat(vector, out)), "'a' 'b':1A,3,4A,6 'c':2B,5B");
    assert_eq!(shown(|out| Vector::from_lexemes(["b", "a", "b"], out)), "'a' 'b'");
}

#[test]
fn carriers_are_searched_on_both_sides_of_the_change_to_wide_offsets() {
    for count in 6550..6556 {
        let lexemes: Vec<_> = (0..count).map(|number| format!("{number:06}")).collect();
        let bytes = written(|out| Vector::from_lexemes(lexemes.iter().map(String::as_str), out));
        assert!(lexemes.iter().all(|lexeme| Vector::new(&bytes).find(lexeme.as_bytes()).is_some()));
    }
}

#[test]
fn phrases_prefixes_and_weights_match() {
    let bytes = carrier("fat:1A cat:2 catalog:4 bare");
    let matches = |text| Matcher::new(&query(text)).matches(Vector::new(&bytes)).expect("a match");
    for text in ["fat:A <-> cat", "fat <3> cat:*", "!cat <-> fat", "bare:B", "(rat | fat) <-> !rat", "!rat"] {
        assert!(matches(text), "{text}");
    }
    for text in ["", "fat:B", "cat <-> fat", "fat <-> !cat", "bare <-> !rat", "ca"] {
        assert!(!matches(text), "{text}");
    }
}

#[test]
fn ranks_and_headlines() {
    let bytes = carrier("fat:1 cat:2");
    let (vector, weights) = (Vector::new(&bytes), RankWeights::default());
    assert_eq!(Matcher::new(&query("cat")).rank(vector, &weights, 0).ok(), Some(0.06079271));
    assert_eq!(Matcher::new(&query("fat & cat")).rank(vector, &weights, 0).ok(), Some(0.09910322));
    assert_eq!(Matcher::new(&query("fat & cat")).rank_cd(vector, &weights, 0).ok(), Some(0.1));
    let options = HeadlineOptions::parse("MaxFragments=2, MinWords=1, MaxWords=3").expect("options");
    let (text, mut headline) = ("some cats sleep while other, rather hungry cats hunt", String::new());
    analyzer("english").headline(text, &query("cat"), &options, &mut headline).expect("a headline");
    assert_eq!(headline, "some <b>cats</b> sleep ... hungry <b>cats</b> hunt");
}

#[test]
fn long_chains_need_no_stack() {
    let bytes = carrier("a:1");
    for text in [
        "a & ".repeat(50_000) + "a",
        "a <0> ".repeat(50_000) + "a",
        "!!(".repeat(3000) + "a" + &")".repeat(3000),
    ] {
        let long = query(&text);
        assert!(Matcher::new(&long).matches(Vector::new(&bytes)).expect("a match"));
        assert_eq!(query(&long.to_string()), long);
    }
    let rewritten = query(&("a | ".repeat(50_000) + "b")).rewrite(&query("a"), &Query::default());
    assert_eq!(rewritten.ok(), Some(query("b")));
}

#[test]
fn excessive_values_are_refused() {
    let (too_deep, too_large) =
        (Some(SqlState::STATEMENT_TOO_COMPLEX), Some(SqlState::PROGRAM_LIMIT_EXCEEDED));
    assert_eq!(state(Query::parse(&"(".repeat(100_000))), too_deep);
    assert_eq!(state(Query::parse(&("a|".repeat(200_000) + "a"))), too_large);
    assert_eq!(state(query(&("a <-> ".repeat(5000) + "a")).rewrite(&query("a"), &query("b"))), too_deep);
    let text: String = (0..100_000).map(|number| format!("word{number} ")).collect();
    let mut out = vec![7];
    assert_eq!(state(analyzer("simple").to_tsvector(&text, &mut out)), too_large);
    assert_eq!(out, [7]);
    let pairs: Vec<_> = (0..40).map(|number| format!("word{number} & word{}", number + 100)).collect();
    let (pairs, options) = (query(&pairs.join("|")), HeadlineOptions::default());
    assert_eq!(
        state(analyzer("simple").headline(&text[..2000], &pairs, &options, &mut String::new())),
        too_large
    );
}
