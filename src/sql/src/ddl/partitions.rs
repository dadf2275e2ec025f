//! DDL for partition trees. A statement first changes the tables that it names, as it would any others. [`Trees::reconcile`] then compares
//! these tables with their earlier definitions and restores the rules of a tree, whichever statement has made the change: partitions have
//! their parent's indexes and constraints, are dropped with it, and hold only the rows of their bounds.

mod alter;
mod attach;
mod bound;
mod inherit;
mod key;

pub(super) use alter::alter_tree;
pub(super) use attach::{attach_index, partition_of};
pub(super) use key::{key_columns, partition_by};

use super::constraint::TableMaker;
use super::constraint::foreign_key::{Going, drop_referrers};
use super::tables::changes::Changes;
use super::tables::create::put;
use crate::dml::PartitionConstraint;
use datafusion::logical_expr::{Expr, LogicalPlanBuilder, lit};
use datafusion::scalar::ScalarValue;
use futures::TryStreamExt;
use quiver_analyzer::bind::Binder;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState, TableId};
use quiver_catalog::{Database, Table};
use quiver_parser::ddl::{Ddl, TableAction};
use quiver_types::from_datafusion;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// The partition trees as they were before a statement, and how that statement treats partitions.
pub(super) struct Trees {
    before: Arc<Database>,
    edit_count: usize,
    /// ONLY: the partitions do not get the table's new indexes.
    only: bool,
    cascade: bool,
}

impl Trees {
    pub(super) fn before(ctx: &StatementContext<'_>, statement: &Ddl) -> Trees {
        let cascades = |action: &TableAction| {
            matches!(
                action,
                TableAction::DropColumn { cascade: true, .. }
                    | TableAction::DropConstraint { cascade: true, .. }
            )
        };
        let (only, cascade) = match statement {
            // A dump attaches tables with ONLY, which changes nothing.
            Ddl::AlterRelation(alter)
                if matches!(alter.actions[..], [TableAction::AttachPartition { .. }]) =>
            {
                (false, false)
            }
            Ddl::AlterRelation(alter) => (alter.only, alter.actions.iter().any(cascades)),
            Ddl::CreateIndex(create) => (create.only, false),
            Ddl::Drop(drop) => (false, drop.cascade),
            Ddl::DropOwned { cascade, .. } => (false, *cascade),
            _ => (false, false),
        };
        Trees { before: ctx.txn.database(), edit_count: ctx.txn.edit_count(), only, cascade }
    }

    /// Completes the statement's edits, or refuses them.
    pub(super) async fn reconcile(&self, ctx: &mut StatementContext<'_>) -> Result<()> {
        let after = ctx.txn.database();
        let is_in_tree = |id: &TableId| {
            let versions = self.before.tables.get(id).into_iter().chain(after.tables.get(id));
            versions.into_iter().any(|table| table.is_partitioned() || table.partition_of.is_some())
        };
        let edited: Vec<TableId> =
            ctx.txn.tables_edited_since(self.edit_count).into_iter().filter(is_in_tree).collect();
        let orphans =
            edited.iter().filter(|id| !after.tables.contains_key(*id)).flat_map(|id| after.descendants(*id));
        let orphans: Vec<Arc<Table>> = orphans.collect();
        if !orphans.is_empty() {
            super::drop::drop_found_tables(ctx, orphans, self.cascade).await?;
        }
        for id in &edited {
            self.reconcile_partitions(ctx, *id).await?;
        }
        for id in edited {
            let new = ctx.txn.database().tables.get(&id).cloned();
            let (old, parent) =
                (self.before.tables.get(&id), |table: &Arc<Table>| Some(table.partition_of.as_ref()?.parent));
            match (old.and_then(parent), new.as_ref().and_then(parent), &new) {
                (Some(parent), None, None) => {
                    self.dropped(ctx, parent, old.map_or("", |old| &old.name)).await?
                }
                (Some(parent), None, Some(_)) => bounds_changed(ctx, parent, id).await?,
                (None, Some(parent), Some(new)) => self.added(ctx, parent, new).await?,
                (_, Some(_), Some(new)) => self.check_partition(&ctx.txn.database(), new)?,
                _ => {}
            }
        }
        Ok(())
    }

