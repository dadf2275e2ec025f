//! Estimates the depth of a statement's syntax tree from its tokens, before the tree is built. A chain of operators produces a
//! tree as deep as the chain is long, and walking, copying or dropping the tree needs stack space in proportion.

use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use quiver_base::{Error, Result, SqlState};

/// How deep sqlparser may recurse into expressions and queries before 54001.
pub(crate) const RECURSION_LIMIT: usize = 200;
/// The deepest tree that is built. The server's threads have the stack for it, in a debug build too.
const MAX_DEPTH: usize = 1_500;
/// The longest chain of operators and casts.
const MAX_COMPUTED: usize = 1_100;
/// The longest chain of arithmetic operators. Planning time grows with about the cube of the length.
const MAX_ARITHMETIC: usize = 256;
/// The maximum nesting of subqueries in expressions. Each level doubles the planning time.
const MAX_SUBQUERIES: usize = 16;
/// The most tables and queries that one FROM or one chain of UNION may put together.
const MAX_RELATIONS: usize = 1_100;

/// The operands of OR that [`group_alternatives`] puts between two parentheses. This allows a pair of parameters in each operand
/// until the protocol has no more.
const GROUP_OPERANDS: usize = 24;

/// The error (54001) for a statement that is too complex.
pub(super) fn too_deep() -> Error {
    Error::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
        .with_hint("The statement nests expressions or queries too deeply; write it in smaller parts.")
}

/// Refuses a statement whose tree would be too deep.
pub(super) fn check(tokens: &[TokenWithSpan]) -> Result<()> {
    let mut levels: Vec<Level> = Vec::new();
    let mut level = Level::default();
    for token in tokens {
        match &token.token {
            Token::LParen | Token::LBracket => {
                let inner = Level { in_table: level.in_from, ..Level::default() };
                levels.push(std::mem::replace(&mut level, inner));
            }
            Token::RParen | Token::RBracket => {
                level = level.close(levels.pop().unwrap_or_default())?;
                level.computed += usize::from(token.token == Token::RBracket);
            }
            Token::Comma if level.in_from => level.relations += 1,
            Token::Comma => level.end_item(),
            Token::Word(word) if word.quote_style.is_none() => level.word(word.keyword),
            token if is_operator(token) => {
                level.computed += 1;
                level.arithmetic += usize::from(is_arithmetic(token));
            }
            _ => {}
        }
    }
    while let Some(outer) = levels.pop() {
        level = level.close(outer)?;
    }
    level.depth().map(drop)
}

/// Makes long chains of OR shallower by putting runs of their operands in parentheses. ORMs write such a chain to load rows by
/// composite keys. No operator binds more weakly than OR, so the tokens between two ORs of one expression are a complete
/// expression.
pub(super) fn group_alternatives(tokens: &mut Vec<TokenWithSpan>) -> &[TokenWithSpan] {
    use Keyword::{CASE, END};
    // For each open parenthesis or CASE, the positions of the ORs since the last group or the start of the expression.
    let (mut chains, mut parentheses) = (vec![Vec::new()], Vec::new());
    for (at, token) in tokens.iter().enumerate() {
        let word = if let Token::Word(word) = &token.token { word.keyword } else { Keyword::NoKeyword };
        match (&token.token, word) {
            (Token::LParen | Token::LBracket, _) | (_, CASE) => chains.push(Vec::new()),
            (Token::RParen | Token::RBracket, _) | (_, END) if chains.len() > 1 => drop(chains.pop()),
            (token, _) => {
                let Some(chain) = chains.last_mut() else { break };
                if word == Keyword::OR {
                    chain.push(at);
                } else if matches!(token, Token::Comma | Token::SemiColon) || begins_clause(word) {
                    chain.clear();
                }
                if chain.len() > GROUP_OPERANDS {
                    parentheses.extend([(chain[0] + 1, Token::LParen), (at, Token::RParen)]);
                    *chain = vec![at];
                }
            }
        }
    }
    parentheses.sort_by_key(|(at, _)| *at);
    let mut parentheses = parentheses.into_iter().peekable();
    for (at, token) in std::mem::take(tokens).into_iter().enumerate() {
        while let Some((_, parenthesis)) = parentheses.next_if(|(before, _)| *before == at) {
            tokens.push(TokenWithSpan::new(parenthesis, token.span));
        }
        tokens.push(token);
    }
    tokens
}

