//! Storage parameters of tables, and the storage settings of columns, in CREATE TABLE and ALTER TABLE. sqlparser knows only some of their forms.

use super::extensions::solid;
use super::text::Text;
use super::utility::word_if;
use super::{DIALECT, at_word, errors, folded};
use datafusion::sql::sqlparser::ast::{ColumnDef, Ident};
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Location, Token, TokenWithSpan};
use quiver_base::Result;
use std::ops::Range;

type Parse<T> = std::result::Result<T, ParserError>;

/// `[namespace.]name [= value]`.
#[derive(Clone, Debug)]
pub struct Parameter {
    /// The qualifier, such as `toast`.
    pub namespace: Option<String>,
    /// The parameter's name.
    pub name: String,
    /// The value, if the statement gives one.
    pub value: Option<String>,
}

impl Parameter {
    /// The value that the parameter is set to: `true` if the statement gives none.
    pub fn text(&self) -> &str {
        self.value.as_deref().unwrap_or("true")
    }
}

/// `SET (…)` or `RESET (…)`.
#[derive(Clone, Debug)]
pub struct ParameterChange {
    /// True for RESET, and false for SET.
    pub resets: bool,
    /// The parameters in parentheses.
    pub parameters: Vec<Parameter>,
}

/// A change of how a column is stored or sampled.
#[derive(Clone, Debug)]
pub enum ColumnSetting {
    /// SET STORAGE.
    Storage(String),
    /// SET COMPRESSION.
    Compression(String),
    /// SET STATISTICS.
    Statistics(i32),
    /// SET or RESET of the column's options.
    Parameters(ParameterChange),
}

/// An action of ALTER TABLE that this file parses.
#[derive(Clone, Debug)]
pub enum StorageChange {
    /// SET or RESET of the table's storage parameters.
    Table(ParameterChange),
    /// ALTER COLUMN.
    Column(Ident, ColumnSetting),
}

impl StorageChange {
    /// The action's name in PostgreSQL's error messages.
    pub fn action(&self) -> &'static str {
        match self {
            StorageChange::Table(ParameterChange { resets: false, .. }) => "SET",
            StorageChange::Table(_) => "RESET",
            StorageChange::Column(_, setting) => match setting {
                ColumnSetting::Storage(_) => "ALTER COLUMN ... SET STORAGE",
                ColumnSetting::Compression(_) => "ALTER COLUMN ... SET COMPRESSION",
                ColumnSetting::Statistics(_) => "ALTER COLUMN ... SET STATISTICS",
                ColumnSetting::Parameters(ParameterChange { resets: false, .. }) => "ALTER COLUMN ... SET",
                ColumnSetting::Parameters(_) => "ALTER COLUMN ... RESET",
            },
        }
    }
}

/// Parses an action of ALTER TABLE. Returns `None`, and consumes nothing, if the action is of another kind.
pub(super) fn action(parser: &mut Parser<'_>) -> Parse<Option<StorageChange>> {
    if begins_parameters(parser, 0) {
        return parameter_change(parser).map(|change| Some(StorageChange::Table(change)));
    }
    let is = |ahead: usize, word: &str| at_word(parser.peek_nth_token_ref(ahead), word);
    // The number of tokens up to and including the column's name.
    let before = 2 + usize::from(is(1, "column"));
    let is_named = ["storage", "compression", "statistics"].iter().any(|word| is(before + 1, word));
    let is_setting = begins_parameters(parser, before) || (is(before, "set") && is_named);
    if !(is(0, "alter") && is_setting) {
        return Ok(None);
    }
    parser.next_token();
    word_if(parser, "column");
    let column = parser.parse_identifier()?;
    if begins_parameters(parser, 0) {
        return Ok(Some(StorageChange::Column(column, ColumnSetting::Parameters(parameter_change(parser)?))));
    }
    parser.next_token();
    let setting = if word_if(parser, "storage") {
        ColumnSetting::Storage(name(parser)?)
    } else if word_if(parser, "compression") {
        ColumnSetting::Compression(name(parser)?)
    } else {
        parser.next_token();
        let first = parser.peek_token();
        ColumnSetting::Statistics(
            number(parser)?.parse::<i32>().or_else(|_| parser.expected("an integer", first))?,
        )
    };
    Ok(Some(StorageChange::Column(column, setting)))
}

