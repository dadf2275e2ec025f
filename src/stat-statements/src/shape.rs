//! Normalises a statement into its shape: the text with `$1`, `$2`, … in place of constants, and a query id. Statements share
//! the id if they differ only in constants, white space, comments and the case of words. The constants are those that
//! PostgreSQL's pg_stat_statements replaces.

use quiver_types::catalog::is_reserved;
use quiver_types::tokens::{Token, TokenKind, Tokens};
use xxhash_rust::xxh3::Xxh3;

/// The maximum length of a stored text in bytes. Longer texts, such as long VALUES lists, are truncated.
const TEXT_BYTES_MAX: usize = 16 << 10;
/// The first words of statements whose constants are replaced. Elsewhere, constants are part of a definition or a setting.
const QUERIES: [&str; 11] =
    ["select", "insert", "update", "delete", "with", "values", "table", "merge", "explain", "declare", "("];
/// Types whose name may stand before a parenthesis with its length or precision.
const SIZED: [&str; 13] = [
    "bit",
    "char",
    "character",
    "dec",
    "decimal",
    "float",
    "interval",
    "numeric",
    "time",
    "timestamp",
    "timestamptz",
    "varchar",
    "varying",
];
/// Words that end the list of GROUP BY and ORDER BY.
const AFTER_LISTS: [&str; 13] = [
    "limit",
    "offset",
    "fetch",
    "having",
    "for",
    "window",
    "union",
    "intersect",
    "except",
    "rows",
    "range",
    "groups",
    "order",
];

/// A statement without its constants.
#[derive(Debug, PartialEq)]
pub(super) struct Shape {
    pub(super) id: i64,
    pub(super) text: Box<str>,
}

impl Shape {
    pub(super) fn of(sql: &str) -> Shape {
        let sql = sql.trim().trim_end_matches(';').trim_end();
        let mut reader = Reader::new(sql);
        Tokens::new(sql).for_each(|token| reader.step(token));
        let mut text = reader.out;
        if text.len() <= TEXT_BYTES_MAX {
            text.push_str(&sql[reader.kept..]);
        }
        let end = (0..=TEXT_BYTES_MAX.min(text.len())).rev().find(|end| text.is_char_boundary(*end));
        text.truncate(end.unwrap_or(0));
        Shape { id: reader.hash.digest().cast_signed(), text: text.into() }
    }
}

/// The kind of the previous token.
#[derive(Clone, Copy, Default, PartialEq)]
enum Last {
    /// An operator, an opening parenthesis, a comma, or a word that cannot be a value. A following sign is part of its number.
    #[default]
    Open,
    /// A name, a constant, a closing parenthesis.
    Value,
    /// The minus of a negative number.
    Sign,
    /// IS, or IS NOT.
    Is,
    /// BY, or a comma in its list. A following number is the position of an output column, not a constant.
    By,
    /// `::` or AS, and a name after it.
    Type,
    TypeName,
}

struct Reader<'a> {
    sql: &'a str,
    /// The offset in `sql` up to which the text has been written to `out`.
    kept: usize,
    out: String,
    hash: Xxh3,
    has_constants: bool,
    last: Last,
    /// Whether the previous word was GROUP or ORDER.
    is_list: bool,
    depth: usize,
    /// The depth of a list of GROUP BY or ORDER BY.
    list_depth: Option<usize>,
    /// The depth of a type's length and precision.
    type_depth: Option<usize>,
    /// The highest parameter number so far.
    numbers: usize,
}