    /// Propagates a table's indexes and constraints to its partitions at all levels.
    async fn reconcile_partitions(&self, ctx: &mut StatementContext<'_>, id: TableId) -> Result<()> {
        let (mut waiting, mut parents) = (VecDeque::from([id]), Vec::new());
        while let Some(id) = waiting.pop_front() {
            let database = ctx.txn.database();
            let Some(parent) = database.tables.get(&id).filter(|it| it.is_partitioned()) else { continue };
            key::check_constraints(parent)?;
            self.check_referrers(ctx, parent).await?;
            let is_new = |oid: u32| self.before.table_with_part(oid).is_none();
            let partitions: Vec<TableId> = database.partitions(id).map(|it| it.id).collect();
            parents.push(parent.clone());
            for id in partitions {
                let Some(partition) = ctx.txn.database().tables.get(&id).cloned() else { continue };
                let mut maker = TableMaker::new(ctx, Table::clone(&partition));
                maker.follow(ctx, parent, self.cascade)?;
                maker.inherit(ctx, parent, true, |oid| is_new(oid) && !self.only)?;
                let (old, new) = (&partition, &maker.table);
                if (&old.columns, &old.constraints, &old.indexes, &old.partition_of)
                    != (&new.columns, &new.constraints, &new.indexes, &new.partition_of)
                {
                    maker.store_partition(ctx).await?;
                    waiting.push_back(id);
                }
            }
        }
        for parent in parents.iter().rev() {
            self.note_invalid_indexes(ctx, parent).await?;
        }
        Ok(())
    }

    /// Forgets invalid indexes that were dropped, and adds the statement's new ones for which some partition has no valid index.
    async fn note_invalid_indexes(&self, ctx: &mut StatementContext<'_>, table: &Table) -> Result<()> {
        let database = ctx.txn.database();
        let is_complete = |id| {
            database.partitions(table.id).all(|it| {
                database.inherited_index(it, table.id, id).is_some_and(|own| it.is_valid_index(own))
            })
        };
        let ids = table.indexes.iter().map(|index| index.id);
        let invalid: Vec<_> = ids
            .filter(|id| !table.is_valid_index(*id) || self.before.index(*id).is_none() && !is_complete(*id))
            .collect();
        if table.partitioning.as_ref().is_none_or(|it| it.invalid_indexes == invalid) {
            return Ok(());
        }
        let Some(mut changed) = ctx.txn.database().tables.get(&table.id).map(|it| Table::clone(it)) else {
            return Ok(());
        };
        changed.partitioning.iter_mut().for_each(|it| it.invalid_indexes.clone_from(&invalid));
        let edit = put(ctx, changed);
        ctx.txn.edit(vec![edit]).await
    }

    /// Statements that name a partition enforce the foreign keys that refer to its ancestors, so they are bound anew when these change.
    async fn check_referrers(&self, ctx: &mut StatementContext<'_>, table: &Table) -> Result<()> {
        if self.before.tables.get(&table.id).is_some_and(|old| old.referrers == table.referrers) {
            return Ok(());
        }
        let database = ctx.txn.database();
        let keys = table
            .referrers
            .iter()
            .filter_map(|it| database.tables.get(&it.table))
            .flat_map(|it| it.foreign_keys());
        if keys.into_iter().any(|(_, key)| !table.is_valid_index(key.index)) {
            let message = format!(
                "there is no unique constraint matching given keys for referenced table \"{}\"",
                table.name
            );
            return Err(Error::new(SqlState::INVALID_FOREIGN_KEY, message));
        }
        let partitions = database.descendants(table.id);
        partitions.iter().try_for_each(|partition| check_expiry(&database, partition))?;
        touch(ctx, partitions.iter().map(|it| it.id).collect()).await
    }

    /// Refuses a change of a partition that its ancestors do not allow.
    fn check_partition(&self, database: &Database, partition: &Table) -> Result<()> {
        for (theirs, own) in partition.partition_of.iter().flat_map(|place| &place.indexes) {
            if let (Some((parent, theirs)), None, Some((table, own))) =
                (database.index(*theirs), database.index(*own), self.before.index(*own))
            {
                let (theirs, own) = (&parent.indexes[theirs].name, &table.indexes[own].name);
                let message = format!("cannot drop index {own} because index {theirs} requires it");
                return Err(Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                    .with_hint(format!("You can drop index {theirs} instead.")));
            }
        }
        check_expiry(database, partition)
    }

    /// Handles a table that has become a partition. Its rows must lie within its bound, and those of the default partition
    /// outside it.
    async fn added(
        &self,
        ctx: &mut StatementContext<'_>,
        parent: TableId,
        partition: &Arc<Table>,
    ) -> Result<()> {
        bounds_changed(ctx, parent, partition.id).await?;
        let database = ctx.txn.database();
        for leaf in database.leaves(partition) {
            check_expiry(&database, &leaf)?;
            if self.before.tables.contains_key(&leaf.id) && has_stray_row(ctx, leaf.id).await? {
                return Err(violated(
                    &database,
                    &leaf,
                    format!("partition constraint of relation \"{}\" is violated by some row", leaf.name),
                ));
            }
        }
        let default = database.partition_directory(parent).and_then(|it| it.default_partition());
        for leaf in
            default.filter(|it| it.id != partition.id).map(|it| database.leaves(it)).unwrap_or_default()
        {
            if has_stray_row(ctx, leaf.id).await? {
                let message = format!(
                    "updated partition constraint for default partition \"{}\" would be violated by some row",
                    leaf.name
                );
                return Err(violated(&database, &leaf, message));
            }
        }
        Ok(())
    }

