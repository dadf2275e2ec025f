//! Writes to a partitioned table: each row goes to the leaf partition of its key, and moves if an UPDATE changes that key.
//!
//! The statement first treats the named table like any other: it applies defaults, domains, policies and the foreign keys that
//! refer to that table. The leaf then applies its own constraints. A partition is locked and compiled only when a row reaches it.

mod bounds;
mod leaf;

pub(crate) use bounds::PartitionConstraint;
pub(super) use leaf::Leaf;

use super::insert::take_rows;
use super::target::row_schema;
use super::triggers::capture;
use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use arrow::compute::concat_batches;
use arrow::datatypes::Schema;
use bounds::{PartitionKeys, no_partition};
use datafusion::common::{DFSchema, DFSchemaRef, TableReference};
use parking_lot::Mutex;
use quiver_analyzer::bind::{Binder, XMAX_COLUMN, cast_style};
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, Error, Result, SqlState, SqlType, TableId};
use quiver_catalog::{Table, TriggerEvent};
use quiver_cluster::{ConflictMode, RefusedRow, RowRef};
use quiver_exec::{ROW_COLUMN, SHARD_COLUMN, TABLE_COLUMN};
use quiver_types::from_datafusion;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// A statement keeps at most this many compiled partitions of each kind for its later executions.
const COMPILED_MAX: usize = 2_048;

/// Compiled state by table, with the definition that it was compiled from.
type Compiled<T> = Mutex<HashMap<TableId, (Arc<Table>, Arc<T>)>>;

/// Routes the rows of the statements on one partitioned table.
#[derive(Debug)]
pub(crate) struct Router {
    table: Arc<Table>,
    keys: Compiled<PartitionKeys>,
    leaves: Compiled<Leaf>,
}

/// The rows that a statement has written, partition by partition.
#[derive(Default)]
pub(crate) struct StoredRows {
    /// The new row versions.
    pub(crate) made: Vec<RowRef>,
    batches: Vec<RecordBatch>,
    /// For each row of the batches, its position among the statement's rows and the oid of its partition.
    places: Vec<(usize, TableId)>,
}

impl StoredRows {
    pub(super) fn push(
        &mut self,
        leaf: &Leaf,
        positions: impl IntoIterator<Item = usize>,
        rows: RecordBatch,
    ) {
        self.places.extend(positions.into_iter().map(|position| (position, leaf.table.id)));
        self.batches.push(rows);
    }

    pub(super) fn count(&self) -> usize {
        self.places.len()
    }

    /// The rows in the statement's order, followed by a column with their `tableoid`.
    pub(super) fn with_table_oids(&self, table: &Table) -> Result<RecordBatch> {
        let rows = concat_batches(&row_schema(table), &self.batches)?;
        let oids: Int64Array = self.places.iter().map(|(_, partition)| i64::from(partition.0)).collect();
        let columns = rows.columns().iter().cloned().chain([Arc::new(oids) as ArrayRef]).collect();
        let rows = RecordBatch::try_new(Arc::new(with_table_column(rows.schema_ref())), columns)?;
        take_rows(&rows, &self.order())
    }

    /// The new row versions in the statement's order.
    pub(super) fn made_in_order(&self) -> Vec<RowRef> {
        picked(&self.made, &self.order())
    }

    fn order(&self) -> Vec<usize> {
        let mut order: Vec<usize> = (0..self.places.len()).collect();
        order.sort_by_key(|row| self.places[*row].0);
        order
    }
}

fn with_table_column(rows: &Schema) -> Schema {
    let oid = Arc::new(SqlType::Oid.field(TABLE_COLUMN, true));
    Schema::new(rows.fields().iter().cloned().chain([oid]).collect::<Vec<_>>())
}

/// The columns over which the RETURNING clause of an INSERT is evaluated.
pub(super) fn returned_columns(
    table: &Table,
    alias: &str,
    is_upsert: bool,
    has_places: bool,
) -> Result<DFSchemaRef> {
    let hidden = [(table.is_partitioned(), TABLE_COLUMN), (is_upsert, XMAX_COLUMN)]
        .into_iter()
        .filter(|(is_there, _)| *is_there);
    let fields: Vec<_> = row_schema(table)
        .fields()
        .iter()
        .cloned()
        .chain(hidden.map(|(_, name)| Arc::new(SqlType::Oid.field(name, true))))
        .chain(
            [SHARD_COLUMN, ROW_COLUMN]
                .map(|name| Arc::new(SqlType::Int8.field(name, true)))
                .into_iter()
                .filter(|_| has_places),
        )
        .collect();
    let schema = DFSchema::try_from_qualified_schema(TableReference::bare(alias), &Schema::new(fields));
    Ok(Arc::new(schema.map_err(from_datafusion)?))
}

/// The rows at some ascending positions.
pub(super) fn rows_at(rows: &RecordBatch, positions: &[usize]) -> Result<RecordBatch> {
    if positions.len() == rows.num_rows() { Ok(rows.clone()) } else { take_rows(rows, positions) }
}

