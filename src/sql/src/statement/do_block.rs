//! Runs the block of a DO statement: each of its statements as one of its own, in the transaction that the block is in.

use super::{analyze, execute};
use crate::outcome::Outcome;
use arrow::array::{Array, AsArray, RecordBatch};
use arrow::compute::cast;
use arrow::datatypes::DataType;
use datafusion::sql::sqlparser::ast::{self, Expr, visit_expressions_mut};
use futures::TryStreamExt;
use futures::future::BoxFuture;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_exec::Rows;
use quiver_functions::quote_literal;
use quiver_parser::block::{Block, Raise, Step};
use quiver_parser::ddl::Ddl;
use quiver_parser::{Statement, parse, parse_expression};
use quiver_types::from_datafusion;
use quiver_wire::notice::{Notice, Severity};
use std::collections::HashMap;
use std::ops::ControlFlow;
use std::sync::Arc;

/// What the language itself tells its expressions.
#[derive(Clone, Debug, Default)]
pub(super) struct Variables {
    /// FOUND: whether the last statement had a row.
    found: bool,
    /// The error that a handler deals with: SQLERRM and SQLSTATE.
    error: Option<Error>,
    /// Whether RETURN has ended the block.
    has_returned: bool,
}

impl Variables {
    /// A handler's statement with the error's text and state in their places. FOUND may be a column.
    fn put_into(&self, statement: &mut Statement) -> Result<()> {
        let Some(error) = &self.error else { return Ok(()) };
        let query = match statement {
            Statement::Plannable(statement) => return Self::put_error_into(statement.as_mut(), error),
            Statement::Ddl(ddl) => match ddl.as_mut() {
                Ddl::CreateTable(create) => create.query.as_mut(),
                _ => None,
            },
            _ => None,
        };
        query.map_or(Ok(()), |query| Self::put_error_into(query.query.as_mut(), error))
    }

    fn put_error_into(tree: &mut impl ast::VisitMut, error: &Error) -> Result<()> {
        let text = |text: &str| parse_expression(&format!("{}::text", quote_literal(text)));
        let (message, state) = (text(error.message())?, text(error.state().code())?);
        let _ = visit_expressions_mut(tree, |expr| {
            if let Expr::Identifier(name) = expr
                && name.quote_style.is_none()
            {
                match name.value.to_lowercase().as_str() {
                    "sqlerrm" => *expr = message.clone(),
                    "sqlstate" => *expr = state.clone(),
                    _ => {}
                }
            }
            ControlFlow::<()>::Continue(())
        });
        Ok(())
    }

    /// A query for the value of an expression.
    fn query(&self, expression: &str) -> String {
        let lower = expression.to_lowercase();
        let mut known = vec![("found", self.found.to_string())];
        if let Some(error) = &self.error {
            known.push(("sqlerrm", format!("{}::text", quote_literal(error.message()))));
            known.push(("sqlstate", format!("{}::text", quote_literal(error.state().code()))));
        }
        known.retain(|(name, _)| lower.contains(name));
        if known.is_empty() {
            return format!("SELECT ({expression})");
        }
        let columns: Vec<String> =
            known.into_iter().map(|(name, value)| format!("{value} AS {name}")).collect();
        format!("SELECT ({expression}) FROM (SELECT {}) AS variables", columns.join(", "))
    }
}

/// Runs a block. If one of its steps fails and it has a handler for that, what the steps did is undone first.
pub(super) fn run<'a>(
    ctx: &'a mut StatementContext<'_>,
    block: &'a Block,
    variables: &'a mut Variables,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        if block.handlers.is_empty() {
            return run_steps(ctx, &block.steps, variables).await;
        }
        let savepoint = ctx.txn.savepoint();
        let pending = ctx.pending.clone();
        let done = run_steps(ctx, &block.steps, variables).await;
        let Err(error) = done else {
            ctx.txn.release(savepoint);
            return Ok(());
        };
        let mut handler = None;
        for (conditions, steps) in &block.handlers {
            for condition in conditions {
                if handler.is_none() && is_caught(condition, &error)? {
                    handler = Some(steps);
                }
            }
        }
        let Some(steps) = handler else { return Err(error) };
        // The client never gets this error, but a handler must not hide a refusal from the audit log.
        crate::audit::refusal(ctx.settings, ctx.session, &error);
        ctx.txn.rollback_to(savepoint);
        ctx.txn.release(savepoint);
        *ctx.pending = pending;
        let outer = variables.error.replace(error);
        let handled = run_steps(ctx, steps, variables).await;
        variables.error = outer;
        handled
    })
}

