//! Tests a query's conditions again on rows that another transaction has updated, as PostgreSQL's EvalPlanQual does.
//!
//! The recheck is the input of [`LockRows`](super::lock_rows::LockRows) with other leaves. A locked scan gives the newest versions of its
//! rows, and every other relation gives the very rows that they were joined with. Each leaf numbers its rows, and joins pair only equal
//! numbers, so that one run rechecks many rows.

use super::lock_order::LockOrder;
use super::lock_rows::LockedScan;
use crate::correlated::outer_columns;
use crate::expressions::subqueries::subquery_of;
use crate::operators::work_table::WorkTable;
use crate::scan::table::{CollectionTable, ROW_COLUMN, SHARD_COLUMN};
use crate::short_circuit::behind_barrier;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, JoinType, internal_datafusion_err, internal_err};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::error::Result;
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{
    Expr, Filter, Join, LogicalPlan, LogicalPlanBuilder, Projection, SubqueryAlias, TableScan, when,
};
use quiver_base::{LockWait, RowLock};
use quiver_catalog::Table;
use std::collections::HashSet;
use std::sync::Arc;

/// What a recheck is made from. Its plan is built only when a row has changed.
#[derive(Clone, Debug)]
pub(crate) struct Recheck {
    /// The input before it was optimized.
    original: Arc<LogicalPlan>,
    scans: Arc<[LockedScan]>,
    pub(super) leaves: Arc<[Leaf]>,
    /// The conditions of outer queries that have moved below the locks.
    pub(super) conditions: Vec<Expr>,
    /// Whether a row can remain although one of its locked rows has been deleted.
    pub(super) has_outer_join: bool,
}

/// A relation of the query.
#[derive(Clone, Debug)]
pub(super) struct Leaf {
    /// The columns of the rows that it is given, followed by their number.
    pub(super) schema: SchemaRef,
    /// The table and the position among the locked scans, if it is one of them.
    pub(super) locked: Option<(Arc<Table>, usize)>,
    /// The columns of the input that have the shard and the row id of a locked scan, and the key by which its rows are locked if there is
    /// one. For any other relation, these are all its columns.
    pub(super) columns: Vec<Column>,
}

fn position(scans: &[LockedScan], plan: &LogicalPlan) -> Option<usize> {
    let LogicalPlan::TableScan(scan) = plan else { return None };
    scans.iter().position(|it| it.name == scan.table_name)
}

fn has_locked_scan(scans: &[LockedScan], plan: &LogicalPlan) -> bool {
    position(scans, plan).is_some() || plan.inputs().into_iter().any(|input| has_locked_scan(scans, input))
}

fn is_leaf(scans: &[LockedScan], plan: &LogicalPlan) -> bool {
    position(scans, plan).is_some() || !has_locked_scan(scans, plan)
}

/// The columns that an expression reads, including those that its subqueries read.
fn columns_read(expr: &Expr) -> Vec<Column> {
    let mut read = Vec::new();
    // The closure never fails.
    let _ = expr.apply(|part| {
        read.extend(part.try_as_col().cloned());
        read.extend(subquery_of(part).into_iter().flat_map(|it| outer_columns(&it.subquery)));
        Ok(TreeNodeRecursion::Continue)
    });
    read
}

/// Makes a plan pass up the columns that a recheck needs.
struct Carrier<'a> {
    scans: &'a [LockedScan],
    leaves: Vec<Leaf>,
    /// For each column of each leaf, whether it must survive the pruning of columns. Others matter only if the query returns them.
    is_needed: Vec<Vec<bool>>,
    /// The columns that the nodes above the current one read.
    read: HashSet<Column>,
    /// Whether an alias has been passed, so that `read` may have a column under another name.
    is_renamed: bool,
    has_outer_join: bool,
    locks_by_key: bool,
}

