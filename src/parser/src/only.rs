//! `ONLY` before a table's name leaves out the table's partitions, and `*` after the name states the default. sqlparser reads
//! neither, so both are taken out of the tokens, and ONLY is then marked in the tree.

use super::at_word;
use datafusion::sql::sqlparser::ast::{Expr, Ident, ObjectNamePart, TableFactor, VisitMut, VisitorMut};
use datafusion::sql::sqlparser::tokenizer::{Location, Token, TokenWithSpan};
use std::ops::ControlFlow;

/// The table hint that stands for ONLY, for which sqlparser's tree has no field.
const MARK: &str = "ONLY";

/// Whether ONLY precedes the name of a table in FROM, UPDATE or DELETE.
pub fn is_only(factor: &TableFactor) -> bool {
    matches!(factor, TableFactor::Table { with_hints, .. }
        if matches!(with_hints.as_slice(), [Expr::Identifier(hint)] if hint.value == MARK))
}

/// Marks the tables whose names begin at these locations.
pub(super) fn mark(tree: &mut impl VisitMut, names: &[Location]) {
    struct Marker<'a>(&'a [Location]);
    impl VisitorMut for Marker<'_> {
        type Break = ();

        fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
            if let TableFactor::Table { name, with_hints, .. } = factor
                && let Some(ObjectNamePart::Identifier(first)) = name.0.first()
                && self.0.binary_search(&first.span.start).is_ok()
            {
                *with_hints = vec![Expr::Identifier(Ident::new(MARK))];
            }
            ControlFlow::Continue(())
        }
    }
    if !names.is_empty() {
        let _ = tree.visit(&mut Marker(names));
    }
}

/// Changes a marked table so that it prints as `ONLY name`. The result is fit only for printing.
pub(super) fn spell_out(factor: &mut TableFactor) {
    if is_only(factor)
        && let TableFactor::Table { name, with_hints, .. } = factor
        && let Some(ObjectNamePart::Identifier(first)) = name.0.first_mut()
    {
        *first = Ident::new(format!("{MARK} {first}"));
        with_hints.clear();
    }
}

/// The state within one pair of parentheses or brackets, or of the whole statement.
#[derive(Clone, Copy, Default)]
struct Level {
    /// Whether this level is a statement, in which FROM introduces tables and not a function's argument.
    is_statement: bool,
    /// A comma is followed by another table.
    in_list: bool,
}

