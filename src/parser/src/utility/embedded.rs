//! Finds the end of a query, an expression or a type name in a utility statement, and has sqlparser parse it.

use crate::cursor::Cursor;
use crate::query;
use datafusion::sql::sqlparser::ast::{DataType, Expr, ObjectName, Query};
use quiver_base::Result;

impl Cursor<'_> {
    pub(super) fn expression(&mut self) -> Result<Expr> {
        let start = self.at;
        self.skip_expression()?;
        query::expression(self.since(start))
    }

    /// The expression after DEFAULT, which other constraints may follow.
    pub(super) fn default_expression(&mut self) -> Result<Expr> {
        let start = self.at;
        if self.lenient {
            self.skip_to_next_constraint();
            return query::expression(self.since(start));
        }
        self.skip_restricted_expression()?;
        // PostgreSQL wants parentheses around these tests, but released versions do not.
        if self.is_any(&["in", "between", "like", "ilike"]) {
            self.at = start;
            self.skip_expression()?;
        }
        query::expression(self.since(start))
    }

    /// Moves past at least one lexeme, to the next constraint of a column or a domain, or to the end of its definition.
    fn skip_to_next_constraint(&mut self) {
        let ends = [
            ",",
            ")",
            "constraint",
            "not null",
            "null",
            "check",
            "unique",
            "primary",
            "references",
            "generated",
        ];
        let (start, mut depth) = (self.at, 0_usize);
        while !self.at_end() {
            let is_operand = self.at == start || matches!(self.previous(), "is" | "not");
            if depth == 0 && !is_operand && self.is_any(&ends) {
                return;
            }
            match self.keyword(0) {
                "(" | "[" | "case" => depth += 1,
                ")" | "]" | "end" => depth = depth.saturating_sub(1),
                _ => {}
            }
            self.at += 1;
        }
    }

    /// An expression that ends where the statement or the current parentheses end.
    pub(super) fn last_expression(&mut self) -> Result<Expr> {
        let start = self.at;
        self.skip_to_close();
        query::expression(self.since(start))
    }

    /// An expression in parentheses, without them.
    pub(super) fn condition(&mut self) -> Result<Expr> {
        self.expect("(")?;
        let condition = self.last_expression()?;
        self.expect(")").map(|()| condition)
    }

    /// The key of an index or a partitioned table, with its collation: a column, a call, or an expression in parentheses.
    pub(super) fn key(&mut self) -> Result<(Expr, Option<ObjectName>)> {
        let start = self.at;
        let expr = if self.is("(") {
            Expr::Nested(Box::new(self.condition()?))
        } else if matches!(self.keyword(1), "(" | ".") || self.is("collation for") {
            self.take("collation");
            self.object_name()?;
            self.skip_parentheses()?;
            query::expression(self.since(start))?
        } else {
            Expr::Identifier(self.ident()?)
        };
        Ok((expr, self.clause("collate", Self::object_name)?))
    }

    pub(super) fn data_type(&mut self) -> Result<DataType> {
        let start = self.at;
        self.skip_type()?;
        query::type_name(self.since(start))
    }

    /// A query, which ends before one of the phrases if the statement ends with that phrase.
    pub(super) fn query(&mut self, endings: &[&str]) -> Result<Box<Query>> {
        let start = self.at;
        while !self.at_end() && !self.begins_schema_element() {
            let is_ending = |ending: &&str| self.remaining() == ending.split(' ').count() && self.is(ending);
            if endings.iter().any(is_ending) {
                break;
            }
            self.at += 1;
        }
        query::query(self.since(start), &mut self.extensions)
    }

    /// Whether another element of CREATE SCHEMA comes next. Its first word is reserved, so a query has it only as a label.
    pub(super) fn begins_schema_element(&self) -> bool {
        self.in_schema && self.is_any(&["create", "grant"]) && !matches!(self.previous(), "as" | ".")
    }
}