fn begins_parameters(parser: &Parser<'_>, ahead: usize) -> bool {
    let first = parser.peek_nth_token_ref(ahead);
    (at_word(first, "set") || at_word(first, "reset"))
        && parser.peek_nth_token_ref(ahead + 1).token == Token::LParen
}

fn parameter_change(parser: &mut Parser<'_>) -> Parse<ParameterChange> {
    let resets = at_word(&parser.next_token(), "reset");
    Ok(ParameterChange { resets, parameters: parameters(parser)? })
}

fn parameters(parser: &mut Parser<'_>) -> Parse<Vec<Parameter>> {
    parser.expect_token(&Token::LParen)?;
    let list = parser.parse_comma_separated(|parser| {
        let first = name(parser)?;
        let (namespace, name) = match parser.consume_token(&Token::Period) {
            true => (Some(first), name(parser)?),
            false => (None, first),
        };
        let value = parser.consume_token(&Token::Eq).then(|| value(parser)).transpose()?;
        Ok(Parameter { namespace, name, value })
    })?;
    parser.expect_token(&Token::RParen)?;
    Ok(list)
}

fn name(parser: &mut Parser<'_>) -> Parse<String> {
    let token = parser.next_token();
    word(&token).map_or_else(|| parser.expected("a name", token), Ok)
}

fn word(token: &TokenWithSpan) -> Option<String> {
    match &token.token {
        Token::Word(word) => Some(folded(&word.to_ident(token.span))),
        _ => None,
    }
}

fn value(parser: &mut Parser<'_>) -> Parse<String> {
    let text = match parser.peek_token().token {
        Token::Word(_) => return name(parser),
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => text,
        Token::DollarQuotedString(text) => text.value,
        _ => return number(parser),
    };
    parser.next_token();
    Ok(text)
}

/// A signed number. An integer loses its leading zeros; any other number stays as it is written.
fn number(parser: &mut Parser<'_>) -> Parse<String> {
    let is_negative = !parser.consume_token(&Token::Plus) && parser.consume_token(&Token::Minus);
    let token = parser.next_token();
    let Token::Number(digits, _) = &token.token else { return parser.expected("a number", token) };
    let text = if is_negative { format!("-{digits}") } else { digits.clone() };
    Ok(text.parse::<i32>().map_or(text, |integer| integer.to_string()))
}

/// The storage clauses of a statement that defines a table or columns.
#[derive(Debug, Default)]
pub struct StorageClauses {
    /// `WITH (…)` of CREATE TABLE.
    pub parameters: Vec<Parameter>,
    /// STORAGE and COMPRESSION in column definitions, by the position of the column's name.
    columns: Vec<(Location, ColumnSetting)>,
}

/// Words that begin a constraint. In a column definition, STORAGE and COMPRESSION come before all of them.
const CONSTRAINT_WORDS: [&str; 13] = [
    "constraint",
    "not",
    "null",
    "default",
    "check",
    "references",
    "generated",
    "primary",
    "unique",
    "foreign",
    "exclude",
    "collate",
    "like",
];

impl StorageClauses {
    /// Takes the clauses out of the tokens of CREATE TABLE or ALTER TABLE. Other statements are left as they are.
    pub(super) fn take(text: &Text<'_>, tokens: &mut Vec<TokenWithSpan>) -> Result<StorageClauses> {
        let mut clauses = StorageClauses::default();
        let mut taken = Vec::new();
        let is_table = || solid(tokens, 1).take(3).any(|at| at_word(&tokens[at], "table"));
        match tokens.first() {
            Some(first) if at_word(first, "create") && is_table() => {
                clauses.read_create(text, tokens, &mut taken)?
            }
            Some(first) if at_word(first, "alter") && is_table() => clauses.read_alter(tokens, &mut taken),
            _ => {}
        }
        for range in taken.into_iter().rev() {
            tokens.drain(range);
        }
        Ok(clauses)
    }

    /// The settings in a column's definition.
    pub fn of_column(&self, definition: &ColumnDef) -> Vec<ColumnSetting> {
        let own = self.columns.iter().filter(|(place, _)| *place == definition.name.span.start);
        own.map(|(_, setting)| setting.clone()).collect()
    }

