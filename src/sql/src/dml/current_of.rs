//! WHERE CURRENT OF: the condition that selects the row on which a cursor stands.

use super::evaluate::{RowExpr, Run, evaluate_over};
use super::find::{Pieces, Places, RowFinder};
use arrow::array::{Array, AsArray, RecordBatch, RecordBatchOptions};
use arrow::datatypes::Schema;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::{Expr, Filter, LogicalPlan, lit};
use datafusion::sql::sqlparser::ast;
use quiver_analyzer::bind::{Binder, Clause, LateBinder};
use quiver_analyzer::context::{ParamValue, StatementContext};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_catalog::Table;
use quiver_cluster::RowRef;
use quiver_parser::folded;
use quiver_types::from_datafusion;
use std::sync::{Arc, OnceLock};

/// The placeholders for the shard and the id of the row.
const PLACE: [&str; 2] = ["$shard of the cursor", "$row of the cursor"];

/// A bound WHERE CURRENT OF.
#[derive(Debug)]
pub(super) struct CurrentOf {
    /// The name of the cursor. In a function, it is the value of a variable.
    name: RowExpr,
    /// The statement's query with the row's place in two further parameters, so that it can keep its plan.
    finder: OnceLock<RowFinder>,
}

impl CurrentOf {
    /// Binds the clause, and restricts the rows of a statement to those of its condition.
    pub(super) fn bind(
        binder: &Binder,
        cursor: &ast::Ident,
        table: &Table,
        rows: LogicalPlan,
    ) -> Result<(CurrentOf, LogicalPlan)> {
        if table.is_view() {
            return Err(Error::unsupported("WHERE CURRENT OF on a view"));
        }
        let variable = binder.variables.as_ref().and_then(|_| {
            binder.expression(&ast::Expr::Identifier(cursor.clone()), &DFSchema::empty(), Clause::Values).ok()
        });
        let is_at = |(column, id): (usize, &str)| {
            Expr::from(rows.schema().qualified_field(column)).eq(parameter(id.to_owned()))
        };
        let [shard, row] = Places::find(&rows, table)?.row;
        let condition = is_at((shard, PLACE[0])).and(is_at((row, PLACE[1])));
        let rows = LogicalPlan::Filter(Filter::try_new(condition, Arc::new(rows)).map_err(from_datafusion)?);
        let name = RowExpr::new(variable.unwrap_or_else(|| lit(folded(cursor))));
        Ok((CurrentOf { name, finder: OnceLock::new() }, rows))
    }

    /// Runs the statement's query for the row on which the cursor stands now. See [`RowFinder::rows`].
    pub(super) async fn rows(
        &self,
        ctx: &mut StatementContext<'_>,
        (table, finder): (&Table, &RowFinder),
        (params, types): (&[ParamValue], &[SqlType]),
        sets_keys: bool,
    ) -> Result<Pieces> {
        let place = self.place(ctx, table, (params, types)).await?.map(|it| ParamValue::Int64(Some(it)));
        let finder = match self.finder.get() {
            Some(known) => known,
            None => {
                let plan = with_place(&finder.plan, |at| parameter(format!("${}", types.len() + at + 1)))?;
                self.finder.get_or_init(|| finder.with_plan(plan))
            }
        };
        let params = [&params[..types.len()], &place].concat();
        finder.rows(ctx, (&params, &[types, &[SqlType::Int8, SqlType::Int8]].concat()), sets_keys).await
    }

    /// The shard and the id of the row. No row has the id 0.
    async fn place(
        &self,
        ctx: &StatementContext<'_>,
        table: &Table,
        (params, types): (&[ParamValue], &[SqlType]),
    ) -> Result<[i64; 2]> {
        let one = RecordBatch::try_new_with_options(
            Arc::new(Schema::empty()),
            Vec::new(),
            &RecordBatchOptions::new().with_row_count(Some(1)),
        )?;
        let run = Run { binder: &LateBinder::new(ctx), params, types };
        let name = evaluate_over(run, std::iter::once(&self.name), &Arc::new(DFSchema::empty()), &one)
            .await?
            .remove(0);
        let name = name.as_string_opt::<i32>().filter(|it| it.is_valid(0)).map_or("", |it| it.value(0));
        let row =
            current_row(ctx, name, table)?.and_then(|row| ctx.txn.read_view().locker().current_version(row));
        // Only a cursor without locks can lose its row, and the row's new version is not known here.
        if row.map(|row| ctx.txn.read_view().locker().is_visible(row)).transpose()? == Some(false) {
            let message = "could not serialize access due to concurrent update";
            return Err(Error::new(SqlState::SERIALIZATION_FAILURE, message)
                .with_hint("Add FOR UPDATE to the cursor's query."));
        }
        Ok(row.map_or([0, 0], |it| [it.shard.0, it.row.0]).map(u64::cast_signed))
    }
}

fn parameter(id: String) -> Expr {
    Expr::Placeholder(Placeholder::new_with_field(id, Some(Arc::new(SqlType::Int8.field("", true)))))
}

/// The plan of a statement with expressions for the two parts of the row's place.
pub(super) fn with_place(plan: &LogicalPlan, part: impl Fn(usize) -> Expr) -> Result<LogicalPlan> {
    let filled = |expr: Expr| match &expr {
        Expr::Placeholder(it) if let Some(at) = PLACE.iter().position(|id| *id == it.id) => {
            Ok(Transformed::yes(part(at)))
        }
        _ => Ok(Transformed::no(expr)),
    };
    plan.clone()
        .transform_up(|node| node.map_expressions(|expr| expr.transform_up(filled)))
        .data()
        .map_err(from_datafusion)
}

/// The row of a table on which a cursor stands. There is none on the nullable side of an outer join.
fn current_row(ctx: &StatementContext<'_>, name: &str, table: &Table) -> Result<Option<RowRef>> {
    let invalid =
        |what: String| Error::new(SqlState::INVALID_CURSOR_STATE, format!("cursor \"{name}\" {what}"));
    let place = ctx.calls.cursors.lock().place(name);
    let place = place.ok_or_else(|| {
        Error::new(SqlState::INVALID_CURSOR_NAME, format!("cursor \"{name}\" does not exist"))
    })?;
    let position = place.position.ok_or_else(|| invalid("is not positioned on a row".to_owned()))?;
    let database = ctx.txn.database();
    let is_of_table = |row: &RowRef| {
        table.shards.contains(&row.shard)
            || database.descendants(table.id).iter().any(|it| it.shards.contains(&row.shard))
    };
    let Some(locked) = place.locked else {
        let refused = || invalid(format!("is not a simply updatable scan of table \"{}\"", table.name));
        return place.scanned.filter(is_of_table).map(Some).ok_or_else(refused);
    };
    let rows = locked.get(position).unwrap_or_default();
    match rows.iter().filter(|(id, _)| *id == table.id).collect::<Vec<_>>()[..] {
        [(_, Some(row))] if !is_of_table(row) => {
            Err(invalid(format!("was opened before table \"{}\" was rewritten", table.name)))
        }
        [(_, row)] => Ok(*row),
        [] => Err(invalid(format!("does not have a FOR UPDATE/SHARE reference to table \"{}\"", table.name))),
        _ => Err(invalid(format!("has multiple FOR UPDATE/SHARE references to table \"{}\"", table.name))),
    }
}
