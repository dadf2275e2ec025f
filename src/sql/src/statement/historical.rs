//! Runs a query with AS OF SYSTEM TIME in a transaction of its own that sees that time. The query is analysed at each
//! execution, because the catalog that it needs depends on the time.

use super::{Analyzed, bind, changed_result, is_same_to_client, same_columns};
use crate::outcome::Outcome;
use crate::privileges::see_catalog;
use crate::system_time::{context_in, past_transaction};
use quiver_analyzer::context::{ParamValue, StatementContext};
use quiver_base::{Result, SqlType};
use quiver_parser::{HistoricalQuery, Parsed};
use std::sync::Arc;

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
        if described.is_told
            && !same_columns(analyzed.columns.as_deref(), described.columns.as_deref(), is_same_to_client)
        {
            return Err(changed_result());
        }
        Box::pin(super::execute(ctx, &analyzed, params)).await
    }
    .await;
    see_catalog(ctx);
    outcome
}
