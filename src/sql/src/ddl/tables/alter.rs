//! ALTER TABLE.

use super::alter_column::alter_column;
use super::retype::{Conversion, move_rows, rewrite};
use super::validation::{
    check_rows, has_rows, no_constraint, validate, validate_beside_writers, verify_referrers,
};
use crate::ddl::constraint::foreign_key::{check_all_types, forget};
use crate::ddl::constraint::{TableMaker, skipping};
use crate::ddl::done;
use crate::ddl::drop::{drop_column_objects, drop_referrers_of_index};
use crate::ddl::names::{check_row_type, cut, is_taken};
use crate::dml::{DefaultValues, Defaults, default_of, verify};
use crate::outcome::Outcome;
use arrow::array::{Array, StringArray};
use datafusion::common::DFSchema;
use datafusion::sql::sqlparser::ast::Ident;
use quiver_analyzer::bind::{Binder, Clause};
use quiver_analyzer::context::StatementContext;
use quiver_base::TableLock;
use quiver_base::{ColumnId, Error, Result, SqlState, SqlType};
use quiver_catalog::{CatalogEdit, ConstraintKind, Referrer, Table};
use quiver_parser::ddl::{ColumnAction, ConstraintDefinition, TableAction, TableConstraint};
use quiver_parser::folded;
use quiver_pg_catalog::live_columns;
use quiver_types::{CastContext, from_datafusion};

/// Runs ALTER TABLE: applies each action in order, makes one catalog edit, and then validates the existing rows.
pub(in crate::ddl) async fn alter_found(
    ctx: &mut StatementContext<'_>,
    found: &Table,
    actions: &[TableAction],
) -> Result<Outcome> {
    if !actions.iter().all(only_renames) {
        refuse_pending(ctx, found, "ALTER TABLE")?;
    }
    let is_validated = match actions {
        [TableAction::ValidateConstraint(name)] => {
            Box::pin(validate_beside_writers(ctx, found, &folded(name))).await?
        }
        _ => false,
    };
    ctx.txn.lock_table(found.id, TableLock::AccessExclusive).await?;
    ctx.txn.delete_expired(found).await?;
    let mut maker = TableMaker::new(ctx, found.clone());
    maker.table.version = maker.table.version.max(1);
    let replaced = replaced_defaults(actions);
    let mut ordered: Vec<&TableAction> = replaced.iter().chain(actions).collect();
    ordered.sort_by_cached_key(|action| Pass::of(action, actions));
    for action in ordered {
        apply(ctx, &mut maker, action).await?;
    }
    let converted: Vec<ColumnId> = maker.conversions.iter().map(|conversion| conversion.column).collect();
    // One statement may change both sides of a table's foreign key to itself, so their types are compared only now.
    if converted.iter().any(|id| usize::from(id.0) <= found.columns.len()) {
        check_all_types(ctx, &maker.table)?;
    }
    maker.add_later_foreign_keys(ctx)?;
    // The time to live follows a renamed column after the statement, as all definitions do.
    if !matches!(actions, [TableAction::RenameColumn { .. }]) {
        super::table_options::check(ctx, &mut maker.table)?;
    }
    let (keys, checks, not_null) =
        (maker.new_keys.clone(), maker.new_checks.clone(), maker.new_not_null.clone());
    let foreign_keys = maker.new_foreign_keys.clone();
    let new_domains = maker.new_domains;
    let id = maker.table.id;
    let conversions = std::mem::take(&mut maker.conversions);
    let before = (!conversions.is_empty()).then(|| move_rows(ctx, &mut maker, &conversions));
    let edits = maker.finish(ctx);
    ctx.txn.edit(edits).await?;
    let database = ctx.txn.database();
    let table = database.tables.get(&id).cloned().ok_or_else(|| Error::internal("a table is gone"))?;
    if table.is_partitioned() || is_validated {
        return done("ALTER TABLE");
    }
    if let Some(before) = before {
        rewrite(ctx, before, &table, &conversions, None).await?;
    }
    check_rows(ctx, &table, &not_null, &checks, new_domains).await?;
    for key in keys {
        crate::ddl::index::check_key(ctx, &table, key).await?;
    }
    for key in foreign_keys {
        verify(ctx, &table, key).await?;
    }
    verify_referrers(ctx, &table, &converted).await?;
    done("ALTER TABLE")
}