fn compiled<T>(
    cache: &Compiled<T>,
    table: &Arc<Table>,
    compile: impl FnOnce() -> Result<T>,
) -> Result<Arc<T>> {
    if let Some((_, known)) = cache.lock().get(&table.id).filter(|(from, _)| Arc::ptr_eq(from, table)) {
        return Ok(known.clone());
    }
    let made = Arc::new(compile()?);
    let mut cache = cache.lock();
    if cache.len() >= COMPILED_MAX {
        cache.clear();
    }
    cache.insert(table.id, (table.clone(), made.clone()));
    Ok(made)
}

impl Router {
    /// Creates a router, or returns `None` if the table is not partitioned.
    pub(crate) fn of(table: &Arc<Table>) -> Option<Router> {
        table.is_partitioned().then(|| Router {
            table: table.clone(),
            keys: Mutex::default(),
            leaves: Mutex::default(),
        })
    }

    /// Locks a table of the tree for writing, and returns its definition as it is then.
    async fn locked(&self, ctx: &mut StatementContext<'_>, id: TableId) -> Result<Arc<Table>> {
        loop {
            let table = ctx.txn.database().tables.get(&id).cloned();
            // A partition leaves its parent only under the parent's lock, which the statement holds by then.
            let table = table
                .filter(|it| id != self.table.id || it.version == self.table.version)
                .ok_or_else(|| {
                    let message =
                        format!("table \"{}\" was changed by a concurrent transaction", self.table.name);
                    Error::new(SqlState::SERIALIZATION_FAILURE, message)
                })?;
            if !ctx.txn.lock_for_write(&table).await? {
                return Ok(table);
            }
        }
    }

    fn leaf(&self, ctx: &StatementContext<'_>, table: &Arc<Table>) -> Result<Arc<Leaf>> {
        compiled(&self.leaves, table, || Leaf::new(&Binder::new(ctx, &[]), &self.table, table))
    }

    /// Routes rows to their leaf partitions and locks those. Returns each leaf with the ascending positions of its rows, or fails
    /// with 23514 if a row has no partition.
    pub(super) async fn route(
        &self,
        ctx: &mut StatementContext<'_>,
        rows: &RecordBatch,
    ) -> Result<Vec<(Arc<Leaf>, Vec<usize>)>> {
        let all: Vec<usize> = (0..rows.num_rows()).collect();
        let (mut waiting, mut found) = (vec![(self.table.id, all)], Vec::new());
        while let Some((id, positions)) = waiting.pop() {
            let table = self.locked(ctx, id).await?;
            if !table.is_partitioned() {
                found.push((self.leaf(ctx, &table)?, positions));
                continue;
            }
            let keys = compiled(&self.keys, &table, || {
                PartitionKeys::new(&Binder::new(ctx, &[]), &table, &self.table)
            })?;
            let keys = keys.evaluate(&rows_at(rows, &positions)?)?;
            let database = ctx.txn.database();
            let directory = database.partition_directory(id);
            let numbers = directory.map(|it| it.route(&keys)).transpose()?.unwrap_or_default();
            let mut groups: BTreeMap<TableId, Vec<usize>> = BTreeMap::new();
            for (row, position) in positions.into_iter().enumerate() {
                let partition = directory.and_then(|directory| Some(&directory.members()[numbers[row]?]));
                let partition =
                    partition.ok_or_else(|| no_partition(&database, &table, &keys, row, &cast_style(ctx)))?;
                groups.entry(partition.id).or_default().push(position);
            }
            waiting.extend(groups.into_iter().rev());
        }
        Ok(found)
    }

    /// The partition to which each row belongs.
    pub(super) async fn destinations(
        &self,
        ctx: &mut StatementContext<'_>,
        rows: &RecordBatch,
    ) -> Result<Vec<Arc<Table>>> {
        let mut tables = vec![self.table.clone(); rows.num_rows()];
        for (leaf, positions) in self.route(ctx, rows).await? {
            positions.into_iter().for_each(|at| tables[at] = leaf.table.clone());
        }
        Ok(tables)
    }

    /// The partitions that store some locked rows, each with the ascending positions of its rows.
    fn holders(&self, ctx: &StatementContext<'_>, rows: &[RowRef]) -> Result<Vec<(Arc<Leaf>, Vec<usize>)>> {
        let groups = by_partition(ctx, rows)?.into_iter();
        groups.map(|(table, positions)| Ok((self.leaf(ctx, &table)?, positions))).collect()
    }

    /// Inserts rows into their partitions.
    pub(crate) async fn insert(
        &self,
        ctx: &mut StatementContext<'_>,
        rows: &RecordBatch,
    ) -> Result<StoredRows> {
        let mut stored = StoredRows::default();
        for (leaf, positions) in self.route(ctx, rows).await? {
            insert_into(ctx, &leaf, (None, rows), positions, &mut stored).await?;
        }
        Ok(stored)
    }

    /// Deletes locked rows, whose values are `old`.
    pub(super) async fn delete(
        &self,
        ctx: &mut StatementContext<'_>,
        rows: &[RowRef],
        old: &RecordBatch,
    ) -> Result<()> {
        capture(ctx, &self.table, TriggerEvent::Delete, [Some(old), None])?;
        self.remove(ctx, rows, old).await
    }

