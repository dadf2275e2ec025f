//! Evaluates AS OF SYSTEM TIME, and runs a query in a transaction of its own that sees that time. The query is analysed at each
//! execution, because the catalog that it needs depends on the time.

use super::{Analyzed, Bound, bind, changed_result, same_columns};
use crate::dml;
use crate::outcome::Outcome;
use crate::privileges::{access, see_catalog};
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::kernels::numeric::add;
use arrow::datatypes::TimestampMicrosecondType;
use futures::TryStreamExt;
use quiver_analyzer::bind::cast_style;
use quiver_analyzer::context::{ParamValue, StatementContext};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_cluster::Txn;
use quiver_parser::{HistoricalQuery, Parsed, SystemTime};
use quiver_types::{CastContext, Clock, cast_array, from_datafusion};
use std::sync::Arc;

/// A transaction that reads the time which a clause names. `params` and `types` are those of the whole statement.
pub(crate) async fn past_transaction(
    ctx: &mut StatementContext<'_>,
    time: &SystemTime,
    params: &[ParamValue],
    types: &[SqlType],
) -> Result<Box<Txn>> {
    let (bound, needed, reads) =
        bind(ctx, &time.query, &types.iter().cloned().map(Some).collect::<Vec<_>>())?;
    let Bound::Query(query) = bound else { return Err(invalid_time()) };
    if needed.len() > params.len() {
        return Err(Error::new(
            SqlState::UNDEFINED_PARAMETER,
            format!("there is no parameter ${}", needed.len()),
        ));
    }
    reads.requirements.check(&access(ctx))?;
    let calls = ctx.open_calls(!ctx.has_open_calls());
    let rows = dml::all_rows(ctx, &query, params, types).await;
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

/// Finds the types of the parameters and columns. If the time is a parameter, only the current catalog can tell them.
pub(super) async fn analyze(
    ctx: &mut StatementContext<'_>,
    parsed: Arc<Parsed>,
    HistoricalQuery { time, query }: &HistoricalQuery,
    declared: &[Option<SqlType>],
) -> Result<Analyzed> {
    let mut declared = declared.to_vec();
    let mut txn = match time.parameters.iter().max() {
        None => past_transaction(ctx, time, &[], &[]).await?,
        Some(last) => {
            declared.resize(declared.len().max(usize::from(*last)), None);
            let is_in_time = |at: usize| time.parameters.iter().any(|number| usize::from(*number) == at + 1);
            // The parameters of the query get their types below.
            let own = declared
                .iter()
                .enumerate()
                .map(|(at, ty)| if is_in_time(at) { ty.clone() } else { Some(SqlType::Text) });
            let (_, types, _) = bind(ctx, &time.query, &own.collect::<Vec<_>>())?;
            for (at, ty) in types.into_iter().enumerate().filter(|(at, _)| is_in_time(*at)) {
                declared[at] = Some(ty);
            }
            Box::new(ctx.txn.reader())
        }
    };
    let analyzed = Box::pin(super::analyze(&mut context_in(ctx, &mut txn), query.clone(), &declared)).await;
    see_catalog(ctx);
    Ok(Analyzed { parsed, plan: Arc::default(), ..analyzed? })
}

pub(super) async fn execute(
    ctx: &mut StatementContext<'_>,
    described: &Analyzed,
    HistoricalQuery { time, query }: &HistoricalQuery,
    params: &[ParamValue],
) -> Result<Outcome> {
    let mut txn = past_transaction(ctx, time, params, &described.params).await?;
    let outcome = async {
        let ctx = &mut context_in(ctx, &mut txn);
        let declared: Vec<_> = described.params.iter().cloned().map(Some).collect();
        let analyzed = Box::pin(super::analyze(ctx, query.clone(), &declared)).await?;
        if described.is_told && !same_columns(analyzed.columns.as_deref(), described.columns.as_deref()) {
            return Err(changed_result());
        }
        Box::pin(super::execute(ctx, &analyzed, params)).await
    }
    .await;
    see_catalog(ctx);
    outcome
}