impl Carrier<'_> {
    fn carried(&mut self, plan: &LogicalPlan) -> Result<LogicalPlan> {
        if is_leaf(self.scans, plan) {
            self.add_leaf(plan)?;
            return Ok(plan.clone());
        }
        plan.apply_expressions(|expr| {
            if self.is_renamed || !matches!((plan, expr), (LogicalPlan::Projection(_), Expr::Column(_))) {
                self.read.extend(columns_read(expr));
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        self.is_renamed |= matches!(plan, LogicalPlan::SubqueryAlias(_));
        let (first, scan) = (self.leaves.len(), &self.scans[0].name);
        let mut inputs =
            plan.inputs().into_iter().map(|input| self.carried(input)).collect::<Result<Vec<_>>>()?;
        let columns = self.leaves.iter_mut().enumerate().skip(first).flat_map(|(leaf, it)| {
            it.columns
                .iter_mut()
                .enumerate()
                .map(move |(at, column)| (format!("column {at} of {scan} relation {leaf}"), column))
        });
        match plan {
            LogicalPlan::Projection(list) => {
                let mut exprs = list.expr.clone();
                for (name, column) in
                    columns.filter(|(_, it)| !list.expr.iter().any(|expr| expr.try_as_col() == Some(it)))
                {
                    exprs.push(
                        Expr::Column(std::mem::replace(column, Column::new_unqualified(&name))).alias(name),
                    );
                }
                Ok(LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(inputs.remove(0)))?))
            }
            LogicalPlan::SubqueryAlias(alias) => {
                let (below, input) = (inputs[0].schema().clone(), Arc::new(inputs.remove(0)));
                let alias = SubqueryAlias::try_new(input, alias.alias.clone())?;
                for (_, column) in columns {
                    *column = alias.schema.qualified_field(below.index_of_column(column)?).into();
                }
                Ok(LogicalPlan::SubqueryAlias(alias))
            }
            LogicalPlan::Join(_) | LogicalPlan::Filter(_) | LogicalPlan::Sort(_) | LogicalPlan::Window(_) => {
                self.has_outer_join |=
                    matches!(plan, LogicalPlan::Join(join) if join.join_type != JoinType::Inner);
                plan.with_new_exprs(plan.expressions(), inputs)
            }
            other => internal_err!("rows are locked above {}", other.display()),
        }
    }

    fn add_leaf(&mut self, plan: &LogicalPlan) -> Result<()> {
        let given = plan.schema().fields().iter().enumerate();
        let given =
            given.map(|(at, it)| it.as_ref().clone().with_name(format!("column {at}")).with_nullable(true));
        let number = Field::new(number_name(self.leaves.len()), DataType::UInt32, true);
        let schema = Arc::new(Schema::new(given.chain([number]).collect::<Vec<_>>()));
        let (locked, columns) = match (plan, position(self.scans, plan)) {
            (LogicalPlan::TableScan(scan), Some(at)) => {
                let table = table_of(scan)?;
                let key = if self.locks_by_key { LockOrder::key_of(&table) } else { Vec::new() };
                let names =
                    [SHARD_COLUMN, ROW_COLUMN].into_iter().chain(key.iter().map(|it| it.name.as_str()));
                let columns = names.map(|name| Column::new(Some(scan.table_name.clone()), name)).collect();
                (Some((table, at)), columns)
            }
            _ => (None, plan.schema().columns()),
        };
        self.is_needed.push(columns.iter().map(|it| locked.is_some() || self.read.contains(it)).collect());
        self.leaves.push(Leaf { schema, locked, columns });
        Ok(())
    }
}

/// Whether the rows are locked in a [`LockOrder`]. A sort prescribes its own, and so does a joined list, which applications sort to avoid
/// deadlocks. A statement that never waits needs none. FOR KEY SHARE waits only for deletes, and must not lock a row twice, because its
/// result depends on whether it has waited.
fn locks_by_key(input: &LogicalPlan, scans: &[LockedScan]) -> Result<bool> {
    let [LockedScan { lock, wait: LockWait::Block, .. }] = scans else { return Ok(false) };
    let has_order = |node: &LogicalPlan| {
        Ok(matches!(node, LogicalPlan::Sort(_) | LogicalPlan::Values(_) | LogicalPlan::Unnest(_)))
    };
    Ok(*lock != RowLock::KeyShare && !input.exists(has_order)?)
}

fn table_of(scan: &TableScan) -> Result<Arc<Table>> {
    let provider = source_as_provider(&scan.source)?;
    let table = provider.downcast_ref::<CollectionTable>().map(|it| it.table.clone());
    table.ok_or_else(|| internal_datafusion_err!("{} cannot be locked", scan.table_name))
}

fn number_name(leaf: usize) -> String {
    format!("number of the row in relation {leaf}")
}

/// A part of the recheck's plan, and the name of the column that numbers its rows.
type Numbered = (LogicalPlan, String);

fn number((plan, name): &Numbered) -> Result<Expr> {
    Ok(Expr::from(plan.schema().qualified_field_with_unqualified_name(name)?))
}

/// Whether an expression reads only columns that a recheck has. The results of window functions are not computed again.
fn is_available(expr: &Expr, plan: &LogicalPlan) -> bool {
    expr.column_refs().into_iter().all(|column| plan.schema().has_column(column))
}

fn filtered<'a>(plan: LogicalPlan, conditions: impl Iterator<Item = &'a Expr>) -> Result<LogicalPlan> {
    match conjunction(conditions.filter(|it| is_available(it, &plan)).cloned()) {
        Some(condition) => Ok(LogicalPlan::Filter(Filter::try_new(condition, Arc::new(plan))?)),
        None => Ok(plan),
    }
}

fn project(exprs: Vec<Expr>, input: LogicalPlan) -> Result<LogicalPlan> {
    Ok(LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(input))?))
}

