//! Statements with FOR UPDATE or FOR SHARE. The rows of such a subquery or WITH query are found and locked before the statement around it runs, which
//! then reads them from memory. So workers take jobs from a table that is a queue without waiting for each other.

use super::with::select_all_of;
use super::{Bound, bind_by, rows_of, run_bound};
use crate::conform::conform;
use crate::dml::{BoundLocking, bind_locking};
use crate::outcome::{Outcome, Tag};
use crate::plan_cache::KeptPlan;
use arrow::datatypes::SchemaRef;
use datafusion::scalar::ScalarValue;
use datafusion::sql::sqlparser::ast::{
    ObjectName, Query, Statement, Visit, VisitMut, Visitor, VisitorMut, visit_relations,
};
use quiver_analyzer::bind::{Binder, with_unique_names};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Result, SqlType};
use quiver_cluster::Table;
use quiver_exec::WorkTable;
use quiver_parser::folded;
use std::ops::ControlFlow;
use std::sync::Arc;

/// Whether a statement, or a query within it, locks rows.
pub(super) fn locks_rows(statement: &Statement) -> bool {
    struct Locks;
    impl Visitor for Locks {
        type Break = ();

        fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
            match query.locks.is_empty() {
                true => ControlFlow::Continue(()),
                false => ControlFlow::Break(()),
            }
        }
    }
    // What is only explained locks nothing.
    !matches!(statement, Statement::Explain { .. }) && Visit::visit(statement, &mut Locks).is_break()
}

/// Whether the first query is the statement's own, whose columns take the types that are asked of them.
fn begins_with_own(statement: &Statement) -> bool {
    matches!(statement, Statement::Query(_) | Statement::Insert(_))
}

/// A statement that locks rows, bound to do so.
#[derive(Debug)]
pub(super) struct BoundLocks {
    /// The queries within it, each with the columns that the rest knows it by.
    within: Vec<(BoundLocking, SchemaRef)>,
    rest: Rest,
}

/// The statement without the queries within it that lock rows.
#[derive(Debug)]
enum Rest {
    /// It locks rows itself.
    Locking(Box<BoundLocking>),
    Other(Box<Bound>, Arc<KeptPlan>),
}

impl BoundLocks {
    /// Of a statement whose parameters have these types.
    pub(super) fn of(
        ctx: &StatementContext<'_>,
        statement: &Statement,
        types: &[SqlType],
    ) -> Result<BoundLocks> {
        let declared: Vec<_> = types.iter().cloned().map(Some).collect();
        let mut statement = statement.clone();
        let mut taken = Taken {
            binder: Binder::new(ctx, &declared),
            is_own: begins_with_own(&statement),
            with: Vec::new(),
            queries: Vec::new(),
        };
        // The closure never stops.
        let _ = VisitMut::visit(&mut statement, &mut taken);
        let Taken { binder, queries, .. } = taken;
        binder
            .functions
            .assuming_fixed_settings(|| BoundLocks::of_parts(binder.clone(), &queries, &statement, types))
    }

    /// Of the queries that were taken out of a statement, and of the rest.
    fn of_parts(
        mut binder: Binder,
        queries: &[Query],
        statement: &Statement,
        types: &[SqlType],
    ) -> Result<BoundLocks> {
        let mut within = Vec::new();
        for (number, query) in queries.iter().enumerate() {
            let locking = bind_locking(&binder, query, types.len())?;
            let schema = with_unique_names(&locking.schema);
            let rows = Arc::new(WorkTable::given(number, schema.clone()));
            binder.add_intermediate(format!("locked_{number}"), rows, &locking.schema);
            within.push((locking, schema));
        }
        let rest = match statement {
            Statement::Query(query) if !query.locks.is_empty() => {
                Rest::Locking(Box::new(bind_locking(&binder, query, types.len())?))
            }
            other => Rest::Other(Box::new(bind_by(&binder, other)?), Arc::default()),
        };
        Ok(BoundLocks { within, rest })
    }

    /// The tables whose rows it locks or writes.
    pub(super) fn targets(&self) -> Vec<Arc<Table>> {
        let mut tables: Vec<_> = self.within.iter().flat_map(|(locking, _)| locking.tables()).collect();
        match &self.rest {
            Rest::Locking(locking) => tables.extend(locking.tables()),
            Rest::Other(bound, _) => tables.extend(bound.targets()),
        }
        tables
    }

    /// Runs it, once its [targets](Self::targets) are locked.
    pub(super) async fn run(
        &self,
        ctx: &mut StatementContext<'_>,
        values: &[ScalarValue],
        types: &[SqlType],
    ) -> Result<Outcome> {
        let mut memory = Vec::new();
        // A DO block runs several statements with one context.
        ctx.locked_rows.clear();
        for (locking, schema) in &self.within {
            let rows = locking.run(ctx, values, types).await?;
            ctx.locked_rows
                .push(rows.batches.iter().map(|batch| conform(batch, schema)).collect::<Result<_>>()?);
            memory.push(rows.memory);
        }
        match &self.rest {
            Rest::Locking(locking) => {
                let rows = locking.run(ctx, values, types).await?.into_rows(&locking.schema);
                Ok(Outcome::Rows { schema: locking.schema.clone(), rows, tag: Tag::Counted("SELECT") })
            }
            Rest::Other(bound, kept) => match bound.as_ref() {
                Bound::Query(query) if !ctx.has_open_calls() => {
                    rows_of(query, kept.rows(ctx, &query.plan, values, types).await?)
                }
                other => run_bound(ctx, other, values, types).await,
            },
        }
    }
}

/// Takes the queries that lock rows out of a statement. One that reads rows of the query around it, or an earlier WITH query, cannot run
/// before: it stays, and locks nothing.
struct Taken {
    binder: Binder,
    /// The next query is the statement itself.
    is_own: bool,
    /// Names of WITH queries, which hide tables of the same names.
    with: Vec<String>,
    queries: Vec<Query>,
}

impl Taken {
    fn reads_with(&self, query: &Query) -> bool {
        let is_with = |name: &ObjectName| match name.0.as_slice() {
            [part] => part.as_ident().is_some_and(|ident| self.with.contains(&folded(ident))),
            _ => false,
        };
        visit_relations(query, |name| match is_with(name) {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        })
        .is_break()
    }
}

impl VisitorMut for Taken {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        let ctes = query.with.iter().flat_map(|with| &with.cte_tables);
        self.with.extend(ctes.map(|cte| folded(&cte.alias.name)));
        if std::mem::take(&mut self.is_own) || query.locks.is_empty() {
            return ControlFlow::Continue(());
        }
        let locks = std::mem::take(&mut query.locks);
        if !self.reads_with(query) && self.binder.bind(query).is_ok() {
            let name = format!("locked_{}", self.queries.len());
            let mut locking = std::mem::replace(query, select_all_of(&name));
            locking.locks = locks;
            self.queries.push(locking);
        }
        ControlFlow::Continue(())
    }
}
