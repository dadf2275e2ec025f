//! A query of a statement together with its cached plan.

use super::{Caller, KeptPlan};
use crate::conform::conform_rows;
use datafusion::common::ScalarValue;
use quiver_analyzer::bind::BoundQuery;
use quiver_base::{Result, SqlType};
use quiver_exec::Rows;
use std::ops::Deref;
use std::sync::Arc;

/// An analysed query that gets a generic plan if it runs again.
#[derive(Clone, Debug)]
pub(crate) struct KeptQuery {
    bound: BoundQuery,
    pub kept: Arc<KeptPlan>,
}

impl From<BoundQuery> for KeptQuery {
    fn from(bound: BoundQuery) -> KeptQuery {
        KeptQuery { bound, kept: Arc::default() }
    }
}

impl Deref for KeptQuery {
    type Target = BoundQuery;

    fn deref(&self) -> &BoundQuery {
        &self.bound
    }
}

impl KeptQuery {
    /// Starts the query. Its rows have the types of its schema.
    pub(crate) async fn rows(
        &self,
        caller: Caller<'_, '_>,
        params: (&[ScalarValue], &[SqlType]),
    ) -> Result<Rows> {
        conform_rows(self.kept.rows(caller, &self.plan, params).await?, &self.schema)
    }
}
