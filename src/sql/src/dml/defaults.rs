//! Computes default values for the columns that a statement omits.

use arrow::array::{ArrayRef, Int64Array, RecordBatch, RecordBatchOptions, new_null_array};
use arrow::datatypes::Schema;
use datafusion::common::DFSchema;
use datafusion::physical_plan::PhysicalExpr;
use quiver_analyzer::bind::{Binder, Clause};
use quiver_base::{Result, SqlType, TableId};
use quiver_catalog::{Column, Database, Table};
use quiver_cluster::Cluster;
use quiver_parser::parse_expression;
use quiver_pg_catalog::live_columns;
use quiver_types::{CastContext, from_datafusion};
use std::sync::Arc;

/// How one column gets its default.
#[derive(Clone, Debug)]
enum Source {
    Null,
    /// The sequence of a serial or identity column.
    Sequence(TableId),
    Expression(Arc<dyn PhysicalExpr>),
}

/// How every live column of a table gets its default.
#[derive(Debug)]
pub(crate) struct Defaults {
    sources: Vec<(Source, SqlType)>,
}

impl Defaults {
    /// Compiles the table's defaults.
    pub(crate) fn new(binder: &Binder, table: &Table) -> Result<Defaults> {
        let sources = live_columns(table)
            .into_iter()
            .map(|column| Ok((source(binder, column)?, column.ty.clone())))
            .collect::<Result<Vec<_>>>()?;
        Ok(Defaults { sources })
    }

    /// Whether the column at a position, or its domain, declares a default.
    pub(crate) fn has(&self, position: usize) -> bool {
        !matches!(self.sources[position].0, Source::Null)
    }

    /// Whether two columns, other than those at the `given` positions, take their values from one sequence. A batch would fill one
    /// column after the other.
    pub(crate) fn share_a_sequence(&self, given: &[usize]) -> bool {
        let sequences = || {
            self.sources.iter().enumerate().filter_map(|(at, (source, _))| match source {
                Source::Sequence(id) if !given.contains(&at) => Some(*id),
                _ => None,
            })
        };
        sequences().enumerate().any(|(at, id)| sequences().take(at).any(|earlier| earlier == id))
    }

    /// Gives the column at a position the default of a view instead of its own.
    pub(super) fn replace(
        &mut self,
        binder: &Binder,
        table: &Table,
        position: usize,
        sql: &str,
    ) -> Result<()> {
        self.sources[position].0 = compiled(binder, live_columns(table)[position], sql)?;
        Ok(())
    }
}

/// The expression of a column's default, or of that of its domain.
pub(crate) fn default_of<'a>(database: &'a Database, column: &'a Column) -> Option<&'a String> {
    let domain = column.domain.and_then(|domain| database.domains.get(&domain));
    let of_domain = domain.and_then(|domain| domain.default.as_ref());
    column.default.as_ref().map(|default| &default.sql).or(of_domain)
}

fn source(binder: &Binder, column: &Column) -> Result<Source> {
    if let Some(identity) = &column.identity {
        return Ok(Source::Sequence(identity.sequence));
    }
    if let Some(sequence) = column.default.as_ref().and_then(|default| default.sequence) {
        return Ok(Source::Sequence(sequence));
    }
    default_of(&binder.database, column).map_or(Ok(Source::Null), |default| compiled(binder, column, default))
}

fn compiled(binder: &Binder, column: &Column, default: &str) -> Result<Source> {
    let schema = DFSchema::empty();
    let expr = binder.expression(&parse_expression(default)?, &schema, Clause::Default)?;
    let typed = binder.assigned(expr, &schema, &column.ty, &column.name, CastContext::Assignment)?;
    Ok(Source::Expression(binder.engine.bind_expr(&binder.state, typed, &schema)?))
}

/// Evaluates defaults for one session.
pub(crate) struct DefaultValues<'a> {
    /// The node.
    pub cluster: &'a Arc<Cluster>,
    /// The session, which records the values that nextval returned.
    pub session: &'a quiver_backends::SessionInfo,
}

impl DefaultValues<'_> {
    /// The defaults of one column for some rows.
    pub(crate) async fn column(&self, defaults: &Defaults, position: usize, rows: usize) -> Result<ArrayRef> {
        let (source, ty) = &defaults.sources[position];
        match source {
            Source::Null => Ok(new_null_array(&ty.arrow_type(), rows)),
            Source::Sequence(sequence) => {
                self.session.transaction().lock_sequence(*sequence).await?;
                let (owner, database) = (self.session.owner(), self.session.database_id);
                let values = self.cluster.sequences().next_values(owner, database, *sequence, rows).await?;
                if let Some(last) = values.last() {
                    self.session.set_current_value(*sequence, *last);
                }
                let values: ArrayRef = Arc::new(Int64Array::from(values));
                quiver_types::cast_array(
                    &values,
                    &SqlType::Int8,
                    ty,
                    CastContext::Assignment,
                    &quiver_types::CastStyle::utc(),
                )
            }
            Source::Expression(expr) => {
                let options = RecordBatchOptions::new().with_row_count(Some(rows));
                let nothing =
                    RecordBatch::try_new_with_options(Arc::new(Schema::empty()), Vec::new(), &options)?;
                let values = expr
                    .evaluate(&nothing)
                    .and_then(|value| value.into_array(rows))
                    .map_err(from_datafusion)?;
                // Some functions return another Arrow layout of the column's type.
                Ok(arrow::compute::cast(&values, &ty.arrow_type())?)
            }
        }
    }
}