impl<'a> Reader<'a> {
    fn new(sql: &'a str) -> Reader<'a> {
        let first = sql.split(|c: char| !c.is_ascii_alphabetic()).next().unwrap_or_default();
        let first = if sql.starts_with('(') { "(" } else { first };
        Reader {
            sql,
            kept: 0,
            out: String::new(),
            hash: Xxh3::new(),
            has_constants: QUERIES.iter().any(|word| word.eq_ignore_ascii_case(first)),
            last: Last::Open,
            is_list: false,
            depth: 0,
            list_depth: None,
            type_depth: None,
            numbers: highest_parameter(sql),
        }
    }

    fn step(&mut self, token: Token<'_>) {
        match token.kind {
            TokenKind::Comment => {}
            TokenKind::String
            | TokenKind::EscapeString
            | TokenKind::DollarString
            | TokenKind::OtherString => {
                self.constant(token.start, token.end());
            }
            TokenKind::QuotedName | TokenKind::Unterminated => self.other(token.text, Last::Value),
            TokenKind::Parameter => {
                self.hash.update(b"\0$");
                self.last = Last::Value;
            }
            TokenKind::Number => self.number(token),
            TokenKind::Word => self.word(token),
            TokenKind::Symbol => self.symbol(token),
        }
    }

    /// Hashes a token that is not replaced.
    fn other(&mut self, text: &str, last: Last) {
        self.hash.update(text.as_bytes());
        self.hash.update(b"\0");
        self.last = last;
    }

    fn constant(&mut self, start: usize, end: usize) {
        if !self.has_constants {
            return self.other(&self.sql[start..end], Last::Value);
        }
        self.hash.update(b"\0$");
        self.numbers += 1;
        if self.out.len() <= TEXT_BYTES_MAX {
            self.out.push_str(&self.sql[self.kept..start]);
            self.out.push_str(&format!("${}", self.numbers));
        }
        self.kept = end;
        self.last = Last::Value;
    }

    fn number(&mut self, token: Token<'_>) {
        let start = token.start - usize::from(self.last == Last::Sign);
        match self.last == Last::By || self.type_depth.is_some() {
            true => self.other(&self.sql[start..token.end()], Last::Value),
            false => self.constant(start, token.end()),
        }
    }

    fn word(&mut self, token: Token<'_>) {
        let word = token.text.to_ascii_lowercase();
        if matches!(&*word, "null" | "true" | "false") && self.last != Last::Is {
            return self.constant(token.start, token.end());
        }
        if AFTER_LISTS.contains(&&*word) {
            self.list_depth = None;
        }
        let last = match (&*word, self.last) {
            ("is", _) | ("not", Last::Is) => Last::Is,
            ("by", _) if self.is_list => {
                self.list_depth = Some(self.depth);
                Last::By
            }
            ("as", _) => Last::Type,
            ("materialized" | "not", Last::Type) => Last::Open,
            (_, Last::Type) => Last::TypeName,
            ("varying", Last::TypeName) => Last::TypeName,
            _ if SIZED.contains(&&*word) => Last::TypeName,
            _ if is_reserved(&word) => Last::Open,
            _ => Last::Value,
        };
        self.is_list = matches!(&*word, "group" | "order");
        self.other(&word, last);
    }

    fn symbol(&mut self, token: Token<'_>) {
        let last = match token.text {
            "-" if self.last == Last::Open
                && self.sql[token.end()..].starts_with(|it: char| it.is_ascii_digit()) =>
            {
                self.last = Last::Sign;
                return;
            }
            "(" => {
                self.depth += 1;
                if self.last == Last::TypeName && self.type_depth.is_none() {
                    self.type_depth = Some(self.depth);
                }
                Last::Open
            }
            ")" => {
                self.list_depth = self.list_depth.filter(|depth| *depth < self.depth);
                self.type_depth = self.type_depth.filter(|depth| *depth < self.depth);
                self.depth = self.depth.saturating_sub(1);
                Last::Value
            }
            "]" => Last::Value,
            "," if self.list_depth == Some(self.depth) => Last::By,
            "::" => Last::Type,
            "." if matches!(self.last, Last::Type | Last::TypeName) => Last::Type,
            _ => Last::Open,
        };
        self.other(token.text, last);
    }
}

/// The largest `$n` of a text.
fn highest_parameter(sql: &str) -> usize {
    let digits = |text: &str| text.bytes().take_while(u8::is_ascii_digit).count();
    let numbers = sql.split('$').skip(1).map(|rest| rest[..digits(rest)].parse().unwrap_or(0));
    numbers.filter(|number| *number <= usize::from(u16::MAX)).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// The expected texts are those that PostgreSQL's pg_stat_statements shows.
    #[test]
    fn constants_are_those_that_postgresql_takes_out() {
        for (sql, shown) in [
            ("SELECT * FROM t WHERE id = 5 LIMIT 10;", "SELECT * FROM t WHERE id = $1 LIMIT $2"),
            (
                "SELECT 1, a, true, NULL, -5, 3-2, +4 FROM t WHERE a IS NULL AND b IS TRUE AND b IS NOT FALSE",
                "SELECT $1, a, $2, $3, $4, $5-$6, +$7 FROM t WHERE a IS NULL AND b IS TRUE AND b IS NOT FALSE",
            ),
            (
                "SELECT id, count(*) FROM t GROUP BY 1 ORDER BY 1, 2 DESC LIMIT 5 OFFSET 2",
                "SELECT id, count(*) FROM t GROUP BY 1 ORDER BY 1, 2 DESC LIMIT $1 OFFSET $2",
            ),
            (
                "SELECT 'a'::varchar(10), v::numeric(12,3), CAST('5' AS numeric(4,1)), interval '1 day', date '2020-02-02', timestamp(3) '2020-01-01' FROM t WHERE d > DATE '2019-01-01'",
                "SELECT $1::varchar(10), v::numeric(12,3), CAST($2 AS numeric(4,1)), interval $3, date $4, timestamp(3) $5 FROM t WHERE d > DATE $6",
            ),
            (
                r"SELECT $$dollar$$, E'es\'c', B'101', X'1F', U&'\0061', 1e5, .5, 5., 0x1F, 1e-5 FROM t -- comment 5",
                "SELECT $1, $2, $3, $4, $5, $6, $7, $8, $9, $10 FROM t -- comment 5",
            ),
            (
                "SELECT /* c 7 */ a FROM t WHERE id IN (1, 2, 3) AND a LIKE 'x%' AND id BETWEEN 1 AND 9",
                "SELECT /* c 7 */ a FROM t WHERE id IN ($1, $2, $3) AND a LIKE $4 AND id BETWEEN $5 AND $6",
            ),
            (
                "INSERT INTO t (id, a) VALUES (8, DEFAULT), (9, 'nine')",
                "INSERT INTO t (id, a) VALUES ($1, DEFAULT), ($2, $3)",
            ),
            (
                "UPDATE t SET a = 'it''s', v = v + 1 WHERE id = 3",
                "UPDATE t SET a = $1, v = v + $2 WHERE id = $3",
            ),
            (
                "WITH x AS (SELECT 1 AS n) SELECT n FROM x WHERE n = 1",
                "WITH x AS (SELECT $1 AS n) SELECT n FROM x WHERE n = $2",
            ),
            (
                "SELECT sum(v) OVER (ORDER BY id ROWS 2 PRECEDING) FROM t",
                "SELECT sum(v) OVER (ORDER BY id ROWS $1 PRECEDING) FROM t",
            ),
            (
                "SELECT (ARRAY[1,2,3])[2], array_position(ARRAY['a'], 'a'), '{1,2}'::int[]",
                "SELECT (ARRAY[$1,$2,$3])[$4], array_position(ARRAY[$5], $6), $7::int[]",
            ),
            ("SELECT * FROM t WHERE id = $1 AND a = 'k'", "SELECT * FROM t WHERE id = $1 AND a = $2"),
            (
                "SELECT a FROM t WHERE id = ANY ('{1,2}') ORDER BY a COLLATE \"C\", 1",
                "SELECT a FROM t WHERE id = ANY ($1) ORDER BY a COLLATE \"C\", 1",
            ),
            (
                "SELECT \"a\" FROM \"t\" WHERE \"t\".\"id\" = -1",
                "SELECT \"a\" FROM \"t\" WHERE \"t\".\"id\" = $1",
            ),
            (
                "SELECT id FROM t ORDER BY v <-> '[1,2]'::vector(2) LIMIT 5",
                "SELECT id FROM t ORDER BY v <-> $1::vector(2) LIMIT $2",
            ),
            ("SET work_mem = '5MB'", "SET work_mem = '5MB'"),
            ("CREATE TABLE t (a int DEFAULT 5)", "CREATE TABLE t (a int DEFAULT 5)"),
            ("COPY t TO STDOUT", "COPY t TO STDOUT"),
        ] {
            assert_eq!(&*Shape::of(sql).text, shown);
        }
    }

    #[test]
    fn blanks_comments_and_case_make_no_difference() {
        let id = |sql| Shape::of(sql).id;
        let one = id("SELECT a FROM t WHERE id = 5");
        assert_eq!(one, id("select a\n  from t /* here */ where id = $1;"));
        assert_eq!(one, id("SELECT a FROM t WHERE id = 'x' -- there"));
        assert_ne!(one, id("SELECT b FROM t WHERE id = 5"));
        assert_ne!(one, id("SELECT a FROM t WHERE id = 5 LIMIT 1"));
        assert_ne!(id("SELECT \"A\" FROM t"), id("SELECT \"a\" FROM t"));
    }

    proptest! {
        #[test]
        fn any_text_has_a_shape(sql in "(SELECT |-|/\\*|\\*/|'|\"|\\$|\\$a\\$|[0-9.eE]|::|e'|\\\\|u&'|é|🙂|\\(|\\)|,| |AS |BY )*") {
            Shape::of(&sql);
        }
    }
}
