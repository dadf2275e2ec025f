//! The statements that put a table or an index into a partition tree, or take a table out: PARTITION OF, ATTACH and DETACH.

use super::bound::bind_bound;
use super::inherit::{is_equivalent, is_same_expression, link_index};
use super::touch;
use crate::ddl::constraint::TableMaker;
use crate::ddl::names::{index, no_relation, split, table};
use crate::ddl::relation::refused;
use crate::ddl::tables::alter::refuse_pending;
use crate::ddl::tables::create::put;
use crate::dml::verify;
use datafusion::sql::sqlparser::ast::ObjectName;
use quiver_analyzer::bind::RelationName;
use quiver_analyzer::context::StatementContext;
use quiver_base::TableLock;
use quiver_base::{ColumnId, Error, IndexId, Result, SqlState, TableId};
use quiver_catalog::{Column, ConstraintKind, PartitionOf, Referrer, Table};
use quiver_parser::ddl::{ColumnConstraint, CreateTable, DetachMode, PartitionBound, TableAction};
use quiver_pg_catalog::{COMPRESSION, STORAGE, column_key, live_columns};
use std::sync::Arc;

/// Partition trees are walked recursively, so their depth has a limit.
const LEVELS_MAX: usize = 64;

fn not_partitioned(what: &str) -> Error {
    Error::new(SqlState::INVALID_OBJECT_DEFINITION, format!("{what} is not partitioned"))
}

/// The place that a table would have below `parent`, which this locks.
async fn place_below(
    ctx: &mut StatementContext<'_>,
    parent: &Table,
    partition: &Table,
    bound: &PartitionBound,
) -> Result<Box<PartitionOf>> {
    ctx.txn.lock_table(parent.id, TableLock::AccessExclusive).await?;
    let database = ctx.txn.database();
    let depth = |table: &Table| database.ancestors(table).count();
    let below = database.descendants(partition.id).last().map_or(0, |deepest| depth(deepest));
    if depth(parent) + below >= LEVELS_MAX {
        let message = format!("a partition tree can have at most {LEVELS_MAX} levels of partitions");
        return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    let bound = bind_bound(ctx, parent, &partition.name, bound)?;
    Ok(Box::new(PartitionOf { parent: parent.id, bound, indexes: Vec::new(), constraints: Vec::new() }))
}

/// Gives a new table the columns, indexes and constraints of its parent, if its statement has PARTITION OF.
pub(in crate::ddl) async fn partition_of(
    ctx: &mut StatementContext<'_>,
    maker: &mut TableMaker,
    create: &CreateTable,
) -> Result<()> {
    let Some(written) = &create.partition_of else { return Ok(()) };
    let parent = table(ctx, &split(ctx, &written.parent)?)?;
    if !parent.is_partitioned() {
        return Err(not_partitioned(&format!("\"{}\"", parent.name)));
    }
    maker.table.partition_of = Some(place_below(ctx, &parent, &maker.table, &written.bound).await?);
    // The partition keeps the parent's value for older rows, though it has none, so that it stores its columns as its siblings do.
    let own = |(id, column): (u16, &Column)| Column { id: ColumnId(id), identity: None, ..column.clone() };
    maker.table.columns = (1..).zip(live_columns(&parent)).map(own).collect();
    for (id, column) in (1..).zip(live_columns(&parent)) {
        for setting in [STORAGE, COMPRESSION] {
            let value = parent.option(&column_key(column.id, setting)).map(str::to_owned);
            maker.table.options.extend(value.map(|value| (column_key(ColumnId(id), setting), value)));
        }
    }
    maker.inherit(ctx, &parent, false, |_| true)?;
    for (id, constraint) in maker.column_options(&written.columns)? {
        let column = maker.column_mut(id);
        match (constraint, column.generated.is_some()) {
            (ColumnConstraint::Identity { .. }, _) => {
                return Err(Error::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "identity columns are not supported on partitions",
                ));
            }
            (ColumnConstraint::Generated(_), false) => {
                let message = format!("child column \"{}\" specifies generation expression", column.name);
                return Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, message));
            }
            (ColumnConstraint::Default(_), true) => {
                let message = format!(
                    "column \"{}\" inherits from generated column but specifies default",
                    column.name
                );
                return Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, message));
            }
            _ => maker.column_constraint(ctx, id, constraint)?,
        }
    }
    Ok(())
}

