//! Lets a volatile function see the rows that its statement has written before, as in `UPDATE posts SET slug = unused_slug(title)`.
//!
//! A statement normally computes all its rows before it writes one. If a function may notice that, its calls are taken out of the plan,
//! and each row is completed and written before the next.

use super::evaluate::{RowExpr, Run, evaluate_over};
use crate::conform::conform;
use crate::plan_cache::Reuse;
use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, DFSchemaRef, Result as DfResult, ScalarValue};
use datafusion::logical_expr::{Expr, ExprSchemable, Limit, LogicalPlan, Projection, Sort};
use quiver_analyzer::bind::{Binder, callee_of, has_call, has_subquery};
use quiver_analyzer::context::StatementContext;
use quiver_analyzer::routine_words::{may_read, reached_words};
use quiver_base::Result;
use quiver_catalog::{Database, Routine, Table, TriggerEvent};
use quiver_types::from_datafusion;
use std::borrow::Cow;
use std::collections::HashSet;
use std::sync::Arc;

/// Whether a statement whose clauses `binder` has analysed calls a function that may see its writes to a table.
pub(crate) fn is_observed(binder: &Binder, table: &Table) -> bool {
    binder.reads.calls(|routine| routine.is_volatile() && may_observe(&binder.database, routine, table))
}

/// Whether it also calls a STABLE function that must not see them.
pub(super) fn has_stable_observer(binder: &Binder, table: &Table) -> bool {
    binder.reads.calls(|routine| !routine.is_volatile() && may_observe(&binder.database, routine, table))
}

/// Whether the rows that a statement inserts take values from a sequence, and its clauses ask for the current value of one. The first
/// `earlier_reads` such calls do not count.
pub(crate) fn reads_moving_sequence(binder: &Binder, table: &Table, earlier_reads: usize) -> bool {
    let is_serial = |it: &quiver_catalog::Column| {
        it.identity.is_some() || it.default.as_ref().is_some_and(|it| it.sequence.is_some())
    };
    binder.reads.sequence_reads() > earlier_reads
        && (binder.reads.moves_sequence() || table.columns.iter().any(is_serial))
}

/// Whether a BEFORE trigger may ask a sequence for its current value, which has to be the one that a default of its own row has taken.
pub(crate) fn has_trigger_that_reads_sequences(database: &Database, table: &Table) -> bool {
    let reads = |words: HashSet<String>| words.contains("currval") || words.contains("lastval");
    // A partition can have triggers of its own. The partitions are not visited unless a routine has one of these words.
    let may_read = |routine: &Arc<Routine>| {
        let body = routine.body.to_ascii_lowercase();
        body.contains("currval") || body.contains("lastval")
    };
    let partitions = match table.is_partitioned() && database.routines.iter().any(may_read) {
        true => database.descendants(table.id),
        false => Vec::new(),
    };
    let functions: HashSet<u32> =
        (table.triggers.iter().chain(partitions.iter().flat_map(|it| &it.triggers)))
            .filter(|it| it.is_before && it.is_per_row && it.events.contains(&TriggerEvent::Insert))
            .map(|it| it.function)
            .collect();
    let mut routines = functions.into_iter().filter_map(|oid| database.routines.get(oid));
    routines.any(|it| reached_words(database, it).is_none_or(reads))
}

fn may_observe(database: &Database, routine: &Routine, written: &Table) -> bool {
    let Some(words) = reached_words(database, routine) else { return true };
    // Triggers can lead from one table to any other.
    let may_change = |table: &Table| !(written.triggers.is_empty() && table.triggers.is_empty());
    may_read(database, &words, written)
        || database.views.values().any(|view| words.contains(&view.name) && !view.triggers.is_empty())
        || database.tables.values().any(|table| words.contains(&table.name) && may_change(table))
}

/// The output columns of a plan that are computed only when their row is about to be written. The plan returns NULL for them, and has
/// their operands after its own columns. These include subqueries and STABLE calls, which must not see the statement's writes.
#[derive(Debug)]
pub(super) struct PostponedValues {
    /// The expressions by the positions of their columns.
    values: Vec<(usize, RowExpr)>,
    /// The columns that they read.
    input: DFSchemaRef,
    /// The plan's own columns.
    output: SchemaRef,
}

/// A plan without some of its expressions.
struct Split {
    plan: LogicalPlan,
    values: Vec<(usize, Expr)>,
    input: DFSchemaRef,
}