/// As in PostgreSQL, the actions of a statement run by their kinds, and only within a kind in their written order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Pass {
    Drop,
    /// DROP DEFAULT and DROP NOT NULL, which a dropped identity or key makes possible.
    DropAttribute,
    /// New columns and new types.
    Columns,
    SetNotNull,
    /// Primary and unique keys, which a foreign key of the same statement may reference.
    Keys,
    Other,
    /// Storage settings and OF, which see the columns as they end up.
    Last,
}

impl Pass {
    fn of(action: &TableAction, all: &[TableAction]) -> Pass {
        use ColumnAction::{DropDefault, DropExpression, DropIdentity, DropNotNull, SetNotNull, SetType};
        match action {
            TableAction::DropConstraint { .. }
            | TableAction::DropColumn { .. }
            | TableAction::AlterColumn(_, DropIdentity { .. } | DropExpression { .. }) => Pass::Drop,
            // PostgreSQL refuses `ADD c int DEFAULT 0, ALTER c DROP DEFAULT`, but released versions accept it.
            TableAction::AlterColumn(name, DropDefault) if is_added(name, all) => Pass::Other,
            TableAction::AlterColumn(name, DropNotNull) if is_added(name, all) => Pass::SetNotNull,
            TableAction::AlterColumn(_, DropDefault | DropNotNull) => Pass::DropAttribute,
            TableAction::AddColumn { .. } | TableAction::AlterColumn(_, SetType { .. }) => Pass::Columns,
            TableAction::AlterColumn(_, SetNotNull) => Pass::SetNotNull,
            TableAction::AddConstraint(TableConstraint {
                definition: ConstraintDefinition::Key(_) | ConstraintDefinition::KeyOfIndex { .. },
                ..
            }) => Pass::Keys,
            TableAction::Storage(_) | TableAction::Of(_) => Pass::Last,
            _ => Pass::Other,
        }
    }
}

/// Drops each default that the statement replaces before it changes the column's type. PostgreSQL fails if the old default does not
/// fit the new type, but released versions do not.
fn replaced_defaults(actions: &[TableAction]) -> Vec<TableAction> {
    let retypes = |action: &TableAction, column: &Ident| match action {
        TableAction::AlterColumn(name, ColumnAction::SetType { .. }) => folded(name) == folded(column),
        _ => false,
    };
    let dropped = actions.iter().enumerate().filter_map(|(at, action)| match action {
        TableAction::AlterColumn(name, ColumnAction::SetDefault(_))
            if actions[at..].iter().any(|it| retypes(it, name)) && !is_added(name, actions) =>
        {
            Some(TableAction::AlterColumn(name.clone(), ColumnAction::DropDefault))
        }
        _ => None,
    });
    dropped.collect()
}

fn is_added(column: &Ident, actions: &[TableAction]) -> bool {
    actions.iter().any(|action| match action {
        TableAction::AddColumn { definition, .. } => folded(&definition.name) == folded(column),
        _ => false,
    })
}

/// Whether an action changes nothing but a name. Pending checks and triggers know their objects by ids.
fn only_renames(action: &TableAction) -> bool {
    use TableAction::{Rename, RenameColumn, RenameConstraint, SetSchema};
    matches!(action, Rename(_) | RenameColumn { .. } | RenameConstraint { .. } | SetSchema(_))
}

/// Fails with 55006 if the table has deferred checks or triggers pending.
pub(in crate::ddl) fn refuse_pending(ctx: &StatementContext<'_>, table: &Table, command: &str) -> Result<()> {
    let database = ctx.txn.database();
    let parent = |referrer: &Referrer| {
        let mut keys = database.tables.get(&referrer.table)?.foreign_keys();
        keys.find(|(constraint, _)| constraint.id == referrer.constraint).map(|(_, key)| key.table)
    };
    if ctx.pending.concerns(table.id, parent) || ctx.txn.tables_with_deferred_keys().any(|id| id == table.id)
    {
        let message = format!("cannot {command} \"{}\" because it has pending trigger events", table.name);
        return Err(Error::new(SqlState::OBJECT_IN_USE, message));
    }
    Ok(())
}

