//! EXPLAIN of a statement whose WITH clause writes. Each statement that writes has a plan of its own, below that of the main statement.

use super::{ExplainOptions, Explained, explain_bound, rows_written};
use crate::outcome::Outcome;
use crate::statement::Bound;
use crate::statement::modifying_cte::{BoundWith, run_with};
use futures::TryStreamExt;
use quiver_analyzer::context::{ParamValue, StatementContext};
use quiver_base::{Result, SqlType};
use quiver_types::from_datafusion;
use std::future::ready;
use std::time::Instant;

pub(super) async fn explain(
    ctx: &mut StatementContext<'_>,
    options: &ExplainOptions,
    with: &BoundWith,
    params: &[ParamValue],
    types: &[SqlType],
) -> Result<Explained> {
    let planned = ExplainOptions { analyze: false, ..*options };
    let mut main = explain_bound(ctx, &planned, &with.main, params, types).await?;
    for part in &with.parts {
        let explained = explain_bound(ctx, &planned, &part.bound, params, types).await?;
        main.planning_ms += explained.planning_ms;
        main.parts.push((part.name.clone(), explained));
    }
    if options.analyze {
        analyze(ctx, with, params, types, &mut main).await?;
    }
    Ok(main)
}

/// Runs the statement, and shows the plans that its parts have used.
async fn analyze(
    ctx: &mut StatementContext<'_>,
    with: &BoundWith,
    params: &[ParamValue],
    types: &[SqlType],
    main: &mut Explained,
) -> Result<()> {
    let (start, mut runs) = (Instant::now(), Vec::new());
    main.begin_write(ctx);
    let mut observe = |ctx: &mut StatementContext<'_>, place: usize, outcome: &Outcome| {
        let plan = ctx.explained.as_mut().and_then(|plan| plan.get_mut().take());
        runs.push((place, rows_written(outcome), plan));
    };
    let outcome = Box::pin(run_with(ctx, with, params, types, &mut observe)).await;
    ctx.explained = None;
    let rows_read = match (outcome?, &*with.main) {
        (Outcome::Rows { rows, .. }, Bound::Query(_)) => {
            let count = rows.into_batches().try_fold(0, |count, batch| ready(Ok(count + batch.num_rows())));
            Some(count.await.map_err(from_datafusion)?)
        }
        _ => None,
    };
    Box::pin(crate::dml::settle(ctx)).await?;
    main.execution_ms = start.elapsed().as_secs_f64() * 1000.0;
    for (place, written, plan) in runs {
        match main.parts.get_mut(place) {
            Some((_, part)) => part.show_run(written, plan).await?,
            None => main.show_run(rows_read.unwrap_or(written), plan).await?,
        }
    }
    Ok(())
}
