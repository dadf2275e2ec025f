//! Parses the simple statements of PL/pgSQL: assignments, SQL with INTO, RETURN, EXIT, RAISE and GET DIAGNOSTICS.

use super::reader::{Reader, invalid};
use super::{ASSIGN_PART, Action, Query, Raise, Sql, Target};
use crate::cursor::Kind;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::Routine;

const CURRENT_ITEMS: [&str; 3] = ["row_count", "pg_context", "pg_routine_oid"];

const STACKED_ITEMS: [&str; 11] = [
    "pg_context",
    "returned_sqlstate",
    "message_text",
    "pg_exception_detail",
    "pg_exception_hint",
    "pg_exception_context",
    "column_name",
    "constraint_name",
    "pg_datatype_name",
    "table_name",
    "schema_name",
];

const RAISE_OPTIONS: [&str; 9] =
    ["errcode", "message", "detail", "hint", "column", "constraint", "datatype", "table", "schema"];

/// A name as a fragment must spell it.
fn quoted(name: &str) -> String {
    if name.starts_with('$') { name.to_owned() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
}

impl Reader<'_> {
    pub(super) fn statement(&mut self) -> Result<Action> {
        if matches!(self.cursor.keyword(1), ":=" | "=" | "." | "[") {
            return self.assignment();
        }
        if let Some(commits) = self.cursor.choose(&[("commit", true), ("rollback", false)]) {
            // A body cannot change the modes of its transaction, so the next one has the same either way.
            self.cursor.take_any(&["and chain", "and no chain"]);
            return Ok(Action::EndTransaction { commits });
        }
        if let Some(action) = self.cursor_statement()? {
            return Ok(action);
        }
        match self
            .cursor
            .take_any(&["perform", "execute", "return", "raise", "assert", "get", "exit", "continue"])
        {
            Some("perform") => self.expression(&[]).map(Action::Perform),
            Some("execute") => self.execute(),
            Some("return") => self.return_statement(),
            Some("raise") => self.raise(),
            Some("assert") => {
                Ok(Action::Assert { condition: self.expression(&[","])?, message: self.clause(",", &[])? })
            }
            Some("get") => self.diagnostics(),
            Some(word) => self.exit(word == "continue"),
            None => self.sql_statement(),
        }
    }

    fn assignment(&mut self) -> Result<Action> {
        let path = self.path()?;
        // A target is a variable or one of its fields. Further names are fields of that field.
        let inner =
            self.program.resolve(self.scope, &path).map_or(0, |(_, rest)| rest.len().saturating_sub(1));
        let (root, fields) = path.split_at(path.len() - inner);
        let (target, start) = (self.target_named(root)?, self.cursor.at);
        let subscript = if fields.is_empty() { self.only_subscript() } else { None };
        self.cursor.at = start;
        let steps = if self.cursor.is("[") { self.text_until(&[":=", "="])? } else { "" };
        self.cursor.expect_any(&[":=", "="])?;
        if fields.is_empty() && steps.is_empty() {
            return Ok(Action::Assign { target, subscript: None, value: self.expression(&[])? });
        }
        let (start, is_query) = (self.cursor.at, self.cursor.is_any(&["select", "with"]));
        self.skip_until(&["from", "where", "as"]);
        // An expression may go on with the clauses of a query.
        let select = if is_query || self.cursor.is(";") { "" } else { "SELECT " };
        self.cursor.at = start;
        let value = self.text_until(&[])?;
        let root = root.iter().map(|name| quoted(name)).collect::<Vec<_>>().join(".");
        let fields: String = fields.iter().map(|name| format!(".{}", quoted(name))).collect();
        let whole =
            self.fragment(format!("SELECT \"{ASSIGN_PART}\"(({root}){fields}{steps}, ({select}{value}))"));
        let Some(subscript) = subscript else {
            return Ok(Action::Assign { target, subscript: None, value: whole });
        };
        self.cursor.at = start;
        Ok(Action::Assign { target, subscript: Some((subscript, whole)), value: self.expression(&[])? })
    }

    /// The subscript of `[i] :=`, if nothing else stands between a target and its value.
    fn only_subscript(&mut self) -> Option<Sql> {
        let subscript = self.clause("[", &["]", ":"]).ok()??;
        (self.cursor.take("]") && self.cursor.is_any(&[":=", "="])).then_some(subscript)
    }

    /// The targets after INTO if that comes next, and whether they are STRICT.
    fn targets(&mut self) -> Result<(Vec<Target>, bool)> {
        if !self.cursor.take("into") {
            return Ok((Vec::new(), false));
        }
        let is_strict = self.cursor.take("strict");
        Ok((self.list(Self::target)?, is_strict))
    }

    fn sql_statement(&mut self) -> Result<Action> {
        let start = self.cursor.at;
        self.text_until(&["into"])?;
        while self.cursor.follows(&["insert", "merge"]) && self.cursor.take("into") {
            self.skip_until(&["into"]);
        }
        let mut text = self.cursor.since(start).sql().1.to_owned();
        let (into, is_strict) = self.targets()?;
        if !self.cursor.is(";") {
            text = format!("{text} {}", self.text_until(&[])?);
        }
        let sql = self.fragment(text);
        self.program.fragments[sql.0].rows_max = (!into.is_empty()).then_some(1 + usize::from(is_strict));
        Ok(Action::Run { query: Query::Static(sql), into, is_strict })
    }

    fn using(&mut self) -> Result<Vec<Sql>> {
        if self.cursor.take("using") {
            self.list(|it| it.expression(&[",", "into", "loop"]))
        } else {
            Ok(Vec::new())
        }
    }

    fn execute(&mut self) -> Result<Action> {
        let text = self.expression(&["into", "using"])?;
        let (mut using, (into, is_strict)) = (self.using()?, self.targets()?);
        if using.is_empty() {
            using = self.using()?;
        }
        Ok(Action::Run { query: Query::Dynamic { text, using }, into, is_strict })
    }

    /// The query of FOR or of RETURN QUERY.
    pub(super) fn query(&mut self, ends: &[&str]) -> Result<Query> {
        if let Some(text) = self.clause("execute", &["using", "loop"])? {
            return Ok(Query::Dynamic { text, using: self.using()? });
        }
        let text = self.text_until(ends)?;
        Ok(Query::Static(self.fragment(text.to_owned())))
    }

    fn return_statement(&mut self) -> Result<Action> {
        let (routine, kind) = (self.routine, self.cursor.take_any(&["next", "query"]));
        let mismatch = |message: String| Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
        match kind {
            Some(kind) if !routine.returns_set => {
                return mismatch(format!(
                    "cannot use RETURN {} in a non-SETOF function",
                    kind.to_uppercase()
                ));
            }
            Some("query") => return self.query(&[]).map(Action::ReturnQuery),
            _ => {}
        }
        let without_value = if routine.returns_set && kind.is_none() {
            Some("returning set")
        } else if routine.outputs().next().is_some() {
            Some("with OUT parameters")
        } else {
            (routine.result == Routine::VOID).then_some("returning void")
        };
        let value = match without_value {
            None => Some(self.expression(&[])?),
            Some(_) if self.cursor.is(";") => None,
            Some(_) if routine.is_procedure => {
                return invalid("RETURN cannot have a parameter in a procedure");
            }
            Some(reason) => return mismatch(format!("RETURN cannot have a parameter in function {reason}")),
        };
        Ok(if kind.is_some() { Action::ReturnNext(value) } else { Action::Return(value) })
    }

    fn exit(&mut self, continues: bool) -> Result<Action> {
        let label = (!self.cursor.is_any(&[";", "when"])).then(|| self.cursor.name()).transpose()?;
        let found =
            self.labels.iter().rfind(|(own, is_loop)| if label.is_some() { *own == label } else { *is_loop });
        match (found, &label) {
            (None, Some(label)) => invalid(format!(
                "there is no label \"{label}\" attached to any block or loop enclosing this statement"
            )),
            (None, None) if continues => invalid("CONTINUE cannot be used outside a loop"),
            (None, None) => invalid("EXIT cannot be used outside a loop, unless it has a label"),
            (Some((_, false)), Some(label)) if continues => {
                invalid(format!("block label \"{label}\" cannot be used in CONTINUE"))
            }
            _ => Ok(Action::Exit { continues, label, condition: self.clause("when", &[])? }),
        }
    }

    fn raise(&mut self) -> Result<Action> {
        if self.cursor.is(";") {
            return Ok(Action::RaiseAgain);
        }
        let level = self
            .cursor
            .take_any(&["debug", "log", "info", "notice", "warning", "exception"])
            .unwrap_or("exception");
        let format = self.cursor.take_kind(Kind::String);
        let condition =
            (format.is_none() && !self.cursor.is("using")).then(|| self.condition()).transpose()?;
        let mut raise = Raise { level, condition, format, values: Vec::new(), options: Vec::new() };
        if self.cursor.take(",") {
            raise.values = self.list(|it| it.expression(&[",", "using"]))?;
        }
        if self.cursor.take("using") {
            raise.options = self.list(|it| {
                let name = it.cursor.expect_any(&RAISE_OPTIONS)?;
                it.cursor.expect_any(&[":=", "="])?;
                Ok((name, it.expression(&[","])?))
            })?;
        }
        Ok(Action::Raise(raise))
    }

    fn diagnostics(&mut self) -> Result<Action> {
        let is_stacked = self.cursor.take_any(&["current", "stacked"]) == Some("stacked");
        self.cursor.expect("diagnostics")?;
        let items = self.list(|it| {
            let target = it.target()?;
            it.cursor.expect_any(&[":=", "="])?;
            Ok((target, it.cursor.expect_any(if is_stacked { &STACKED_ITEMS } else { &CURRENT_ITEMS })?))
        });
        items.map(Action::Diagnostics)
    }
}