/// Whether another expression may follow a word without a comma or a parenthesis between the two.
fn begins_clause(word: Keyword) -> bool {
    use Keyword as K;
    [
        K::SELECT,
        K::WHERE,
        K::BY,
        K::HAVING,
        K::QUALIFY,
        K::LIMIT,
        K::OFFSET,
        K::FETCH,
        K::RETURNING,
        K::SET,
        K::ON,
        K::WHEN,
        K::THEN,
        K::ELSE,
    ]
    .contains(&word)
}

/// The counters for the tokens within one pair of parentheses or brackets, or for the whole statement.
#[derive(Default)]
struct Level {
    /// The number of ANDs and ORs in the current expression.
    logical: usize,
    /// The number of operators since the last AND or OR.
    computed: usize,
    /// The maximum of `computed` within the current expression.
    most_computed: usize,
    /// The depth of the deepest finished expression.
    deepest: usize,
    /// The depth of the deepest nested level.
    inner: usize,
    /// The number of joins, further FROM items and set operations.
    relations: usize,
    /// Whether the position is in a FROM clause, where commas separate tables.
    in_from: bool,
    /// Whether this level is itself in a FROM clause.
    in_table: bool,
    /// Whether this level contains a SELECT.
    is_query: bool,
    /// The deepest nesting of subqueries in expressions.
    subqueries: usize,
    /// The number of arithmetic operators since the last AND or OR.
    arithmetic: usize,
    too_long: bool,
}

impl Level {
    fn end_operand(&mut self) {
        self.too_long |= self.computed > MAX_COMPUTED || self.arithmetic > MAX_ARITHMETIC;
        self.most_computed = self.most_computed.max(self.computed);
        (self.computed, self.arithmetic) = (0, 0);
    }

    fn end_item(&mut self) {
        self.end_operand();
        self.deepest = self.deepest.max(self.logical + self.most_computed);
        (self.logical, self.most_computed) = (0, 0);
    }

    /// Ends this level, and returns the enclosing one with this level's depth and subquery nesting recorded in it.
    fn close(mut self, mut outer: Level) -> Result<Level> {
        outer.inner = outer.inner.max(self.depth()? + 1);
        let subqueries = self.subqueries + usize::from(self.is_query && !self.in_table);
        outer.subqueries = outer.subqueries.max(subqueries);
        if subqueries > MAX_SUBQUERIES { Err(too_deep()) } else { Ok(outer) }
    }

    fn word(&mut self, word: Keyword) {
        self.is_query |= word == Keyword::SELECT;
        match word {
            Keyword::AND | Keyword::OR => {
                self.end_operand();
                self.logical += 1;
            }
            Keyword::UNION | Keyword::INTERSECT | Keyword::EXCEPT => {
                self.end_item();
                (self.relations, self.in_from) = (self.relations + 1, false);
            }
            Keyword::JOIN => {
                self.end_item();
                self.relations += 1;
            }
            Keyword::FROM => {
                self.end_item();
                self.in_from = true;
            }
            Keyword::SELECT
            | Keyword::WHERE
            | Keyword::GROUP
            | Keyword::HAVING
            | Keyword::ORDER
            | Keyword::LIMIT
            | Keyword::RETURNING
            | Keyword::VALUES
            | Keyword::SET => {
                self.end_item();
                self.in_from = false;
            }
            Keyword::WHEN | Keyword::THEN | Keyword::ELSE | Keyword::ON => self.end_item(),
            Keyword::IS
            | Keyword::LIKE
            | Keyword::ILIKE
            | Keyword::COLLATE
            | Keyword::AT
            | Keyword::NOTNULL
            | Keyword::IN
            | Keyword::BETWEEN
            | Keyword::SIMILAR => self.computed += 1,
            _ => {}
        }
    }