    /// Handles a dropped partition, on which the foreign keys that reference its ancestors depended.
    async fn dropped(&self, ctx: &mut StatementContext<'_>, parent: TableId, name: &str) -> Result<()> {
        let database = ctx.txn.database();
        let Some(parent) = database.tables.get(&parent) else { return Ok(()) };
        let levels: Vec<_> = std::iter::once(parent)
            .chain(database.ancestors(parent))
            .filter(|it| !it.referrers.is_empty())
            .collect();
        if !levels.is_empty() {
            let (dropping, mut changes) = (
                Trees { before: database.clone(), edit_count: ctx.txn.edit_count(), ..*self },
                Changes::new(ctx),
            );
            for table in levels {
                let going = Going { needed: format!("table {name}"), what: format!("table {name}"), table };
                drop_referrers(ctx, &mut changes, &going, |_| true, &[], self.cascade)?;
            }
            let edits = changes.edits(ctx, &[]);
            ctx.txn.edit(edits).await?;
            for id in ctx.txn.tables_edited_since(dropping.edit_count) {
                dropping.reconcile_partitions(ctx, id).await?;
            }
        }
        bounds_changed(ctx, parent.id, parent.id).await
    }
}

/// The tables that TRUNCATE empties for one that it names.
pub(super) fn truncated(database: &Database, table: &Arc<Table>, only: bool) -> Result<Vec<Arc<Table>>> {
    if only && table.is_partitioned() {
        return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, "cannot truncate only a partitioned table")
            .with_hint("Do not specify the ONLY keyword, or use TRUNCATE ONLY on the partitions directly."));
    }
    Ok(database.with_descendants(table))
}

/// Gives tables new versions, which locks them and forces the statements bound to them to be bound again.
async fn touch(ctx: &mut StatementContext<'_>, tables: BTreeSet<TableId>) -> Result<()> {
    let database = ctx.txn.database();
    let edits: Vec<_> = tables
        .iter()
        .filter_map(|id| database.tables.get(id))
        .map(|table| put(ctx, Table::clone(table)))
        .collect();
    if edits.is_empty() { Ok(()) } else { ctx.txn.edit(edits).await }
}

/// The table `moved` has joined or left `parent`, or is the parent itself if a partition was dropped. That changes the partition constraints
/// of the tables below `moved` and of the default partition.
async fn bounds_changed(ctx: &mut StatementContext<'_>, parent: TableId, moved: TableId) -> Result<()> {
    let database = ctx.txn.database();
    let default = database.partition_directory(parent).and_then(|it| it.default_partition());
    let mut tables = default.map(|it| database.with_descendants(it)).unwrap_or_default();
    if moved != parent {
        tables.extend(database.descendants(moved));
    }
    touch(ctx, tables.iter().map(|table| table.id).chain([parent]).collect()).await
}

/// Refuses a time to live on a partition of a referenced table, because rows expire without regard to foreign keys.
fn check_expiry(database: &Database, partition: &Table) -> Result<()> {
    if partition.expiration().is_some() && database.ancestors(partition).any(|it| !it.referrers.is_empty()) {
        return Err(Error::unsupported(
            "a time to live on a partition of a table to which a foreign key refers",
        ));
    }
    Ok(())
}

fn violated(database: &Database, table: &Table, message: String) -> Error {
    let schema = database.schemas.get(&table.schema).map_or("", |schema| schema.name.as_str());
    Error::new(SqlState::CHECK_VIOLATION, message).with_table(schema, &table.name)
}

/// Whether a locked leaf partition has a row outside its bounds. Only the columns of partition keys are read.
async fn has_stray_row(ctx: &mut StatementContext<'_>, leaf: TableId) -> Result<bool> {
    let database = ctx.txn.database();
    let Some(leaf) = database.tables.get(&leaf) else { return Ok(false) };
    ctx.txn.delete_expired(leaf).await?;
    let mut keys = BTreeSet::new();
    for parent in database.ancestors(leaf) {
        keys.extend(key_columns(parent).map(|id| parent.columns[usize::from(id.0) - 1].name.as_str()));
    }
    let binder = Binder::of_newest(ctx);
    let (constraint, scan) = (PartitionConstraint::new(&binder, leaf)?, binder.scan(leaf)?);
    let values =
        scan.schema().columns().into_iter().map(|column| match keys.contains(column.name.as_str()) {
            true => Expr::Column(column),
            false => lit(ScalarValue::Null).alias(column.name),
        });
    let plan = LogicalPlanBuilder::from(scan)
        .project(values.collect::<Vec<_>>())
        .and_then(LogicalPlanBuilder::build);
    let mut rows = binder.start(&plan.map_err(from_datafusion)?).await?;
    while let Some(batch) = rows.try_next().await.map_err(from_datafusion)? {
        if constraint.violating_row(&batch)?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}
