//! `substring(x SIMILAR pattern ESCAPE sign)`, which sqlparser does not know: the same as `substring(x FROM pattern FOR sign)`.

use super::at_word;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

/// Rewrites such calls into the FROM and FOR syntax.
pub(super) fn in_known_words(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let solid: Vec<usize> =
        (0..tokens.len()).filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_))).collect();
    // For each open parenthesis, whether it belongs to a call of substring.
    let mut open = Vec::new();
    for (place, at) in solid.iter().copied().enumerate() {
        let is = |place: usize, word| solid.get(place).is_some_and(|at| at_word(&tokens[*at], word));
        match &tokens[at].token {
            Token::LParen => open.push(place > 0 && is(place - 1, "substring")),
            Token::RParen => {
                open.pop();
            }
            Token::Word(_) if open.last() == Some(&true) => {
                // These keywords follow an operand. Where an operand begins, the words are names.
                let is_name = match &tokens[solid[place - 1]].token {
                    Token::Period | Token::LParen | Token::Comma | Token::StringConcat => true,
                    Token::Plus | Token::Minus | Token::Mul | Token::Div | Token::Mod => true,
                    _ => {
                        (is(place - 1, "from") || is(place - 1, "for"))
                            && tokens[solid[place - 2]].token != Token::Period
                    }
                };
                let known = match () {
                    () if is_name => continue,
                    () if is(place, "similar") && !is(place + 1, "to") => "FROM",
                    () if is(place, "escape") => "FOR",
                    () => continue,
                };
                tokens[at].token = Token::make_keyword(known);
            }
            _ => {}
        }
    }
    tokens
}
