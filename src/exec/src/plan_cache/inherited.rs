//! The parameters that a subquery inherits from the statement, or from an outer subquery.
//!
//! A subquery is planned while the plan around it is running, when these parameters already have values. DataFusion evaluates some
//! expressions while planning, such as the items of an IN list, and would keep those values for all later executions. So a subquery's
//! plan reads copies of the parameters, which have values only while it runs.

use crate::correlated::with_queries_of_rows;
use crate::expressions::params::{Param, ParamReader, Slots};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan};
use std::sync::Arc;

/// The copies that one plan reads.
#[derive(Debug, Default)]
pub(crate) struct Inherited {
    copies: Arc<Slots>,
    originals: Vec<ParamReader>,
}

impl Inherited {
    /// Rewrites a subquery to read copies of its inherited parameters.
    pub(crate) fn of(query: LogicalPlan) -> Result<(LogicalPlan, Inherited)> {
        let mut inherited = Inherited::default();
        let query = replace_params(query, &mut |param| Ok(inherited.copy_of(param)))?;
        Ok((query, inherited))
    }

    fn copy_of(&mut self, param: &Param) -> Expr {
        let original = param.reader();
        let place = self.originals.iter().position(|known| *known == original).unwrap_or_else(|| {
            self.originals.push(original);
            self.originals.len() - 1
        });
        param.moved_to(place, self.copies.clone())
    }

    /// Copies the current values. It must be called before the plan runs.
    pub(crate) fn load(&self) {
        self.copies.fill(self.originals.iter().map(ParamReader::value).collect());
    }

    /// Drops the values, which may be long lists.
    pub(crate) fn forget(&self) {
        self.copies.fill(Vec::new());
    }
}

/// Replaces each parameter in a plan and in the queries that run for its rows.
pub(crate) fn replace_params(
    plan: LogicalPlan,
    replace: &mut dyn FnMut(&Param) -> Result<Expr>,
) -> Result<LogicalPlan> {
    let in_node = |node| {
        let node = with_queries_of_rows(node, &mut |query, _| replace_params(query, replace))?;
        let names = NamePreserver::new(&node);
        node.map_expressions(|expr| {
            let name = names.save(&expr);
            let changed = expr.transform_up(|part| match Param::of_call(&part) {
                Some(param) => replace(param).map(Transformed::yes),
                None => Ok(Transformed::no(part)),
            })?;
            Ok(changed.update_data(|expr| name.restore(expr)))
        })
    };
    plan.transform_up_with_subqueries(in_node).data()
}
