//! Binds and runs ON CONFLICT DO NOTHING and DO UPDATE.

use super::arbiters::arbiters;
use super::assignments::{Assignments, bind_assignments};
use super::checks::RowChecks;
use super::evaluate::{RowExpr, Run, SharedValues, evaluate_over};
use super::insert::take_rows;
use super::partitions::{Leaf, picked};
use super::policies::ViewConditions;
use super::policies::Written::{Conflicting, Updated};
use super::references::References;
use super::store;
use super::target::row_schema;
use super::triggers::BeforeRows;
use crate::plan_cache::Reuse;
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use arrow::datatypes::{Field, Schema};
use datafusion::common::{Column, DFSchema, DFSchemaRef, TableReference};
use datafusion::sql::sqlparser::ast::{OnConflict, OnConflictAction, OnInsert};
use quiver_analyzer::bind::{Analyzer, Binder, Clause, WriteTarget};
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, Error, IndexId, Result, SqlState};
use quiver_catalog::{Table, TriggerEvent};
use quiver_cluster::{ConflictMode, Prior, RowRef, RowRefSet};
use quiver_parser::IndexTarget;
use quiver_pg_catalog::live_columns;

use quiver_types::from_datafusion;
use std::collections::HashSet;
use std::sync::Arc;

/// A bound ON CONFLICT clause.
#[derive(Debug)]
pub(super) struct BoundConflict {
    keys: Vec<IndexId>,
    update: Option<BoundUpdate>,
}

#[derive(Debug)]
struct BoundUpdate {
    /// Each assigned column's position among the live columns, and its new value.
    assignments: Vec<(usize, RowExpr)>,
    shared: SharedValues,
    condition: Option<RowExpr>,
    barriers: ViewConditions,
    kept_columns: Vec<ColumnId>,
    /// The positions of the columns that it sets and whose old values nothing reads.
    overwritten: Vec<usize>,
    sets_key: bool,
    schema: DFSchemaRef,
}

/// Rows that this statement inserted or updated: none may be changed again.
#[derive(Debug, Default)]
pub(super) struct Written(RowRefSet);

impl Written {
    /// The rows of the whole command, to which the other parts of a WITH belong too.
    fn of_command<'a>(&'a mut self, ctx: &'a mut StatementContext<'_>) -> &'a mut RowRefSet {
        ctx.modifying_cte.as_mut().map_or(&mut self.0, |it| &mut it.made)
    }
}

/// The table that an INSERT names, and the partition of it to which some rows were routed.
#[derive(Clone, Copy)]
pub(super) struct Target<'a> {
    pub(super) table: &'a Arc<Table>,
    pub(super) checks: &'a RowChecks,
    pub(super) references: &'a References,
    pub(super) leaf: Option<&'a Leaf>,
}

