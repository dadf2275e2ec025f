//! Corrects the literals that sqlparser reads differently from PostgreSQL: all forms of strings, which are interchangeable,
//! strings continued over several lines, and integers in other bases. Also rejects invalid text directly after a literal.

use super::errors;
use super::text::Text;
use datafusion::sql::sqlparser::ast::DollarQuotedString;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};
use quiver_base::{Error, Result, SqlState};

/// The tokens with such literals read as PostgreSQL does.
pub(super) fn read(text: &Text<'_>, tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>> {
    let mut out: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    let mut line_break = false;
    // Where the last token that is not white space is, and whether it is a string that may go on in the next line.
    let mut last: Option<usize> = None;
    let mut last_form = Form::Whole;
    for mut token in tokens {
        if let Token::Whitespace(space) = &token.token {
            line_break |= matches!(space, Whitespace::Newline | Whitespace::SingleLineComment { .. });
            out.push(token);
            continue;
        }
        refuse_misread(&token)?;
        let form = as_plain(&mut token.token);
        // In `DO LANGUAGE 'plpgsql' '…'`, the two strings are separate.
        let is_language = |at: &usize| {
            let word = out[..*at].iter().rfind(|token| !matches!(token.token, Token::Whitespace(_)));
            word.is_some_and(|word| super::at_word(word, "language"))
        };
        let is_string = matches!(token.token, Token::SingleQuotedString(_));
        let before =
            last.filter(|at| !is_string || line_break || !is_language(at)).and_then(|at| out.get_mut(at));
        match (before, &mut token.token) {
            (
                Some(TokenWithSpan { token: Token::SingleQuotedString(first), span }),
                Token::SingleQuotedString(second),
            ) => {
                if !line_break || last_form == Form::Whole || form != Form::Plain {
                    return Err(errors::near(text, &token));
                }
                if last_form == Form::Unicode && second.contains('\\') {
                    return Err(Error::unsupported("a Unicode string whose escapes go on in the next line"));
                }
                if last_form == Form::Escaped && second.contains('\\') {
                    *second = continued(second)?;
                }
                first.push_str(second);
                span.end = token.span.end;
                continue;
            }
            (Some(TokenWithSpan { token: Token::Number(number, false), span }), Token::Word(word))
                if span.end == token.span.start && word.quote_style.is_none() =>
            {
                match in_base(number, &word.value)? {
                    Some(value) => {
                        *number = value;
                        span.end = token.span.end;
                        continue;
                    }
                    None => {
                        let message = format!(
                            "trailing junk after numeric literal at or near \"{number}{}\"",
                            word.value
                        );
                        return Err(Error::new(SqlState::SYNTAX_ERROR, message));
                    }
                }
            }
            (_, Token::HexStringLiteral(digits)) => {
                // sqlparser returns the same token for X'1F' and 0x1F, so the source text decides.
                let (start, end) = (text.byte(token.span.start), text.byte(token.span.end));
                if text.sql[start..end].starts_with("0x") {
                    token.token = Token::Number(from_digits(digits, 16)?, false);
                }
            }
            _ => {}
        }
        line_break = false;
        last_form = form;
        last = Some(out.len());
        out.push(token);
    }
    Ok(out)
}

/// The value of the continuation of an `E'…'` string. The lexer has read it as a plain string, which ends at an escaped quote.
fn continued(plain: &str) -> Result<String> {
    let ends_in_escape = |piece: &str| piece.bytes().rev().take_while(|it| *it == b'\\').count() % 2 == 1;
    if plain.split('\'').any(ends_in_escape) {
        return Err(
            Error::unsupported("\\' in the continuation of a string").with_hint("Use '' to write a quote.")
        );
    }
    super::escapes::escaped(&plain.replace('\'', "''"))
}

/// 0A000 for the tokens of PostgreSQL that sqlparser's lexer takes for others.
fn refuse_misread(token: &TokenWithSpan) -> Result<()> {
    match &token.token {
        Token::CustomBinaryOperator(operator) if operator.contains("/*") || operator.contains("--") => {
            Err(Error::unsupported("a comment directly after an operator")
                .with_hint("Put a space before the comment."))
        }
        _ => Ok(()),
    }
}

/// How a string was written.
#[derive(Clone, Copy, PartialEq)]
enum Form {
    Plain,
    /// `E'…'`.
    Escaped,
    /// `U&'…'`.
    Unicode,
    /// A form that cannot be continued on the next line.
    Whole,
}

/// `$$text$$`, `E'text'` and `U&'text'` are strings like others, once they are read.
fn as_plain(token: &mut Token) -> Form {
    let (text, form) = match token {
        Token::DollarQuotedString(DollarQuotedString { value, .. }) => (value, Form::Whole),
        Token::EscapedStringLiteral(text) => (text, Form::Escaped),
        Token::UnicodeStringLiteral(text) => (text, Form::Unicode),
        _ => return Form::Plain,
    };
    *token = Token::SingleQuotedString(std::mem::take(text));
    form
}

/// `0b11`, `0o17` and `0X1F`, which come as the number 0 and a word.
fn in_base(number: &str, word: &str) -> Result<Option<String>> {
    // sqlparser ends an exponent at its first underscore.
    if number.contains(['e', 'E']) && word.strip_prefix('_').is_some_and(|rest| rest.parse::<u32>().is_ok()) {
        return Ok(Some(format!("{number}{}", &word[1..])));
    }
    let mut digits = word.chars();
    let base = match (number, digits.next()) {
        ("0", Some('b' | 'B')) => 2,
        ("0", Some('o' | 'O')) => 8,
        ("0", Some('x' | 'X')) => 16,
        _ => return Ok(None),
    };
    let digits = digits.as_str();
    if digits.is_empty() || !digits.chars().all(|c| c == '_' || c.is_digit(base)) {
        return Ok(None);
    }
    from_digits(digits, base).map(Some)
}

fn from_digits(digits: &str, base: u32) -> Result<String> {
    let digits = digits.replace('_', "");
    match u128::from_str_radix(&digits, base) {
        Ok(value) => Ok(value.to_string()),
        Err(_) => Err(Error::unsupported("an integer literal of more than 128 bits")),
    }
}
