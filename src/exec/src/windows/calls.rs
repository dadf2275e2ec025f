//! Describes a planned window function by what it computes, so that it can be evaluated for many partitions at once.

use super::layout::{PlainFrame, Reach};
use crate::plan_nodes::{Expression, Plan, windows_of};
use arrow::datatypes::{FieldRef, SchemaRef};
use datafusion::common::{ScalarValue, internal_err};
use datafusion::error::Result;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::Literal;
use datafusion::physical_expr::window::{
    PlainAggregateWindowExpr, SlidingAggregateWindowExpr, StandardWindowExpr, WindowExpr,
};
use datafusion::physical_plan::InputOrderMode;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowUDFExpr};
use quiver_functions::{AggregateCall, Frame, Framed, Movement, OfFrame, has_filter};
use std::sync::Arc;

/// One window function.
#[derive(Debug)]
pub(crate) struct Call {
    pub(super) kind: Kind,
    /// The arguments that are read for other rows than the current one.
    pub(super) values: Vec<Expression>,
    pub(super) filter: Option<Expression>,
    pub(super) frames: Frames,
    pub(super) result: FieldRef,
}

#[derive(Debug)]
pub(super) enum Kind {
    Rank(Rank),
    /// `lag` or `lead`.
    Shift {
        distance: Distance,
        default: Option<Expression>,
    },
    /// The value at a position of the frame. The last row has -1.
    Pick(i64),
    /// The same, at a position that each row has for itself.
    PickBy(Expression),
    Aggregate(AggregateCall),
    /// Any other function, whose own evaluator gets each whole partition.
    Other(WindowUDFExpr),
}

