//! Functions without parentheses in FROM, such as `current_date`, which sqlparser takes for tables.

use crate::at_word;
use datafusion::sql::sqlparser::ast::{TableFactor, VisitMut, VisitorMut};
use datafusion::sql::sqlparser::tokenizer::TokenWithSpan;
use std::ops::ControlFlow;

/// Their names. `user` is left out, because released versions read a table of that name.
pub(crate) const VALUE_WORDS: [&str; 9] = [
    "current_catalog",
    "current_date",
    "current_role",
    "current_time",
    "current_timestamp",
    "current_user",
    "localtime",
    "localtimestamp",
    "session_user",
];

/// The first of these words that a tree has as the name of a table.
pub(crate) fn taken_for_table<'t>(
    tree: &mut impl VisitMut,
    tokens: &'t [TokenWithSpan],
) -> Option<&'t TokenWithSpan> {
    struct Tables<'t>(&'t [TokenWithSpan]);
    impl<'t> VisitorMut for Tables<'t> {
        type Break = &'t TokenWithSpan;

        fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Self::Break> {
            let tokens = self.0;
            if let TableFactor::Table { name, args: None, .. } = factor
                && let [part] = name.0.as_slice()
                && let Some(word) = part.as_ident().filter(|it| it.quote_style.is_none())
                && VALUE_WORDS.iter().any(|it| it.eq_ignore_ascii_case(&word.value))
                && let Some(token) = tokens.iter().find(|it| it.span == word.span)
            {
                return ControlFlow::Break(token);
            }
            ControlFlow::Continue(())
        }
    }
    if !tokens.iter().any(|token| VALUE_WORDS.iter().any(|word| at_word(token, word))) {
        return None;
    }
    tree.visit(&mut Tables(tokens)).break_value()
}
