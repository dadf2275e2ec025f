//! Lets the partitions of a table share one execution's filter, with its analysis and its cache key.

use super::cache_key::Dependence;
use super::{ExprFilter, Narrow, Predicate};
use crate::context::Statement;
use crate::expressions::resolve::Unknowns;
use quiver_base::{ColumnId, Error, Result};
use std::sync::Arc;

impl Predicate {
    /// The predicate with the values of this execution. Scalar subqueries must have run.
    pub(crate) fn resolved(self: &Arc<Self>, statement: &dyn Statement) -> Result<Arc<Predicate>> {
        if self.prepared.is_some() && self.dependence == Dependence::Nothing {
            return Ok(self.clone());
        }
        Ok(self.with_filter(self.filter(statement)?))
    }

    /// A [resolved](Self::resolved) predicate for a table that has other ids for its columns.
    pub(crate) fn renumbered(
        self: &Arc<Self>,
        new_id: impl Fn(ColumnId) -> Result<ColumnId>,
    ) -> Result<Arc<Predicate>> {
        let filter = self.prepared.as_ref().ok_or_else(|| Error::internal("a filter lacks its values"))?;
        let columns: Arc<[ColumnId]> =
            filter.of.columns.iter().map(|id| new_id(*id)).collect::<Result<_>>()?;
        if columns == filter.of.columns {
            return Ok(self.clone());
        }
        let narrow = Narrow { columns, ..filter.of.clone() };
        Ok(self.with_filter(Arc::new(ExprFilter::of(narrow, filter.seen.clone()))))
    }

    fn with_filter(&self, filter: Arc<ExprFilter>) -> Arc<Predicate> {
        Arc::new(Predicate {
            expr: self.expr.clone(),
            narrow: filter.of.clone(),
            unknowns: Unknowns::default(),
            dependence: Dependence::Nothing,
            prepared: Some(filter),
        })
    }
}
