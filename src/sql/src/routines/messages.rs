//! Errors and notices in PL/pgSQL: RAISE, ASSERT, the conditions of handlers, and GET DIAGNOSTICS.

use super::control::null_not_allowed;
use super::frame::Frame;
use super::value::Value;
use arrow::array::Int64Array;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_parser::plpgsql::{Raise, Sql};
use quiver_wire::notice::{Notice, Severity};
use std::collections::HashMap;
use std::sync::Arc;

/// The conditions whose name stands for two SQLSTATEs, each with the one that RAISE does not use. A handler catches both.
const SECOND_CODES: [(&str, &str); 4] = [
    ("modifying_sql_data_not_permitted", "38002"),
    ("null_value_not_allowed", "39004"),
    ("prohibited_sql_statement_attempted", "38003"),
    ("reading_sql_data_not_permitted", "38004"),
];

/// The state that a SQLSTATE or the name of a condition stands for.
pub(super) fn state_of(condition: &str) -> Result<SqlState> {
    SqlState::of_code(condition).or_else(|| SqlState::of_condition(condition)).ok_or_else(|| {
        Error::new(SqlState::UNDEFINED_OBJECT, format!("unrecognized exception condition \"{condition}\""))
    })
}

/// Whether a handler with these conditions deals with an error.
pub(super) fn is_caught(conditions: &[String], error: &Error) -> Result<bool> {
    let state = error.state();
    // A follower must see these errors in order to repeat the statement, or to forward it to the leader.
    if matches!(state, SqlState::CANNOT_CONNECT_NOW | SqlState::SNAPSHOT_TOO_OLD)
        || quiver_cluster::as_follower_error(error).is_some()
    {
        return Ok(false);
    }
    for condition in conditions {
        let is_meant = match condition.as_str() {
            "others" => !matches!(state, SqlState::QUERY_CANCELED | SqlState::ASSERT_FAILURE),
            name if SECOND_CODES.iter().any(|it| it.0 == name && it.1 == state.code()) => true,
            // A code that ends in three zeros stands for its class.
            _ => state.code().starts_with(state_of(condition)?.code().trim_end_matches("000")),
        };
        if is_meant {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Splits the format of a RAISE at its placeholders, and fails with 42601 unless each has a value. `%%` is a percent sign.
pub(super) fn pieces(raise: &Raise) -> Result<Vec<String>> {
    let (mut pieces, mut last) = (Vec::new(), String::new());
    let mut characters = raise.format.iter().flat_map(|it| it.chars()).peekable();
    while let Some(character) = characters.next() {
        if character != '%' || characters.next_if_eq(&'%').is_some() {
            last.push(character);
        } else {
            pieces.push(std::mem::take(&mut last));
        }
    }
    if pieces.len() != raise.values.len() {
        let word = if pieces.len() > raise.values.len() { "few" } else { "many" };
        return Err(Error::new(SqlState::SYNTAX_ERROR, format!("too {word} parameters specified for RAISE")));
    }
    pieces.push(last);
    Ok(pieces)
}

impl Frame<'_> {
    pub(super) async fn text(&mut self, sql: Sql) -> Result<Option<String>> {
        self.value(sql).await?.shown(&self.ctx)
    }

    /// The message, the condition and the options of a RAISE, under the names of the options.
    async fn raise_options(&mut self, raise: &Raise) -> Result<HashMap<&'static str, String>> {
        let mut pieces = pieces(raise)?;
        for (piece, value) in pieces.iter_mut().zip(&raise.values) {
            piece.push_str(self.text(*value).await?.as_deref().unwrap_or("<NULL>"));
        }
        let mut options = HashMap::new();
        options.extend(raise.format.as_ref().map(|_| ("message", pieces.concat())));
        options.extend(raise.condition.clone().map(|condition| ("errcode", condition)));
        for (name, value) in &raise.options {
            let text = self.text(*value).await?.ok_or_else(|| null_not_allowed("RAISE statement option"))?;
            if options.insert(name, text).is_some() {
                return Err(Error::new(
                    SqlState::SYNTAX_ERROR,
                    format!("RAISE option already specified: {}", name.to_uppercase()),
                ));
            }
        }
        Ok(options)
    }

    pub(super) async fn raise(&mut self, raise: &Raise) -> Result<()> {
        let mut options = self.raise_options(raise).await?;
        let bytes = 2 * (size_of::<Notice>() + options.values().map(String::len).sum::<usize>());
        let (severity, usual) = match raise.level {
            "exception" => (None, SqlState::RAISE_EXCEPTION),
            "warning" => (Some(Severity::Warning), SqlState::WARNING),
            "debug" => (Some(Severity::Debug), SqlState::SUCCESSFUL_COMPLETION),
            "log" => (Some(Severity::Log), SqlState::SUCCESSFUL_COMPLETION),
            "info" => (Some(Severity::Info), SqlState::SUCCESSFUL_COMPLETION),
            _ => (Some(Severity::Notice), SqlState::SUCCESSFUL_COMPLETION),
        };
        let condition = options.remove("errcode");
        let state = condition.as_deref().map_or(Ok(usual), state_of)?;
        let message = options.remove("message").or(condition).unwrap_or_else(|| state.code().to_owned());
        if let Some(severity) = severity {
            // Notices are sent when the statement ends, so a loop can pile them up.
            self.ctx.txn.keep(self.ctx.memory.try_reserve("the notices of a function", bytes)?);
            self.ctx.notices.push(Notice {
                severity,
                state,
                message,
                detail: options.remove("detail"),
                hint: options.remove("hint"),
            });
            return Ok(());
        }
        let option = |name| options.get(name).cloned().unwrap_or_default();
        Err(options.iter().fold(Error::new(state, message), |error, (name, text)| match *name {
            "detail" => error.with_detail(text),
            "hint" => error.with_hint(text),
            "column" => error.with_column(text),
            "constraint" => error.with_constraint(text),
            "datatype" => error.with_data_type(text),
            _ => error.with_table(option("schema"), option("table")),
        }))
    }

    pub(super) async fn assert(&mut self, condition: Sql, message: Option<Sql>) -> Result<()> {
        let setting = self.ctx.settings.show("plpgsql.check_asserts");
        let is_off = setting.is_ok_and(|it| quiver_types::decode::bool_word(&it) == Some(false));
        if is_off || self.holds(Some(condition)).await? {
            return Ok(());
        }
        let message = match message {
            Some(message) => self.text(message).await?,
            None => None,
        };
        Err(Error::new(SqlState::ASSERT_FAILURE, message.as_deref().unwrap_or("assertion failed")))
    }

    /// Reports a doubtful use if `plpgsql.extra_errors` or `plpgsql.extra_warnings` names its check.
    pub(super) fn extra_check(&mut self, check: &str, state: SqlState, message: &str) -> Result<()> {
        let is_listed = |setting: &str| {
            let list = self.ctx.settings.show(setting).unwrap_or_default().to_ascii_lowercase();
            list.split(',').any(|it| [check, "all"].contains(&it.trim()))
        };
        if is_listed("plpgsql.extra_errors") {
            return Err(Error::new(state, message));
        }
        if is_listed("plpgsql.extra_warnings") {
            let bytes = 2 * (size_of::<Notice>() + message.len());
            self.ctx.txn.keep(self.ctx.memory.try_reserve("the notices of a function", bytes)?);
            self.ctx.notices.push(Notice::warning(state, message));
        }
        Ok(())
    }

    /// The error of the current handler, which a statement needs.
    pub(super) fn handled_error(&self, statement: &str) -> Result<&Error> {
        self.error.as_ref().ok_or_else(|| {
            Error::new(
                SqlState::NO_ACTIVE_HANDLER,
                format!("{statement} cannot be used outside an exception handler"),
            )
        })
    }

    pub(super) fn diagnostic(&self, item: &str) -> Result<Value> {
        if item == "row_count" {
            return Ok(Value::new(
                SqlType::Int8,
                Arc::new(Int64Array::from(vec![i64::try_from(self.row_count).ok()])),
            ));
        }
        if item == "pg_routine_oid" {
            return Ok(Value::new(
                SqlType::Oid,
                Arc::new(Int64Array::from(vec![i64::from(self.callee.routine.oid)])),
            ));
        }
        if item == "pg_context" {
            return Ok(Value::text(Some(&self.call_stack().collect::<Vec<_>>().join("\n"))));
        }
        let error = self.handled_error("GET STACKED DIAGNOSTICS")?.clone().raised_in(&self.whereabouts());
        let state = error.state();
        let text = match item {
            "returned_sqlstate" => Some(state.code()),
            "message_text" => Some(error.message()),
            "pg_exception_detail" => error.detail(),
            "pg_exception_hint" => error.hint(),
            "pg_exception_context" => error.whereabouts(),
            "column_name" => error.column(),
            "constraint_name" => error.constraint(),
            "pg_datatype_name" => error.data_type(),
            "table_name" => error.table(),
            _ => error.schema(),
        };
        Ok(Value::text(text.or(Some(""))))
    }
}
