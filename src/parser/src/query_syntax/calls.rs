//! The syntax of function calls and of window definitions.

use super::words;
use crate::cursor::{Cursor, Kind};
use crate::extensions::FRAME_EXCLUDES;
use datafusion::sql::sqlparser::tokenizer::Token;
use quiver_base::Result;

/// Functions that are called without parentheses.
const VALUES: [&str; 7] = [
    "current_date",
    "current_role",
    "current_user",
    "session_user",
    "system_user",
    "user",
    "current_catalog",
];

/// Functions of SQL/XML and SQL/JSON, whose arguments have a grammar of their own. The check skips these arguments.
const UNCHECKED: [&str; 15] = [
    "json",
    "json_exists",
    "json_query",
    "json_serialize",
    "json_table",
    "json_value",
    "xmlconcat",
    "xmlelement",
    "xmlexists",
    "xmlforest",
    "xmlparse",
    "xmlpi",
    "xmlroot",
    "xmlserialize",
    "xmltable",
];

impl Cursor<'_> {
    /// A call of a function that has a syntax of its own. Returns false if no such call comes next.
    pub(super) fn skip_special_call(&mut self) -> Result<bool> {
        let start = self.at;
        if self.take_any(&VALUES).is_some() || (!self.is_ahead(1, "(") && self.take("current_schema")) {
            return Ok(true);
        }
        if self.take_any(&["current_time", "current_timestamp", "localtime", "localtimestamp"]).is_some() {
            return self.skip_modifiers().map(|()| true);
        }
        if self.take("collation for") {
            self.respell(start, vec![Token::make_word("pg_collation_for", None)]);
            return self.parenthesized(Self::skip_expression).map(|_| true);
        }
        if !self.is_ahead(1, "(") && !self.is("cast") {
            return Ok(false);
        }
        if let Some(name) = self.take_any(&UNCHECKED) {
            self.lacks(start, name.to_uppercase());
            self.skip_parentheses()?;
            return self.skip_call_clauses().map(|()| true);
        }
        if let Some(name) = self.take_any(&["json_array", "json_arrayagg", "json_object", "json_objectagg"]) {
            self.lacks(start, format!("this form of {}", name.to_uppercase()));
            self.expect("(")?;
            self.skip_json_arguments(name)?;
            self.expect(")")?;
            return self.skip_call_clauses().map(|()| true);
        }
        let arguments: fn(&mut Self) -> Result<()> = match self.keyword(0) {
            "coalesce" | "greatest" | "least" | "nullif" | "grouping" | "normalize" => Self::skip_expressions,
            "row" => |cursor| if cursor.is(")") { Ok(()) } else { cursor.skip_expressions() },
            "cast" | "treat" => Self::skip_cast_arguments,
            "extract" => Self::skip_extract_arguments,
            "position" => Self::skip_position_arguments,
            "overlay" | "substring" => Self::skip_substring_arguments,
            "trim" => Self::skip_trim_arguments,
            _ => return Ok(false),
        };
        if self.is("treat") {
            self.lacks(start, self.keyword(0).to_uppercase());
        }
        self.at += 1;
        self.expect("(")?;
        arguments(self)?;
        self.expect(")").map(|()| true)
    }

    /// The arguments of an SQL/JSON constructor.
    fn skip_json_arguments(&mut self, name: &str) -> Result<()> {
        // A query may begin with a parenthesis, and FORMAT after one would be taken for an alias.
        let has_query = self.is_any(&["select", "with", "table", "values ("]);
        if name == "json_array" && (has_query || self.is("(")) {
            if has_query {
                self.skip_select()?;
            }
            self.skip_to_close();
            return Ok(());
        }
        let is_object = name.starts_with("json_object");
        if !self.is_any(&[")", "returning"]) {
            self.list(|cursor| {
                cursor.skip_argument()?;
                if is_object && cursor.take_any(&["value", ":"]).is_some() {
                    cursor.skip_expression()?;
                }
                cursor.skip_json_format()
            })?;
        }
        if name == "json_arrayagg" {
            self.skip_order_by()?;
        }
        self.take_any(&["null on null", "absent on null"]);
        if is_object && self.take_any(&["with unique", "without unique"]).is_some() {
            self.take("keys");
        }
        if self.take("returning") {
            self.skip_type()?;
            self.skip_json_format()?;
        }
        Ok(())
    }

    fn skip_json_format(&mut self) -> Result<()> {
        if self.take("format json") && self.take("encoding") { self.skip_column_name() } else { Ok(()) }
    }

    fn skip_cast_arguments(&mut self) -> Result<()> {
        self.skip_expression()?;
        self.expect("as")?;
        self.skip_type()
    }

    fn skip_extract_arguments(&mut self) -> Result<()> {
        self.name_or_string()?;
        self.expect("from")?;
        self.skip_expression()
    }

    fn skip_position_arguments(&mut self) -> Result<()> {
        self.skip_restricted_expression()?;
        self.expect("in")?;
        self.skip_restricted_expression()
    }

    /// The arguments of `substring` and `overlay`, separated by keywords or by commas.
    fn skip_substring_arguments(&mut self) -> Result<()> {
        let (name, mut separators) = (self.at - 2, Vec::new());
        while !self.is(")") || !separators.is_empty() {
            self.skip_argument()?;
            let Some(next) = self.take_any(&[",", "placing", "from", "for", "similar", "escape"]) else {
                break;
            };
            separators.push(next);
        }
        if separators == ["for", "from"] {
            self.lacks(name, "substring with FOR before FROM");
        } else if separators.iter().all(|separator| *separator == ",") {
            let token = self.token_range(name..name).start;
            self.findings.names.push(token);
        }
        Ok(())
    }

    fn skip_trim_arguments(&mut self) -> Result<()> {
        let name = self.at - 2;
        let function = self.choose(&[("both", "btrim"), ("leading", "ltrim"), ("trailing", "rtrim")]);
        if self.take("from") {
            let mut call = words(function.unwrap_or("btrim"));
            call.push(Token::LParen);
            self.respell(name, call);
            return self.skip_expressions();
        }
        self.skip_expression()?;
        if self.take_any(&["from", ","]).is_some() { self.skip_expressions() } else { Ok(()) }
    }

    /// The parentheses of an ordinary call.
    pub(super) fn skip_arguments(&mut self) -> Result<()> {
        self.expect("(")?;
        if !self.take("*") && !self.is(")") {
            self.take_any(&["all", "distinct"]);
            self.list(|cursor| {
                cursor.take_lacking("variadic", "VARIADIC");
                cursor.skip_argument()
            })?;
            self.skip_order_by()?;
        }
        self.expect(")")
    }

    fn skip_argument(&mut self) -> Result<()> {
        if self.is_function_name() && matches!(self.keyword(1), "=>" | ":=") {
            self.skip_label()?;
            self.at += 1;
        }
        self.skip_expression()
    }

    /// WITHIN GROUP, FILTER and OVER.
    pub(super) fn skip_call_clauses(&mut self) -> Result<()> {
        if self.take("within") {
            self.expect("group (")?;
            if !self.is("order") {
                return Err(self.syntax_error());
            }
            self.skip_order_by()?;
            self.expect(")")?;
        }
        if self.take("filter") {
            self.expect("( where")?;
            self.skip_expression()?;
            self.expect(")")?;
        }
        match self.take("over") {
            true if self.is("(") => self.skip_window(),
            true => self.skip_column_name(),
            false => Ok(()),
        }
    }

    /// The definition of a window, in its parentheses.
    pub(super) fn skip_window(&mut self) -> Result<()> {
        self.expect("(")?;
        if self.is_column_name(0) && !self.is_any(&["partition", "range", "rows", "groups"]) {
            self.skip_label()?;
        }
        let is_partitioned = self.take("partition");
        if is_partitioned {
            self.expect("by")?;
            self.skip_expressions()?;
        }
        let after_keys = self.token_range(self.at..self.at);
        self.skip_order_by()?;
        if self.take_any(&["range", "rows", "groups"]).is_some() {
            if self.take("between") {
                self.skip_frame_bound()?;
                self.expect("and")?;
            }
            self.skip_frame_bound()?;
            let start = self.at;
            if self.take("exclude") {
                match self.expect_any(&["current row", "group", "ties", "no others"])? {
                    "no others" => self.respell(start, Vec::new()),
                    rows => {
                        let mut key = if is_partitioned { vec![Token::Comma] } else { words("PARTITION BY") };
                        key.push(Token::make_word(&format!("{FRAME_EXCLUDES}{rows}"), Some('"')));
                        self.findings.respellings.push((after_keys, key));
                        self.respell(start, Vec::new());
                    }
                }
            }
        }
        self.expect(")")
    }

    fn skip_frame_bound(&mut self) -> Result<()> {
        if self.take_any(&["current row", "unbounded preceding", "unbounded following"]).is_some() {
            return Ok(());
        }
        // sqlparser takes a string here for the start of an interval constant, and the name `unbounded` for the keyword.
        let (start, is_misread) = (self.at, self.is_kind(0, Kind::String) || self.is("unbounded"));
        self.skip_expression()?;
        if is_misread {
            self.enclose(start, Vec::new());
        }
        self.expect_any(&["preceding", "following"]).map(drop)
    }
}
