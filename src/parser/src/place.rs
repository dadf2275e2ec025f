//! Finds the position in a statement of an error that was raised after parsing. It searches the tokens for the first occurrence
//! of the object that the error names. It relies on PostgreSQL's wording of messages and does not consult the catalog.

mod find;

use super::text::Text;
use super::{at_word, tokenize};
use crate::Parsed;
use datafusion::sql::sqlparser::tokenizer::{Location, Token, TokenWithSpan};
use quiver_base::{Error, SqlState, Subject};

/// Converts an error's line and column to a position in the statement, if PostgreSQL reports a position for such an error.
pub fn located(error: Error, parsed: &Parsed) -> Error {
    let (first, indent) = parsed.start;
    match error.place().filter(|_| error.position().is_none() && has_places(&parsed.sql)) {
        Some((line, column)) if line >= first => {
            let column = if line == first { column.saturating_sub(indent) + 1 } else { column };
            let location = Location { line: line - first + 1, column };
            let location = operator_from(&error, &parsed.sql, location).unwrap_or(location);
            error.with_position(Text::new(&parsed.sql).character(location))
        }
        _ => error,
    }
}

/// The location of the operator that an error names: its first occurrence at or after `from`.
fn operator_from(error: &Error, sql: &str, from: Location) -> Option<Location> {
    let operator = Culprit::of(error).filter(|culprit| matches!(culprit, Culprit::Operator(_)))?;
    let mut tokens = tokens(sql)?;
    // With the end of the left operand before it.
    tokens.drain(..tokens.partition_point(|token| token.span.start < from).saturating_sub(1));
    find::find(&operator, &tokens).map(|at| tokens[at].span.start)
}

/// Whether the names of a statement are looked up while it is analysed: a query, or what is made from one.
fn has_places(sql: &str) -> bool {
    let mut words = sql.split(|c: char| !c.is_ascii_alphabetic()).filter(|word| !word.is_empty());
    let is = |word: &str, others: &[&str]| others.iter().any(|other| word.eq_ignore_ascii_case(other));
    match words.next() {
        Some(first) if is(first, &["create"]) => {
            words.by_ref().any(|word| is(word, &["as"]))
                && words.next().is_some_and(|word| is(word, &QUERIES))
        }
        Some(first) => is(first, &QUERIES),
        None => false,
    }
}

/// Adds the position of the named object to an error for which PostgreSQL reports one. Other errors are unchanged.
pub fn placed(error: Error, sql: &str) -> Error {
    // An error with a context comes from the text of a function, or from the data of COPY.
    if error.position().is_some() || error.whereabouts().is_some() {
        return error;
    }
    let Some(place) = Culprit::of(&error) else { return error };
    let Some(tokens) = tokens(sql) else { return error };
    match find::find(&place, &tokens).filter(|_| is_placed(&tokens, &place)) {
        Some(at) => error.with_position(Text::new(sql).character(tokens[at].span.start)),
        None => error,
    }
}

/// A statement's tokens without white space, strings of any form as plain ones.
fn tokens(sql: &str) -> Option<Vec<TokenWithSpan>> {
    let mut tokens = tokenize(&Text::new(sql)).ok()?;
    tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)));
    Some(tokens)
}

/// The statement's first parameter, with its `$`, that is not among the `given` ones.
pub fn first_parameter(sql: &str, given: usize) -> Option<String> {
    let is_given = |id: &str| id.parse().is_ok_and(|number: usize| number <= given);
    tokens(sql)?.into_iter().find_map(|token| match token.token {
        Token::Placeholder(id) if id.strip_prefix('$').is_some_and(|id| !is_given(id)) => Some(id),
        _ => None,
    })
}

/// The statement with `values[0]` in place of `$1`, and so on.
pub fn with_parameters_replaced(sql: &str, values: &[String]) -> String {
    let (text, mut replaced, mut copied) = (Text::new(sql), String::new(), 0);
    for token in tokens(sql).unwrap_or_default() {
        let Token::Placeholder(id) = &token.token else { continue };
        let number = id.strip_prefix('$').and_then(|digits| digits.parse::<usize>().ok());
        let Some(value) = number.and_then(|number| values.get(number.checked_sub(1)?)) else { continue };
        let start = text.byte(token.span.start);
        replaced.extend([&sql[copied..start], " ", value]);
        copied = start + id.len();
    }
    replaced + &sql[copied..]
}

/// The first words of the statements whose names PostgreSQL resolves during analysis.
const QUERIES: [&str; 12] = [
    "select", "with", "values", "table", "insert", "update", "delete", "merge", "explain", "prepare",
    "declare", "execute",
];

