//! CREATE, ALTER and DROP TRIGGER, ENABLE and DISABLE TRIGGER, and the triggers of TRUNCATE.

use super::constraint::skipping;
use super::done;
use super::names::{is_missing, split, stored_text, table_of_kind, view};
use super::tables::create::put;
use crate::dml::{row_schema, triggers};
use crate::outcome::Outcome;
use crate::privileges::{Authorization, access, existing_routine};
use datafusion::common::{DFSchema, TableReference};
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast::{self, Ident, ObjectName};
use quiver_analyzer::bind::{Binder, Clause};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{
    CatalogEdit, Privileges, Routine, Securable, Table, Trigger, TriggerEvent, TriggerFiring, View,
};
use quiver_parser::Statement;
use quiver_parser::ddl::{
    self, CreateTrigger, Ddl, GrantKind, TriggerAction, TriggerChoice, TriggerStatement,
};
use quiver_pg_catalog::dependencies::Site;
use quiver_pg_catalog::live_columns;
use quiver_types::from_datafusion;
use std::sync::Arc;

fn invalid<T>(message: impl Into<String>) -> Result<T> {
    Err(Error::new(SqlState::INVALID_OBJECT_DEFINITION, message))
}

fn position(table: &Table, name: &str) -> Result<usize> {
    table.triggers.iter().position(|it| it.name == name).ok_or_else(|| {
        Error::new(
            SqlState::UNDEFINED_OBJECT,
            format!("trigger \"{name}\" for table \"{}\" does not exist", table.name),
        )
    })
}

pub(super) async fn execute(ctx: &mut StatementContext<'_>, statement: &TriggerStatement) -> Result<Outcome> {
    let (tag, if_exists) = match statement.action {
        TriggerAction::Create(_) => ("CREATE TRIGGER", false),
        TriggerAction::Rename(_) => ("ALTER TRIGGER", false),
        TriggerAction::Drop { if_exists } => ("DROP TRIGGER", if_exists),
    };
    match changed_table(ctx, statement) {
        Err(error) if if_exists && (is_missing(&error) || error.state() == SqlState::UNDEFINED_OBJECT) => {
            skipping(ctx, error.state(), format!("{}, skipping", error.message()))
        }
        changed => {
            let changed = changed?;
            // A statement that names a partition does not lock the parent, whose triggers it fires.
            for partition in ctx.txn.database().descendants(changed.id) {
                ctx.txn.lock_table(partition.id, quiver_base::TableLock::ShareRowExclusive).await?;
            }
            let replaced = replaced_in_partitions(ctx, &changed, statement)?;
            let edit = match ctx.txn.database().views.get(&changed.id) {
                Some(view) => CatalogEdit::PutView(
                    ctx.session.database_id,
                    Arc::new(View { triggers: changed.triggers, ..View::clone(view) }),
                ),
                None => put(ctx, changed),
            };
            ctx.txn.edit(std::iter::once(edit).chain(replaced).collect()).await?;
        }
    }
    done(tag)
}

/// CREATE OR REPLACE of a row trigger also replaces the triggers of that name on the table's partitions. These edits remove them.
fn replaced_in_partitions(
    ctx: &StatementContext<'_>,
    table: &Table,
    statement: &TriggerStatement,
) -> Result<Vec<CatalogEdit>> {
    let mut edits = Vec::new();
    if !matches!(&statement.action, TriggerAction::Create(it) if it.or_replace && it.is_per_row) {
        return Ok(edits);
    }
    for partition in ctx.txn.database().descendants(table.id) {
        let Ok(at) = position(&partition, &statement.name) else { continue };
        if partition.triggers[at].constraint.is_none() {
            access(ctx).require(Securable::Relation(partition.id), Privileges::TRIGGER)?;
            let mut changed = Table::clone(&partition);
            changed.triggers.remove(at);
            edits.push(put(ctx, changed));
        }
    }
    Ok(edits)
}