/// ATTACH PARTITION. The rows are checked against the bound once the statement's edits are complete.
pub(super) async fn attach(
    ctx: &mut StatementContext<'_>,
    parent: &Table,
    name: &ObjectName,
    bound: &PartitionBound,
) -> Result<()> {
    if !parent.is_partitioned() {
        return Err(not_partitioned(&format!("table \"{}\"", parent.name)));
    }
    let partition = crate::ddl::names::table_of_kind(ctx, &split(ctx, name)?, false)?;
    if partition.partition_of.is_some() {
        return Err(Error::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("\"{}\" is already a partition", partition.name),
        ));
    }
    if partition.of_type().is_some() {
        return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, "cannot attach a typed table as partition"));
    }
    if partition.id == parent.id || ctx.txn.database().ancestors(parent).any(|it| it.id == partition.id) {
        return Err(Error::new(SqlState::DUPLICATE_TABLE, "circular inheritance not allowed")
            .with_detail(format!("\"{}\" is already a child of \"{}\".", parent.name, partition.name)));
    }
    refuse_pending(ctx, &partition, "ALTER TABLE")?;
    let place = place_below(ctx, parent, &partition, bound).await?;
    ctx.txn.lock_table(partition.id, TableLock::AccessExclusive).await?;
    check_columns(parent, &partition)?;
    check_conditions(ctx, parent, &partition)?;
    let mut maker = TableMaker::new(ctx, Table { partition_of: Some(place), ..Table::clone(&partition) });
    maker.inherit(ctx, parent, false, |_| true)?;
    maker.store_partition(ctx).await
}

fn mismatch(message: String) -> Error {
    Error::new(SqlState::DATATYPE_MISMATCH, message)
}

fn check_columns(parent: &Table, partition: &Table) -> Result<()> {
    if let Some(extra) =
        live_columns(partition).into_iter().find(|it| parent.counterpart(partition, it.id).is_none())
    {
        let message = format!(
            "table \"{}\" contains column \"{}\" not found in parent \"{}\"",
            partition.name, extra.name, parent.name
        );
        return Err(mismatch(message)
            .with_detail("The new partition may contain only the columns present in parent."));
    }
    for column in live_columns(parent) {
        let name = &column.name;
        return Err(mismatch(match partition.counterpart(parent, column.id) {
            None => format!("child table is missing column \"{name}\""),
            Some(own) if (&own.ty, own.domain) != (&column.ty, column.domain) => {
                format!("child table \"{}\" has different type for column \"{name}\"", partition.name)
            }
            Some(own) if own.collation != column.collation => {
                let message = format!(
                    "child table \"{}\" has different collation for column \"{name}\"",
                    partition.name
                );
                return Err(Error::new(SqlState::COLLATION_MISMATCH, message));
            }
            Some(own) if column.not_null && !own.not_null => {
                format!("column \"{name}\" in child table must be marked NOT NULL")
            }
            Some(own) if own.generated.is_some() != column.generated.is_some() => {
                let not = if own.generated.is_some() { "not " } else { "" };
                format!("column \"{name}\" in child table must {not}be a generated column")
            }
            Some(_) => continue,
        }));
    }
    Ok(())
}

