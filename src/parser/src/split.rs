//! Finds the semicolons that end statements. Those within the `BEGIN ATOMIC ... END` of a routine do not.

use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

/// Whether a token ends a statement. The test must see all tokens of a string in order.
pub(crate) fn statement_ends() -> impl FnMut(&TokenWithSpan) -> bool {
    let (mut first, mut previous, mut is_in_body) = (None, Keyword::NoKeyword, false);
    let (mut is_routine, mut is_at_start) = (false, false);
    move |token| {
        let keyword = match &token.token {
            Token::Whitespace(_) => return false,
            Token::Word(word) => word.keyword,
            _ => Keyword::NoKeyword,
        };
        is_routine |= *first.get_or_insert(keyword) == Keyword::CREATE
            && matches!(
                (previous, keyword),
                (Keyword::CREATE | Keyword::REPLACE, Keyword::FUNCTION | Keyword::PROCEDURE)
            );
        let begins_body = is_routine && (previous, keyword) == (Keyword::BEGIN, Keyword::ATOMIC);
        // Unlike the END of a CASE, that of the body stands where a statement could begin.
        is_in_body = begins_body || (is_in_body && !(is_at_start && keyword == Keyword::END));
        let is_semicolon = token.token == Token::SemiColon;
        (previous, is_at_start) = (keyword, begins_body || is_semicolon);
        if is_semicolon && !is_in_body {
            (first, is_routine) = (None, false);
        }
        first.is_none()
    }
}
