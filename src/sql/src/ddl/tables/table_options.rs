//! Checks the two table options that refer to columns, the partition key and the time to live, and keeps them in step with
//! renamed and dropped columns.

use crate::ddl::constraint::foreign_key::cascades;
use crate::ddl::drop::depends;
use crate::ddl::index::key::row;
use crate::ddl::names::{row_site, stored_text, type_names};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::TreeNode;
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast::{self, visit_expressions};
use quiver_analyzer::bind::{Binder, Clause};
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, Error, Result, SqlState, SqlType};
use quiver_catalog::{
    CatalogEdit, EXPIRATION_OPTION, PARTITION_KEY_OPTION, SUSPENDED_OPTION, Table, TriggerEvent,
};
use quiver_functions::{Properties, Reads, quote_ident};
use quiver_parser::{folded, parse_expression};
use quiver_pg_catalog::live_columns;
use quiver_types::decode::bool_word;
use quiver_types::from_datafusion;
use quiver_wire::notice::Notice;
use std::ops::ControlFlow;

/// Inputs of dates and times whose value depends on when they are read.
const RELATIVE_TIMES: [&str; 4] = ["now", "today", "tomorrow", "yesterday"];

/// Checks both options against the columns that a table has at the end of CREATE TABLE or ALTER TABLE.
pub(in crate::ddl) fn check(ctx: &mut StatementContext<'_>, table: &mut Table) -> Result<()> {
    if let Some(name) = table.option(PARTITION_KEY_OPTION) {
        check_partition_key(table, name)?;
    }
    if let Some(text) = table.expiration() {
        let (text, lacks_zone) = checked_expiration(ctx, table, text).map_err(without_position)?;
        let database = ctx.txn.database();
        if lacks_zone && database.tables.get(&table.id).and_then(|old| old.expiration()) != Some(&text) {
            ctx.notices.push(zone_warning());
        }
        set(table, EXPIRATION_OPTION, text);
        ctx.cluster.layouts().check_expiration(table)?;
    }
    if let Some(is_suspended) = table.option(SUSPENDED_OPTION).and_then(bool_word) {
        set(table, SUSPENDED_OPTION, is_suspended.to_string());
    }
    Ok(())
}

fn zone_warning() -> Notice {
    let message = "the time to live reads a timestamp without time zone, which it takes to be in UTC";
    let detail =
        "A session in another time zone stores its local time, so its rows expire hours early or late.";
    let hint = "Use a column of type timestamp with time zone, or name the zone with AT TIME ZONE.";
    Notice {
        detail: Some(detail.to_owned()),
        hint: Some(hint.to_owned()),
        ..Notice::warning(SqlState::WARNING, message)
    }
}

/// Tells how many rows of a clone or of a restored table have expired since the time that it is of.
pub(crate) fn report_expired(ctx: &mut StatementContext<'_>, rows: usize, is_suspended: bool) {
    if rows == 0 {
        return;
    }
    let count = if rows == 1 { "1 row has".to_owned() } else { format!("{rows} rows have") };
    let (notice, hint) = match is_suspended {
        true => (
            Notice::new(SqlState::SUCCESSFUL_COMPLETION, format!("{count} expired since that time")),
            format!("They are kept until ALTER TABLE ... RESET ({SUSPENDED_OPTION})."),
        ),
        false => (
            Notice::warning(SqlState::WARNING, format!("{count} expired since that time")),
            format!("They are left out. Add WITH ({SUSPENDED_OPTION}) to the statement to keep them."),
        ),
    };
    ctx.notices.push(Notice { hint: Some(hint), ..notice });
}

/// A position within the text of an option would point to the wrong place in the statement.
fn without_position(error: Error) -> Error {
    let plain = Error::new(error.state(), error.message());
    match error.hint() {
        Some(hint) => plain.with_hint(hint),
        None => plain,
    }
}