fn table_or_view(ctx: &StatementContext<'_>, name: &ObjectName) -> Result<Arc<Table>> {
    let name = split(ctx, name)?;
    table_of_kind(ctx, &name, false)
        .or_else(|error| view(ctx, &name).map(|it| Arc::new(it.as_table())).ok_or(error))
}

/// Only views have INSTEAD OF triggers, and they have no other row triggers.
fn check_timing(table: &Table, create: &CreateTrigger) -> Result<()> {
    let wrong_kind = |kind, detail| {
        Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is a {kind}", table.name))
            .with_detail(detail))
    };
    let refused =
        |rule| Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, format!("INSTEAD OF triggers {rule}")));
    match (table.is_view(), create.is_instead) {
        (false, true) => wrong_kind("table", "Tables cannot have INSTEAD OF triggers."),
        (true, false) if create.is_per_row => {
            wrong_kind("view", "Views cannot have row-level BEFORE or AFTER triggers.")
        }
        (true, _) if create.events.contains(&TriggerEvent::Truncate) => {
            wrong_kind("view", "Views cannot have TRUNCATE triggers.")
        }
        (true, _) if create.transition_tables != [None, None] => {
            wrong_kind("view", "Triggers on views cannot have transition tables.")
        }
        (_, true) if !create.is_per_row => refused("must be FOR EACH ROW"),
        (_, true) if create.condition.is_some() => refused("cannot have WHEN conditions"),
        (_, true) if !create.columns.is_empty() => refused("cannot have column lists"),
        _ => Ok(()),
    }
}

/// The error for dropping or renaming a trigger that a partition has from an ancestor.
fn inherited(ctx: &StatementContext<'_>, table: &Table, statement: &TriggerStatement) -> Option<Error> {
    let (database, name) = (ctx.txn.database(), &statement.name);
    let owner = database
        .ancestors(table)
        .find(|it| it.triggers.iter().any(|it| it.is_per_row && it.name == *name))?;
    let (state, verb) = match statement.action {
        // Released versions skip the statement.
        TriggerAction::Drop { if_exists: true } | TriggerAction::Create(_) => return None,
        TriggerAction::Drop { .. } => (SqlState::DEPENDENT_OBJECTS_STILL_EXIST, "drop"),
        TriggerAction::Rename(_) => (SqlState::FEATURE_NOT_SUPPORTED, "rename"),
    };
    let (table, owner) = (&table.name, &owner.name);
    let message = format!(
        "cannot {verb} trigger {name} on table {table} because trigger {name} on table {owner} requires it"
    );
    Some(Error::new(state, message))
}

fn changed_table(ctx: &mut StatementContext<'_>, statement: &TriggerStatement) -> Result<Table> {
    let found = table_or_view(ctx, &statement.table)?;
    let mut changed = Table::clone(&found);
    let old =
        position(&found, &statement.name).map_err(|error| inherited(ctx, &found, statement).unwrap_or(error));
    let new = match &statement.action {
        TriggerAction::Create(create) => {
            let oid = match old {
                Ok(at) if create.or_replace => changed.triggers.remove(at).oid,
                _ => ctx.txn.new_oid(),
            };
            define(ctx, &found, oid, &statement.name, create)?
        }
        TriggerAction::Rename(name) => {
            Trigger { name: name.clone(), ..Trigger::clone(&changed.triggers.remove(old?)) }
        }
        TriggerAction::Drop { .. } => {
            changed.triggers.remove(old?);
            return Ok(changed);
        }
    };
    if position(&changed, &new.name).is_ok() {
        return Err(Error::new(
            SqlState::DUPLICATE_OBJECT,
            format!("trigger \"{}\" for relation \"{}\" already exists", new.name, found.name),
        ));
    }
    changed.triggers.push(Arc::new(new));
    Ok(changed)
}