pub(in crate::ddl) fn column_id(maker: &TableMaker, name: &Ident) -> Result<ColumnId> {
    let name = folded(name);
    maker.column(&name).map(|column| column.id).ok_or_else(|| {
        if super::column_checks::is_system_column(&name) {
            return Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                format!("cannot alter system column \"{name}\""),
            );
        }
        Error::new(
            SqlState::UNDEFINED_COLUMN,
            format!("column \"{name}\" of relation \"{}\" does not exist", maker.table.name),
        )
    })
}

async fn apply(ctx: &mut StatementContext<'_>, maker: &mut TableMaker, action: &TableAction) -> Result<()> {
    use TableAction as Op;
    match action {
        Op::AddColumn { definition, if_not_exists } => {
            let name = folded(&definition.name);
            if *if_not_exists && maker.column(&name).is_some() {
                let message = format!(
                    "column \"{name}\" of relation \"{}\" already exists, skipping",
                    maker.table.name
                );
                skipping(ctx, SqlState::DUPLICATE_COLUMN, message);
                return Ok(());
            }
            maker.add_column(ctx, definition)?;
            if let Some((id, value)) = maker.bind_generated(ctx)?.pop() {
                let embedding = quiver_pg_catalog::embedding_of(&ctx.txn.database(), maker.column_mut(id));
                let reads_converted =
                    value.column_refs().into_iter().filter_map(|it| maker.column(&it.name)).any(|input| {
                        maker.conversions.iter().any(|conversion| conversion.column == input.id)
                    });
                let is_embedding = embedding.is_some();
                if embedding.is_none_or(|it| !it.is_async) && has_rows(ctx, &maker.table)? {
                    let conversion = match reads_converted {
                        true if is_embedding => Conversion::of_embedding(maker, id, value)?,
                        true => Conversion::of_new_row(&maker.table, id),
                        false => Conversion::of_new(&maker.table, id, value),
                    };
                    maker.conversions.push(conversion);
                }
                return Ok(());
            }
            let added = maker.table.columns.last();
            let has_default = added.is_some_and(|added| default_of(&ctx.txn.database(), added).is_some());
            add_missing(ctx, maker, has_default).await
        }
        Op::DropColumn { name, if_exists, cascade } => match column_id(maker, name) {
            Ok(id) => drop_column_objects(ctx, maker, id, *cascade),
            Err(error) if *if_exists => {
                skipping(ctx, error.state(), format!("{}, skipping", error.message()));
                Ok(())
            }
            Err(error) => Err(error),
        },
        Op::RenameColumn { old: old_column_name, new: new_column_name } => {
            let id = maker.column(&folded(old_column_name)).map(|column| column.id).ok_or_else(|| {
                let message = format!("column \"{}\" does not exist", folded(old_column_name));
                Error::new(SqlState::UNDEFINED_COLUMN, message)
            })?;
            let new = cut(&folded(new_column_name));
            if maker.column(&new).is_some() {
                return Err(Error::new(
                    SqlState::DUPLICATE_COLUMN,
                    format!("column \"{new}\" of relation \"{}\" already exists", maker.table.name),
                ));
            }
            super::table_options::rename_column(&mut maker.table, &folded(old_column_name), &new);
            maker.table.columns[usize::from(id.0) - 1].name = new;
            Ok(())
        }
        Op::Rename(name) => {
            let new = folded(name);
            if is_taken(&ctx.txn.database(), maker.table.schema, &new) {
                return Err(Error::new(
                    SqlState::DUPLICATE_TABLE,
                    format!("relation \"{new}\" already exists"),
                ));
            }
            check_row_type(&ctx.txn.database(), maker.table.schema, &new)?;
            maker.table.name = new;
            Ok(())
        }
        Op::RenameConstraint { old, new } => rename_constraint(maker, &folded(old), &folded(new)),
        Op::AddConstraint(TableConstraint {
            name,
            definition: ConstraintDefinition::ForeignKey(key),
            not_valid,
            ..
        }) => maker.add_foreign_key(ctx, name.as_ref().map(folded), key, !not_valid),
        Op::AddConstraint(constraint) => {
            maker.add_constraint(ctx, constraint)?;
            if constraint.not_valid && matches!(constraint.definition, ConstraintDefinition::Check(_)) {
                maker.leave_rows_unchecked();
            }
            Ok(())
        }
        Op::AlterConstraint { name, deferrable, deferred } => {
            maker.alter_foreign_key(&folded(name), *deferrable, *deferred)
        }
        Op::ValidateConstraint(name) => validate(maker, &folded(name)),
        Op::DropConstraint { name, if_exists, cascade } => {
            drop_constraint(ctx, maker, &folded(name), *if_exists, *cascade)
        }
        Op::AlterColumn(name, action) => {
            let id = column_id(maker, name)?;
            alter_column(ctx, maker, id, action)
        }
        Op::Owner(owner) => {
            maker.table.owner = crate::ddl::names::new_owner(ctx, owner)?;
            Ok(())
        }
        Op::ReplicaIdentity(identity) => maker.set_replica_identity(ctx, identity),
        Op::Storage(change) => super::storage::alter(ctx, maker, change),
        Op::Of(name) => super::typed::alter(ctx, maker, name.as_ref()),
        Op::AlreadySo(_) => Ok(()),
        Op::SetLogged(_) if maker.table.is_temporary() => {
            let message = format!(
                "cannot change logged status of table \"{}\" because it is temporary",
                maker.table.name
            );
            Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, message))
        }
        Op::SetLogged(is_logged) => {
            super::storage::put(
                &mut maker.table,
                quiver_catalog::UNLOGGED_OPTION.to_owned(),
                (!is_logged).then_some("true"),
            );
            Ok(())
        }
        Op::TriggerFiring(name, firing) => {
            crate::ddl::trigger::set_firing(ctx, &mut maker.table, name, *firing)
        }
        Op::RowSecurity(change) => crate::ddl::policy::alter_row_security(ctx, &mut maker.table, *change),
        Op::SetSchema(_) | Op::AttachPartition { .. } | Op::DetachPartition { .. } | Op::AttachIndex(_) => {
            Err(Error::unsupported(format!("ALTER TABLE ... {}", action.name())))
        }
    }
}