/// Binds the clause.
pub(super) fn bind_conflict(
    binder: &Binder,
    on: &OnInsert,
    index_target: Option<&IndexTarget>,
    target: &WriteTarget,
    checks: &RowChecks,
    alias: &str,
) -> Result<BoundConflict> {
    let OnInsert::OnConflict(OnConflict { conflict_target, action }) = on else {
        return Err(Error::new(SqlState::SYNTAX_ERROR, "syntax error at or near \"DUPLICATE\""));
    };
    let table = &target.table;
    let keys = arbiters(binder, target, alias, conflict_target.as_ref(), index_target)?;
    let update = match action {
        OnConflictAction::DoNothing => None,
        OnConflictAction::DoUpdate(_) if keys.is_empty() => {
            return Err(Error::new(
                SqlState::SYNTAX_ERROR,
                "ON CONFLICT DO UPDATE requires inference specification or constraint name",
            )
            .with_hint("For example, ON CONFLICT (column_name)."));
        }
        OnConflictAction::DoUpdate(_) if table.exclusions().any(|index| keys.contains(&index.id)) => {
            let message = "ON CONFLICT DO UPDATE not supported with exclusion constraints";
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        OnConflictAction::DoUpdate(_) if alias == "excluded" => {
            return Err(Error::unsupported("ON CONFLICT DO UPDATE of a table named \"excluded\"")
                .with_hint("Give the table an alias."));
        }
        OnConflictAction::DoUpdate(update) => {
            let schema = both_rows(table, alias)?;
            let analyzer = &mut Analyzer::over_target(binder, target, &schema)?;
            let Assignments { rows, values } =
                bind_assignments(analyzer, target, &update.assignments, &schema)?;
            let shared = SharedValues::new(rows);
            let assignments: Vec<_> =
                values.into_iter().map(|(at, value)| (at, RowExpr::new(value))).collect();
            let condition = match &update.selection {
                Some(condition) => {
                    let expr = binder.condition(
                        analyzer.expression(condition, Clause::Update)?,
                        &schema,
                        "WHERE",
                    )?;
                    Some(RowExpr::new(expr))
                }
                None => None,
            };
            let kept_columns =
                checks.kept_columns(|at| assignments.iter().any(|(position, _)| *position == at));
            let (live, keys) = (live_columns(table), table.key_columns_except(&[]));
            let barriers = ViewConditions::barriers(target)?;
            let is_read = |at: usize| {
                let (id, old) = (&live[at].id, Column::from(schema.qualified_field(at)));
                assignments
                    .iter()
                    .map(|(_, expr)| expr)
                    .chain(&condition)
                    .chain(shared.exprs())
                    .any(|expr| expr.may_read(&old))
                    || !barriers.is_empty()
                    || keys.contains(id)
                    || table.foreign_keys().any(|(_, key)| key.columns.contains(id))
            };
            let overwritten = assignments.iter().map(|(at, _)| *at).filter(|at| !is_read(*at)).collect();
            let sets_key = keys.iter().any(|id| !kept_columns.contains(id));
            Some(BoundUpdate {
                assignments,
                shared,
                condition,
                barriers,
                kept_columns,
                overwritten,
                sets_key,
                schema,
            })
        }
    };
    Ok(BoundConflict { keys, update })
}

/// The schema of the existing row under the table's alias, followed by the proposed row under `excluded`.
fn both_rows(table: &Table, alias: &str) -> Result<DFSchemaRef> {
    let mut fields = Vec::new();
    for qualifier in [alias, "excluded"] {
        for column in live_columns(table) {
            fields
                .push((Some(TableReference::bare(qualifier)), Arc::new(column.ty.field(&column.name, true))));
        }
    }
    Ok(Arc::new(
        DFSchema::new_with_metadata(fields, std::collections::HashMap::new()).map_err(from_datafusion)?,
    ))
}

impl BoundConflict {
    /// The indexes that its target names, and the positions of the columns that DO UPDATE sets.
    pub(super) fn keys_and_columns(&self) -> (&[IndexId], Option<Vec<usize>>) {
        (
            &self.keys,
            self.update.as_ref().map(|update| update.assignments.iter().map(|(at, _)| *at).collect()),
        )
    }

    /// The columns that DO UPDATE does not set. `None` for DO NOTHING.
    pub(super) fn kept_columns(&self) -> Option<&[ColumnId]> {
        self.update.as_ref().map(|update| update.kept_columns.as_slice())
    }

    /// The expressions of DO UPDATE.
    fn exprs(&self) -> impl Iterator<Item = &RowExpr> {
        self.update.iter().flat_map(|update| {
            update
                .assignments
                .iter()
                .map(|(_, expr)| expr)
                .chain(&update.condition)
                .chain(update.shared.exprs())
        })
    }

    /// Whether DO UPDATE has a subquery. It runs after the statement has written other rows.
    pub(super) fn has_subquery(&self) -> bool {
        self.exprs().any(RowExpr::has_subquery)
    }

    /// For how long it means the same.
    pub(super) fn reuse(&self) -> Reuse {
        Reuse::of_all(self.exprs().map(RowExpr::reuse))
            .only_if(self.update.iter().all(|it| it.barriers.is_empty()))
    }

    /// Whether it reads none of some parameters, and the proposed value at a position only to assign it to its own column.
    pub(super) fn only_stores(&self, position: usize, params: &dyn Fn(usize) -> bool) -> bool {
        let Some(BoundUpdate { assignments, shared, condition, schema, .. }) = &self.update else {
            return true;
        };
        let proposed = Column::from(schema.qualified_field(schema.fields().len() / 2 + position));
        let others = assignments.iter().filter(|(at, expr)| *at != position || !expr.is_column());
        !others
            .map(|(_, expr)| expr)
            .chain(condition)
            .chain(shared.exprs())
            .any(|expr| expr.may_read(&proposed) || expr.may_read_param(params))
    }

    /// The indexes in which conflicts are looked for; none stands for all.
    pub(super) fn arbiters(&self) -> &[IndexId] {
        &self.keys
    }

    /// Inserts what has no conflict, updates or leaves the rest. Returns the rows written, in their order in `batch`.
    pub(super) async fn write(
        &self,
        ctx: &mut StatementContext<'_>,
        run: Run<'_>,
        target: Target<'_>,
        batch: &RecordBatch,
        written: &mut Written,
    ) -> Result<(RecordBatch, Vec<Upserted>)> {
        let Target { table, checks, references, leaf } = target;
        // As in PostgreSQL, the lock depends on the columns that are set, because their values are not known yet.
        let mode = match &self.update {
            Some(update) if update.sets_key => ConflictMode::ReportToSetKey,
            Some(_) => ConflictMode::Report,
            None => ConflictMode::Skip,
        };
        let outcome = match leaf {
            Some(leaf) => {
                let keys = leaf.indexes(ctx, &self.keys)?;
                leaf.insert(ctx, batch, mode(keys)).await
            }
            None => store::insert(ctx, table, batch, mode(self.keys.clone())).await,
        };
        let may_free_keys = self.update.as_ref().is_some_and(|it| it.sets_key) && batch.num_rows() > 1;
        let outcome = match outcome {
            Err(error) if may_free_keys && error.state() == SqlState::UNIQUE_VIOLATION => {
                return Box::pin(self.write_in_halves(ctx, run, target, batch, written)).await;
            }
            Err(error) if error.state() == SqlState::UNIQUE_VIOLATION => {
                // A row whose key cannot be computed has missed its conflict, so the error of that key comes first.
                leaf.map_or_else(|| checks.check_indexes(batch), |leaf| leaf.completed(batch).map(drop))?;
                return Err(error);
            }
            outcome => outcome?,
        };
        let positions: Vec<usize> = outcome.inserted.iter().map(|(position, _)| *position).collect();
        written.of_command(ctx).extend(outcome.inserted.iter().map(|(_, row)| row));
        let inserted = take_rows(batch, &positions)?;
        // Arbiters need no earlier check: a key that cannot be computed conflicts with nothing, so its row fails here.
        checks.check_indexes(&inserted)?;
        let positions: Vec<_> = outcome
            .inserted
            .iter()
            .map(|(position, row)| Upserted { position: *position, row: *row, is_updated: false })
            .collect();
        references.written(ctx, None, &inserted).await?;
        let Some(update) = &self.update else { return Ok((inserted, positions)) };
        if outcome.conflicts.is_empty() {
            return Ok((inserted, positions));
        }
        let mut pending = Vec::with_capacity(outcome.conflicts.len());
        for (position, prior) in &outcome.conflicts {
            match prior {
                Prior::Row(row) if !written.of_command(ctx).contains(*row) => pending.push((*row, *position)),
                _ => return Err(twice()),
            }
        }
        let (mut batches, mut places) = (vec![inserted], positions);
        // A row may be proposed again as long as the condition has skipped it, so each round takes the next proposal for each row.
        while !pending.is_empty() {
            let mut seen = HashSet::new();
            let (round, later): (Vec<_>, Vec<_>) =
                pending.into_iter().partition(|(row, _)| seen.insert(*row));
            let (rows, proposed): (Vec<_>, Vec<usize>) = round.into_iter().unzip();
            let proposed_rows = take_rows(batch, &proposed)?;
            let (updated, kept) = update.apply(ctx, run, target, &rows, &proposed_rows, written).await?;
            let changed: HashSet<_> = kept.iter().map(|(at, _)| rows[*at]).collect();
            let (again, later): (Vec<_>, Vec<_>) =
                later.into_iter().partition(|(row, _)| changed.contains(row));
            batches.push(updated);
            places.extend(kept.into_iter().map(|(at, row)| Upserted {
                position: proposed[at],
                row,
                is_updated: true,
            }));
            if !again.is_empty() {
                // The update may have freed the key. If not, these rows now conflict with one that this statement has written.
                let again: Vec<usize> = again.into_iter().map(|(_, position)| position).collect();
                let (rows, own) =
                    Box::pin(self.write(ctx, run, target, &take_rows(batch, &again)?, written)).await?;
                batches.push(rows);
                places.extend(own.into_iter().map(|it| Upserted { position: again[it.position], ..it }));
            }
            pending = later;
        }
        // The only batch with rows is then not copied.
        batches.retain(|batch| batch.num_rows() > 0);
        // RETURNING gives rows in the order in which they were proposed.
        let mut order: Vec<_> = places.into_iter().enumerate().map(|(at, place)| (place, at)).collect();
        order.sort_unstable_by_key(|(place, _)| place.position);
        let (places, order): (Vec<_>, Vec<usize>) = order.into_iter().unzip();
        Ok((take_rows(&arrow::compute::concat_batches(&row_schema(table), &batches)?, &order)?, places))
    }

    /// A batch inserts its new rows before it updates the others, so a new row may have met a key that an earlier row gives up. Nothing
    /// has been written then, and smaller batches restore the order of the rows.
    async fn write_in_halves(
        &self,
        ctx: &mut StatementContext<'_>,
        run: Run<'_>,
        target: Target<'_>,
        batch: &RecordBatch,
        written: &mut Written,
    ) -> Result<(RecordBatch, Vec<Upserted>)> {
        let half = batch.num_rows() / 2;
        let (first, mut places) = self.write(ctx, run, target, &batch.slice(0, half), written).await?;
        let (second, later) =
            self.write(ctx, run, target, &batch.slice(half, batch.num_rows() - half), written).await?;
        places.extend(later.into_iter().map(|it| Upserted { position: half + it.position, ..it }));
        Ok((arrow::compute::concat_batches(&row_schema(target.table), [&first, &second])?, places))
    }
}

/// A row that an upsert has written.
#[derive(Clone, Copy, Debug)]
pub(super) struct Upserted {
    /// Its position among the proposed rows.
    pub position: usize,
    pub row: RowRef,
    pub is_updated: bool,
}

/// As in PostgreSQL, DO UPDATE cannot move a row to another partition.
fn moved(error: Error) -> Error {
    if error.state() != SqlState::CHECK_VIOLATION || error.table().is_none() || error.constraint().is_some() {
        return error;
    }
    Error::new(SqlState::FEATURE_NOT_SUPPORTED, "invalid ON UPDATE specification")
        .with_detail("The result tuple would appear in a different partition than the original tuple.")
}

fn twice() -> Error {
    Error::new(
        SqlState::CARDINALITY_VIOLATION,
        "ON CONFLICT DO UPDATE command cannot affect row a second time",
    )
    .with_hint("Ensure that no rows proposed for insertion within the same command have duplicate constrained values.")
}

impl BoundUpdate {
    /// The rows as they are now, and which of `rows` they are: those that fulfil the condition, each with its new version.
    async fn apply(
        &self,
        ctx: &mut StatementContext<'_>,
        run: Run<'_>,
        target: Target<'_>,
        rows: &[RowRef],
        proposed: &RecordBatch,
        written: &mut Written,
    ) -> Result<(RecordBatch, Vec<(usize, RowRef)>)> {
        let Target { table, checks, references, leaf } = target;
        let before = BeforeRows::of(ctx, table, TriggerEvent::Update, &self.kept_columns);
        let existing = match leaf {
            Some(leaf) => leaf.fetch(ctx, rows)?.columns().to_vec(),
            // Triggers and policies see whole rows, and a stored vector must come with its own text.
            None if before.is_some() || table.row_security.enabled || checks.has_embedded() => {
                ctx.txn.fetch(table, rows)?.columns().to_vec()
            }
            None => ctx.txn.fetch_except(table, rows, &self.overwritten, proposed)?,
        };
        let mut rows = rows.to_vec();
        let mut kept_rows: Vec<usize> = (0..rows.len()).collect();
        let mut existing = checks.rows(existing, rows.len())?;
        // Unlike in PostgreSQL this comes first, because the condition could reveal the values of a hidden row.
        checks.check_policies(run.binder, Conflicting, &existing).await?;
        self.barriers.check_conflicting(run.binder, &existing).await?;
        let mut both = side_by_side(&existing, proposed)?;
        if let Some(condition) = &self.condition {
            let kept = evaluate_over(run, std::iter::once(condition), &self.schema, &both).await?;
            let kept = kept[0].as_boolean();
            let positions: Vec<usize> =
                (0..kept.len()).filter(|row| kept.is_valid(*row) && kept.value(*row)).collect();
            rows = positions.iter().map(|position| rows[*position]).collect();
            existing = take_rows(&existing, &positions)?;
            both = take_rows(&both, &positions)?;
            kept_rows = positions;
        }
        if rows.is_empty() {
            return Ok((existing, Vec::new()));
        }
        let mut columns: Vec<ArrayRef> = existing.columns().to_vec();
        let exprs = self.assignments.iter().map(|(_, expr)| expr);
        let (schema, both) = self.shared.appended(run, &self.schema, &both).await?;
        let values = evaluate_over(run, exprs, &schema, &both).await?;
        for ((position, _), value) in self.assignments.iter().zip(values) {
            columns[*position] = arrow::compute::cast(&value, columns[*position].data_type())?;
        }
        let kept = &self.kept_columns;
        let mut new_rows = checks.rows(columns, rows.len())?;
        if let Some(before) = before {
            let (returned, left) =
                Box::pin(before.fire_for_stored(ctx, &rows, [Some(&existing), Some(&new_rows)])).await?;
            let returned = checks.after_triggers(returned, kept)?;
            (rows, existing, new_rows) = (picked(&rows, &left), take_rows(&existing, &left)?, returned);
            kept_rows = left.iter().map(|at| kept_rows[*at]).collect();
            if rows.is_empty() {
                return Ok((existing, Vec::new()));
            }
        }
        if checks.has_embedded() {
            new_rows = Box::pin(checks.with_embedded(ctx, new_rows, &[&existing, proposed])).await?;
        }
        checks.check_policies(run.binder, Updated, &new_rows).await?;
        let new_rows = match ctx.txn.parcel() {
            Some(parcel) => Box::pin(checks.proposed_with_placeholders(parcel, new_rows, kept)).await,
            None => checks.proposed(new_rows, kept),
        };
        let mut new_rows = new_rows.map_err(moved)?;
        checks.check_indexes(&new_rows)?;
        if let Some(leaf) = leaf {
            new_rows = leaf.completed(&new_rows).map_err(moved)?;
        }
        references.ending(ctx, &existing, Some(&new_rows))?;
        let now = match leaf {
            Some(leaf) => leaf.update(ctx, &rows, (&existing, &new_rows), kept).await?,
            None => store::update(ctx, table, &rows, &new_rows, kept).await?,
        };
        references.written(ctx, Some(&existing), &new_rows).await?;
        if let Some(modifying_cte) = &mut ctx.modifying_cte {
            modifying_cte.ended.extend(&rows);
        }
        written.of_command(ctx).extend(&now);
        Ok((new_rows, kept_rows.into_iter().zip(now).collect()))
    }
}

fn side_by_side(existing: &RecordBatch, proposed: &RecordBatch) -> Result<RecordBatch> {
    let fields: Vec<Arc<Field>> =
        existing.schema_ref().fields().iter().chain(proposed.schema_ref().fields()).cloned().collect();
    let columns = existing.columns().iter().chain(proposed.columns()).cloned().collect();
    Ok(RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)?)
}