/// Whether a condition of EXCEPTION WHEN is an error's.
fn is_caught(condition: &str, error: &Error) -> Result<bool> {
    let code = error.state().code();
    if condition == "others" {
        return Ok(error.state() != SqlState::QUERY_CANCELED);
    }
    if let Some(wanted) = condition.strip_prefix("sqlstate") {
        return Ok(wanted.trim().trim_matches('\'').eq_ignore_ascii_case(code));
    }
    let state = SqlState::of_condition(condition).ok_or_else(|| {
        let message = format!("unrecognized exception condition \"{condition}\"");
        Error::new(SqlState::UNDEFINED_OBJECT, message)
    })?;
    // One that ends so stands for its class.
    Ok(match state.code().strip_suffix("000") {
        Some(class) => code.starts_with(class),
        None => state.code() == code,
    })
}

async fn run_steps(ctx: &mut StatementContext<'_>, steps: &[Step], variables: &mut Variables) -> Result<()> {
    for step in steps {
        if variables.has_returned {
            break;
        }
        match step {
            Step::Sql(sql) => variables.found = run_sql(ctx, sql, true, variables).await?,
            Step::Perform(sql) => variables.found = run_sql(ctx, sql, false, variables).await?,
            Step::Execute(expression) => {
                let sql = value(ctx, expression, variables).await?.ok_or_else(|| {
                    let message = "query string argument of EXECUTE is null";
                    Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, message)
                })?;
                quiver_parser::string_literals::check_backslash_quote(&sql, ctx.settings)?;
                run_sql(ctx, &sql, false, &Variables::default()).await?;
            }
            Step::If(branches, otherwise) => {
                let mut chosen = otherwise;
                for (condition, steps) in branches {
                    if value(ctx, condition, variables).await?.is_some_and(|value| value == "true") {
                        chosen = steps;
                        break;
                    }
                }
                Box::pin(run_steps(ctx, chosen, variables)).await?;
            }
            Step::Raise(written) => raise(ctx, written, variables).await?,
            Step::Return => variables.has_returned = true,
            Step::RaiseAgain => {
                let message = "RAISE without parameters cannot be used outside an exception handler";
                let outside = || Error::new(SqlState::NO_ACTIVE_HANDLER, message);
                return Err(variables.error.clone().unwrap_or_else(outside));
            }
            Step::Block(block) => run(ctx, block, variables).await?,
        }
    }
    Ok(())
}

/// Runs statements; whether the last one had a row. `alone`: as steps, which may not give rows.
async fn run_sql(
    ctx: &mut StatementContext<'_>,
    sql: &str,
    alone: bool,
    variables: &Variables,
) -> Result<bool> {
    let mut found = false;
    for mut parsed in parse(sql)? {
        variables.put_into(&mut parsed.statement)?;
        let is_query = matches!(&parsed.statement, Statement::Plannable(statement)
            if matches!(statement.as_ref(), ast::Statement::Query(_)));
        if alone && is_query && !parsed.writes_in_with() {
            let message = "query has no destination for result data";
            return Err(Error::new(SqlState::SYNTAX_ERROR, message)
                .with_hint("If you want to discard the results of a SELECT, use PERFORM instead."));
        }
        found = match run_parsed(ctx, parsed).await? {
            Done::Rows(rows) => rows.iter().any(|batch| batch.num_rows() > 0),
            Done::Tag(tag) => {
                tag.rsplit(' ').next().is_some_and(|count| count.parse::<u64>().is_ok_and(|it| it > 0))
            }
        };
    }
    Ok(found)
}

/// What a statement came to.
enum Done {
    Rows(Vec<RecordBatch>),
    /// The word, with the count of rows that were written.
    Tag(String),
}

