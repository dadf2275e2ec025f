//! TABLESAMPLE. Both methods sample single rows, because a table has no pages for SYSTEM to choose among.

use crate::bind::analyzer::Analyzer;
use crate::bind::build::{call, filter};
use crate::bind::clause::Clause;
use crate::bind::names::scope::Source;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::sql::sqlparser::ast::{self, TableSample, TableSampleMethod};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_exec::{ROW_COLUMN, SHARD_COLUMN};

impl Analyzer<'_> {
    /// A sample of the rows of the relation that was added last. With a seed, its scan has the places of the rows.
    pub(super) fn sampled(&mut self, rows: LogicalPlan, sample: &TableSample) -> Result<LogicalPlan> {
        let (Some(TableSampleMethod::Bernoulli | TableSampleMethod::System), Some(percent), None, None) =
            (&sample.name, &sample.quantity, &sample.bucket, &sample.offset)
        else {
            return Err(Error::unsupported(sample));
        };
        let Some(table) = self.scope.relations.last().filter(|it| matches!(it.source, Source::Table(_)))
        else {
            let message = "TABLESAMPLE clause can only be applied to tables and materialized views";
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        };
        let place = [SHARD_COLUMN, ROW_COLUMN].into_iter().flat_map(|name| table.find(name));
        let place: Vec<Expr> = place.map(|at| Expr::Column(table.column(at))).collect();
        let mut args = vec![self.sample_argument(&percent.value)?];
        if let Some(seed) = &sample.seed {
            args.push(self.sample_argument(&ast::Expr::Value(seed.value.clone()))?);
            args.extend(place);
        }
        filter(rows, call(quiver_functions::sampled(sample.seed.is_some()), args))
    }

    fn sample_argument(&mut self, written: &ast::Expr) -> Result<Expr> {
        let value = self.in_new_scope(|this| this.expression(written, Clause::FromFunction))?;
        if value.is_volatile() {
            return Err(Error::unsupported("a volatile argument of TABLESAMPLE"));
        }
        self.typing().cast(value, &SqlType::Float8)
    }
}
