//! The syntax of expressions. Precedence does not decide whether an expression is valid, so operands and operators are read in
//! one loop.

use super::keywords::is_bare_label;
use crate::cursor::{Cursor, Kind, is_operator};
use datafusion::sql::sqlparser::tokenizer::Token;
use quiver_base::Result;

/// Where an expression stands.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    Anywhere,
    /// In a select list, where an operator's keyword can be an alias.
    Output,
    /// Before a keyword that could continue it, as in `DEFAULT 1 NOT NULL`. Most operators that are keywords need parentheses
    /// there.
    BeforeKeyword,
}

/// Operators that need a left operand.
const INFIX_ONLY: [&str; 10] = ["*", "/", "%", "^", "<", ">", "=", "<=", ">=", "<>"];

/// The operators that sqlparser always reads before ANY and ALL, and the end of `OPERATOR(…)`.
const COMPARISONS: [&str; 7] = ["<", ">", "=", "<=", ">=", "<>", ")"];

impl Cursor<'_> {
    /// Any expression.
    pub(crate) fn skip_expression(&mut self) -> Result<()> {
        self.skip_expression_at(Place::Anywhere)
    }

    /// An expression that a keyword such as NOT, AND or IN may follow.
    pub(crate) fn skip_restricted_expression(&mut self) -> Result<()> {
        self.skip_expression_at(Place::BeforeKeyword)
    }

    pub(super) fn skip_expression_at(&mut self, place: Place) -> Result<()> {
        self.nested(|cursor| {
            cursor.skip_prefixed(place)?;
            cursor.skip_operators(place)
        })
    }

    pub(super) fn skip_expressions(&mut self) -> Result<()> {
        self.list(Self::skip_expression).map(drop)
    }

    fn skip_prefixed(&mut self, place: Place) -> Result<()> {
        loop {
            if place != Place::BeforeKeyword && self.take("not") {
                continue;
            }
            let (start, symbol) = (self.at, self.keyword(0).to_owned());
            if INFIX_ONLY.contains(&symbol.as_str()) || !self.skip_operator()? {
                break;
            }
            if !["+", "-", "~", "@", "|/", "||/", "!!", "operator"].contains(&symbol.as_str()) {
                self.lacks(start, format!("the prefix operator {symbol}"));
            }
        }
        if place != Place::BeforeKeyword && self.take("default") { Ok(()) } else { self.skip_operand() }
    }

    /// A symbol or `OPERATOR(schema.symbol)`. Returns false if no operator comes next.
    pub(super) fn skip_operator(&mut self) -> Result<bool> {
        if !self.take("operator (") {
            let found = is_operator(self.keyword(0)) && !self.is("=>");
            if found && self.is_split() {
                self.lacks(self.at, format!("the operator {}", self.keyword(0)));
            }
            // Any other last character may be a prefix operator, as released versions read `a=~b`.
            let whole = (found && self.is_split() && self.keyword(0).ends_with(['=', '<', '>', '*']))
                .then(|| Token::CustomBinaryOperator(self.keyword(0).to_owned()));
            self.at += usize::from(found);
            if let Some(token) = whole {
                self.respell(self.at - 1, vec![token]);
            }
            return Ok(found);
        }
        while self.is_name(0) {
            self.at += 1;
            self.expect(".")?;
        }
        if !is_operator(self.keyword(0)) {
            return Err(self.syntax_error());
        }
        while is_operator(self.keyword(0)) {
            self.at += 1;
        }
        self.expect(")").map(|()| true)
    }

    /// Everything that follows the first operand.
    fn skip_operators(&mut self, place: Place) -> Result<()> {
        let mut may_escape = false;
        loop {
            if place == Place::Output && self.is_last_label() {
                return Ok(());
            }
            let start = self.at;
            if self.take("::") {
                self.skip_type()?;
            } else if self.skip_operator()? {
                if self.is_any(&["any", "some", "all"]) && !COMPARISONS.contains(&self.previous()) {
                    self.lacks(start, format!("the operator {} with ANY or ALL", self.previous()));
                }
                self.skip_right_operand(place)?;
            } else if self.take_any(&["is distinct", "is not distinct"]).is_some() {
                self.expect("from")?;
                self.skip_prefixed(place)?;
            } else if self.take("at time") {
                // PostgreSQL wants parentheses around this in a column's default, but released versions do not.
                self.expect("zone")?;
                self.skip_prefixed(place)?;
            } else if place == Place::BeforeKeyword {
                return Ok(());
            } else if self.take_any(&["and", "or", "overlaps"]).is_some() {
                may_escape = false;
                self.skip_prefixed(place)?;
            } else if self
                .take_any(&["like", "not like", "ilike", "not ilike", "similar to", "not similar to"])
                .is_some()
            {
                may_escape = true;
                if self.is_any(&["all (", "some ("]) {
                    self.lacks(start, "LIKE with ALL or SOME");
                }
                self.skip_right_operand(place)?;
            } else if may_escape && self.take("escape") {
                may_escape = false;
                let is_value = self.is_kind(0, Kind::String) || self.is_kind(0, Kind::Parameter);
                let is_cast = self.is_ahead(1, "::")
                    && !matches!(self.keyword(2), "text" | "varchar" | "char" | "character");
                if !is_value || is_cast || self.is_ahead(1, "||") {
                    self.lacks(start, "ESCAPE with an expression");
                }
                self.skip_prefixed(place)?;
            } else if !self.skip_test(place)? {
                return Ok(());
            }
        }
    }

    /// Whether the next word is the last one of an item in a select list, and can be its alias.
    fn is_last_label(&self) -> bool {
        let is_last = self.remaining() == 1 || matches!(self.keyword(1), "," | ")" | "from");
        is_last && self.is_kind(0, Kind::Word) && is_bare_label(self.keyword(0))
    }

    fn skip_right_operand(&mut self, place: Place) -> Result<()> {
        match self.take_any(&["any", "some", "all"]) {
            Some(_) => self.skip_group().map(drop),
            None => self.skip_prefixed(place),
        }
    }

    /// IS, IN, BETWEEN and COLLATE. Returns false if none of them comes next.
    fn skip_test(&mut self, place: Place) -> Result<bool> {
        if self.take("collate") {
            self.skip_qualified_name()?;
        } else if self.take_any(&["in", "not in"]).is_some() {
            self.skip_group()?;
        } else if self.take_any(&["between", "not between"]).is_some() {
            self.take_any(&["symmetric", "asymmetric"]);
            self.skip_restricted_expression()?;
            self.expect("and")?;
            self.skip_prefixed(place)?;
        } else if self.take("is") {
            self.take("not");
            if self.take("json") {
                self.take_any(&["value", "array", "object", "scalar"]);
                if self.take_any(&["with unique", "without unique"]).is_some() {
                    self.take("keys");
                }
            } else if self.take_any(&["nfc", "nfd", "nfkc", "nfkd"]).is_some() {
                self.expect("normalized")?;
            } else if !self.take_lacking("document", "IS DOCUMENT") {
                self.expect_any(&["null", "true", "false", "unknown", "normalized"])?;
            }
        } else {
            return Ok(
                self.take_any(&["isnull", "notnull"]).is_some() || self.take_lacking("at local", "AT LOCAL")
            );
        }
        Ok(true)
    }

    /// A query or a list of expressions in parentheses. Returns whether it is a query.
    pub(super) fn skip_group(&mut self) -> Result<bool> {
        self.expect("(")?;
        let (start, begins_oddly) = (self.at, self.is_any(&["(", "values"]));
        let is_query = self.nested(|cursor| {
            if cursor.begins_select() {
                return cursor.skip_select().map(|()| true);
            }
            // Only the token after an inner group tells `((SELECT 1) UNION SELECT 2)` from `((SELECT 1) + 2)`.
            if !cursor.is("(") {
                cursor.skip_expression()?;
            } else if cursor.skip_group()? && cursor.continues_select() {
                return cursor.skip_select_tail().map(|()| true);
            } else {
                cursor.skip_indirection()?;
                cursor.skip_operators(Place::Anywhere)?;
            }
            cursor.clause(",", Self::skip_expressions).map(|_| false)
        })?;
        // In an expression, sqlparser knows a query only by SELECT or WITH at its start.
        if is_query && begins_oddly {
            self.enclose(start, vec![Token::make_keyword("SELECT"), Token::Mul, Token::make_keyword("FROM")]);
        }
        self.expect(")").map(|()| is_query)
    }

    /// An expression without operators around it.
    pub(super) fn skip_operand(&mut self) -> Result<()> {
        let Some(kind) = self.peek(0).map(|lexeme| lexeme.kind) else { return Err(self.syntax_error()) };
        match kind {
            Kind::String => return self.skip_string(),
            Kind::Number | Kind::OtherConstant => self.at += 1,
            Kind::Parameter => {
                self.at += 1;
                self.skip_indirection()?;
            }
            _ if self.is("(") => {
                self.skip_group()?;
                self.skip_indirection()?;
            }
            _ if self.take_any(&["true", "false", "null"]).is_some() => {}
            _ if self.take("case") => self.skip_case()?,
            _ if self.take("array") => match self.is("[") {
                true => self.skip_array()?,
                false => self.skip_subquery()?,
            },
            _ if self.is("exists (") => {
                self.at += 1;
                self.skip_subquery()?;
            }
            _ if self.skip_keyword_constant()? || self.skip_special_call()? => {}
            _ => self.skip_named_operand()?,
        }
        Ok(())
    }

    fn skip_string(&mut self) -> Result<()> {
        self.string()?;
        if self.take_lacking("uescape", "UESCAPE") {
            self.string()?;
        }
        Ok(())
    }

    /// A constant such as `timestamp with time zone '…'`. Returns false if the next word is a name instead.
    fn skip_keyword_constant(&mut self) -> Result<bool> {
        let start = self.at;
        if self.is("interval") && (self.is_kind(1, Kind::String) || self.is_ahead(1, "(")) {
            self.at += 1;
            self.skip_modifiers()?;
            self.skip_string()?;
            return self.skip_interval_fields().map(|()| true);
        }
        let is_type = self.is_kind(1, Kind::String)
            || matches!(self.keyword(1), "(" | "varying" | "precision" | "character" | "char")
            || self.is_ahead(1, "with time")
            || self.is_ahead(1, "without time");
        if is_type && self.skip_keyword_type()? {
            return self.skip_string().map(|()| true);
        }
        self.at = start;
        Ok(false)
    }

    /// A column, a call, or a constant after the name of its type.
    fn skip_named_operand(&mut self) -> Result<()> {
        let start = self.at;
        let is_column = self.is_column_name(0);
        let mut is_function = self.is_function_name();
        if !is_column && !is_function {
            return Err(self.syntax_error());
        }
        self.at += 1;
        while is_column && self.is(".") && self.is_name(1) {
            self.at += 2;
            is_function = true;
        }
        let has_arguments = is_function && self.is("(");
        if has_arguments {
            self.skip_arguments()?;
        }
        if is_function && self.is_kind(0, Kind::String) {
            // sqlparser knows `type 'text'` for a fixed list of types only.
            let ty = self.since(start).tokens.iter().map(|token| token.token.clone());
            let cast = [Token::SingleQuotedString(self.string()?), Token::DoubleColon];
            self.respell(start, cast.into_iter().chain(ty).collect());
            return Ok(());
        }
        if has_arguments {
            self.skip_call_clauses()?;
            // sqlparser cannot read COLLATE after the call of a function with a qualified name.
            if self.is("collate") {
                self.enclose(start, Vec::new());
            }
            return Ok(());
        }
        if !is_column {
            return Err(self.syntax_error());
        }
        self.at = start;
        self.skip_label()?;
        self.skip_indirection()?;
        // In a select list and in a call, sqlparser takes `t.*` for the whole item.
        if self.previous() == "*" && (self.is_any(&["::", "is", "in", "not"]) || is_operator(self.keyword(0)))
        {
            self.enclose(start, Vec::new());
        }
        Ok(())
    }

    /// Field selections and subscripts.
    pub(super) fn skip_indirection(&mut self) -> Result<()> {
        loop {
            if self.take(".") {
                if !self.take("*") {
                    self.skip_label()?;
                }
            } else if self.take("[") {
                if !self.is(":") {
                    self.skip_expression()?;
                }
                if self.take(":") && !self.is("]") {
                    self.skip_expression()?;
                }
                self.expect("]")?;
            } else {
                return Ok(());
            }
        }
    }

    fn skip_case(&mut self) -> Result<()> {
        if !self.is("when") {
            self.skip_expression()?;
        }
        self.expect("when")?;
        loop {
            self.skip_expression()?;
            self.expect("then")?;
            self.skip_expression()?;
            if !self.take("when") {
                break;
            }
        }
        self.clause("else", Self::skip_expression)?;
        self.expect("end")
    }

    fn skip_array(&mut self) -> Result<()> {
        self.expect("[")?;
        if self.is("[") {
            self.nested(|cursor| cursor.list(Self::skip_array))?;
        } else if !self.is("]") {
            self.skip_expressions()?;
        }
        self.expect("]")
    }
}
