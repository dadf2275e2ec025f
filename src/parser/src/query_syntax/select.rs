//! The syntax of SELECT, VALUES, TABLE and WITH.

use super::expressions::Place;
use super::keywords::is_bare_label;
use super::words;
use crate::cursor::{Cursor, Kind};
use crate::markers::DISTINCT_SETS;
use datafusion::sql::sqlparser::tokenizer::Token;
use quiver_base::Result;

/// The tokens that can follow an empty select list.
const AFTER_OUTPUTS: [&str; 18] = [
    ")",
    "into",
    "from",
    "where",
    "group",
    "having",
    "window",
    "union",
    "intersect",
    "except",
    "order",
    "limit",
    "offset",
    "fetch",
    "for",
    "on",
    "returning",
    "with",
];

/// The most items of a ROLLUP or CUBE that is spelled out. The text of a CUBE doubles with each.
const NESTED_PARTS_MAX: usize = 5;

/// How a query limits its rows.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Limit {
    Absent,
    Plain,
    /// Respelled as LIMIT with the count, and after any OFFSET a FETCH without one.
    WithTies,
}

impl Cursor<'_> {
    /// Whether the first keyword of a query comes next.
    pub(super) fn begins_select(&self) -> bool {
        self.is_any(&["select", "with", "table", "values ("])
    }

    /// Whether the query in the parentheses before the cursor is a part of a larger query, or all of it.
    pub(super) fn continues_select(&self) -> bool {
        self.is_any(&[")", "union", "intersect", "except", "order", "limit", "offset", "fetch", "for"])
    }

    /// A query that does not write.
    pub(crate) fn skip_select(&mut self) -> Result<()> {
        self.nested(|cursor| {
            cursor.skip_with()?;
            cursor.skip_select_operand()?;
            cursor.skip_select_tail()
        })
    }

    /// A query in parentheses.
    pub(super) fn skip_subquery(&mut self) -> Result<()> {
        self.expect("(")?;
        self.skip_select()?;
        self.expect(")")
    }

    /// A WITH clause, if one comes next.
    pub(super) fn skip_with(&mut self) -> Result<()> {
        if self.take("with") {
            if !self.is_any(&["recursive as", "recursive ("]) {
                self.take("recursive");
            }
            self.list(Self::skip_common_table)?;
        }
        Ok(())
    }

    fn skip_common_table(&mut self) -> Result<()> {
        let (start, traversals) = (self.at, self.findings.traversals);
        self.skip_column_name()?;
        self.skip_column_names()?;
        self.expect("as")?;
        self.take_any(&["materialized", "not materialized"]);
        self.expect("(")?;
        self.skip_preparable()?;
        self.expect(")")?;
        if self.is_any(&["search", "cycle"]) {
            self.skip_traversal(start, self.findings.traversals > traversals)?;
        }
        Ok(())
    }

    /// A query that can be an operand of UNION.
    pub(super) fn skip_select_operand(&mut self) -> Result<()> {
        let start = self.at;
        if self.is("(") {
            return self.skip_subquery();
        }
        if self.take("values") {
            return self.list(|cursor| cursor.parenthesized(Self::skip_expression)).map(drop);
        }
        if self.take("table") {
            self.respell(start, vec![Token::make_keyword("SELECT"), Token::Mul, Token::make_keyword("FROM")]);
            return self.skip_relation();
        }
        self.expect("select")?;
        let is_distinct = self.take_any(&["all", "distinct"]) == Some("distinct");
        if is_distinct && self.take("on") {
            self.parenthesized(Self::skip_expression)?;
        }
        if is_distinct || !(self.at_end() || self.is_any(&AFTER_OUTPUTS)) {
            self.skip_outputs()?;
        } else if !self.is_any(&["from", "into"]) {
            // sqlparser reads an empty select list only before FROM.
            let one_row = [vec![Token::LParen], words("SELECT TRUE"), vec![Token::RParen]].concat();
            self.respell(self.at, [words("FROM"), one_row].concat());
        }
        if self.take_lacking("into", "SELECT INTO") {
            if self.is_column_name(1) || self.is_ahead(1, "table") {
                self.take_any(&["local", "global"]);
                self.take_any(&["temporary", "temp", "unlogged"]);
            }
            self.take("table");
            self.skip_qualified_name()?;
        }
        self.clause("from", Self::skip_tables)?;
        self.clause("where", Self::skip_expression)?;
        if self.take("group") {
            self.expect("by")?;
            let start = self.at;
            if self.take("all") {
                self.respell(start, Vec::new());
            } else if self.take("distinct") {
                self.respell(start, vec![Token::make_word(DISTINCT_SETS, Some('"')), Token::Comma]);
            }
            self.list(Self::skip_grouping)?;
        }
        self.clause("having", Self::skip_expression)?;
        if self.take("window") {
            self.list(|cursor| {
                cursor.skip_column_name()?;
                cursor.expect("as")?;
                cursor.skip_window()
            })?;
        }
        Ok(())
    }

    /// The list after SELECT or RETURNING.
    pub(super) fn skip_outputs(&mut self) -> Result<()> {
        let output = |cursor: &mut Self| {
            if cursor.take("*") {
                return Ok(());
            }
            cursor.skip_expression_at(Place::Output)?;
            let has_alias = cursor.take("as") || (cursor.is_name(0) && is_bare_label(cursor.keyword(0)));
            if has_alias { cursor.skip_label() } else { Ok(()) }
        };
        self.list(output).map(drop)
    }

    fn skip_grouping(&mut self) -> Result<()> {
        if self.take("grouping sets") {
            return self.parenthesized(Self::skip_grouping_set).map(drop);
        }
        if self.take_any(&["rollup (", "cube ("]).is_some() {
            self.list(Self::skip_grouping_item)?;
            return self.expect(")");
        }
        self.skip_grouping_keys()
    }

    /// Whether a whole item of ROLLUP, CUBE or GROUPING SETS comes next that is a list of keys in parentheses.
    fn begins_key_list(&mut self) -> bool {
        let start = self.at;
        let is_list = self.is("(")
            && !self.is_any(&["( select", "( with"])
            && self.skip_parentheses().is_ok()
            && self.is_any(&[",", ")"]);
        self.at = start;
        is_list
    }

    /// A key or a list of keys. sqlparser takes a leading parenthesis, as in `(a)::text`, for that of a list, so such a key
    /// becomes a list of one.
    fn skip_grouping_item(&mut self) -> Result<()> {
        if !self.is("(") || self.begins_key_list() {
            return self.skip_grouping_keys();
        }
        self.respell(self.at, vec![Token::LParen]);
        self.skip_expression()?;
        self.respell(self.at, vec![Token::RParen]);
        Ok(())
    }

    fn skip_grouping_keys(&mut self) -> Result<()> {
        if self.take("( )") { Ok(()) } else { self.skip_expression() }
    }

    /// An item of GROUPING SETS. sqlparser takes only lists of keys there, so the other kinds are spelled out.
    fn skip_grouping_set(&mut self) -> Result<()> {
        let start = self.at;
        if self.take("grouping sets (") {
            self.respell(start, Vec::new());
            self.nested(|cursor| cursor.list(Self::skip_grouping_set))?;
            self.expect(")")?;
            self.respell(self.at - 1, Vec::new());
            return Ok(());
        }
        let Some(kind) = self.take_any(&["rollup (", "cube ("]) else { return self.skip_grouping_item() };
        let parts = self.list(Self::grouping_part)?;
        self.expect(")")?;
        if parts.len() > NESTED_PARTS_MAX {
            self.lacks(
                start,
                format!("ROLLUP or CUBE of more than {NESTED_PARTS_MAX} items within GROUPING SETS"),
            );
            return Ok(());
        }
        let subsets =
            (0..1_usize << parts.len()).rev().filter(|bits| kind == "cube (" || (bits + 1).is_power_of_two());
        let sets = subsets.map(|bits| {
            let keys: Vec<_> =
                (0..parts.len()).filter(|at| bits >> at & 1 == 1).map(|at| parts[at].clone()).collect();
            [vec![Token::LParen], keys.join(&Token::Comma), vec![Token::RParen]].concat()
        });
        self.respell_whole(start, sets.collect::<Vec<_>>().join(&Token::Comma));
        Ok(())
    }

    /// The tokens of an item of ROLLUP or CUBE, without the parentheses around a list of keys.
    fn grouping_part(&mut self) -> Result<Vec<Token>> {
        let (start, is_list) = (self.at, self.begins_key_list());
        self.skip_expression()?;
        let (tokens, margin) = (self.since(start).tokens, usize::from(is_list));
        Ok(tokens[margin..tokens.len() - margin].iter().map(|it| it.token.clone()).collect())
    }

    /// The set operations, ORDER BY, limits and locking clauses after a query's first operand.
    pub(super) fn skip_select_tail(&mut self) -> Result<()> {
        while self.take_any(&["union", "intersect", "except"]).is_some() {
            self.take_any(&["all", "distinct"]);
            self.skip_select_operand()?;
        }
        self.skip_sort_keys(true)?;
        let has_locks = self.skip_locks()?;
        let limit = self.skip_limit()?;
        if self.take("offset") {
            self.skip_expression()?;
            self.take_any(&["row", "rows"]);
        }
        let limit = if limit == Limit::Absent { self.skip_limit()? } else { limit };
        if limit == Limit::WithTies {
            self.respell(self.at, words("FETCH FIRST ROWS WITH TIES"));
        }
        if !has_locks {
            self.skip_locks()?;
        }
        Ok(())
    }

    /// The ORDER BY of a call or a window, if it comes next.
    pub(super) fn skip_order_by(&mut self) -> Result<()> {
        self.skip_sort_keys(false)
    }

    /// ORDER BY, if it comes next. The key of a query may name an output column, which it could not do with COLLATE after it.
    fn skip_sort_keys(&mut self, is_of_query: bool) -> Result<()> {
        if !self.take("order") {
            return Ok(());
        }
        self.expect("by")?;
        let key = |cursor: &mut Self| {
            let key = cursor.at;
            cursor.skip_expression()?;
            let start = cursor.at;
            if !is_of_query && cursor.is_any(&["using ~<~", "using ~>~"]) {
                // These operators compare the bytes of strings.
                let direction = words(if cursor.is("using ~<~") { "ASC" } else { "DESC" });
                cursor.enclose(key, Vec::new());
                cursor.at += 2;
                cursor.respell(
                    start,
                    [words("COLLATE"), vec![Token::make_word("C", Some('"'))], direction].concat(),
                );
            } else if let Some(direction) = cursor.choose(&[("using <", "ASC"), ("using >", "DESC")]) {
                cursor.respell(start, words(direction));
            } else if !cursor.take_lacking("using", "ORDER BY with USING and an operator other than < or >") {
                cursor.take_any(&["asc", "desc"]);
            } else if !cursor.skip_operator()? {
                return Err(cursor.syntax_error());
            }
            cursor.take_any(&["nulls first", "nulls last"]);
            Ok(())
        };
        self.list(key).map(drop)
    }

    /// LIMIT or FETCH, if one comes next.
    fn skip_limit(&mut self) -> Result<Limit> {
        let start = self.at;
        if self.take("limit") {
            return if self.take("all") {
                Ok(Limit::Plain)
            } else {
                self.skip_expression().map(|()| Limit::Plain)
            };
        }
        if !self.take("fetch") {
            return Ok(Limit::Absent);
        }
        self.expect_any(&["first", "next"])?;
        let (keywords, count) = (self.token_range(start..self.at), self.at);
        if !self.is_any(&["row only", "rows only", "row with", "rows with"]) {
            if self.take_any(&["+", "-"]).is_some() && !self.is_kind(0, Kind::Number) {
                return Err(self.syntax_error());
            }
            self.skip_operand()?;
        }
        let end = self.at;
        self.expect_any(&["row", "rows"])?;
        let has_ties = self.take("with");
        self.expect(if has_ties { "ties" } else { "only" })?;
        // sqlparser reads only a constant after FETCH FIRST, but any expression after LIMIT.
        if end > count {
            self.findings.respellings.push((keywords, words("LIMIT")));
            self.respell(end, Vec::new());
        } else if has_ties {
            self.respell(start, Vec::new());
        }
        Ok(if has_ties { Limit::WithTies } else { Limit::Plain })
    }

    /// FOR UPDATE and the other locking clauses. Returns false if none comes next.
    fn skip_locks(&mut self) -> Result<bool> {
        let start = self.at;
        if self.take("for read only") {
            self.respell(start, Vec::new());
            return Ok(true);
        }
        while self.take("for") {
            self.expect_any(&["update", "no key update", "share", "key share"])?;
            if self.take("of") {
                self.list(Self::skip_qualified_name)?;
            }
            self.take_any(&["nowait", "skip locked"]);
        }
        Ok(self.at > start)
    }
}
