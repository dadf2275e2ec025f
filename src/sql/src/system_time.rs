//! Evaluates AS OF SYSTEM TIME, and begins a transaction that sees that time.

use crate::dml;
use crate::dml::Held;
use crate::privileges::{access, see_catalog};
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::kernels::numeric::add;
use arrow::datatypes::TimestampMicrosecondType;
use datafusion::sql::sqlparser::ast;
use futures::TryStreamExt;
use quiver_analyzer::bind::{Binder, cast_style};
use quiver_analyzer::context::{ParamValue, StatementContext};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_cluster::Txn;
use quiver_parser::SystemTime;
use quiver_types::{CastContext, Clock, cast_array, from_datafusion};

/// A transaction that reads the time which a clause names. `params` and `types` are those of the whole statement.
pub(crate) async fn past_transaction(
    ctx: &mut StatementContext<'_>,
    time: &SystemTime,
    params: &[ParamValue],
    types: &[SqlType],
) -> Result<Box<Txn>> {
    let ast::Statement::Query(query) = &*time.query else { return Err(invalid_time()) };
    let (query, needed, reads) = {
        let binder = Binder::new(ctx, &types.iter().cloned().map(Some).collect::<Vec<_>>());
        (
            binder.functions.assuming_fixed_settings(|| binder.bind(query))?,
            binder.param_types()?,
            binder.reads.clone(),
        )
    };
    if needed.len() > params.len() {
        return Err(Error::new(
            SqlState::UNDEFINED_PARAMETER,
            format!("there is no parameter ${}", needed.len()),
        ));
    }
    reads.requirements.check(&access(ctx))?;
    let calls = ctx.open_calls(!ctx.has_open_calls());
    let rows = dml::all_rows(ctx, &query.clone().into(), params, types).await;
    calls.close(ctx);
    let mut batches: Vec<_> =
        rows?.into_stream(&query.schema).try_collect().await.map_err(from_datafusion)?;
    batches.retain(|batch| batch.num_rows() > 0);
    let ([batch], [field]) = (&batches[..], &query.schema.fields()[..]) else { return Err(invalid_time()) };
    let time_us = microseconds(ctx, batch.column(0), &SqlType::of_field(field).ok_or_else(invalid_time)?)?;
    Ok(Box::new(ctx.txn.as_of(time_us).await?))
}

/// The time that a value stands for. An interval counts from the start of the statement, and a text is an interval unless it is a timestamp.
fn microseconds(ctx: &StatementContext<'_>, value: &ArrayRef, ty: &SqlType) -> Result<i64> {
    if value.len() != 1 || value.logical_null_count() > 0 {
        return Err(invalid_time());
    }
    let style = cast_style(ctx);
    let cast = |to: SqlType| cast_array(value, ty, &to, CastContext::Explicit, &style);
    let from_now = |interval: ArrayRef| {
        let now = arrow::array::TimestampMicrosecondArray::from(vec![ctx.session.statement_start_us()]);
        add(&now, &interval)
            .map_err(|_| Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "timestamp out of range"))
    };
    let time = match ty {
        SqlType::Timestamptz(_) | SqlType::Timestamp(_) | SqlType::Date => cast(SqlType::Timestamptz(None))?,
        SqlType::Interval(_) => from_now(value.clone())?,
        SqlType::Text | SqlType::Varchar(_) | SqlType::Unknown => match cast(SqlType::Timestamptz(None)) {
            Ok(time) => time,
            Err(error) => from_now(cast(SqlType::Interval(None)).map_err(|_| error)?)?,
        },
        _ => return Err(invalid_time()),
    };
    time.as_primitive_opt::<TimestampMicrosecondType>().map(|time| time.value(0)).ok_or_else(invalid_time)
}

fn invalid_time() -> Error {
    Error::new(
        SqlState::INVALID_PARAMETER_VALUE,
        "AS OF SYSTEM TIME must be a timestamp or a negative interval",
    )
}

/// The context of a statement with another transaction. Afterwards, [`see_catalog`] has to restore the search path.
pub(crate) fn context_in<'n>(ctx: &'n mut StatementContext<'_>, txn: &'n mut Txn) -> StatementContext<'n> {
    let (settings, calls) = (ctx.settings, ctx.calls);
    let inner = StatementContext { txn, ..ctx.nested(settings, calls) };
    see_catalog(&inner);
    inner
}