/// A table must already have the CHECK constraints of the table to which it is attached.
fn check_conditions(ctx: &StatementContext<'_>, parent: &Table, partition: &Table) -> Result<()> {
    for constraint in &parent.constraints {
        let (ConstraintKind::Check { sql, not_valid, .. }, name) = (&constraint.kind, &constraint.name)
        else {
            continue;
        };
        let own = partition.constraints.iter().find(|own| own.name == *name).map(|own| &own.kind);
        let Some(ConstraintKind::Check { sql: own, not_valid: is_unchecked, .. }) = own else {
            return Err(mismatch(format!("child table is missing constraint \"{name}\"")));
        };
        if !is_same_expression(ctx, partition, own, sql) {
            return Err(mismatch(format!(
                "child table \"{}\" has different definition for check constraint \"{name}\"",
                partition.name
            )));
        }
        if *is_unchecked && !not_valid {
            let message = format!(
                "constraint \"{name}\" conflicts with NOT VALID constraint on child table \"{}\"",
                partition.name
            );
            return Err(Error::new(SqlState::INVALID_OBJECT_DEFINITION, message));
        }
    }
    Ok(())
}

/// DETACH PARTITION. Readers never wait for it, so CONCURRENTLY changes only what is refused.
pub(super) async fn detach(
    ctx: &mut StatementContext<'_>,
    parent: &Arc<Table>,
    name: &ObjectName,
    mode: DetachMode,
) -> Result<()> {
    if mode == DetachMode::Concurrently && ctx.in_block {
        let message = "ALTER TABLE ... DETACH CONCURRENTLY cannot run inside a transaction block";
        return Err(Error::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
    }
    if !parent.is_partitioned() {
        return Err(not_partitioned(&format!("table \"{}\"", parent.name)));
    }
    let partition = table(ctx, &split(ctx, name)?)?;
    if partition.partition_of.as_ref().is_none_or(|place| place.parent != parent.id) {
        let message =
            format!("relation \"{}\" is not a partition of relation \"{}\"", partition.name, parent.name);
        return Err(Error::new(SqlState::UNDEFINED_TABLE, message));
    }
    let has_default = || {
        ctx.txn.database().partition_directory(parent.id).is_some_and(|it| it.default_partition().is_some())
    };
    let refusal = match mode {
        DetachMode::Finalize => Some(format!("cannot complete detaching partition \"{}\"", partition.name)),
        DetachMode::Concurrently if has_default() => {
            Some("cannot detach partitions concurrently when a default partition exists".to_owned())
        }
        _ => None,
    };
    if let Some(message) = refusal {
        return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    refuse_pending(ctx, parent, "ALTER TABLE")?;
    ctx.txn.lock_table(parent.id, TableLock::AccessExclusive).await?;
    let mut maker = TableMaker::new(ctx, Table { partition_of: None, ..Table::clone(&partition) });
    for (constraint, key) in
        partition.foreign_keys().filter(|(it, _)| partition.parent_constraint(it.id).is_some())
    {
        let referenced =
            if key.table == partition.id { Some(&mut maker.table) } else { maker.others.table(key.table) };
        referenced
            .into_iter()
            .for_each(|it| it.referrers.push(Referrer { table: partition.id, constraint: constraint.id }));
    }
    let edits = maker.finish(ctx);
    ctx.txn.edit(edits).await?;
    check_referrers(ctx, parent.id, &partition.name).await
}

/// Fails with 23503 if a foreign key to `parent` or one of its ancestors references a row of the detached partition.
async fn check_referrers(ctx: &mut StatementContext<'_>, parent: TableId, detached: &str) -> Result<()> {
    let database = ctx.txn.database();
    let Some(parent) = database.tables.get(&parent) else { return Ok(()) };
    let referrers =
        std::iter::once(parent).chain(database.ancestors(parent)).flat_map(|it| it.referrers.clone());
    for referrer in referrers.collect::<Vec<_>>() {
        let Some(referring) = database.tables.get(&referrer.table) else { continue };
        // A writer whose catalog still has the partition must not find its keys there.
        touch(ctx, database.with_descendants(referring).iter().map(|it| it.id).collect()).await?;
        verify(ctx, referring, referrer.constraint).await.map_err(|error| {
            let key = error.detail().and_then(|detail| detail.rsplit_once(" is not present in table"));
            let (Some(name), Some((key, _))) = (error.constraint(), key) else { return error };
            Error::new(
                error.state(),
                format!("removing partition \"{detached}\" violates foreign key constraint \"{name}\""),
            )
            .with_detail(format!("{key} is still referenced from table \"{}\".", referring.name))
            .with_table(error.schema().unwrap_or_default(), &referring.name)
            .with_constraint(name)
        })?;
    }
    Ok(())
}

/// `ALTER INDEX … ATTACH PARTITION`.
pub(in crate::ddl) async fn attach_index(
    ctx: &mut StatementContext<'_>,
    parent: &RelationName,
    name: &ObjectName,
) -> Result<()> {
    let find = |name: &RelationName| {
        index(ctx, name).ok_or_else(|| match table(ctx, name) {
            Ok(_) => {
                Error::new(SqlState::INVALID_OBJECT_DEFINITION, format!("\"{}\" is not an index", name.name))
            }
            Err(_) => no_relation(name),
        })
    };
    let ((parent, theirs), (partition, own)) = (find(parent)?, find(&split(ctx, name)?)?);
    let (theirs, own) = (&parent.indexes[theirs], &partition.indexes[own]);
    if !parent.is_partitioned() {
        return Err(refused(&TableAction::AttachIndex(name.clone()), &theirs.name, "indexes"));
    }
    if partition.parent_index(own.id) == Some(theirs.id) {
        return Ok(());
    }
    let (state, invalid) = (SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, SqlState::INVALID_OBJECT_DEFINITION);
    let place = partition.partition_of.as_ref().filter(|place| place.parent == parent.id);
    let problem = match place {
        None => Some((
            state,
            format!("Index \"{}\" is not an index on any partition of table \"{}\".", own.name, parent.name),
        )),
        Some(place) if place.indexes.iter().any(|(index, _)| *index == theirs.id) => {
            Some((state, format!("Another index is already attached for partition \"{}\".", partition.name)))
        }
        _ if partition.parent_index(own.id).is_some() => {
            Some((state, format!("Index \"{}\" is already attached to another index.", own.name)))
        }
        _ if !is_equivalent(ctx, &partition, own, &parent, theirs) => {
            Some((invalid, "The index definitions do not match.".to_owned()))
        }
        _ if parent.constraint_of(theirs.id).is_some() && partition.constraint_of(own.id).is_none() => {
            Some((
                invalid,
                format!(
                    "The index \"{}\" belongs to a constraint in table \"{}\" but no constraint exists for index \"{}\".",
                    theirs.name, parent.name, own.name
                ),
            ))
        }
        _ => None,
    };
    if let Some((state, detail)) = problem {
        let message =
            format!("cannot attach index \"{}\" as a partition of index \"{}\"", own.name, theirs.name);
        return Err(Error::new(state, message).with_detail(detail));
    }
    ctx.txn.lock_table(parent.id, TableLock::AccessExclusive).await?;
    let mut changed = Table::clone(&partition);
    link_index(&mut changed, own.id, &parent, theirs.id)?;
    let edit = put(ctx, changed);
    ctx.txn.edit(vec![edit]).await?;
    validate_index(ctx, parent.id, theirs.id).await
}

/// Marks an index as valid if every partition now has a valid one attached to it, and then does the same for the indexes above it.
async fn validate_index(ctx: &mut StatementContext<'_>, mut id: TableId, mut index: IndexId) -> Result<()> {
    loop {
        // The lock keeps two transactions that attach the last two indexes from each seeing the other one missing.
        ctx.txn.lock_table(id, TableLock::AccessExclusive).await?;
        let database = ctx.txn.database();
        let has_valid = |it: &Arc<Table>| {
            database.inherited_index(it, id, index).is_some_and(|own| it.is_valid_index(own))
        };
        let Some(table) = database.tables.get(&id).filter(|_| database.partitions(id).all(has_valid)) else {
            return Ok(());
        };
        let mut changed = Table::clone(table);
        changed.partitioning.iter_mut().for_each(|it| it.invalid_indexes.retain(|invalid| *invalid != index));
        let edit = put(ctx, changed);
        ctx.txn.edit(vec![edit]).await?;
        let Some((place, above)) = table.partition_of.as_ref().zip(table.parent_index(index)) else {
            return Ok(());
        };
        (id, index) = (place.parent, above);
    }
}
