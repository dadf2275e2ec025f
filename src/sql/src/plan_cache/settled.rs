//! Which plans mean the same in every statement. A statement is analysed anew when its session reads and writes values in another way, so that what
//! depends on that alone may be kept; what the clock says is a value that each run is given, as a parameter's is.

use crate::bind::BoundQuery;
use datafusion::common::ScalarValue;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::datasource::source_as_provider;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    Expr, LogicalPlan, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, Volatility,
};
use quiver_base::Result;
use quiver_exec::{CollectionTable, WorkTable};
use quiver_functions::PgCast;
use quiver_types::from_datafusion;
use std::sync::Arc;

/// Functions that see of a session only its time zone and how it writes values.
const BY_STYLE: [&str; 24] = [
    "array_to_json",
    "array_to_string",
    "concat",
    "concat_ws",
    "date_part",
    "date_trunc",
    "format",
    "generate_series_list",
    "json_build_array",
    "json_build_object",
    "json_object",
    "jsonb_build_array",
    "jsonb_build_object",
    "jsonb_object",
    "row_to_json",
    "timestamptz_mi_interval",
    "timestamptz_pl_interval",
    "timezone",
    "to_char",
    "to_date",
    "to_json",
    "to_jsonb",
    "to_number",
    "to_timestamp",
];

/// Functions without arguments that say when the transaction or the statement began.
const CLOCKS: [&str; 6] = [
    "current_date",
    "current_timestamp",
    "localtimestamp",
    "now",
    "statement_timestamp",
    "transaction_timestamp",
];

impl BoundQuery {
    /// Whether it means the same in every statement: see [`is_settled`].
    pub(crate) fn is_settled(&self) -> bool {
        is_settled(&self.plan)
    }
}

/// Whether a plan means the same in every statement: it reads tables only, and calls what depends on its arguments, on the clock, and on how the session
/// reads and writes values.
pub(crate) fn is_settled(plan: &LogicalPlan) -> bool {
    let mut settled = true;
    let visited = plan.apply_with_subqueries(|node| {
        if let LogicalPlan::TableScan(scan) = node {
            let provider = source_as_provider(&scan.source)?;
            settled &= provider.is::<CollectionTable>() || provider.is::<WorkTable>();
        }
        node.apply_expressions(|expr| {
            settled &= !expr.exists(|expr| Ok(!is_steady(expr)))?;
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(if settled { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Stop })
    });
    settled && visited.is_ok()
}

fn is_steady(expr: &Expr) -> bool {
    match expr {
        Expr::ScalarFunction(call) => {
            let is_by_style = || match call.func.inner().downcast_ref::<PgCast>() {
                Some(cast) => cast.is_by_style(),
                None => BY_STYLE.contains(&call.func.name()) || call.func.name().starts_with("extract_"),
            };
            call.func.signature().volatility == Volatility::Immutable
                || is_by_style()
                || clock(expr).is_some()
        }
        Expr::Placeholder(placeholder) => placeholder.field.is_some(),
        _ => true,
    }
}

fn clock(expr: &Expr) -> Option<&Arc<ScalarUDF>> {
    match expr {
        Expr::ScalarFunction(call) if call.args.is_empty() && CLOCKS.contains(&call.func.name()) => {
            Some(&call.func)
        }
        _ => None,
    }
}

/// What stands for a clock in a plan.
pub(super) fn placeholder(clock: &ScalarUDF) -> String {
    format!("$clock {}", clock.name())
}

/// The plan with placeholders for what clocks say, and these.
pub(super) fn without_clocks(plan: LogicalPlan) -> Result<(LogicalPlan, Vec<Arc<ScalarUDF>>)> {
    let mut clocks: Vec<Arc<ScalarUDF>> = Vec::new();
    let changed = plan.transform_up_with_subqueries(|node| {
        let names = NamePreserver::new(&node);
        node.map_expressions(|expr| {
            let name = names.save(&expr);
            let changed = expr.transform_up(|expr| {
                let Some(clock) = clock(&expr) else { return Ok(Transformed::no(expr)) };
                let id = placeholder(clock);
                let field = clock
                    .return_field_from_args(ReturnFieldArgs { arg_fields: &[], scalar_arguments: &[] })?;
                if !clocks.contains(clock) {
                    clocks.push(clock.clone());
                }
                Ok(Transformed::yes(Expr::Placeholder(Placeholder::new_with_field(id, Some(field)))))
            })?;
            Ok(changed.update_data(|expr| name.restore(expr)))
        })
    });
    Ok((changed.map_err(from_datafusion)?.data, clocks))
}

/// What a clock says in the statement that runs.
pub(super) fn time_of(clock: &ScalarUDF) -> Result<ScalarValue> {
    let said = || -> DfResult<ScalarValue> {
        let return_field =
            clock.return_field_from_args(ReturnFieldArgs { arg_fields: &[], scalar_arguments: &[] })?;
        let config_options = Arc::new(ConfigOptions::default());
        let args = ScalarFunctionArgs {
            args: Vec::new(),
            arg_fields: Vec::new(),
            number_rows: 1,
            return_field,
            config_options,
        };
        ScalarValue::try_from_array(&clock.invoke_with_args(args)?.into_array(1)?, 0)
    };
    said().map_err(from_datafusion)
}