    fn read_create(
        &mut self,
        text: &Text<'_>,
        tokens: &[TokenWithSpan],
        taken: &mut Vec<Range<usize>>,
    ) -> Result<()> {
        let mut outer = outermost(tokens, 0..tokens.len());
        outer.truncate(outer.iter().position(|at| at_word(&tokens[*at], "as")).unwrap_or(outer.len()));
        let mut has_columns = false;
        for three in outer.windows(3).filter(|three| tokens[three[1]].token == Token::LParen) {
            let (before, open, close) = (three[0], three[1], three[2]);
            if at_word(&tokens[before], "with") {
                let list = &tokens[open..=close];
                let mut parser = Parser::new(&DIALECT).with_tokens_with_locations(list.to_vec());
                self.parameters = parameters(&mut parser)
                    .map_err(|error| errors::from_parser(text, list, &parser, &error))?;
                taken.push(before..close + 1);
                break;
            }
            if !std::mem::replace(&mut has_columns, true) {
                for definition in
                    outermost(tokens, open + 1..close).split(|at| tokens[*at].token == Token::Comma)
                {
                    self.read_column(tokens, definition, taken);
                }
            }
        }
        Ok(())
    }

    fn read_alter(&mut self, tokens: &[TokenWithSpan], taken: &mut Vec<Range<usize>>) {
        let outer = outermost(tokens, 0..tokens.len());
        let mut actions = skip(tokens, &outer, &["alter", "table"]);
        actions = skip(tokens, actions, &["if", "exists"]);
        while actions.get(1).is_some_and(|at| tokens[*at].token == Token::Period) {
            actions = &actions[2..];
        }
        for action in actions.get(1..).unwrap_or_default().split(|at| tokens[*at].token == Token::Comma) {
            if action.first().is_some_and(|at| at_word(&tokens[*at], "add")) {
                let definition =
                    skip(tokens, skip(tokens, &action[1..], &["column"]), &["if", "not", "exists"]);
                self.read_column(tokens, definition, taken);
            }
        }
    }

    /// Reads `name type [STORAGE mode] [COMPRESSION method]`; `definition` holds the positions of its tokens.
    fn read_column(&mut self, tokens: &[TokenWithSpan], definition: &[usize], taken: &mut Vec<Range<usize>>) {
        let is_constraint = |at: &usize| CONSTRAINT_WORDS.iter().any(|word| at_word(&tokens[*at], word));
        let before_constraints = definition.iter().position(is_constraint).unwrap_or(definition.len());
        // The first two tokens are the name and the type, and a word after a period is the name of a type, too.
        let begins = (2..before_constraints).find(|at| {
            let token = &tokens[definition[*at]];
            (at_word(token, "storage") || at_word(token, "compression"))
                && tokens[definition[at - 1]].token != Token::Period
        });
        let Some(begins) = begins else { return };
        let mut rest = &definition[begins..];
        for keyword in ["storage", "compression"] {
            if let [first, second, ..] = *rest
                && at_word(&tokens[first], keyword)
                && let Some(value) = word(&tokens[second])
            {
                let setting = match keyword {
                    "storage" => ColumnSetting::Storage(value),
                    _ => ColumnSetting::Compression(value),
                };
                self.columns.push((tokens[definition[0]].span.start, setting));
                taken.push(first..second + 1);
                rest = &rest[2..];
            }
        }
    }
}

/// The positions of the tokens in a range that are neither white space nor inside parentheses or brackets. The outermost parentheses are
/// among them.
fn outermost(tokens: &[TokenWithSpan], range: Range<usize>) -> Vec<usize> {
    let mut depth = 0_usize;
    let is_outermost = |at: &usize| match tokens[*at].token {
        Token::Whitespace(_) => false,
        Token::LParen | Token::LBracket => {
            depth += 1;
            depth == 1
        }
        Token::RParen | Token::RBracket => {
            depth = depth.saturating_sub(1);
            depth == 0
        }
        _ => depth == 0,
    };
    range.filter(is_outermost).collect()
}

/// The positions after these words, or all of them if they do not begin with the words.
fn skip<'a>(tokens: &[TokenWithSpan], positions: &'a [usize], words: &[&str]) -> &'a [usize] {
    match positions.split_at_checked(words.len()) {
        Some((first, rest)) if first.iter().zip(words).all(|(at, word)| at_word(&tokens[*at], word)) => rest,
        _ => positions,
    }
}