/// Removes ONLY and `*` from the tokens. Returns the locations of the names that followed ONLY, in order.
pub(super) fn take_out(tokens: &mut Vec<TokenWithSpan>) -> Vec<Location> {
    let may_be = |two: &[TokenWithSpan]| match two {
        [_, star] if star.token == Token::Mul => !matches!(two[0].token, Token::Number(..)),
        [word, _] => at_word(word, "only"),
        _ => false,
    };
    if !tokens.windows(2).any(may_be) {
        return Vec::new();
    }
    let solid: Vec<usize> =
        (0..tokens.len()).filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_))).collect();
    let is = |at: usize, token: &Token| solid.get(at).is_some_and(|place| tokens[*place].token == *token);
    let word = |at: usize, expected: &str| solid.get(at).is_some_and(|it| at_word(&tokens[*it], expected));
    let any = |at: Option<usize>, words: &[&str]| at.is_some_and(|at| words.iter().any(|it| word(at, it)));
    let is_name = |at: usize| solid.get(at).is_some_and(|it| matches!(tokens[*it].token, Token::Word(_)));
    let (mut taken, mut names) = (Vec::new(), Vec::new());
    let mut levels = vec![Level { is_statement: true, in_list: false }];
    let (mut at, mut table_next, mut is_only) = (0, false, false);
    while at < solid.len() {
        let before = at.checked_sub(1);
        // After a period or AS, a keyword is a name.
        if (is(at, &Token::Period) || word(at, "as")) && is_name(at + 1) {
            (at, table_next) = (at + 2, false);
            continue;
        }
        if word(at, "only") && !any(before, &["row", "rows", "read"]) && (table_next || is_name(at + 1)) {
            taken.push(at);
            let name = solid.get(at + 1 + usize::from(is(at + 1, &Token::LParen)));
            names.extend(name.map(|name| tokens[*name].span.start));
            // The name may stand in parentheses of its own.
            let end = (at + 2..solid.len()).find(|at| is(*at, &Token::RParen));
            if let (true, Some(end)) = (is(at + 1, &Token::LParen), end) {
                taken.extend([at + 1, end]);
                (at, table_next) = (end + 1, false);
                continue;
            }
            (at, table_next, is_only) = (at + 1, true, true);
            continue;
        }
        if table_next && is_name(at) {
            while is(at + 1, &Token::Period) && is_name(at + 2) {
                at += 2;
            }
            // ONLY together with `*` is a syntax error, so the star is left for the parser to reject.
            if is(at + 1, &Token::Mul) && !is_only {
                taken.push(at + 1);
                at += 1;
            }
            (at, table_next, is_only) = (at + 1, word(at, "table"), false);
            continue;
        }
        let Some(level) = levels.last_mut() else { break };
        if is(at, &Token::LParen) {
            let begins = ["select", "values", "with", "insert", "update", "delete", "table"];
            let is_statement = any(Some(at + 1), &begins);
            levels.push(Level { is_statement, in_list: table_next && !is_statement });
            table_next &= !is_statement;
        } else if is(at, &Token::LBracket) {
            levels.push(Level::default());
            table_next = false;
        } else if is(at, &Token::RParen) || is(at, &Token::RBracket) {
            levels.pop();
            table_next = false;
        } else if is(at, &Token::Comma) {
            table_next = level.in_list;
        } else if any(Some(at), &["from", "join", "update", "table"]) {
            let is_comparison =
                word(at, "from") && any(before, &["distinct"]) && any(at.checked_sub(2), &["is", "not"]);
            let is_action = word(at, "update") && any(before, &["for", "do", "on", "key"]);
            table_next = (level.is_statement || word(at, "join")) && !is_comparison && !is_action;
            level.in_list = table_next && (level.in_list || word(at, "from"));
        } else {
            let ends = [
                "select",
                "where",
                "group",
                "having",
                "order",
                "limit",
                "offset",
                "returning",
                "set",
                "values",
                "union",
            ];
            level.in_list &= !any(Some(at), &ends);
            table_next = false;
        }
        at += 1;
    }
    taken.sort_unstable();
    for at in taken.into_iter().rev() {
        tokens.remove(solid[at]);
    }
    names
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::super::parse;
    use crate::Statement;

    fn read(sql: &str) -> String {
        match parse(sql).unwrap().remove(0).statement {
            Statement::Plannable(statement) => crate::text_of(&*statement),
            other => format!("{other:?}"),
        }
    }

    #[test]
    fn only_is_kept_and_the_star_of_a_table_means_nothing() {
        for (said, meant) in [
            ("SELECT a FROM ONLY t", "SELECT a FROM ONLY t"),
            (
                "SELECT a * 2 FROM ONLY (\"S\".t) AS x, u * WHERE b * 2 = 4",
                "SELECT a * 2 FROM ONLY \"S\".t AS x, u WHERE b * 2 = 4",
            ),
            (
                "SELECT 1 FROM t * JOIN ONLY u USING(a) LEFT JOIN w* ON true",
                "SELECT 1 FROM t JOIN ONLY u USING(a) LEFT JOIN w ON true",
            ),
            ("UPDATE ONLY t SET a = a * 2 FROM ONLY u", "UPDATE ONLY t SET a = a * 2 FROM ONLY u"),
            ("DELETE FROM t *", "DELETE FROM t"),
            ("DELETE FROM ONLY t", "DELETE FROM ONLY t"),
            ("SELECT (SELECT count(*) FROM ONLY t)", "SELECT (SELECT count(*) FROM ONLY t)"),
            ("TABLE ONLY t", "SELECT * FROM ONLY t"),
            ("SELECT a FROM (SELECT * FROM t *) AS u", "SELECT a FROM (SELECT * FROM t) AS u"),
        ] {
            assert_eq!(read(said), meant, "{said}");
        }
        for sql in [
            "SELECT extract(epoch FROM t * 2), a IS DISTINCT FROM b * 2, substring(a FROM b * 2) FROM t",
            "SELECT 1 FROM t, generate_series(1, 2) ORDER BY a * 2 FETCH FIRST 2 ROWS ONLY",
            "SELECT a FROM t, u INTERSECT SELECT b, t.a * 2 FROM t",
            "SELECT (SELECT max(x) FROM (VALUES (t.a), (t.a * -1)) AS v (x)) FROM t",
            "INSERT INTO t VALUES (1) ON CONFLICT (a) DO UPDATE SET a = t.a * 2",
        ] {
            assert_eq!(read(sql).matches('*').count(), sql.matches('*').count(), "{sql}");
        }
    }
}
