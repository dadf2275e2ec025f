//! A query of a statement together with its cached plan.

use super::{CachedPlan, Caller};
use crate::conform::conform_rows;
use datafusion::common::ScalarValue;
use quiver_analyzer::bind::BoundQuery;
use quiver_base::{Result, SqlType};
use quiver_exec::Rows;
use std::ops::Deref;
use std::sync::Arc;

/// An analysed query that gets a generic plan if it runs again.
#[derive(Clone, Debug)]
pub(crate) struct CachedQuery {
    bound: BoundQuery,
    pub kept: Arc<CachedPlan>,
}

impl From<BoundQuery> for CachedQuery {
    fn from(bound: BoundQuery) -> CachedQuery {
        CachedQuery { bound, kept: Arc::default() }
    }
}

impl Deref for CachedQuery {
    type Target = BoundQuery;

    fn deref(&self) -> &BoundQuery {
        &self.bound
    }
}

impl CachedQuery {
    /// Starts the query. Its rows have the types of its schema.
    pub(crate) async fn rows(
        &self,
        caller: Caller<'_, '_>,
        params: (&[ScalarValue], &[SqlType]),
    ) -> Result<Rows> {
        conform_rows(self.kept.rows(caller, &self.plan, params).await?, &self.schema)
    }
}
