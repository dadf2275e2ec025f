//! Reads `generate_series` between integer constants as a table, so that the planner knows the number and the order of its rows.

use super::from::scan;
use crate::bind::analyzer::Analyzer;
use crate::bind::build::{collect, column, project, replace};
use datafusion::catalog::TableFunctionArgs;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, LogicalPlan, lit};
use quiver_base::{Result, SqlType};
use quiver_types::from_datafusion;

impl Analyzer<'_> {
    /// The rows of a select list without FROM whose only set is such a series. The targets then read its column.
    pub(super) fn series_of_targets(&mut self, targets: &mut [Expr]) -> Result<Option<LogicalPlan>> {
        let mut sets = Vec::new();
        targets.iter().for_each(|it| collect(it, |part| matches!(part, Expr::Unnest(_)), &mut sets));
        let [set @ Expr::Unnest(unnest)] = sets.as_slice() else { return Ok(None) };
        let rows = match unnest.expr.as_ref() {
            Expr::ScalarFunction(list) if list.name() == "generate_series_list" => {
                self.scanned_series(&list.args)?
            }
            _ => None,
        };
        let Some(rows) = rows else { return Ok(None) };
        let item = column(&rows, 0).alias("set item");
        let rows = project(rows, vec![item])?;
        for target in targets {
            replace(target, |part| (part == set).then(|| column(&rows, 0)))?;
        }
        Ok(Some(rows))
    }

    /// The rows of a series with these arguments. `None` if it has to be unnested from a list.
    pub(super) fn scanned_series(&mut self, args: &[Expr]) -> Result<Option<LogicalPlan>> {
        let bound = |arg: &Expr| match arg {
            Expr::Literal(ScalarValue::Int32(Some(value)), None) => Some(lit(i64::from(*value))),
            Expr::Literal(ScalarValue::Int64(Some(_)), None) => Some(arg.clone()),
            _ => None,
        };
        let state = self.binder.engine.functions().as_ref();
        let series = state.table_functions().get("generate_series").filter(|_| args.len() > 1);
        // With a parameter, the series would be planned without its length.
        let is_parameter = |arg: &Expr| {
            matches!(arg, Expr::Placeholder(_))
                && matches!(self.typing().of(arg), Ok(SqlType::Int4 | SqlType::Int8))
        };
        if series.is_some()
            && args.iter().any(is_parameter)
            && args.iter().all(|arg| is_parameter(arg) || bound(arg).is_some())
        {
            self.binder.params.note_difference();
        }
        let (Some(series), Some(bounds)) = (series, args.iter().map(bound).collect::<Option<Vec<_>>>())
        else {
            return Ok(None);
        };
        // A step of zero is left to our own function, which has PostgreSQL's error for it.
        if bounds.get(2) == Some(&lit(0_i64)) {
            return Ok(None);
        }
        let rows = series
            .create_table_provider_with_args(TableFunctionArgs::new(&bounds, state))
            .map_err(from_datafusion)?;
        let plan = scan(self.qualifier("series"), rows)?;
        if self.typing().all_of(args)?.contains(&SqlType::Int8) {
            return Ok(Some(plan));
        }
        let value = self.binder.typing(plan.schema().as_ref()).cast(column(&plan, 0), &SqlType::Int4)?;
        project(plan, vec![value.alias("generate_series")]).map(Some)
    }
}