impl Recheck {
    /// The recheck for an input. With it come the input with the further columns that a recheck needs, and the names of those that
    /// must not be pruned.
    pub(super) fn of(
        input: &LogicalPlan,
        scans: &Arc<[LockedScan]>,
    ) -> Result<(Recheck, LogicalPlan, Vec<Column>)> {
        let mut carrier = Carrier {
            scans,
            leaves: Vec::new(),
            is_needed: Vec::new(),
            read: HashSet::new(),
            is_renamed: false,
            has_outer_join: false,
            locks_by_key: locks_by_key(input, scans)?,
        };
        let input = carrier.carried(input)?;
        let Carrier { leaves, is_needed, has_outer_join, .. } = carrier;
        let all = leaves.iter().flat_map(|it| &it.columns).zip(is_needed.into_iter().flatten());
        let needed = all.filter(|(_, is_needed)| *is_needed).map(|(column, _)| column.clone()).collect();
        let (original, scans) = (Arc::new(input.clone()), scans.clone());
        Ok((
            Recheck { original, scans, leaves: leaves.into(), conditions: Vec::new(), has_outer_join },
            input,
            needed,
        ))
    }

    /// The plan, whose leaves read [`QueryContext::given`](crate::QueryContext::given). It returns the number of each row that still
    /// qualifies, and then those columns of `schema` that it computes, whose positions come with it.
    pub(super) fn plan(&self, schema: &DFSchema) -> Result<(LogicalPlan, Vec<usize>)> {
        let rows = self.numbered(&self.original, &mut 0)?;
        let columns = schema.columns().into_iter().map(Expr::Column).enumerate();
        let (positions, columns): (Vec<usize>, Vec<Expr>) =
            columns.filter(|(_, it)| is_available(it, &rows.0)).unzip();
        let outputs = std::iter::once(number(&rows)?).chain(columns).collect();
        Ok((project(outputs, filtered(rows.0, self.conditions.iter())?)?, positions))
    }

    fn numbered(&self, plan: &LogicalPlan, next_leaf: &mut usize) -> Result<Numbered> {
        if is_leaf(&self.scans, plan) {
            *next_leaf += 1;
            return self.leaf(plan, *next_leaf - 1);
        }
        let below = self.numbered(plan.inputs()[0], next_leaf)?;
        let rows = match plan {
            LogicalPlan::Join(join) => {
                return self.joined(join, below, self.numbered(&join.right, next_leaf)?);
            }
            LogicalPlan::Filter(filter) => {
                filtered(below.0, split_conjunction(&filter.predicate).into_iter())?
            }
            LogicalPlan::Projection(list) => {
                let exprs = list.expr.iter().filter(|it| is_available(it, &below.0)).cloned();
                project(exprs.chain([number(&below)?]).collect(), below.0)?
            }
            LogicalPlan::SubqueryAlias(alias) => {
                LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(Arc::new(below.0), alias.alias.clone())?)
            }
            _ => below.0,
        };
        Ok((rows, below.1))
    }

    fn leaf(&self, plan: &LogicalPlan, at: usize) -> Result<Numbered> {
        let given = provider_as_source(Arc::new(WorkTable::given(at, self.leaves[at].schema.clone())));
        let given = LogicalPlanBuilder::scan(format!("given_{at}"), given, None)?.build()?;
        let names = plan.schema().columns().into_iter().chain([Column::new_unqualified(number_name(at))]);
        let columns = given.schema().columns().into_iter().zip(names);
        let rows = project(
            columns.map(|(it, name)| Expr::Column(it).alias_qualified(name.relation, name.name)).collect(),
            given,
        )?;
        let rows = match plan {
            // The filters of a scan are those of its policies, which no other condition may overtake.
            LogicalPlan::TableScan(scan) if !scan.filters.is_empty() && self.leaves[at].locked.is_some() => {
                behind_barrier(filtered(rows, scan.filters.iter())?, scan.table_name.clone())?
            }
            _ => rows,
        };
        Ok((rows, number_name(at)))
    }

    fn joined(&self, join: &Join, left: Numbered, right: Numbered) -> Result<Numbered> {
        // A relation that is not locked is given a row of NULLs where it had none, which must not become a row of the result.
        let kind = match (
            join.join_type,
            [&join.left, &join.right].map(|side| has_locked_scan(&self.scans, side)),
        ) {
            (JoinType::Full, [true, false]) => JoinType::Left,
            (JoinType::Full, [false, true]) => JoinType::Right,
            (kind, _) => kind,
        };
        let numbers = [number(&left)?, number(&right)?];
        let condition = conjunction(
            std::iter::once(numbers[0].clone().eq(numbers[1].clone())).chain(join.filter.clone()),
        );
        let sides = (Arc::new(left.0), Arc::new(right.0));
        let rows = Join::try_new(
            sides.0,
            sides.1,
            join.on.clone(),
            condition,
            kind,
            join.join_constraint,
            join.null_equality,
            false,
        );
        let rows = LogicalPlan::Join(rows?);
        if kind != JoinType::Full {
            return Ok((rows, if kind == JoinType::Right { right.1 } else { left.1 }));
        }
        let ([first, second], name) = (numbers, format!("{} or {}", left.1, right.1));
        let either = when(first.clone().is_not_null(), first).otherwise(second)?.alias(&name);
        let columns = rows.schema().columns().into_iter().map(Expr::Column).chain([either]).collect();
        Ok((project(columns, rows)?, name))
    }
}