fn define(
    ctx: &StatementContext<'_>,
    table: &Table,
    oid: u32,
    name: &str,
    create: &CreateTrigger,
) -> Result<Trigger> {
    let CreateTrigger {
        is_before,
        is_per_row,
        events,
        transition_tables,
        arguments,
        is_instead,
        constraint,
        ..
    } = create.clone();
    check_timing(table, create)?;
    if is_per_row && events.contains(&TriggerEvent::Truncate) {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "TRUNCATE FOR EACH ROW triggers are not supported",
        ));
    }
    check_transition_tables(table, create)?;
    let condition = create.condition.as_ref().map(|it| condition_text(ctx, table, create, it)).transpose()?;
    let function = trigger_function(ctx, &create.function)?;
    let names: Vec<Ident> = create.columns.iter().map(|it| Ident::with_quote('"', it)).collect();
    let columns = crate::dml::target_columns(table, &names)?
        .into_iter()
        .take(names.len())
        .map(|at| live_columns(table)[at].id)
        .collect();
    Ok(Trigger {
        oid,
        name: name.to_owned(),
        function,
        arguments,
        is_before,
        is_instead,
        constraint,
        is_per_row,
        events,
        columns,
        condition,
        transition_tables,
        firing: TriggerFiring::Origin,
    })
}

fn trigger_function(ctx: &StatementContext<'_>, name: &ObjectName) -> Result<u32> {
    if let Some(oid) = quiver_pg_catalog::built_in_triggers::named(name) {
        return Ok(oid);
    }
    let written = ddl::Routine { name: name.clone(), arguments: Some(Vec::new()) };
    let function = existing_routine(ctx, GrantKind::Routine, &written)?;
    access(ctx).require(Securable::Function(function.oid), Privileges::EXECUTE)?;
    if function.result != Routine::TRIGGER {
        return invalid(format!("function {} must return type trigger", function.name));
    }
    Ok(function.oid)
}

fn check_transition_tables(table: &Table, create: &CreateTrigger) -> Result<()> {
    match (&create.transition_tables, create.events.as_slice()) {
        ([None, None], _) => Ok(()),
        _ if create.is_before => invalid("transition table name can only be specified for an AFTER trigger"),
        _ if table.is_partitioned() && create.is_per_row => {
            Err(Error::unsupported("a row trigger with a transition table on a partitioned table"))
        }
        _ if !create.columns.is_empty() => {
            Err(Error::unsupported("a transition table of a trigger with a column list"))
        }
        (_, [TriggerEvent::Truncate] | [_, _, ..]) => {
            Err(Error::unsupported("a transition table for TRUNCATE or for more than one event"))
        }
        ([Some(_), _], [TriggerEvent::Insert]) => {
            invalid("OLD TABLE can only be specified for a DELETE or UPDATE trigger")
        }
        ([_, Some(_)], [TriggerEvent::Delete]) => {
            invalid("NEW TABLE can only be specified for an INSERT or UPDATE trigger")
        }
        ([old, new], _) if old == new => invalid("OLD TABLE name and NEW TABLE name cannot be the same"),
        _ => Ok(()),
    }
}

/// Analyses the condition of a trigger over OLD and NEW.
fn bind_condition(binder: &Binder, table: &Table, condition: &ast::Expr) -> Result<Expr> {
    let row = row_schema(table);
    let fields = ["old", "new"].into_iter().flat_map(|name| {
        row.fields().iter().map(move |field| (Some(TableReference::bare(name)), field.clone()))
    });
    let both = DFSchema::new_with_metadata(fields.collect(), Default::default()).map_err(from_datafusion)?;
    binder.boolean(binder.row_expression(condition, table, &both, Clause::Check)?, &both, "WHEN")
}

fn condition_text(
    ctx: &StatementContext<'_>,
    table: &Table,
    create: &CreateTrigger,
    condition: &ast::Expr,
) -> Result<String> {
    for column in bind_condition(&Binder::new(ctx, &[]), table, condition)?.column_refs() {
        let (row, without) = match column.relation.as_ref().map(TableReference::table) {
            Some("old") => ("OLD", TriggerEvent::Insert),
            _ => ("NEW", TriggerEvent::Delete),
        };
        if !create.is_per_row {
            return invalid("statement trigger's WHEN condition cannot reference column values");
        }
        if create.events.contains(&without) {
            return invalid(format!(
                "{} trigger's WHEN condition cannot reference {row} values",
                without.keyword()
            ));
        }
    }
    stored_text(ctx, &Site::Trigger(Arc::new(table.clone())), condition)
}