impl PostponedValues {
    /// Takes the volatile expressions out of the select list of a plan, if one of them calls a routine. `output` describes the plan's rows,
    /// which are written to `table`.
    pub(super) fn take_from(
        plan: &mut LogicalPlan,
        output: &SchemaRef,
        (binder, table): (&Binder, &Table),
    ) -> Result<PostponedValues> {
        let observes = |routine: &Routine| may_observe(&binder.database, routine, table);
        let output = nullable(output.fields().iter().map(AsRef::as_ref));
        let Some(split) = split(plan, &observes).map_err(from_datafusion)? else {
            return Ok(PostponedValues { values: Vec::new(), input: Arc::new(DFSchema::empty()), output });
        };
        *plan = split.plan;
        let values = split.values.into_iter().map(|(at, value)| (at, RowExpr::new(value))).collect();
        Ok(PostponedValues { values, input: split.input, output })
    }

    /// The columns that the plan returns now.
    pub(super) fn plan_schema(&self) -> SchemaRef {
        nullable(self.output.fields().iter().chain(self.input.fields()).map(AsRef::as_ref))
    }

    pub(super) fn reuse(&self) -> Reuse {
        Reuse::of_all(self.values.iter().map(|(_, value)| value.reuse()))
    }

    /// Prepares the expressions for all rows of one execution.
    pub(super) fn for_run<'a>(&'a self, run: Run<'a>) -> Result<RowCompleter<'a>> {
        let values = self.values.iter().map(|(_, value)| value.with_params(run)).collect::<Result<_>>()?;
        Ok(RowCompleter { postponed: self, values, run })
    }
}

/// Computes the [`PostponedValues`] in one execution of a statement.
pub(super) struct RowCompleter<'a> {
    postponed: &'a PostponedValues,
    values: Vec<Cow<'a, RowExpr>>,
    run: Run<'a>,
}

impl RowCompleter<'_> {
    /// A row of the plan with all its values. From now on, the statement's functions see what it has written so far.
    pub(super) async fn completed(
        &self,
        ctx: &mut StatementContext<'_>,
        row: &RecordBatch,
    ) -> Result<RecordBatch> {
        let PostponedValues { values, input, output } = self.postponed;
        if row.num_rows() == 0 {
            return conform(row, output);
        }
        let _loan = ctx.lend();
        let (own, read) = row.columns().split_at(output.fields().len());
        let read = conform(&batch_of(read.to_vec(), row.num_rows())?, input.inner())?;
        let computed = evaluate_over(self.run, self.values.iter().map(AsRef::as_ref), input, &read).await?;
        let mut columns = own.to_vec();
        values.iter().zip(computed).for_each(|((at, _), value)| columns[*at] = value);
        conform(&batch_of(columns, row.num_rows())?, output)
    }
}

fn nullable<'a>(fields: impl Iterator<Item = &'a Field>) -> SchemaRef {
    Arc::new(Schema::new(fields.map(|field| field.clone().with_nullable(true)).collect::<Vec<_>>()))
}

/// Columns as a batch without names.
fn batch_of(columns: Vec<ArrayRef>, rows: usize) -> Result<RecordBatch> {
    let fields: Vec<Field> = columns.iter().map(|it| Field::new("", it.data_type().clone(), true)).collect();
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), columns, &options)?)
}