fn check_partition_key(table: &Table, name: &str) -> Result<()> {
    let Some(column) = live_columns(table).into_iter().find(|column| column.name == name) else {
        let message = format!("column \"{name}\" named in partition key does not exist");
        return Err(Error::new(SqlState::UNDEFINED_COLUMN, message));
    };
    match column.ty {
        SqlType::Int2
        | SqlType::Int4
        | SqlType::Int8
        | SqlType::Text
        | SqlType::Varchar(_)
        | SqlType::Uuid => Ok(()),
        ref other => {
            let message = format!("column \"{name}\" of type {other} cannot be a partition key");
            Err(Error::new(SqlState::DATATYPE_MISMATCH, message).with_hint(
                "Use a column of type smallint, integer, bigint, text, character varying or uuid.",
            ))
        }
    }
}

/// Returns the expression as the catalog stores it, and whether it takes a `timestamp` column to be in UTC.
fn checked_expiration(ctx: &StatementContext<'_>, table: &Table, text: &str) -> Result<(String, bool)> {
    // A quoted name arrives without its quotes.
    let is_column = live_columns(table).iter().any(|column| column.name == text);
    let expr = parse_expression(&if is_column { quote_ident(text) } else { text.to_owned() })?;
    let (binder, schema) = (Binder::new(ctx, &[]), row(table)?);
    let bound = binder.expression(&expr, &schema, Clause::Expiration)?;
    let ty = binder.type_of(&bound, &schema)?;
    if !matches!(ty, SqlType::Timestamptz(_) | SqlType::Timestamp(_) | SqlType::Date) {
        let message = format!(
            "{EXPIRATION_OPTION} must be of type timestamp with time zone, timestamp or date, not {ty}"
        );
        return Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
    }
    let varies =
        bound.exists(|expr| Ok(depends_on_session(expr, &binder, &schema))).map_err(from_datafusion)?;
    if varies || bound.column_refs().is_empty() || contains(&expr, is_relative_time) {
        let message =
            format!("{EXPIRATION_OPTION} must depend on the columns of the row, and on nothing else");
        return Err(Error::new(SqlState::INVALID_OBJECT_DEFINITION, message).with_hint(
            "Store the current time in a column with DEFAULT now(), and add an interval to that column.",
        ));
    }
    // The table could not be read after such a type had been dropped.
    let names = type_names(ctx);
    let is_user_type = |ty: &ast::DataType| {
        names.declared_domain(ty).is_some() || matches!(names.sql_type(ty), Ok(SqlType::Enum(_)))
    };
    if contains(&expr, |expr| matches!(expr, ast::Expr::Cast { data_type, .. } if is_user_type(data_type))) {
        return Err(Error::unsupported(format!("a cast to a user-defined type in {EXPIRATION_OPTION}")));
    }
    let is_local_time = |name: &str| {
        live_columns(table).iter().any(|it| it.name == name && matches!(it.ty, SqlType::Timestamp(_)))
    };
    let lacks_zone = bound.column_refs().iter().any(|column| is_local_time(&column.name))
        && !contains(&expr, |expr| matches!(expr, ast::Expr::AtTimeZone { .. }));
    Ok((stored_text(ctx, &row_site(table), &expr)?, lacks_zone))
}

/// Whether an expression is a parameter, or a call that reads more than its arguments and the time zone, which is always UTC here.
fn depends_on_session(expr: &Expr, binder: &Binder, schema: &DFSchema) -> bool {
    let Expr::ScalarFunction(call) = expr else { return matches!(expr, Expr::Placeholder(_)) };
    let is_time = |expr: &Expr| binder.type_of(expr, schema).is_ok_and(|ty| ty.arrow_type().is_temporal());
    match Properties::of(&call.func).reads {
        Reads::Arguments => false,
        Reads::Style => !is_time(expr) && !call.args.iter().any(is_time),
        Reads::Input | Reads::Statement | Reads::Snapshot | Reads::Anything => true,
    }
}

