//! Passes the keys of a hash join's build side to the scan of its probe side.

use crate::expressions::lists::distinct;
use arrow::array::{ArrayRef, AsArray};
use arrow::compute::{filter, is_not_null};
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{DynamicFilterPhysicalExpr, InListExpr, Literal};
use datafusion::physical_expr::utils::split_conjunction;
use quiver_base::ColumnId;
use quiver_cluster::{Index, Table};
use std::sync::Arc;

/// Keys of a join that are looked up.
pub(crate) const JOIN_KEYS_MAX: usize = 1_000;

/// Keys that a join knows once it runs.
#[derive(Clone, Debug)]
pub(crate) struct JoinKeys {
    /// What they are of: a column, or what an index computes. Over the table provider's columns.
    pub(crate) of: Arc<dyn PhysicalExpr>,
    /// Which of the join's keys that is.
    pub(crate) place: usize,
    pub(crate) filter: Arc<DynamicFilterPhysicalExpr>,
}

impl JoinKeys {
    /// What the join fills in.
    pub(crate) fn filter(&self) -> Arc<dyn PhysicalExpr> {
        self.filter.clone()
    }

    /// The keys; `None` if they are many, or not known yet.
    pub(crate) fn values(&self) -> Option<ArrayRef> {
        let current = self.filter.current().ok()?;
        let mut lists =
            split_conjunction(&current).into_iter().filter_map(|it| it.downcast_ref::<InListExpr>());
        let list = lists.find(|list| !list.negated())?;
        let values = list.list().iter().map(|item| Some(item.downcast_ref::<Literal>()?.value().clone()));
        let values = ScalarValue::iter_to_array(values.collect::<Option<Vec<_>>>()?).ok()?;
        match self.filter.children().len() {
            1 => Some(values),
            _ => keys_of(values.as_struct_opt()?.columns().get(self.place)?).ok(),
        }
    }
}

/// The values that are not NULL, each once.
pub(crate) fn keys_of(values: &ArrayRef) -> Result<ArrayRef> {
    distinct(&filter(values, &is_not_null(values)?)?)
}

/// The unique index over nothing but the column.
pub(crate) fn unique_key(table: &Table, column: ColumnId) -> Option<&Index> {
    table.indexes.iter().find(|index| {
        let [key] = index.columns.as_slice() else { return false };
        index.unique && index.is_plain() && key.column == column
    })
}
