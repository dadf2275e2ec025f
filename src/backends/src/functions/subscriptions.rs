//! `quiver.wait_for_lsn()`, with which an application reads what it has written to a publisher.

use super::FunctionContext;
use super::sequence::wait;
use super::session::Cancel;
use crate::{SubscriptionStatus, parse_lsn};
use arrow::array::{Array, ArrayRef, BooleanArray};
use datafusion::logical_expr::Volatility;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::{Args, Function};
use std::sync::Arc;
use std::time::{Duration, Instant};

const POLL: Duration = Duration::from_millis(2);
const DEFAULT_SECONDS: f64 = 30.0;

pub(super) fn functions(context: &Arc<FunctionContext>) -> Vec<Function> {
    let context = context.clone();
    vec![Function::typed("quiver.wait_for_lsn", Volatility::Volatile, result_type, move |args| {
        each(&context, args)
    })]
}

fn result_type(types: &[SqlType]) -> Result<SqlType> {
    if (2..=3).contains(&types.len()) {
        return Ok(SqlType::Bool);
    }
    let message = "function quiver.wait_for_lsn takes a subscription, a position and a timeout in seconds";
    Err(Error::new(SqlState::UNDEFINED_FUNCTION, message))
}

fn each(context: &FunctionContext, args: &Args<'_>) -> Result<ArrayRef> {
    let (names, positions) = (args.text(0)?, args.text(1)?);
    let timeouts = (args.count() > 2).then(|| args.float8(2)).transpose()?;
    let one = |row| {
        if names.is_null(row) || positions.is_null(row) || timeouts.as_ref().is_some_and(|it| it.is_null(row))
        {
            return Ok(None);
        }
        let seconds = timeouts.as_ref().map_or(DEFAULT_SECONDS, |it| it.value(row));
        wait(reaches(context, names.value(row), parse_lsn(positions.value(row))?, seconds)).map(Some)
    };
    Ok(Arc::new((0..args.rows()).map(one).collect::<Result<BooleanArray>>()?))
}

/// Returns false if the subscription has not copied its tables and applied the position in time.
async fn reaches(context: &FunctionContext, name: &str, lsn: u64, seconds: f64) -> Result<bool> {
    context.cluster().leadership().require_leader()?;
    let (database, backends, begun) = (&context.database, context.session.server()?, Instant::now());
    let Some((object, subscription)) = database.subscriptions().find(|(it, _)| it.name == name) else {
        return Err(Error::new(
            SqlState::UNDEFINED_OBJECT,
            format!("subscription \"{name}\" does not exist"),
        ));
    };
    let (key, cancel) = ((database.id, object.oid), Cancel::of(&context.session));
    let has_reached = |status: &SubscriptionStatus| {
        status.applied >= lsn
            && subscription.tables.iter().all(|it| !it.copies || status.copied.contains(&it.id))
    };
    loop {
        if backends.workers.subscriptions.lock().get(&key).is_some_and(has_reached) {
            return Ok(true);
        }
        if begun.elapsed().as_secs_f64() >= seconds {
            return Ok(false);
        }
        if let Ok(error) = tokio::time::timeout(POLL, cancel.happens()).await {
            return Err(error);
        }
    }
}
