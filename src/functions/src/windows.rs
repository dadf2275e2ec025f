//! Window functions, and aggregates over the frames of windows. The executor's operator for windows finds the frames.
//!
//! | file | job |
//! |---|---|
//! | `aggregation.rs` | computes an aggregate for a sequence of frames |
//! | `booleans.rs` | lets rows leave the frames of `bool_and` and `bool_or` |
//! | `framed.rs` | has the frames that DataFusion cannot express |
//! | `held_values.rs` | keeps the arguments that frames may still need |
//! | `row_arguments.rs` | has the functions whose counts are not constants |
//! | `sliding.rs` | adapts an aggregate to windows |

pub(crate) mod aggregation;
mod booleans;
pub(crate) mod framed;
pub(crate) mod held_values;
pub(crate) mod row_arguments;
pub(crate) mod sliding;

use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::{Expr, WindowFunctionDefinition};

/// The condition of a call's FILTER, and the arguments that are needed only where it holds. The condition is itself an argument, because
/// DataFusion does not reveal the filter of a planned window.
pub fn window_filter(call: &mut WindowFunction) -> Option<(&mut Expr, &mut [Expr])> {
    let at = match &call.fun {
        WindowFunctionDefinition::AggregateUDF(function) => {
            sliding::has_filter(function).then(|| call.params.args.len() - 1)?
        }
        WindowFunctionDefinition::WindowUDF(function) => {
            framed::Framed::of(function).filter(|it| it.has_filter)?.args
        }
    };
    let (args, rest) = call.params.args.split_at_mut(at);
    Some((&mut rest[0], args))
}