async fn run_parsed(ctx: &mut StatementContext<'_>, parsed: quiver_parser::Parsed) -> Result<Done> {
    if matches!(parsed.statement, Statement::Session(_) | Statement::Copy(_)) {
        let words: Vec<&str> = parsed.sql.split_whitespace().take(2).collect();
        return Err(Error::unsupported(format!("{} in a DO block", words.join(" "))));
    }
    if matches!(parsed.statement, Statement::Empty) {
        return Ok(Done::Rows(Vec::new()));
    }
    ctx.begin_statement().await?;
    let analyzed = analyze(ctx, Arc::new(parsed), &[]).await?;
    match Box::pin(execute(ctx, &analyzed, &[])).await? {
        Outcome::Rows { rows: Rows::Stream(stream), .. } => {
            stream.try_collect().await.map(Done::Rows).map_err(from_datafusion)
        }
        Outcome::Rows { rows: Rows::Batches(batches), .. } => Ok(Done::Rows(batches)),
        Outcome::Done(tag) => Ok(Done::Tag(tag)),
        _ => Ok(Done::Rows(Vec::new())),
    }
}

/// An expression's value as text.
async fn value(
    ctx: &mut StatementContext<'_>,
    expression: &str,
    variables: &Variables,
) -> Result<Option<String>> {
    let mut parsed = parse(&variables.query(expression))?;
    let parsed = parsed.pop().ok_or_else(|| Error::internal("an expression without a query"))?;
    let Done::Rows(rows) = run_parsed(ctx, parsed).await? else { return Ok(None) };
    let Some(first) = rows.iter().find(|batch| batch.num_rows() > 0) else { return Ok(None) };
    let text = cast(first.column(0), &DataType::Utf8)?;
    let text = text.as_string::<i32>();
    Ok(text.is_valid(0).then(|| text.value(0).to_owned()))
}

/// A RAISE's message with values in its place holders. `%%` is a percent sign.
async fn formatted(
    ctx: &mut StatementContext<'_>,
    format: &str,
    values: &[String],
    variables: &Variables,
) -> Result<String> {
    let (mut text, mut values, mut characters) = (String::new(), values.iter(), format.chars().peekable());
    let miscounted =
        |word: &str| Error::new(SqlState::SYNTAX_ERROR, format!("too {word} parameters specified for RAISE"));
    while let Some(character) = characters.next() {
        if character != '%' || characters.next_if_eq(&'%').is_some() {
            text.push(character);
            continue;
        }
        let expression = values.next().ok_or_else(|| miscounted("few"))?;
        text.push_str(value(ctx, expression, variables).await?.as_deref().unwrap_or("<NULL>"));
    }
    if values.next().is_some() { Err(miscounted("many")) } else { Ok(text) }
}

async fn raise(ctx: &mut StatementContext<'_>, raise: &Raise, variables: &Variables) -> Result<()> {
    let mut options = HashMap::new();
    if let Some(format) = &raise.format {
        options.insert("message", formatted(ctx, format, &raise.values, variables).await?);
    }
    for (name, expression) in &raise.options {
        let is_null =
            || Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, "RAISE statement option cannot be null");
        if options.insert(name, value(ctx, expression, variables).await?.ok_or_else(is_null)?).is_some() {
            let message = format!("RAISE option already specified: {}", name.to_uppercase());
            return Err(Error::new(SqlState::SYNTAX_ERROR, message));
        }
    }
    let (severity, usual) = match raise.level {
        "exception" => (None, SqlState::RAISE_EXCEPTION),
        "warning" => (Some(Severity::Warning), SqlState::WARNING),
        "debug" => (Some(Severity::Debug), SqlState::SUCCESSFUL_COMPLETION),
        "log" => (Some(Severity::Log), SqlState::SUCCESSFUL_COMPLETION),
        "info" => (Some(Severity::Info), SqlState::SUCCESSFUL_COMPLETION),
        _ => (Some(Severity::Notice), SqlState::SUCCESSFUL_COMPLETION),
    };
    let condition = options.remove("errcode");
    let state = match &condition {
        None => usual,
        Some(name) => SqlState::of_code(name).or_else(|| SqlState::of_condition(name)).ok_or_else(|| {
            Error::new(SqlState::UNDEFINED_OBJECT, format!("unrecognized exception condition \"{name}\""))
        })?,
    };
    let message = options.remove("message").or(condition).unwrap_or_else(|| state.code().to_owned());
    if let Some(severity) = severity {
        let (detail, hint) = (options.remove("detail"), options.remove("hint"));
        ctx.notices.push(Notice { severity, state, message, detail, hint });
        return Ok(());
    }
    Err(options.into_iter().fold(Error::new(state, message), |error, (name, text)| match name {
        "detail" => error.with_detail(text),
        "hint" => error.with_hint(text),
        "column" => error.with_column(&text),
        _ => error.with_constraint(&text),
    }))
}