fn is_relative_time(expr: &ast::Expr) -> bool {
    let ast::Expr::Value(value) = expr else { return false };
    let is_relative = |word: &str| RELATIVE_TIMES.iter().any(|it| it.eq_ignore_ascii_case(word));
    value.value.clone().into_string().is_some_and(|text| text.split_whitespace().any(is_relative))
}

fn contains(expr: &ast::Expr, is_wanted: impl Fn(&ast::Expr) -> bool) -> bool {
    visit_expressions(
        expr,
        |expr| if is_wanted(expr) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) },
    )
    .is_break()
}

fn set(table: &mut Table, option: &str, value: String) {
    if let Some((_, stored)) = table.options.iter_mut().find(|(name, _)| name == option) {
        *stored = value;
    }
}

fn remove(table: &mut Table, option: &str) {
    table.options.retain(|(name, _)| name != option);
}

/// Follows a renamed column with the partition key.
pub(in crate::ddl) fn rename_column(table: &mut Table, old: &str, new: &str) {
    if table.option(PARTITION_KEY_OPTION) == Some(old) {
        set(table, PARTITION_KEY_OPTION, new.to_owned());
    }
}

/// Removes the options that read a column which is about to be dropped. Removing the time to live changes results, so it needs CASCADE.
pub(in crate::ddl) fn drop_column(
    ctx: &mut StatementContext<'_>,
    table: &mut Table,
    id: ColumnId,
    cascade: bool,
) -> Result<()> {
    if table.partition_key() == Some(id) {
        remove(table, PARTITION_KEY_OPTION);
    }
    let Some(text) = table.expiration() else { return Ok(()) };
    let name = &table.columns[usize::from(id.0) - 1].name;
    let is_column = |expr: &ast::Expr| matches!(expr, ast::Expr::Identifier(it) if folded(it) == *name);
    if !contains(&parse_expression(text)?, is_column) {
        return Ok(());
    }
    let dependent = format!("time to live of table {}", table.name);
    if !cascade {
        let column = format!("column {name} of table {}", table.name);
        return Err(depends(&column).with_detail(format!("{dependent} depends on {column}")));
    }
    ctx.notices.push(cascades(vec![dependent]));
    remove(table, EXPIRATION_OPTION);
    Ok(())
}

/// The table from which a rewrite reads. Its expired rows have been deleted, and its new time to live may not fit the old types.
pub(in crate::ddl) fn without_expiration(mut table: Table) -> Table {
    remove(&mut table, EXPIRATION_OPTION);
    table
}

/// Refuses a statement after which a foreign key or a DELETE trigger would concern rows that can expire, directly or through a partitioned
/// table. Rows expire without a statement, so neither would notice.
pub(in crate::ddl) fn refuse_dependents_of_expiry(ctx: &StatementContext<'_>) -> Result<()> {
    let database = ctx.txn.database();
    for edit in ctx.txn.statement_edits() {
        let CatalogEdit::PutTable(_, table) = edit else { continue };
        let Some(table) = database.tables.get(&table.id) else { continue };
        let levels = || std::iter::once(table).chain(database.ancestors(table));
        let has_trigger =
            levels().flat_map(|it| &it.triggers).any(|it| it.events.contains(&TriggerEvent::Delete));
        if !has_trigger && levels().all(|it| it.referrers.is_empty()) {
            continue;
        }
        if let Some(expiring) = database.leaves(table).iter().find(|leaf| leaf.expiration().is_some()) {
            if has_trigger {
                return Err(Error::unsupported("a DELETE trigger on a table whose rows expire"));
            }
            let feature =
                format!("a foreign key that references table \"{}\" with a time to live", expiring.name);
            return Err(Error::unsupported(feature)
                .with_detail("A referenced row could expire while it is referenced."));
        }
    }
    Ok(())
}
