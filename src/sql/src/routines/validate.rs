//! The checks of a new routine's body. As in PostgreSQL, the statements of an SQL function are analysed, and those of PL/pgSQL only parsed.

use super::Instance;
use super::frame::Frame;
use super::messages::{pieces, state_of};
use super::value::fields_of;
use super::wanted::Wanted;
use quiver_analyzer::bind::{declared_callee, result_columns};
use quiver_analyzer::context::{CallKind, Callee, StatementContext};
use quiver_base::{Result, SqlState, SqlType};
use quiver_catalog::{Language, Routine};
use quiver_parser::plpgsql::{Action, Block, Sql, Step};
use std::sync::Arc;

pub(super) async fn validate(ctx: &mut StatementContext<'_>, routine: &Arc<Routine>) -> Result<()> {
    let declared = declared_callee(&ctx.txn.database(), routine);
    let is_analyzed = declared.is_some() && routine.language == Language::Sql;
    // Types that depend on the call do not matter for parsing.
    let callee = declared.unwrap_or_else(|| {
        let rows = ["old", "new"]
            .iter()
            .filter(|_| routine.result == Routine::TRIGGER)
            .map(|name| (name.to_string(), SqlType::Text));
        Callee {
            parameters: vec![SqlType::Text; routine.parameters.len()],
            predefined: rows.collect(),
            ..Callee::new(routine.clone(), CallKind::Value, SqlType::Void)
        }
    });
    let mut instance = Instance::new(ctx, &Arc::new(callee))?;
    let (calls, program, mut reader) = (
        ctx.calls.nested(instance.site.clone(), Some(&instance.callee)),
        instance.program.clone(),
        ctx.txn.reader(),
    );
    let mut results = super::results::Results::new(ctx);
    let mut batch = None;
    let mut frame = instance.frame(ctx, &calls, &mut results, &mut batch)?;
    // The statements of the body must not begin in the transaction, which is in the middle of CREATE FUNCTION.
    frame.ctx.txn = &mut reader;
    check_block(&mut frame, &program.block)?;
    for name in &program.shadowing {
        let message = format!("variable \"{name}\" shadows a previously defined variable");
        frame.extra_check("shadowed_variables", SqlState::DUPLICATE_ALIAS, &message)?;
    }
    let mut last = Vec::new();
    for (at, fragment) in program.fragments.iter().enumerate() {
        if is_analyzed {
            last = fields_of(&frame.prepare(Sql(at), Wanted::All).await?.row_type)
                .iter()
                .map(|(_, ty)| ty.clone())
                .collect();
        } else if let Err(error) = quiver_parser::parse(&fragment.text)
            && error.state() == SqlState::SYNTAX_ERROR
        {
            return Err(error);
        }
    }
    if is_analyzed && routine.result != Routine::VOID {
        result_columns(frame.callee, &last)?;
    }
    Ok(())
}

fn check_block(frame: &mut Frame<'_>, block: &Block) -> Result<()> {
    block.declarations.iter().try_for_each(|it| frame.resolve(it))?;
    for handler in &block.handlers {
        handler.conditions.iter().filter(|it| *it != "others").try_for_each(|it| state_of(it).map(drop))?;
        check_steps(frame, &handler.steps)?;
    }
    check_steps(frame, &block.steps)
}

fn check_steps(frame: &mut Frame<'_>, steps: &[Step]) -> Result<()> {
    steps.iter().try_for_each(|step| match &step.action {
        Action::Block(block) => check_block(frame, block),
        Action::Choose { branches, otherwise, .. } => branches
            .iter()
            .map(|(_, steps)| steps)
            .chain(otherwise)
            .try_for_each(|steps| check_steps(frame, steps)),
        Action::Loop { steps, .. } => check_steps(frame, steps),
        Action::Raise(raise) => {
            pieces(raise).and_then(|_| raise.condition.iter().try_for_each(|it| state_of(it).map(drop)))
        }
        _ => Ok(()),
    })
}
