//! `read_parquet('…')` in FROM. The columns come from the first file, so the location must be known when the query is analysed.

use super::from::scan;
use crate::bind::analyzer::Analyzer;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, LogicalPlan};
use quiver_base::{Error, Result, SqlState};
use quiver_files::{ParquetTable, ServerFiles};
use std::sync::Arc;

pub(super) const READ_PARQUET: &str = "read_parquet";

impl Analyzer<'_> {
    pub(super) fn read_parquet(&mut self, args: &[Expr]) -> Result<LogicalPlan> {
        let [Expr::Literal(ScalarValue::Utf8(Some(pattern)), _)] = args else {
            let message = "read_parquet takes one argument, which must be a string constant";
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        };
        // Each execution checks the privilege and lists the files again.
        self.binder.reads.note_snapshot();
        self.binder.reads.note_all();
        let cluster = self.binder.system.cluster();
        let files = ServerFiles::for_reading(cluster, &self.binder.access)?.find(pattern)?;
        let table = ParquetTable::open(files, cluster)?;
        scan(self.qualifier(READ_PARQUET), Arc::new(table))
    }
}
