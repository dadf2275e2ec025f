//! Determines how far a window function reads beyond the row for which it is computed.

use datafusion::common::ScalarValue;
use datafusion::functions_window::nth_value::NthValue;
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::{Expr, WindowFrameBound, WindowFrameUnits, WindowFunctionDefinition};

pub(super) fn is_rank(function: &WindowFunction) -> bool {
    matches!(function.fun.name(), "rank" | "dense_rank" | "row_number")
}

/// The number of later rows on which a function's value may depend, or `None` if no constant bounds it.
pub(super) fn rows_ahead(function: &WindowFunction) -> Option<usize> {
    let (params, name) = (&function.params, function.fun.name());
    let frame = &params.window_frame;
    let offset = || match params.args.get(1) {
        None => Some(1),
        Some(Expr::Literal(offset, _)) => count(offset),
        Some(_) => None,
    };
    // Quiver's own functions of the same names have frames that the plan does not show.
    let reads_frame = match &function.fun {
        WindowFunctionDefinition::AggregateUDF(_) => true,
        WindowFunctionDefinition::WindowUDF(function) => function.inner().is::<NthValue>(),
    };
    match (name, &frame.end_bound) {
        _ if is_rank(function) => Some(0),
        _ if params.null_treatment.is_some() => None,
        ("lag", _) => offset().map(|_| 0),
        ("lead", _) => offset(),
        ("first_value", _) if reads_frame && frame.start_bound.is_unbounded() && params.args.len() == 1 => {
            Some(0)
        }
        // Any other frame includes the row's peers, of which there may be any number.
        _ if !reads_frame || frame.units != WindowFrameUnits::Rows => None,
        (_, WindowFrameBound::Following(rows)) => count(rows),
        _ => Some(0),
    }
}

fn count(value: &ScalarValue) -> Option<usize> {
    match value {
        ScalarValue::Int32(count) => (*count)?.try_into().ok(),
        ScalarValue::Int64(count) => (*count)?.try_into().ok(),
        ScalarValue::UInt64(count) => (*count)?.try_into().ok(),
        _ => None,
    }
}
