//! EXPLAIN of EXECUTE and of CREATE TABLE AS, which show the plan of their query. With ANALYZE, the statement itself runs.

use super::{ExplainOptions, end_write, explain, options, rendered};
use crate::nested_execute::{executed_query, executed_statement};
use crate::outcome::{Outcome, Tag};
use crate::statement::{self, Bound, Plan};
use datafusion::sql::sqlparser::ast;
use futures::future::BoxFuture;
use quiver_analyzer::bind::Binder;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result};
use quiver_catalog::TEMPORARY_ALIAS;
use quiver_exec::Rows;
use quiver_parser::ddl::{Ddl, TableSource};
use quiver_parser::session_command::SessionCommand;
use quiver_parser::{Parsed, Statement, folded, idents};
use std::sync::Arc;

/// Explains a statement with the options of `tree`. The future is boxed because it runs other statements.
pub(in crate::statement) fn execute<'a>(
    ctx: &'a mut StatementContext<'_>,
    tree: &'a ast::Statement,
    parsed: &'a Arc<Parsed>,
) -> BoxFuture<'a, Result<Outcome>> {
    Box::pin(async move {
        if let Statement::Session(command) = &parsed.statement
            && let SessionCommand::Execute { name, arguments } = &**command
        {
            let (mut prepared, mut tree) = (executed_statement(ctx, name, arguments)?, tree.clone());
            match (&mut tree, prepared.statement) {
                (ast::Statement::Explain { statement, .. }, Statement::Plannable(own)) => *statement = own,
                _ => return Err(Error::unsupported("EXPLAIN of this prepared statement")),
            }
            prepared.statement = Statement::Plannable(Box::new(tree));
            return run(ctx, Arc::new(prepared)).await;
        }
        creation(ctx, options(tree)?.0, parsed).await
    })
}

async fn run(ctx: &mut StatementContext<'_>, parsed: Arc<Parsed>) -> Result<Outcome> {
    if ctx.txn.is_reader() && statement::writing_command(&parsed).is_some() {
        return Err(Error::unsupported("a function that writes in this part of a statement"));
    }
    let analyzed = statement::analyze(ctx, parsed, &[]).await?;
    statement::execute(ctx, &analyzed, &[]).await
}

async fn creation(
    ctx: &mut StatementContext<'_>,
    options: ExplainOptions,
    parsed: &Arc<Parsed>,
) -> Result<Outcome> {
    let no_query = || Error::internal("the explained statement has no query");
    let Statement::Ddl(ddl) = &parsed.statement else { return Err(no_query()) };
    let Ddl::CreateTable(create) = &**ddl else { return Err(no_query()) };
    // The session's temporary schema exists only once it has had an object.
    let is_first_temporary = matches!(idents(&create.name).as_slice(), [.., schema, _] if folded(schema) == TEMPORARY_ALIAS)
        && ctx.txn.database().schema_named(TEMPORARY_ALIAS).is_none();
    if !is_first_temporary && crate::ddl::is_skipped(ctx, create)? {
        let tag = Tag::Fixed("EXPLAIN".to_owned());
        return Ok(Outcome::Rows { schema: options.schema(), rows: Rows::Batches(Vec::new()), tag });
    }
    let query = match &create.query.as_ref().ok_or_else(no_query)?.source {
        TableSource::Query(query) => query.clone(),
        TableSource::Execute(name, arguments) => Box::new(executed_query(ctx, name, arguments)?),
    };
    ctx.extensions = parsed.extensions.clone();
    let (bound, _, reads) = statement::bind(ctx, &ast::Statement::Query(query), &[])?;
    let planned = ExplainOptions { analyze: false, ..options.hiding_counts(reads.requirements.hides_rows()) };
    let plan = Plan::new(ctx, bound, reads);
    plan.authorize(ctx)?;
    let Bound::Query(query) = &plan.bound else {
        return Err(Error::unsupported("EXPLAIN of CREATE TABLE AS with a WITH query that writes"));
    };
    let (calls, binder) = (ctx.open_any_calls(plan.may_call()), Binder::new(ctx, &[]));
    let explained = explain(&ctx.lend(), &binder, &planned, Some(&query.plan), &[], &[]).await;
    calls.close(ctx);
    let mut explained = explained?;
    if options.analyze {
        let start = explained.begin_write(ctx);
        let outcome = run(ctx, parsed.clone()).await;
        end_write(ctx, outcome, start, &mut explained).await?;
    }
    rendered(&options, &explained)
}
