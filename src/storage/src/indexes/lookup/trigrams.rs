//! The gin index of a text's trigrams: its terms, and the terms that a pattern or a similarity requires.

use super::term_builder::TermIndexBuilder;
use super::term_query::TermQuery;
use super::{Allowed, Formula};
use arrow::array::{AsArray, StringArray};
use quiver_base::Result;
use quiver_text::trigram::{Trigram, pattern_trigrams, required_shared, trigrams};

/// A longer list of values is compared with the rows.
const VALUES_MAX: usize = 100;

/// Adds texts, the first of which is at position `first`.
pub(super) fn add(builder: &mut TermIndexBuilder, texts: &StringArray, first: u32) -> Result<()> {
    for (row, text) in (first..).zip(texts) {
        let Some(text) = text else { continue };
        let mut all = trigrams(text);
        if !text.is_ascii() {
            all.extend(trigrams(&folded(text)));
            all.sort_unstable();
            all.dedup();
        }
        all.into_iter().try_for_each(|trigram| builder.add(&term(trigram), row, &[]))?;
        builder.reserve()?;
    }
    Ok(())
}

fn term(trigram: Trigram) -> [u8; 3] {
    let [_, bytes @ ..] = trigram.to_be_bytes();
    bytes
}

/// The text in upper case. Trigrams are in lower case, in which some letters still differ that ILIKE takes to be equal, such as σ
/// and ς.
fn folded(text: &str) -> String {
    let upper = |letter: char| {
        let mut upper = letter.to_uppercase();
        if upper.len() == 1 { upper.next().unwrap_or(letter) } else { letter }
    };
    text.chars().map(upper).collect()
}

/// The terms of every row that a constraint allows; `None` if it requires none.
pub(super) fn required(allowed: &Allowed) -> Option<TermQuery> {
    match allowed {
        Allowed::Values(values) if values.len() <= VALUES_MAX => {
            let texts = values.as_string_opt::<i32>()?.iter().flatten();
            texts.map(|text| all_of(trigrams(text))).collect::<Option<_>>().map(TermQuery::Any)
        }
        Allowed::Patterns(patterns) => of_patterns(patterns),
        Allowed::Similar(text, threshold) => {
            let all = trigrams(text);
            let least = required_shared(all.len(), *threshold);
            (least > 0)
                .then(|| TermQuery::AtLeast(least, all.into_iter().map(|it| term(it).to_vec()).collect()))
        }
        _ => None,
    }
}

fn of_patterns(patterns: &Formula<String>) -> Option<TermQuery> {
    match patterns {
        Formula::One(pattern) => all_of(pattern_trigrams(&folded(pattern), Some('\\'))),
        Formula::All(operands) => {
            let known: Vec<TermQuery> = operands.iter().filter_map(of_patterns).collect();
            (!known.is_empty()).then_some(TermQuery::All(known))
        }
        Formula::Any(operands) => operands.iter().map(of_patterns).collect::<Option<_>>().map(TermQuery::Any),
    }
}

fn all_of(trigrams: Vec<Trigram>) -> Option<TermQuery> {
    let terms: Vec<TermQuery> = trigrams.into_iter().map(|it| TermQuery::Term(term(it).to_vec())).collect();
    (!terms.is_empty()).then_some(TermQuery::All(terms))
}