/// The distance from a row to the one whose value it gets. That to an earlier row is negative.
#[derive(Debug)]
pub(super) enum Distance {
    Constant(isize),
    /// The product of a value of the row and a sign.
    Computed(Expression, isize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rank {
    RowNumber,
    WithGaps,
    Dense,
    Percent,
    Cumulative,
}

#[derive(Debug)]
pub(super) enum Frames {
    Plain(PlainFrame),
    /// They are computed of some arguments once a partition is complete.
    Computed(Frame, Vec<Expression>),
}

/// The frame of a function that reads none.
const CURRENT_ROW: Frames = Frames::Plain(PlainFrame { counts_groups: false, start: Some(0), end: Some(0) });

/// The functions of a planned window. The result is `None` for any other operator, and if DataFusion's must run: that can read the rows of
/// several partitions mixed, and does not wait for the end of a partition if a function has IGNORE NULLS. Beside an aggregate, such a
/// function does wait, because only this operator bounds the aggregate's results.
pub(crate) fn calls_of(plan: &Plan) -> Result<Option<Vec<Arc<Call>>>> {
    let Some(functions @ [first, ..]) = windows_of(plan) else { return Ok(None) };
    let input = plan.children()[0].schema();
    let calls = functions.iter().map(|it| Call::of(it, &input).map(Arc::new)).collect::<Result<Vec<_>>>()?;
    let is_needed = |streaming: &BoundedWindowAggExec| {
        streaming.input_order_mode != InputOrderMode::Sorted
            || calls.iter().any(|call| call.is_opaque())
                && !calls.iter().any(|call| matches!(call.kind, Kind::Aggregate(_)))
    };
    let stays = plan.downcast_ref().is_some_and(is_needed)
        || functions.iter().any(|it| it.order_by() != first.order_by());
    Ok((!stays).then_some(calls))
}

impl Call {
    /// Describes a function over rows of a schema.
    pub(crate) fn of(function: &Arc<dyn WindowExpr>, input: &SchemaRef) -> Result<Call> {
        let (mut values, result) = (function.expressions(), function.field()?);
        let plain = Frames::Plain(PlainFrame::of(function.get_window_frame())?);
        if let Some(planned) = own_aggregate(function) {
            let filter = values.pop_if(|_| has_filter(planned.fun()));
            let mut call = AggregateCall::new(planned.fun(), &values, input, result.clone())?;
            (call.is_distinct, call.ignores_nulls) = (planned.is_distinct(), planned.ignore_nulls());
            return Ok(Call { kind: Kind::Aggregate(call), values, filter, frames: plain, result });
        }
        let Some(own) = own_function(function) else {
            return internal_err!("unexpected window function {}", function.name());
        };
        let Some(framed) = Framed::of(own.fun()) else {
            let kind = simple_kind(own).unwrap_or_else(|| Kind::Other(own.clone()));
            let (count, frames) = match kind {
                Kind::Rank(_) => (0, CURRENT_ROW),
                Kind::Shift { .. } => (1, CURRENT_ROW),
                Kind::Other(_) => (values.len(), plain),
                _ => (1, plain),
            };
            values.truncate(count);
            return Ok(Call { kind, values, filter: None, frames, result });
        };
        let of_frame = values.split_off(framed.args + usize::from(framed.has_filter));
        let filter = values.pop_if(|_| framed.has_filter);
        let kind = match &framed.inner {
            OfFrame::Aggregate(it) => {
                Kind::Aggregate(AggregateCall::new(it, &values, input, result.clone())?)
            }
            OfFrame::First => Kind::Pick(1),
            OfFrame::Last => Kind::Pick(-1),
            OfFrame::Nth => Kind::PickBy(values.remove(1)),
        };
        Ok(Call { kind, values, filter, frames: Frames::Computed(framed.frame.clone(), of_frame), result })
    }

    /// Whether the function is one of those that get each whole partition only because nothing more is known of them.
    pub(super) fn is_opaque(&self) -> bool {
        matches!(self.kind, Kind::Other(_))
    }

    pub(super) fn reach(&self) -> Reach {
        match (&self.kind, &self.frames) {
            (Kind::Other(_) | Kind::Rank(Rank::Percent | Rank::Cumulative), _)
            | (_, Frames::Computed(..)) => Reach::Partition,
            (Kind::Shift { distance: Distance::Constant(rows), .. }, _) => {
                Reach::Rows((*rows).max(0).unsigned_abs())
            }
            (Kind::Shift { .. }, _) => Reach::Partition,
            (Kind::Pick(1), Frames::Plain(PlainFrame { start: None, end: None | Some(0..), .. })) => {
                Reach::Rows(0)
            }
            (_, Frames::Plain(frame)) => frame.reach(),
        }
    }

    pub(super) fn needs_peers(&self) -> bool {
        match (&self.kind, &self.frames) {
            (Kind::Rank(rank), _) => *rank != Rank::RowNumber,
            (_, Frames::Plain(frame)) => frame.counts_groups,
            (_, Frames::Computed(frame, _)) => frame.exclusion.is_some(),
        }
    }

    pub(super) fn movement(&self) -> Movement {
        match &self.frames {
            Frames::Plain(PlainFrame { start: None, .. }) => Movement::Growing,
            Frames::Plain(_) => Movement::Sliding,
            Frames::Computed(frame, _) => frame.movement(),
        }
    }
}

/// The name of the aggregate or other function that is called.
pub(crate) fn function_name(function: &Arc<dyn WindowExpr>) -> &str {
    let aggregate = own_aggregate(function).map(|it| it.fun().name());
    aggregate.or_else(|| own_function(function).map(|it| it.fun().name())).unwrap_or_default()
}

/// The call of an aggregate over one of DataFusion's frames.
pub(crate) fn own_aggregate(function: &Arc<dyn WindowExpr>) -> Option<&AggregateFunctionExpr> {
    let any = function.as_any();
    let growing = any.downcast_ref().map(PlainAggregateWindowExpr::get_aggregate_expr);
    growing.or_else(|| any.downcast_ref().map(SlidingAggregateWindowExpr::get_aggregate_expr))
}

/// The call of a function that is no aggregate, or that has one of Quiver's own frames.
pub(crate) fn own_function(function: &Arc<dyn WindowExpr>) -> Option<&WindowUDFExpr> {
    function.as_any().downcast_ref::<StandardWindowExpr>()?.get_standard_func_expr().as_any().downcast_ref()
}

/// Whether the optimizer has turned a function round to save a sort. The result is `None` for one with IGNORE NULLS. DataFusion shows both
/// only in its debug output, and should that change, the result is always `None`.
pub(crate) fn is_reversed(function: &WindowUDFExpr) -> Option<bool> {
    let text = format!("{function:?}");
    text.strip_suffix(", ignore_nulls: false }")?.rsplit_once("is_reversed: ")?.1.parse().ok()
}

fn simple_kind(function: &WindowUDFExpr) -> Option<Kind> {
    let sign = || is_reversed(function).map(|is_reversed| if is_reversed { -1 } else { 1 });
    let count = function.args().get(1);
    let constant = || match count?.downcast_ref::<Literal>()?.value() {
        ScalarValue::Int32(count) => count.map(i64::from),
        _ => None,
    };
    Some(match function.fun().name() {
        "row_number" => Kind::Rank(Rank::RowNumber),
        "rank" => Kind::Rank(Rank::WithGaps),
        "dense_rank" => Kind::Rank(Rank::Dense),
        "percent_rank" => Kind::Rank(Rank::Percent),
        "cume_dist" => Kind::Rank(Rank::Cumulative),
        name @ ("lag" | "lead") => {
            let sign = (if name == "lag" { -sign()? } else { sign()? }) as isize;
            let distance = match (count, constant()) {
                (Some(count), None) => Distance::Computed(count.clone(), sign),
                (_, constant) => Distance::Constant(sign * constant.unwrap_or(1) as isize),
            };
            Kind::Shift { distance, default: function.args().get(2).cloned() }
        }
        // These two exchange their names when they are turned round.
        "first_value" => sign().map(|_| Kind::Pick(1))?,
        "last_value" => sign().map(|_| Kind::Pick(-1))?,
        "nth_value" => match constant().filter(|nth| *nth != 0) {
            Some(nth) => Kind::Pick(nth * sign()?),
            None => sign().and(count.cloned()).map(Kind::PickBy)?,
        },
        _ => return None,
    })
}