/// ENABLE or DISABLE TRIGGER, of one trigger or of all.
pub(super) fn set_firing(
    ctx: &StatementContext<'_>,
    table: &mut Table,
    choice: &TriggerChoice,
    firing: TriggerFiring,
) -> Result<()> {
    if *choice == TriggerChoice::All {
        switch_foreign_keys(ctx, table, firing == TriggerFiring::Disabled)?;
    }
    let name = if let TriggerChoice::Named(name) = choice { Some(name.as_str()) } else { None };
    let is_meant = |it: &Trigger| name.is_none_or(|name| it.name == name);
    if ctx
        .txn
        .database()
        .ancestors(table)
        .flat_map(|it| &it.triggers)
        .any(|it| it.is_per_row && is_meant(it) && it.firing != firing)
    {
        return Err(Error::unsupported(
            "enabling or disabling the trigger of a partitioned table for one partition",
        ));
    }
    name.map(|name| position(table, name)).transpose()?;
    table.triggers.iter_mut().filter(|it| is_meant(it)).for_each(|it| Arc::make_mut(it).firing = firing);
    Ok(())
}

/// PostgreSQL enforces foreign keys with triggers on both tables, which only a superuser may disable or enable.
fn switch_foreign_keys(ctx: &StatementContext<'_>, table: &mut Table, disables: bool) -> Result<()> {
    let database = ctx.txn.database();
    let referring = table.referrers.iter().chain(database.ancestors(table).flat_map(|it| &it.referrers));
    let all: Vec<u32> =
        table.foreign_keys().map(|(it, _)| it.id).chain(referring.map(|it| it.constraint)).collect();
    let changes = all.iter().any(|id| table.disabled_foreign_keys.contains(id) != disables);
    let disabled = if disables { all } else { Vec::new() };
    if changes && !access(ctx).is_superuser() {
        return Err(crate::privileges::denied(
            "permission denied: the triggers of foreign keys are system triggers",
        ));
    }
    if table.is_partitioned() && !disabled.is_empty() {
        return Err(Error::unsupported("disabling the foreign keys of a partitioned table")
            .with_hint("Disable the triggers of its partitions."));
    }
    table.disabled_foreign_keys = disabled;
    Ok(())
}

pub(super) fn comment_key(
    ctx: &StatementContext<'_>,
    name: &str,
    of: &ObjectName,
) -> Result<(u32, u32, u32)> {
    let table = table_or_view(ctx, of)?;
    Ok((Trigger::CLASS, table.triggers[position(&table, name)?].oid, 0))
}

/// If a statement is TRUNCATE, locks its tables, fires their BEFORE triggers and queues their AFTER triggers. This comes before the
/// statement itself, which may have to begin again.
pub(crate) async fn begin_truncate(ctx: &mut StatementContext<'_>, statement: &Statement) -> Result<()> {
    let Statement::Ddl(statement) = statement else { return Ok(()) };
    let Ddl::Truncate(truncate) = statement.as_ref() else { return Ok(()) };
    if ctx.txn.database().routines.is_empty() {
        return Ok(());
    }
    let tables = 'locked: loop {
        drop(Authorization::begin(ctx, statement)?);
        let (told, tables) = (ctx.notices.len(), super::tables::truncate::truncated(ctx, truncate)?);
        ctx.notices.truncate(told);
        for id in tables.iter().map(|it| it.id).collect::<std::collections::BTreeSet<_>>() {
            let locked = ctx.txn.lock_table(id, quiver_base::TableLock::AccessExclusive).await;
            if ctx.txn.restart_if_catalog_changed().await? {
                continue 'locked;
            }
            locked?;
        }
        break tables;
    };
    for table in &tables {
        triggers::begin_statement(ctx, table, TriggerEvent::Truncate, &[]).await?;
    }
    ctx.begin_statement().await
}
