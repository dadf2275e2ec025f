//! Functions that manage nodes: `quiver.remove_node`, `quiver.transfer_leadership` and `quiver.drain_node`. Superusers only.

use super::FunctionContext;
use super::sequence::wait;
use arrow::array::{Array, StringArray};
use datafusion::logical_expr::Volatility;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::{Args, Function};
use std::sync::Arc;

pub(super) fn functions(context: &Arc<FunctionContext>) -> Vec<Function> {
    let (removing, handing, draining) = (context.clone(), context.clone(), context.clone());
    vec![
        Function::typed("quiver.remove_node", Volatility::Volatile, of_node("remove_node", 1), move |args| {
            each(&removing, args, |number, _| wait(removing.cluster().membership().remove_node(number)))
        }),
        Function::typed(
            "quiver.transfer_leadership",
            Volatility::Volatile,
            of_node("transfer_leadership", 1),
            move |args| {
                each(&handing, args, |number, _| {
                    wait(handing.cluster().membership().transfer_leadership(number))
                })
            },
        ),
        Function::typed("quiver.drain_node", Volatility::Volatile, of_node("drain_node", 2), move |args| {
            each(&draining, args, |number, is_on| {
                wait(draining.cluster().membership().drain_node(number, is_on))
            })
        }),
    ]
}

/// Resolves the result type of a function with 1 to `most` arguments, the first being a node's number. Any other count of
/// arguments fails with 42883.
fn of_node(name: &'static str, most: usize) -> impl Fn(&[SqlType]) -> Result<SqlType> {
    move |types| {
        if (1..=most).contains(&types.len()) {
            return Ok(SqlType::Void);
        }
        let types: Vec<String> = types.iter().map(ToString::to_string).collect();
        let message = format!("function quiver.{name}({}) does not exist", types.join(", "));
        Err(Error::new(SqlState::UNDEFINED_FUNCTION, message))
    }
}

/// Calls a closure for the node number in each row. The second SQL argument defaults to true.
fn each(
    context: &FunctionContext,
    args: &Args<'_>,
    call: impl Fn(u64, bool) -> Result<()>,
) -> Result<arrow::array::ArrayRef> {
    if !context.access().is_superuser() {
        let message = "permission denied: only superusers can manage the nodes of the cluster";
        return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
    }
    let numbers = args.int8(0)?;
    let switches = if args.count() > 1 { Some(args.bool(1)?) } else { None };
    let mut done = Vec::with_capacity(args.rows());
    for row in 0..args.rows() {
        let switch = switches.as_ref().map(|on| on.is_valid(row).then(|| on.value(row)));
        let number = numbers.is_valid(row).then(|| numbers.value(row));
        let (Some(number), Some(is_on)) = (number, switch.unwrap_or(Some(true))) else {
            done.push(None);
            continue;
        };
        let number = u64::try_from(number)
            .map_err(|_| Error::new(SqlState::UNDEFINED_OBJECT, format!("there is no node {number}")))?;
        call(number, is_on)?;
        done.push(Some(""));
    }
    Ok(Arc::new(StringArray::from(done)))
}