/// Whether PostgreSQL reports a position for this kind of culprit in this kind of statement.
fn is_placed(tokens: &[TokenWithSpan], place: &Culprit<'_>) -> bool {
    let word = |at: usize, expected: &str| tokens.get(at).is_some_and(|token| at_word(token, expected));
    let has = |expected: &str| tokens.iter().any(|token| at_word(token, expected));
    let is_type = matches!(place, Culprit::Type(_) | Culprit::Modifier(_));
    let is_column = matches!(place, Culprit::Column(_) | Culprit::Target(_));
    if QUERIES.iter().any(|query| word(0, query)) {
        return true;
    }
    match place {
        _ if word(0, "copy") => tokens.get(1).is_some_and(|token| token.token == Token::LParen),
        _ if word(0, "create") && has("view") => true,
        Culprit::Relation(_) | Culprit::Qualifier(_) => false,
        _ if word(0, "create") && has("index") => !is_column,
        _ if word(0, "create") => true,
        _ if word(0, "alter") && is_type => has("add"),
        _ if word(0, "alter") && is_column => has("using"),
        _ => false,
    }
}

/// The part of a statement that an error refers to.
#[derive(Debug, PartialEq)]
enum Culprit<'a> {
    /// A column, with or without its table, as a path that may be written shorter.
    Column(&'a str),
    /// A column that is written to.
    Target(&'a str),
    /// The second occurrence of a column that is assigned twice.
    TargetAgain(&'a str),
    /// A table.
    Relation(&'a str),
    /// The qualifier of a column.
    Qualifier(&'a str),
    Function(&'a str),
    Operator(&'a str),
    /// The operator before ANY or ALL.
    Quantified,
    Type(&'a str),
    /// A type's name that has a modifier.
    Modifier(&'a str),
    /// The cast to a type.
    Cast(&'a str),
    Literal(&'a str),
    /// A number after a keyword.
    Number(&'a str, &'a str),
    /// The token after a keyword.
    After(&'a str),
    /// The token after the last occurrence of a keyword.
    AfterLast(&'a str),
    /// The last occurrence of a keyword.
    Last(&'a str),
    /// The second of several values in the parentheses or brackets after a keyword.
    Second(&'a str),
    /// The value that is stored in a column.
    Stored(&'a str),
    /// The first value that no column is named for, or the first column that has no value.
    Unmatched,
    /// An aggregate after a keyword.
    AggregateAfter(&'a str),
    /// An aggregate in another one.
    AggregateInside,
    /// `$1`.
    Parameter(&'a str),
}

impl Culprit<'_> {
    fn of(error: &Error) -> Option<Culprit<'_>> {
        match error.subject() {
            Some(Subject::Literal(text)) => return Some(Culprit::Literal(text)),
            Some(Subject::Modifier(name)) => return Some(Culprit::Modifier(name)),
            None => {}
        }
        let message = error.message();
        let quoted = |before: &str| message.strip_prefix(before)?.strip_prefix('"')?.split_once('"');
        match error.state() {
            SqlState::UNDEFINED_COLUMN => match quoted("column ") {
                Some((_, rest)) if rest.starts_with(" specified in USING") => None,
                Some((_, rest)) if rest.starts_with(" named in key") => Some(Culprit::Last("key")),
                Some((name, rest)) if rest.starts_with(" of relation") => Some(Culprit::Target(name)),
                Some((name, _)) => Some(Culprit::Column(name)),
                None => message.strip_prefix("column ")?.strip_suffix(" does not exist").map(Culprit::Column),
            },
            SqlState::DUPLICATE_COLUMN => quoted("column ").map(|(name, _)| Culprit::TargetAgain(name)),
            SqlState::AMBIGUOUS_COLUMN => quoted("column reference ").map(|(name, _)| Culprit::Column(name)),
            SqlState::GROUPING_ERROR => match quoted("column ") {
                Some((name, _)) => Some(Culprit::Column(name)),
                None if message == "aggregate function calls cannot be nested" => {
                    Some(Culprit::AggregateInside)
                }
                None => {
                    let clause = message.strip_prefix("aggregate functions are not allowed in ")?;
                    Some(Culprit::AggregateAfter(clause))
                }
            },
            SqlState::UNDEFINED_TABLE => match quoted("relation ") {
                Some((name, _)) => Some(Culprit::Relation(name)),
                None => quoted("missing FROM-clause entry for table ")
                    .or_else(|| quoted("invalid reference to FROM-clause entry for table "))
                    .map(|(name, _)| Culprit::Qualifier(name)),
            },
            SqlState::UNDEFINED_FUNCTION | SqlState::AMBIGUOUS_FUNCTION => {
                let operator = message
                    .strip_prefix("operator does not exist: ")
                    .or_else(|| message.strip_prefix("operator is not unique: "));
                if let Some(operator) = operator {
                    let is_symbol = |word: &&str| word.chars().all(|c| "+-*/<>=~!@#%^&|`?".contains(c));
                    return operator.split(' ').find(is_symbol).map(Culprit::Operator);
                }
                Some(Culprit::Function(message.strip_prefix("function ")?.split('(').next()?))
            }
            SqlState::UNDEFINED_PARAMETER => {
                message.strip_prefix("there is no parameter ").map(Culprit::Parameter)
            }
            SqlState::UNDEFINED_OBJECT => match quoted("type ") {
                Some((name, _)) => Some(Culprit::Type(name)),
                None => quoted("window ").map(|_| Culprit::After("over")),
            },
            SqlState::CANNOT_COERCE => {
                let (_, to) = message.strip_prefix("cannot cast type ")?.split_once(" to ")?;
                Some(Culprit::Cast(to))
            }
            SqlState::DATATYPE_MISMATCH => mismatch(message),
            SqlState::INVALID_COLUMN_REFERENCE => {
                if message.starts_with("for SELECT DISTINCT, ORDER BY expressions") {
                    return Some(Culprit::AfterLast("by"));
                }
                if message.starts_with("SELECT DISTINCT ON expressions") {
                    return Some(Culprit::Second("on"));
                }
                let (keyword, rest) = message.split_once(" BY position ")?;
                Some(Culprit::Number(rest.split(' ').next()?, keyword))
            }
            SqlState::WRONG_OBJECT_TYPE if message.starts_with("op ANY/ALL") => Some(Culprit::Quantified),
            SqlState::WINDOWING_ERROR | SqlState::WRONG_OBJECT_TYPE => {
                let name = message.strip_prefix("window function ")?.strip_suffix(" requires an OVER clause");
                name.map(Culprit::Function)
            }
            SqlState::INVALID_TABLE_DEFINITION => {
                message.starts_with("multiple primary keys").then_some(Culprit::Last("primary"))
            }
            SqlState::SYNTAX_ERROR => syntax(message),
            _ => None,
        }
    }
}

/// The culprit of a type mismatch.
fn mismatch(message: &str) -> Option<Culprit<'_>> {
    if let Some(rest) = message.strip_prefix("argument of ") {
        return match rest.split(' ').next()? {
            "CASE/WHEN" => Some(Culprit::After("WHEN")),
            "JOIN/ON" => Some(Culprit::After("ON")),
            clause @ ("WHERE" | "HAVING" | "NOT" | "CHECK") => Some(Culprit::After(clause)),
            _ => None,
        };
    }
    if let Some((column, _)) = message.strip_prefix("column \"").and_then(|rest| rest.split_once('"')) {
        return message.contains(" but expression is of type ").then_some(Culprit::Stored(column));
    }
    message.ends_with(" cannot be matched").then_some(())?;
    match message.split(' ').next()? {
        "UNION" | "INTERSECT" | "EXCEPT" => Some(Culprit::AfterLast("SELECT")),
        "CASE" => Some(Culprit::After("THEN")),
        word @ ("COALESCE" | "GREATEST" | "LEAST" | "ARRAY") => Some(Culprit::Second(word)),
        _ => None,
    }
}

/// The culprit of a syntax error that is raised during analysis and not by the grammar.
fn syntax(message: &str) -> Option<Culprit<'_>> {
    if message.starts_with("each ") && message.ends_with(" query must have the same number of columns") {
        return Some(Culprit::AfterLast("SELECT"));
    }
    message.starts_with("INSERT has more ").then_some(Culprit::Unmatched)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What the caret points at.
    fn caret(state: SqlState, message: &str, sql: &str) -> Option<String> {
        pointed(Error::new(state, message), sql)
    }

    fn pointed(error: Error, sql: &str) -> Option<String> {
        let position = placed(error, sql).position()?;
        Some(sql.chars().skip(position as usize - 1).take_while(|c| !c.is_whitespace()).collect())
    }

    #[test]
    fn carets_are_where_postgresql_puts_them() {
        let cases = [
            (SqlState::UNDEFINED_COLUMN, "column \"x\" does not exist", "SELECT id AS x, x+1 FROM t", "x+1"),
            (
                SqlState::UNDEFINED_COLUMN,
                "column t1.x does not exist",
                "SELECT 'é', t1.X, x FROM t1",
                "t1.X,",
            ),
            (
                SqlState::UNDEFINED_COLUMN,
                "column \"x\" of relation \"t\" does not exist",
                "INSERT INTO t (x) VALUES (1)",
                "x)",
            ),
            (
                SqlState::AMBIGUOUS_COLUMN,
                "column reference \"id\" is ambiguous",
                "SELECT a.id, id FROM a, b",
                "id",
            ),
            (
                SqlState::GROUPING_ERROR,
                "column \"t.id\" must appear in the GROUP BY clause or be used in an aggregate function",
                "SELECT id, count(*) FROM t",
                "id,",
            ),
            (
                SqlState::GROUPING_ERROR,
                "aggregate functions are not allowed in WHERE",
                "SELECT max(i) FROM t WHERE abs(i) = max(i)",
                "max(i)",
            ),
            (SqlState::UNDEFINED_TABLE, "relation \"s.x\" does not exist", "SELECT *\nFROM s.x", "s.x"),
            (SqlState::UNDEFINED_TABLE, "relation \"x\" does not exist", "SELECT nextval('x')", "'x')"),
            (
                SqlState::UNDEFINED_TABLE,
                "missing FROM-clause entry for table \"u\"",
                "SELECT u, u.id FROM t",
                "u.id",
            ),
            (SqlState::UNDEFINED_FUNCTION, "function f(integer) does not exist", "SELECT f, f(1)", "f(1)"),
            (
                SqlState::UNDEFINED_FUNCTION,
                "operator does not exist: character varying <-> integer",
                "SELECT a <-> 1",
                "<->",
            ),
            (
                SqlState::UNDEFINED_FUNCTION,
                "operator does not exist: integer ~~ integer",
                "SELECT 1 LIKE 2",
                "LIKE",
            ),
            (SqlState::UNDEFINED_PARAMETER, "there is no parameter $2", "SELECT '$2', $1, $2", "$2"),
            (SqlState::UNDEFINED_OBJECT, "type \"x\" does not exist", "CREATE TABLE t (a x)", "x)"),
            (
                SqlState::DATATYPE_MISMATCH,
                "argument of WHERE must be type boolean, not type text",
                "SELECT 1 WHERE 'a'::text",
                "'a'::text",
            ),
            (
                SqlState::CANNOT_COERCE,
                "cannot cast type boolean to date",
                "SELECT 1::int, true::date",
                "::date",
            ),
            (SqlState::CANNOT_COERCE, "cannot cast type jsonb to date", "SELECT CAST(a AS date)", "CAST(a"),
            (
                SqlState::DATATYPE_MISMATCH,
                "column \"b\" is of type date but expression is of type integer",
                "INSERT INTO t (a, b) VALUES (f(1, 2), 5)",
                "5)",
            ),
            (
                SqlState::DATATYPE_MISMATCH,
                "column \"b\" is of type date but expression is of type integer",
                "UPDATE t SET a = 1, b = 5 WHERE b = 6",
                "5",
            ),
            (
                SqlState::DATATYPE_MISMATCH,
                "COALESCE types integer and boolean cannot be matched",
                "SELECT coalesce(f(1, 2), true)",
                "true)",
            ),
            (
                SqlState::INVALID_COLUMN_REFERENCE,
                "ORDER BY position 5 is not in select list",
                "SELECT 5 ORDER BY 1, 5",
                "5",
            ),
            (
                SqlState::SYNTAX_ERROR,
                "INSERT has more expressions than target columns",
                "INSERT INTO t (a) VALUES (1, 2)",
                "2)",
            ),
        ];
        for (state, message, sql, expected) in cases {
            assert_eq!(caret(state, message, sql).as_deref(), Some(expected), "{message}: {sql}");
        }
    }

    #[test]
    fn literals_are_found_in_every_form() {
        let error = |text: &str| {
            let error = Error::new(SqlState::DATA_EXCEPTION, "NaN not allowed in vector");
            error.about(Subject::Literal(text.to_owned()))
        };
        for (text, sql, expected) in [
            ("[NaN]", "SELECT 'a', '[NaN]'::vector", "'[NaN]'::vector"),
            ("it's", "SELECT $$it's$$::int", "$$it's$$::int"),
            ("a\nb", "SELECT E'a\\nb'::int", "E'a\\nb'::int"),
            ("b12", "SELECT 1, B'12'", "B'12'"),
            ("x", "CREATE TABLE t (a int DEFAULT 'x')", "'x')"),
        ] {
            assert_eq!(pointed(error(text), sql).as_deref(), Some(expected), "{sql}");
        }
        assert_eq!(pointed(error("x"), "ALTER TABLE t ADD a int DEFAULT 'x'"), None);
    }

    #[test]
    fn what_is_not_in_the_statement_has_no_place() {
        let column = "column \"x\" does not exist";
        assert_eq!(caret(SqlState::UNDEFINED_COLUMN, column, "SELECT x.y, x(1) FROM t AS x"), None);
        assert_eq!(caret(SqlState::UNDEFINED_COLUMN, column, "CREATE INDEX ON t (x)"), None);
        assert_eq!(caret(SqlState::UNDEFINED_TABLE, "relation \"x\" does not exist", "TRUNCATE x"), None);
        assert_eq!(caret(SqlState::UNIQUE_VIOLATION, "duplicate key", "INSERT INTO t VALUES (1)"), None);
    }
}