/// Finds the select list with the calls below sorts, limits and choices of columns. `None` if there is none, or if the plan needs its values.
fn split(plan: &LogicalPlan, observes: &dyn Fn(&Routine) -> bool) -> DfResult<Option<Split>> {
    if let LogicalPlan::Projection(list) = plan
        && list.expr.iter().any(has_call)
    {
        return split_list(list, observes).map(Some);
    }
    let (LogicalPlan::Projection(Projection { input, .. })
    | LogicalPlan::Sort(Sort { input, .. })
    | LogicalPlan::Limit(Limit { input, .. })) = plan
    else {
        return Ok(None);
    };
    let Some(Split { plan: below, mut values, input: read }) = split(input, observes)? else {
        return Ok(None);
    };
    let column_at = |at: usize| Column::from(below.schema().qualified_field(at));
    let reads = |expr: &Expr, at: usize| has_subquery(expr) || expr.column_refs().contains(&column_at(at));
    let plan = match plan {
        LogicalPlan::Limit(limit) => LogicalPlan::Limit(Limit { input: Arc::new(below), ..limit.clone() }),
        LogicalPlan::Sort(sort)
            if !sort.expr.iter().any(|key| values.iter().any(|(at, _)| reads(&key.expr, *at))) =>
        {
            LogicalPlan::Sort(Sort { input: Arc::new(below), ..sort.clone() })
        }
        LogicalPlan::Projection(list) => {
            for (at, _) in &mut values {
                let mut readers = list.expr.iter().enumerate().filter(|(_, expr)| reads(expr, *at));
                match (readers.next(), readers.next()) {
                    (Some((above, expr)), None) if expr.clone().unalias().try_as_col().is_some() => {
                        *at = above
                    }
                    _ => return Ok(None),
                }
            }
            let added = input.schema().fields().len()..below.schema().fields().len();
            let outputs = list.expr.iter().cloned().chain(added.map(column_at).map(Expr::Column)).collect();
            LogicalPlan::Projection(Projection::try_new(outputs, Arc::new(below))?)
        }
        _ => return Ok(None),
    };
    Ok(Some(Split { plan, values, input: read }))
}

fn split_list(list: &Projection, observes: &dyn Fn(&Routine) -> bool) -> DfResult<Split> {
    let (mut outputs, mut values, mut operands) = (list.expr.clone(), Vec::new(), Vec::new());
    let needs_old_rows = |part: &Expr| Ok(stable_callee(part).is_some_and(observes));
    for (at, output) in outputs.iter_mut().enumerate().filter(|(_, output)| is_volatile(output)) {
        let earlier = operands.len();
        let value = without_operands(output.clone().unalias(), &mut operands)?;
        if has_subquery(&value) || value.exists(needs_old_rows)? {
            operands.truncate(earlier);
            continue;
        }
        let (qualifier, field) = list.schema.qualified_field(at);
        let null = Expr::Literal(ScalarValue::try_from(field.data_type())?, None);
        *output = null.alias_qualified(qualifier.cloned(), field.name());
        values.push((at, value));
    }
    let mut read = Vec::new();
    for (at, operand) in operands.into_iter().enumerate() {
        let field = operand.to_field(list.input.schema())?.1.as_ref().clone();
        read.push((None, Arc::new(field.with_name(operand_name(at)).with_nullable(true))));
        outputs.push(operand.alias(operand_name(at)));
    }
    Ok(Split {
        plan: LogicalPlan::Projection(Projection::try_new(outputs, list.input.clone())?),
        values,
        input: Arc::new(DFSchema::new_with_metadata(read, Default::default())?),
    })
}

/// Replaces the parts of a value that the plan can compute with columns, and adds them to `operands`. Of a conditional expression
/// with a volatile part, the plan provides only the columns, because another part could fail in a row that does not need it.
fn without_operands(value: Expr, operands: &mut Vec<Expr>) -> DfResult<Expr> {
    let mut moved = |operand: Expr| {
        operands.push(operand);
        let column = Expr::Column(Column::new_unqualified(operand_name(operands.len() - 1)));
        Transformed::new(column, true, TreeNodeRecursion::Jump)
    };
    let value = value.transform_down(|part| {
        if !is_volatile(&part) {
            let reads = part.any_column_refs() || has_subquery(&part) || has_call(&part);
            return Ok(if reads {
                moved(part)
            } else {
                Transformed::new(part, false, TreeNodeRecursion::Jump)
            });
        }
        if !part.short_circuits() {
            return Ok(Transformed::no(part));
        }
        let part = part.transform_down(|it| {
            Ok(if it.try_as_col().is_some() { moved(it) } else { Transformed::no(it) })
        })?;
        Ok(Transformed::new(part.data, true, TreeNodeRecursion::Jump))
    })?;
    Ok(value.data)
}

fn operand_name(at: usize) -> String {
    format!("__quiver_operand {at}")
}

/// The engine takes most calls of routines for volatile, so its own test does not serve.
fn is_volatile(expr: &Expr) -> bool {
    expr.exists(|part| Ok(part.is_volatile_node() && stable_callee(part).is_none())).unwrap_or(false)
}

fn stable_callee(expr: &Expr) -> Option<&Routine> {
    callee_of(expr).map(|(callee, _)| &*callee.routine).filter(|routine| !routine.is_volatile())
}
