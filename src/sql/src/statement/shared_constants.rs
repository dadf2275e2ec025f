//! Analyses a statement with parameters in place of the constants that vary, and finds the constants that have to stay.

use super::{Analyzed, Plan, bind_by, columns, same_columns};
use crate::plan_cache::{Lifted, Shape, TEXT_BYTES_MAX, Written};
use arrow::datatypes::SchemaRef;
use quiver_analyzer::bind::Binder;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Result, SqlType, check_interrupts};
use quiver_parser::{Parsed, Statement};
use std::sync::Arc;

/// How many sets of constants are tried for one shape. Those that have not been accepted by then stay.
const TRIALS_MAX: usize = 32;

/// Returns `None` if the statement has to run as it is written, which also reports any mistake in it.
pub(crate) fn analyze_shared<'a>(
    ctx: &mut StatementContext<'_>,
    written: &Written<'a>,
    shape: &mut Shape,
) -> Result<Option<(Lifted<'a>, Analyzed)>> {
    let varying = shape.varying(written);
    let lifted = shape.lift(written, &varying);
    if lifted.rewritten.text.len() > TEXT_BYTES_MAX {
        shape.is_shared = Some(false);
        return Ok(None);
    }
    // An inserted value names no column and decides no result type. Each number of rows is a shape, so a second analysis would be frequent.
    let is_settled =
        shape.is_shared == Some(true) || varying.is_empty() || shape.varies_only_in_rows(written);
    let mut shared = is_settled.then(|| with_parameters(ctx, written, lifted, None)).flatten();
    if shared.is_none() {
        let Some(outputs) = written_outputs(ctx, written) else { return check_interrupts().map(|()| None) };
        shared = most_parameters(ctx, written, shape, &outputs)?;
    }
    let shared = shared.filter(|(lifted, analyzed)| {
        lifted.rewritten.text.len() <= TEXT_BYTES_MAX && analyzed.is_cacheable()
    });
    let was_known = shape.is_shared.replace(shared.is_some()).is_some();
    if let Some((_, analyzed)) = shared.as_ref().filter(|_| shape.is_repeated && !was_known)
        && let Some(kept) = analyzed.plan.lock().as_ref().and_then(|plan| plan.bound.cached_plan())
    {
        kept.expect_reuse();
    }
    Ok(shared)
}

/// What the parameters must not change.
#[derive(Default)]
struct Outputs {
    columns: Option<SchemaRef>,
    implicit_names: Vec<String>,
}

/// The outputs of the statement as it is written. `None` if it is wrong.
fn written_outputs(ctx: &mut StatementContext<'_>, written: &Written<'_>) -> Option<Outputs> {
    let parsed = parse_one(ctx, written, written.sql)?;
    let Statement::Plannable(statement) = &parsed.statement else { return Some(Outputs::default()) };
    let binder = Binder::new(ctx, &[]);
    let bind = || binder.or_with_untyped_columns(|binder| bind_by(binder, statement));
    let bound = binder.functions.assuming_fixed_settings(bind).ok()?;
    Some(Outputs { columns: columns(&bound), implicit_names: binder.params.implicit_names() })
}

/// Makes parameters of as many varying constants as possible. A set that fails is halved, until the constants that cause this are found.
fn most_parameters<'a>(
    ctx: &mut StatementContext<'_>,
    written: &Written<'a>,
    shape: &mut Shape,
    outputs: &Outputs,
) -> Result<Option<(Lifted<'a>, Analyzed)>> {
    let mut attempt = |shape: &Shape, groups: &[usize]| -> Result<_> {
        let shared = with_parameters(ctx, written, shape.lift(written, groups), Some(outputs));
        check_interrupts().map(|()| shared)
    };
    let mut untried = vec![shape.varying(written)];
    if let Some(all) = attempt(shape, &untried[0])? {
        return Ok(Some(all));
    }
    let Some(mut best) = attempt(shape, &[])? else { return Ok(None) };
    let (mut accepted, mut trials) = (Vec::new(), 0);
    while let Some(mut groups) = untried.pop() {
        trials += 1;
        if trials > TRIALS_MAX {
            groups.iter().for_each(|group| shape.pin(*group));
        } else if trials > 1
            && let Some(shared) = attempt(shape, &[&accepted[..], &groups].concat())?
        {
            best = shared;
            accepted.append(&mut groups);
        } else if let [group] = groups[..] {
            untried.extend(Some(shape.dissolve(group)).filter(|places| !places.is_empty()));
        } else if !groups.is_empty() {
            untried.extend([groups.split_off(groups.len() / 2), groups]);
        }
    }
    Ok(Some(best))
}

/// Analyses a statement whose parameters stand for constants. `None` if they do not, or if its plan cannot be kept.
fn with_parameters<'a>(
    ctx: &mut StatementContext<'_>,
    written: &Written<'_>,
    lifted: Lifted<'a>,
    wanted: Option<&Outputs>,
) -> Option<(Lifted<'a>, Analyzed)> {
    let parsed = parse_one(ctx, written, &lifted.rewritten.text)?;
    let Statement::Plannable(statement) = &parsed.statement else { return None };
    let binder = Binder::for_constants(ctx, &lifted.declared());
    let bound = binder.functions.assuming_fixed_settings(|| bind_by(&binder, statement)).ok()?;
    let params = binder.param_types().ok()?;
    // A column such as `interval day` reads a literal by its fields, and a parameter as any interval.
    let has_fields = || {
        let tables = bound.targets();
        tables.iter().flat_map(|table| &table.columns).any(|column| column.ty.interval_fields().is_some())
    };
    let columns = columns(&bound);
    let differs = |wanted: &Outputs| {
        !same_columns(columns.as_deref(), wanted.columns.as_deref(), PartialEq::eq)
            || binder.params.implicit_names() != wanted.implicit_names
    };
    if binder.params.differ_from_constants()
        || wanted.is_some_and(differs)
        || !lifted.can_have(&params)
        || params.iter().any(|ty| matches!(ty, SqlType::Interval(_))) && has_fields()
    {
        return None;
    }
    let plan = Plan::new(ctx, bound, binder.reads);
    let analyzed = Analyzed {
        // Without parameters, the cache also gives it to a client that prepares the same text, and has no other text to fall back on.
        is_auto_parameterized: !params.is_empty(),
        ..Analyzed::new(Arc::new(parsed), params, columns, Some(plan))
    };
    analyzed.has_reusable_plan().then_some((lifted, analyzed))
}

/// Parses the text of a written statement, or that text with parameters.
fn parse_one(ctx: &mut StatementContext<'_>, written: &Written<'_>, text: &str) -> Option<Parsed> {
    let [parsed] = <[Parsed; 1]>::try_from(quiver_parser::parse(text).ok()?).ok()?;
    let parsed = if written.is_cursor { parsed.for_cursor() } else { parsed };
    ctx.extensions = parsed.extensions.clone();
    Some(parsed)
}
