//! Domains: what a value has to fulfil to be of one. It is asked of the rows that are written, and of casts.

use crate::bind::analyzer::Analyzer;
use crate::bind::clause::Clause;
use crate::bind::context::Binder;
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::common::DFSchema;
use datafusion::logical_expr::Volatility;
use datafusion::physical_plan::PhysicalExpr;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::Domain;
use quiver_functions::Function;
use quiver_parser::parse_expression;
use quiver_types::from_datafusion;
use std::sync::Arc;

/// A domain's conditions, ready to evaluate.
#[derive(Debug)]
pub struct DomainChecks {
    domain: Arc<Domain>,
    not_null: bool,
    /// Of one column, which conditions call VALUE.
    schema: SchemaRef,
    checks: Vec<(String, Arc<dyn PhysicalExpr>)>,
}

impl DomainChecks {
    /// Compiles the conditions.
    pub fn new(binder: &Binder, domain: &Arc<Domain>) -> Result<DomainChecks> {
        let chain: Vec<_> =
            std::iter::once(domain).chain(binder.database.domain_chain(domain.parent)).collect();
        let mut checks = Vec::new();
        // PostgreSQL checks those of the innermost domain first, and those of one domain in the order of their names.
        for level in chain.iter().rev() {
            let first = checks.len();
            for check in &level.checks {
                checks.push((check.name.clone(), compiled(binder, domain, &check.sql, true)?));
            }
            checks[first..].sort_by(|a, b| a.0.cmp(&b.0));
        }
        let not_null = chain.iter().any(|it| it.not_null);
        Ok(DomainChecks { domain: domain.clone(), not_null, schema: Arc::new(value_schema(domain)), checks })
    }

    /// Fails unless a new condition for a domain can be evaluated.
    pub fn validate(binder: &Binder, domain: &Domain, sql: &str) -> Result<()> {
        compiled(binder, domain, sql, false).map(drop)
    }

    /// 23502 and 23514 for values that are not of the domain.
    pub fn check(&self, values: &ArrayRef) -> Result<()> {
        let name = &self.domain.name;
        if self.not_null && values.null_count() > 0 {
            let message = format!("domain {name} does not allow null values");
            return Err(Error::new(SqlState::NOT_NULL_VIOLATION, message).with_data_type(name));
        }
        if self.checks.is_empty() {
            return Ok(());
        }
        let batch = RecordBatch::try_new(self.schema.clone(), vec![values.clone()])?;
        for (constraint, check) in &self.checks {
            let passes = check.evaluate(&batch).and_then(|it| it.into_array(values.len()));
            if passes.map_err(from_datafusion)?.as_boolean().iter().any(|passes| passes == Some(false)) {
                let message = format!("value for domain {name} violates check constraint \"{constraint}\"");
                return Err(Error::new(SqlState::CHECK_VIOLATION, message)
                    .with_data_type(name)
                    .with_constraint(constraint));
            }
        }
        Ok(())
    }
}

fn value_schema(domain: &Domain) -> Schema {
    Schema::new(vec![domain.base.field("value", true)])
}

fn compiled(binder: &Binder, domain: &Domain, sql: &str, is_stored: bool) -> Result<Arc<dyn PhysicalExpr>> {
    let schema = DFSchema::try_from(value_schema(domain)).map_err(from_datafusion)?;
    // As in PostgreSQL, VALUE has the collation of the base type, not that of the domain.
    let mut analyzer = Analyzer { is_stored, ..Analyzer::over(binder, &schema) };
    let expr = analyzer.expression(&parse_expression(sql)?, Clause::Check)?;
    binder.engine.bind_expr(&binder.state, binder.boolean(expr, &schema, "CHECK")?, &schema)
}

/// The function that checks the values of a cast to a domain, and passes them on.
pub(in crate::bind) fn checking_function(binder: &Binder, domain: &Arc<Domain>) -> Result<Function> {
    let calls = binder.reads.calls.lock().len();
    let checks = DomainChecks::new(binder, domain)?;
    // A check that calls the interpreter must stay out of the filter cache and of storage's threads.
    let has_call = binder.reads.calls.lock().len() > calls;
    let volatility = if has_call { Volatility::Volatile } else { Volatility::Immutable };
    let name = format!("domain {} {}", domain.name, domain.oid);
    Ok(Function::new(&name, volatility, domain.base.clone(), move |args| {
        let values = args.array(0).clone();
        checks.check(&values).map(|()| values)
    }))
}