    async fn remove(&self, ctx: &mut StatementContext<'_>, rows: &[RowRef], old: &RecordBatch) -> Result<()> {
        for (leaf, positions) in self.holders(ctx, rows)? {
            leaf.delete(ctx, &picked(rows, &positions), &rows_at(old, &positions)?).await?;
        }
        Ok(())
    }

    /// 0A000 if a foreign key refers to a level between this table and a row that moves. That key would take the move for a deletion,
    /// and cascade it, even if the row stays below that level.
    fn check_leaving(&self, ctx: &StatementContext<'_>, rows: &[RowRef]) -> Result<()> {
        let database = ctx.txn.database();
        for (leaf, _) in by_partition(ctx, rows)? {
            if database
                .ancestors(&leaf)
                .take_while(|it| it.id != self.table.id)
                .any(|it| !it.referrers.is_empty())
            {
                let message = "cannot move tuple across partitions when a non-root ancestor of the source partition is directly referenced in a foreign key";
                let hint = format!("Consider defining the foreign key on table \"{}\".", self.table.name);
                return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_hint(hint));
            }
        }
        Ok(())
    }

    /// Replaces locked rows, in which the columns `kept` keep their values. A row whose new key belongs to another partition moves there.
    pub(super) async fn update(
        &self,
        ctx: &mut StatementContext<'_>,
        rows: &[RowRef],
        (old, new): (&RecordBatch, &RecordBatch),
        kept: &[ColumnId],
    ) -> Result<StoredRows> {
        let (mut destinations, mut moved) = (Vec::new(), Vec::new());
        for (leaf, positions) in self.route(ctx, new).await? {
            let (staying, arriving): (Vec<usize>, Vec<usize>) =
                positions.into_iter().partition(|at| leaf.table.shards.contains(&rows[*at].shard));
            moved.extend_from_slice(&arriving);
            destinations.push((leaf, staying, arriving));
        }
        // Rows leave before others arrive, so that a key which one row gives up is free for another.
        if !moved.is_empty() {
            let leaving = picked(rows, &moved);
            self.check_leaving(ctx, &leaving)?;
            self.remove(ctx, &leaving, &take_rows(old, &moved)?).await?;
        }
        let mut stored = StoredRows::default();
        for (leaf, staying, arriving) in destinations {
            if !staying.is_empty() {
                let (old, new) = (rows_at(old, &staying)?, leaf.completed(&rows_at(new, &staying)?)?);
                stored.made.extend(leaf.update(ctx, &picked(rows, &staying), (&old, &new), kept).await?);
                stored.push(&leaf, staying, new);
            }
            if !arriving.is_empty() {
                let (left, first) = (picked(rows, &arriving), stored.made.len());
                insert_into(ctx, &leaf, (Some(old), new), arriving, &mut stored).await?;
                ctx.txn.note_replaced(
                    left.into_iter().zip(&stored.made[first..]).map(|(old, new)| (old, *new, false)),
                );
            }
        }
        Ok(stored)
    }
}

/// Inserts the rows at some positions into the partition to which they were routed. Rows that move there have `old` values.
async fn insert_into(
    ctx: &mut StatementContext<'_>,
    leaf: &Leaf,
    (old, rows): (Option<&RecordBatch>, &RecordBatch),
    positions: Vec<usize>,
    stored: &mut StoredRows,
) -> Result<()> {
    let among_all = |error: Error| match RefusedRow::of(&error).and_then(|row| positions.get(row)) {
        Some(row) => error.with_source(RefusedRow(*row)),
        None => error,
    };
    let rows = rows_at(rows, &positions)?;
    let rows = if old.is_some() { leaf.completed_after_move(&rows) } else { leaf.completed(&rows) };
    let rows = rows.map_err(among_all)?;
    let outcome = match old {
        Some(old) => leaf.move_in(ctx, &rows_at(old, &positions)?, &rows).await,
        None => leaf.insert(ctx, &rows, ConflictMode::Error).await,
    };
    let outcome = outcome.map_err(among_all)?;
    stored.made.extend(outcome.inserted.iter().map(|(_, row)| *row));
    stored.push(leaf, positions, rows);
    Ok(())
}

/// The tables that store some locked rows, each with the ascending positions of its rows.
fn by_partition(ctx: &StatementContext<'_>, rows: &[RowRef]) -> Result<Vec<(Arc<Table>, Vec<usize>)>> {
    let (mut groups, mut position) = (BTreeMap::new(), 0);
    for run in rows.chunk_by(|a, b| a.shard == b.shard) {
        let table = ctx.txn.table_of_row(run[0])?;
        groups.entry(table.id).or_insert((table, Vec::new())).1.extend(position..position + run.len());
        position += run.len();
    }
    Ok(groups.into_values().collect())
}

pub(super) fn picked(rows: &[RowRef], positions: &[usize]) -> Vec<RowRef> {
    positions.iter().map(|at| rows[*at]).collect()
}
