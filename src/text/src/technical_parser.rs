//! The parser for technical text. It knows no markup, addresses or signed numbers, and so never drops a word inside one.
//!
//! A name such as `getUser_v2.rs` gives a compound token for exact matches, followed by its parts. The separators are blanks, so the
//! tokens that are not compound cover the text, as a headline requires.

use crate::characters::{is_alphanumeric, is_cjk, is_mark, is_southeast_asian, lowercase};
use crate::token::{Token, TokenType};
use std::collections::VecDeque;

/// These join words into one name if a word stands on both sides.
const JOINERS: [char; 3] = ['_', '-', '.'];
/// These belong to the name of a language or a tool.
const SUFFIXES: [&str; 2] = ["++", "#"];
/// A name has at most this many words, which bounds the tokens that wait.
const WORDS_MAX: usize = 32;

/// Splits a text into tokens.
pub(crate) fn parse(text: &str) -> impl Iterator<Item = Token<'_>> {
    let (mut rest, mut waiting) = (text, VecDeque::new());
    std::iter::from_fn(move || {
        if waiting.is_empty() && !rest.is_empty() {
            let length = match rest.find(is_alphanumeric).unwrap_or(rest.len()) {
                0 => add_name(rest, &mut waiting),
                blank => {
                    waiting.push_back(Token { kind: TokenType::Blank, text: &rest[..blank] });
                    blank
                }
            };
            rest = &rest[length..];
        }
        waiting.pop_front()
    })
}

/// Adds the tokens of the name with which a text begins, and returns its length.
fn add_name<'a>(text: &'a str, tokens: &mut VecDeque<Token<'a>>) -> usize {
    let (mut end, mut words) = (0, 0);
    loop {
        let word = first_word(&text[end..]);
        add_word(word, tokens);
        (end, words) = (end + word.len(), words + 1);
        let is_joined = word.starts_with(is_in_name)
            && text[end..].strip_prefix(JOINERS).is_some_and(|next| next.starts_with(is_in_name));
        if !is_joined || words == WORDS_MAX {
            break;
        }
        tokens.push_back(Token { kind: TokenType::Blank, text: &text[end..=end] });
        end += 1;
    }
    let ends_name =
        |suffix: &&str| text[end..].strip_prefix(*suffix).is_some_and(|it| !it.starts_with(is_in_name));
    let suffix = SUFFIXES.into_iter().find(ends_name).filter(|_| end == 1).map_or(0, str::len);
    if words > 1 || suffix > 0 {
        tokens.push_front(Token { kind: TokenType::NumHword, text: &text[..end + suffix] });
    }
    end
}

/// Whether a letter belongs to a script that puts no spaces around a name.
fn is_unspaced(letter: char) -> bool {
    !letter.is_ascii() && (is_cjk(letter) || is_southeast_asian(letter))
}

fn is_in_name(c: char) -> bool {
    is_alphanumeric(c) && !is_unspaced(c)
}

/// The word with which a text begins. It also ends where a script without spaces begins or ends, as in `使用MySQL数据库`.
fn first_word(text: &str) -> &str {
    let has_no_spaces = text.starts_with(is_unspaced);
    let continues = |c: char| is_mark(c) || is_alphanumeric(c) && is_unspaced(c) == has_no_spaces;
    &text[..text.find(|c| !continues(c)).unwrap_or(text.len())]
}

/// Adds a word, and its parts if it is in camel case.
fn add_word<'a>(word: &'a str, tokens: &mut VecDeque<Token<'a>>) {
    use TokenType::*;
    let token = |text: &'a str, [ascii, any, with_digits]: [TokenType; 3]| {
        let has_digits = text.bytes().any(|byte| byte.is_ascii_digit());
        Token {
            kind: if has_digits {
                with_digits
            } else if text.is_ascii() {
                ascii
            } else {
                any
            },
            text,
        }
    };
    let mut humps = humps(word).take(WORDS_MAX).peekable();
    if humps.peek().is_none() {
        return tokens.push_back(token(word, [AsciiWord, Word, NumWord]));
    }
    tokens.push_back(token(word, [AsciiHword, Hword, NumHword]));
    let mut start = 0;
    for end in humps.chain([word.len()]) {
        tokens.push_back(token(&word[start..end], [HwordAsciiPart, HwordPart, HwordNumPart]));
        start = end;
    }
}

/// The offsets at which a further part begins: those of `S` and `E` in `HTTPServerError`, but none in `URLs`.
fn humps(word: &str) -> impl Iterator<Item = usize> {
    let is_upper = |c: char| lowercase(c) != c;
    let is_lower = move |c: char| !is_upper(c) && !c.is_ascii_digit();
    word.chars().zip(word.char_indices().skip(1)).filter_map(move |(before, (at, c))| {
        let begins_word = || word[at..].chars().skip(1).take(2).filter(|c| is_lower(*c)).count() == 2;
        (is_upper(c) && (is_lower(before) || begins_word())).then_some(at)
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use crate::{Analyzer, Configuration};

    fn terms(text: &str) -> String {
        let (configuration, mut terms) = (Configuration::builtin("simple_technical").unwrap(), Vec::new());
        Analyzer::new(&configuration.configuration).terms(text, |term| terms.push(term.to_owned())).unwrap();
        terms.join(" ")
    }

    #[test]
    fn no_word_is_lost() {
        assert_eq!(terms("<script>alert</b> List<Customer>"), "script alert b list customer");
        assert_eq!(terms("ERR-4711: /etc/app/main.rs."), "err-4711 err 4711 etc app main.rs main rs");
        assert_eq!(terms("HTTPServerError URLs C++ C#"), "httpservererror http server error urls c++ c c# c");
        assert_eq!(terms(".orgວ"), "org ວ");
        assert_eq!(terms("ภาษา"), "ภ า ษ า ภา าษ ษา");
    }

    #[test]
    fn a_name_needs_no_spaces_in_a_script_without_them() {
        assert_eq!(terms("使用MySQL数据库"), "使 用 使用 mysql my sql 数 据 库 数据 据库");
        assert_eq!(terms("用C++写ERR-4711错"), "用 c++ c 写 err-4711 err 4711 错");
        assert_eq!(terms("完.main.rs-を"), "完 main.rs main rs を");
    }

    #[test]
    fn the_parts_cover_the_text() {
        for text in ["", " a", "a.b_cD--e. 用C#写-a C++x é\u{301}Ab", &"aB.".repeat(100), &"aB".repeat(100)]
        {
            let parts = parse(text).filter(|token| !token.kind.is_compound());
            assert_eq!(parts.map(|token| token.text).collect::<String>(), text);
        }
    }
}