/// Sets a new column's value for existing rows to the default's current value. Values that differ by row need a rewrite instead.
async fn add_missing(
    ctx: &mut StatementContext<'_>,
    maker: &mut TableMaker,
    has_default: bool,
) -> Result<()> {
    let position = maker.table.columns.len() - 1;
    let column = maker.table.columns[position].clone();
    let has_rows = has_rows(ctx, &maker.table)?;
    let own_values =
        column.identity.is_some() || column.default.as_ref().is_some_and(|d| d.sequence.is_some());
    if own_values && has_rows {
        let sequence = column.default.as_ref().and_then(|default| default.sequence);
        if let Some(existing) = sequence.filter(|id| ctx.txn.database().sequences.contains_key(id)) {
            quiver_pg_catalog::privileges::require_sequence_value(&crate::privileges::access(ctx), existing)?;
        }
        maker.conversions.push(Conversion::of_sequence(&maker.table, column.id)?);
        return Ok(());
    }
    // The column's own sequence does not exist yet, so no value is taken from it here.
    if !has_default || own_values {
        if column.not_null && has_rows {
            return Err(contains_nulls(&maker.table, &column.name));
        }
        return Ok(());
    }
    let binder = Binder::new(ctx, &[]);
    if let Some(default) = default_of(&binder.database, &column) {
        let schema = DFSchema::empty();
        let expr = binder.expression(&quiver_parser::parse_expression(default)?, &schema, Clause::Default)?;
        if quiver_exec::varies_in_statement(&expr) {
            let value = binder.assigned(expr, &schema, &column.ty, &column.name, CastContext::Assignment)?;
            if has_rows {
                maker.conversions.push(Conversion::of_new(&maker.table, column.id, value));
            }
            maker.new_not_null.clear();
            return Ok(());
        }
    }
    let defaults = Defaults::new(&binder, &maker.table)?;
    let live = live_columns(&maker.table).len() - 1;
    let (cluster, session) = (ctx.cluster.clone(), ctx.session.clone());
    let values = DefaultValues { cluster: &cluster, session: &session };
    let value = values.column(&defaults, live, 1).await?;
    let as_text =
        |value: &_| quiver_types::to_text_array(value, &as_kept(&column.ty), &quiver_types::CastStyle::utc());
    let text: StringArray = as_text(&value)?;
    if text.is_valid(0) {
        // Storage reads the text itself. A value that it would not read back, such as most intervals, is written into the rows.
        if quiver_cluster::read_missing(&column, text.value(0))
            .and_then(|read| as_text(&read))
            .is_ok_and(|read| read == text)
        {
            maker.table.columns[position].missing = Some(text.value(0).to_owned());
        } else if has_rows {
            let value =
                datafusion::logical_expr::lit(quiver_types::only_value(&value).map_err(from_datafusion)?);
            maker.conversions.push(Conversion::of_new(&maker.table, column.id, value));
        }
    } else if column.not_null && has_rows {
        return Err(contains_nulls(&maker.table, &column.name));
    }
    maker.new_not_null.clear();
    Ok(())
}

