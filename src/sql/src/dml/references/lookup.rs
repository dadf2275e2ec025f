//! The query for the rows that refer to some keys. Its plan is cached, because planning takes longer than reading a few rows.

use super::places;
use crate::dml::Held;
use crate::dml::write::unread_columns::with_only_keys;
use arrow::array::ArrayRef;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use quiver_analyzer::bind::{Binder, equals_one_of, list_of_keys, literal, param_index};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, RowStore, SqlType};
use quiver_catalog::{ForeignKey, Table};
use quiver_exec::{Rows, RuleSet, SharedPlan, Slot};
use quiver_pg_catalog::live_columns;
use quiver_types::from_datafusion;
use std::sync::Arc;

/// A search through one foreign key.
pub(super) struct Lookup<'a> {
    /// The table that has the foreign key.
    pub table: &'a Arc<Table>,
    pub constraint: u32,
    pub key: &'a ForeignKey,
    /// Whether the wide columns are left unread.
    pub only_keys: bool,
}

/// The values that one column of the key may have, as an array and its type.
type List = (ScalarValue, SqlType);

impl Lookup<'_> {
    /// Adds to `store` the rows in which each column of the key has one of its values, committed by now or own. Their live columns are followed by
    /// their places. The values must be in the form that unique keys hold.
    pub(super) async fn read(
        &self,
        ctx: &StatementContext<'_>,
        keys: &[ArrayRef],
        store: &mut RowStore,
    ) -> Result<()> {
        let (columns, live) = (places(self.table, &self.key.columns)?, live_columns(self.table));
        let lists = columns.iter().zip(keys).map(|(place, keys)| list_of_keys(keys, &live[*place].ty));
        let lists = lists.collect::<Result<Vec<_>>>()?;
        // The plan of a partitioned table also depends on its partitions.
        let may_share = ctx.settings.caches_plans()
            && Binder::methods(ctx.settings).rules == RuleSet::All
            && !self.table.is_partitioned();
        if may_share && self.by_shared_plan(ctx, &lists, store).await? {
            return Ok(());
        }
        let binder = Binder::of_newest(ctx);
        let plan = self.query(&binder, lists.iter().map(|(list, ty)| literal(list.clone(), ty)))?;
        store.extend(Rows::Stream(binder.start(&plan).await?)).await
    }

    /// Returns false if the query has no generic plan for such lists.
    async fn by_shared_plan(
        &self,
        ctx: &StatementContext<'_>,
        lists: &[List],
        store: &mut RowStore,
    ) -> Result<bool> {
        let (plans, query) =
            (ctx.engine.shared_plans(), u64::from(self.constraint) << 1 | u64::from(self.only_keys));
        let context = Arc::new(Binder::query_context(ctx, ctx.txn.newest_view()));
        let plan = match plans.take(self.table, query) {
            Some(plan) if plan.generic.as_ref().map_or(Ok(true), |(it, _)| it.fits(&context))? => plan,
            _ => Box::pin(self.shared_plan(ctx, lists)).await?,
        };
        let mut has_run = false;
        if let Some((generic, slots)) = &plan.generic
            && let Some(values) = slots.iter().map(|slot| value_of(slot, lists)).collect()
        {
            store.extend(ctx.engine.run_generic(generic, context, values, None)?).await?;
            has_run = true;
        }
        plans.put(query, plan);
        Ok(has_run)
    }

    async fn shared_plan(&self, ctx: &StatementContext<'_>, lists: &[List]) -> Result<SharedPlan> {
        let binder = Binder::of_newest(ctx);
        let parameters = (1..).zip(lists).map(|(number, (_, ty))| {
            let field = Arc::new(ty.field("", true));
            Expr::Placeholder(Placeholder::new_with_field(format!("${number}"), Some(field)))
        });
        let plan = self.query(&binder, parameters)?;
        let generic = ctx.engine.plan_generic(&binder.state, &plan, &|slot| value_of(slot, lists)).await?;
        Ok(SharedPlan { table: self.table.clone(), generic })
    }

    /// The logical plan, with one array for each column of the key.
    fn query(&self, binder: &Binder, lists: impl Iterator<Item = Expr>) -> Result<LogicalPlan> {
        let (plan, live) = (binder.scan_with_places(self.table)?, live_columns(self.table));
        let names = plan.schema().columns();
        let tests = places(self.table, &self.key.columns)?.into_iter().zip(lists);
        let tests = tests
            .map(|(place, list)| equals_one_of(Expr::Column(names[place].clone()), list, &live[place].ty));
        let test = tests.reduce(Expr::and).ok_or_else(|| Error::internal("a foreign key without columns"))?;
        let plan = LogicalPlanBuilder::from(plan).filter(test).and_then(LogicalPlanBuilder::build);
        let plan = plan.map_err(from_datafusion)?;
        if self.only_keys {
            with_only_keys(plan, self.table, &Vec::from_iter(0..live.len()))
        } else {
            Ok(plan)
        }
    }
}

fn value_of(slot: &Slot, lists: &[List]) -> Option<ScalarValue> {
    let (list, _) = lists.get(param_index(&slot.id)?)?;
    (list.data_type() == *slot.field.data_type()).then(|| list.clone())
}
