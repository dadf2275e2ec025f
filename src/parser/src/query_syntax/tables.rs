//! The syntax of FROM clauses.

use crate::cursor::Cursor;
use crate::markers::USING_ALIAS;
use datafusion::sql::sqlparser::tokenizer::Token;
use quiver_base::Result;

impl Cursor<'_> {
    /// The list after FROM.
    pub(super) fn skip_tables(&mut self) -> Result<()> {
        self.list(Self::skip_joined).map(drop)
    }

    /// A table's name, with ONLY before it or `*` after it.
    pub(super) fn skip_relation(&mut self) -> Result<()> {
        if self.take("only (") {
            self.skip_qualified_name()?;
            return self.expect(")");
        }
        let is_only = self.take("only");
        self.skip_qualified_name()?;
        if !is_only {
            self.take("*");
        }
        Ok(())
    }

    /// A table and the joins that follow it. Returns whether there is a join.
    pub(super) fn skip_joined(&mut self) -> Result<bool> {
        self.nested(|cursor| {
            let is_join = cursor.skip_table()?;
            Ok(cursor.skip_joins()? || is_join)
        })
    }

    fn skip_joins(&mut self) -> Result<bool> {
        let first = self.at;
        loop {
            let start = self.at;
            let has_condition = self.take_any(&["cross", "natural"]).is_none();
            if self.take_any(&["left", "right", "full"]).is_some() {
                self.take("outer");
            } else {
                self.take("inner");
            }
            if self.at == start && !self.is("join") {
                return Ok(self.at > first);
            }
            self.expect("join")?;
            let right = self.at;
            self.skip_table()?;
            if !has_condition {
                continue;
            }
            // sqlparser reads `a JOIN b JOIN c ON x ON y` only with parentheses around the inner join.
            if self.nested(Self::skip_joins)? {
                self.enclose(right, Vec::new());
            }
            if self.expect_any(&["on", "using"])? == "on" {
                self.skip_expression()?;
                continue;
            }
            self.parenthesized(Self::skip_column_name)?;
            if self.take("as") {
                let marker = Token::make_word(USING_ALIAS, Some('"'));
                self.respell(self.at - 2, vec![Token::Comma, marker.clone(), Token::Period]);
                self.skip_column_name()?;
                self.respell(self.at, vec![Token::Period, marker, Token::RParen]);
            }
        }
    }

    /// One item without the joins after it. Returns whether it is a join in parentheses.
    fn skip_table(&mut self) -> Result<bool> {
        let (start, is_lateral) = (self.at, self.take("lateral"));
        if self.is("(") {
            let is_query = self.skip_table_group()?;
            return Ok(!self.skip_alias()? && !is_query);
        }
        if self.take("rows from") {
            self.parenthesized(|cursor| {
                cursor.skip_table_function()?;
                cursor.clause("as", Self::skip_alias_columns)
            })?;
        } else if is_lateral || self.begins_table_function() {
            self.skip_table_function()?;
        } else {
            self.skip_relation()?;
            self.skip_alias()?;
            if self.take_lacking("tablesample", "this form of TABLESAMPLE") {
                self.object_name()?;
                self.parenthesized(Self::skip_expression)?;
                self.clause("repeatable", Self::skip_group)?;
            }
            return Ok(false);
        }
        self.take("with ordinality");
        if self.is("as (") {
            self.at += 1;
            // The relation has the name of its function.
            let name =
                self.since(start).tokens.iter().map(|it| &it.token).take_while(|it| **it != Token::LParen);
            let name = name.filter(|it| matches!(it, Token::Word(_))).last().cloned();
            self.respell(self.at, name.into_iter().collect());
            self.skip_alias_columns()?;
        } else {
            self.skip_alias()?;
        }
        Ok(false)
    }

    /// A query or a join in parentheses. Returns whether it is a query.
    fn skip_table_group(&mut self) -> Result<bool> {
        self.expect("(")?;
        let is_query = self.nested(|cursor| {
            if cursor.begins_select() {
                return cursor.skip_select().map(|()| true);
            }
            let is_join = if cursor.is("(") {
                let is_query = cursor.skip_table_group()?;
                if is_query && cursor.continues_select() {
                    return cursor.skip_select_tail().map(|()| true);
                }
                let has_alias = cursor.skip_alias()?;
                cursor.skip_joins()? || !(is_query || has_alias)
            } else {
                cursor.skip_joined()?
            };
            if is_join { Ok(false) } else { Err(cursor.syntax_error()) }
        })?;
        self.expect(")").map(|()| is_query)
    }

    fn begins_table_function(&self) -> bool {
        let mut last = 0;
        while self.is_ahead(last + 1, ".") {
            last += 2;
        }
        !self.is("only") && (self.is_ahead(last + 1, "(") || !self.is_column_name(0))
    }

    fn skip_table_function(&mut self) -> Result<()> {
        let start = self.at;
        let is_plain_call = matches!(self.keyword(0), "coalesce" | "greatest" | "least" | "nullif");
        if self.skip_special_call()? {
            // sqlparser reads only plain calls here, so `coalesce` serves as an identity function. An alias must name the column.
            match !is_plain_call && (self.is("as") || self.is_column_name(0)) {
                true => self.enclose(start, vec![Token::make_word("coalesce", None)]),
                false => self.lacks(start, "this form of a function with a syntax of its own in FROM"),
            }
            return Ok(());
        }
        if !self.is_function_name() && !self.is_column_name(0) {
            return Err(self.syntax_error());
        }
        self.object_name()?;
        self.skip_arguments()
    }

    /// An alias with its columns. Returns false if none comes next.
    fn skip_alias(&mut self) -> Result<bool> {
        if !self.take("as") && !self.is_column_name(0) {
            return Ok(false);
        }
        self.skip_column_name()?;
        if self.is("(") {
            self.skip_alias_columns()?;
        }
        Ok(true)
    }

    /// The names of columns, with their types if the table is a function.
    fn skip_alias_columns(&mut self) -> Result<()> {
        let column = |cursor: &mut Self| {
            cursor.skip_column_name()?;
            if cursor.is_name(0) {
                cursor.skip_type()?;
                if cursor.take_lacking("collate", "COLLATE in a column definition list") {
                    cursor.skip_qualified_name()?;
                }
            }
            Ok(())
        };
        self.parenthesized(column).map(drop)
    }
}