fn contains_nulls(table: &Table, column: &str) -> Error {
    let message = format!("column \"{column}\" of relation \"{}\" contains null values", table.name);
    Error::new(SqlState::NOT_NULL_VIOLATION, message)
}

/// The type in which a value is stored. An enum is stored as its number, because labels may be renamed.
fn as_kept(ty: &SqlType) -> SqlType {
    match ty {
        SqlType::Enum(_) => SqlType::Int8,
        SqlType::Array(item) => SqlType::Array(Box::new(as_kept(item))),
        ty => ty.clone(),
    }
}

fn rename_constraint(maker: &mut TableMaker, old: &str, new: &str) -> Result<()> {
    let has_index = maker.table.constraints.iter().any(|it| it.name == old && it.kind.own_index().is_some());
    if has_index && maker.is_taken(new) {
        return Err(Error::new(SqlState::DUPLICATE_TABLE, format!("relation \"{new}\" already exists")));
    }
    let table = &mut maker.table;
    if table.constraints.iter().any(|constraint| constraint.name == new) {
        return Err(Error::new(
            SqlState::DUPLICATE_OBJECT,
            format!("constraint \"{new}\" for relation \"{}\" already exists", table.name),
        ));
    }
    let missing = no_constraint(table, old);
    let constraint = table.constraints.iter_mut().find(|found| found.name == old).ok_or(missing)?;
    constraint.name = new.to_owned();
    if let Some(index) = constraint.kind.own_index() {
        for found in table.indexes.iter_mut().filter(|found| found.id == index) {
            found.name = new.to_owned();
        }
    }
    Ok(())
}

fn drop_constraint(
    ctx: &mut StatementContext<'_>,
    maker: &mut TableMaker,
    name: &str,
    if_exists: bool,
    cascade: bool,
) -> Result<()> {
    let table = &mut maker.table;
    let Some(position) = table.constraints.iter().position(|found| found.name == name) else {
        if if_exists {
            let message =
                format!("constraint \"{name}\" of relation \"{}\" does not exist, skipping", table.name);
            skipping(ctx, SqlState::UNDEFINED_OBJECT, message);
            return Ok(());
        }
        return Err(no_constraint(table, name));
    };
    let constraint = table.constraints.remove(position);
    if let ConstraintKind::ForeignKey(key) = &constraint.kind {
        match key.table == table.id {
            true => table.referrers.retain(|it| it.constraint != constraint.id),
            false => forget(&mut maker.others, table.id, &constraint),
        }
    }
    if let Some(index) = constraint.kind.own_index() {
        let what = format!("constraint {name} on table {}", table.name);
        drop_referrers_of_index(ctx, maker, index, what, cascade)?;
        maker.table.indexes.retain(|found| found.id != index);
    }
    Ok(())
}

/// The edits that remove the comments on a dropped object.
pub(in crate::ddl) fn drop_comments(ctx: &StatementContext<'_>, object: u32) -> Vec<CatalogEdit> {
    let database = ctx.txn.database();
    database
        .comments
        .keys()
        .filter(|(_, id, _)| *id == object)
        .map(|key| CatalogEdit::PutComment(ctx.session.database_id, *key, None))
        .collect()
}