    fn depth(&mut self) -> Result<usize> {
        self.end_item();
        let depth = self.deepest + self.inner + self.relations;
        if self.too_long || self.relations > MAX_RELATIONS || depth > MAX_DEPTH {
            return Err(too_deep());
        }
        Ok(depth)
    }
}

fn is_arithmetic(token: &Token) -> bool {
    matches!(token, Token::Plus | Token::Minus | Token::Mul | Token::Div | Token::Mod | Token::Caret)
}

/// Whether a token is an operator, which adds a level to the tree.
fn is_operator(token: &Token) -> bool {
    !matches!(
        token,
        Token::EOF
            | Token::Word(_)
            | Token::Number(..)
            | Token::Char(_)
            | Token::SingleQuotedString(_)
            | Token::DollarQuotedString(_)
            | Token::NationalStringLiteral(_)
            | Token::EscapedStringLiteral(_)
            | Token::UnicodeStringLiteral(_)
            | Token::HexStringLiteral(_)
            | Token::SingleQuotedByteStringLiteral(_)
            | Token::DoubleQuotedString(_)
            | Token::Whitespace(_)
            | Token::Period
            | Token::Colon
            | Token::SemiColon
            | Token::LBrace
            | Token::RBrace
            | Token::Placeholder(_)
    )
}

#[cfg(test)]
mod tests {
    use crate::parse;
    use quiver_base::SqlState;

    fn state(sql: &str) -> Option<SqlState> {
        parse(sql).err().map(|error| error.state())
    }

    /// Parses on a thread with the stack that the server's have.
    fn on_a_large_stack(test: fn()) {
        let thread = std::thread::Builder::new().stack_size(64 << 20).spawn(test);
        thread.expect("a thread").join().expect("the test passes");
    }

    #[test]
    fn long_chains_are_read_and_longer_ones_refused() {
        on_a_large_stack(|| {
            for (term, operator, most) in [
                ("a = 1", " and ", 1_000),
                ("a <> 1", " or ", 5_000),
                ("'a'", " || ", 1_000),
                ("1", " + ", 250),
            ] {
                let chain = |terms: usize| format!("select {}", vec![term; terms].join(operator));
                assert_eq!(state(&chain(most)), None, "{operator}");
                assert_eq!(state(&chain(most * 20)), Some(SqlState::STATEMENT_TOO_COMPLEX), "{operator}");
            }
            let casts = |count: usize| format!("select 1{}", "::int".repeat(count));
            assert_eq!(state(&casts(1_000)), None);
            assert_eq!(state(&casts(20_000)), Some(SqlState::STATEMENT_TOO_COMPLEX));
            let union = |count: usize| vec!["select 1"; count].join(" union all ");
            assert_eq!(state(&union(1_000)), None);
            assert_eq!(state(&union(20_000)), Some(SqlState::STATEMENT_TOO_COMPLEX));
        });
    }

    #[test]
    fn lists_are_not_deep() {
        let list = vec!["1"; 50_000].join(", ");
        assert_eq!(state(&format!("select 1 where 1 in ({list})")), None);
        assert_eq!(state(&format!("values ({})", vec!["1 + 1"; 20_000].join("), ("))), None);
    }

    #[test]
    fn calls_within_calls_take_no_time() {
        on_a_large_stack(|| {
            assert_eq!(state(&format!("select {}1{}", "abs(".repeat(60), ")".repeat(60))), None);
            let broken = format!("select {}1{}", "cast(".repeat(60), ")".repeat(59));
            assert!(state(&broken).is_some());
        });
    }

    #[test]
    fn subqueries_in_expressions_are_counted_and_those_in_from_are_not() {
        on_a_large_stack(|| {
            let scalar = |depth: usize| format!("{}1{}", "select (".repeat(depth), ")".repeat(depth));
            assert_eq!(state(&scalar(10)), None);
            assert_eq!(state(&scalar(40)), Some(SqlState::STATEMENT_TOO_COMPLEX));
            let table = format!("{}select 1{}", "select * from (".repeat(30), ") x".repeat(30));
            assert_eq!(state(&table), None);
        });
    }
}
