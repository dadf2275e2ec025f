//! FOR VALUES: evaluates the bound of a new partition, and checks it against the parent's key and the other partitions.

use arrow::array::{Array, RecordBatch, RecordBatchOptions, new_null_array};
use arrow::datatypes::Schema;
use datafusion::common::DFSchema;
use datafusion::sql::sqlparser::ast::Expr;
use quiver_analyzer::bind::{Binder, Clause, DomainChecks};
use quiver_analyzer::context::StatementContext;
use quiver_base::numeric::convert;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_catalog::{BoundValue, KeyColumn, PartitionBound, PartitionStrategy, RangeEdge, Table};
use quiver_parser::ddl::{self, RangeBound};
use quiver_pg_catalog::{bound_values_text, partition_key_names};
use quiver_types::{CastContext, CastStyle, from_datafusion, to_text_array, without_modifier};
use std::sync::Arc;

fn invalid(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_TABLE_DEFINITION, message)
}

fn conflict(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_OBJECT_DEFINITION, message)
}

/// The bound that a partition called `name` would have below `parent`, which is partitioned and locked.
pub(super) fn bind_bound(
    ctx: &StatementContext<'_>,
    parent: &Table,
    name: &str,
    written: &ddl::PartitionBound,
) -> Result<PartitionBound> {
    let binder = Binder::new(ctx, &[]);
    let domain_of = |key: &KeyColumn| {
        let domain = parent.columns.iter().find(|column| column.id == key.column)?.domain?;
        Some(DomainChecks::new(&binder, binder.database.domains.get(&domain)?))
    };
    let keys = Keys {
        binder: &binder,
        types: parent.partition_key_types(),
        names: partition_key_names(parent),
        domains: parent
            .partition_keys()
            .iter()
            .map(|key| domain_of(key).transpose())
            .collect::<Result<_>>()?,
    };
    let strategy =
        parent.partitioning.as_ref().ok_or_else(|| Error::internal("a parent without a key"))?.strategy;
    let bound = keys.bound(strategy, written)?;
    if let PartitionBound::Range { from, to } = &bound
        && bound.is_empty_range()
    {
        let [from, to] = [from, to].map(|edges| bound_values_text(edges, &keys.types, &binder.style));
        return Err(conflict(format!("empty range bound specified for partition \"{name}\"")).with_detail(
            format!("Specified lower bound {from} is greater than or equal to upper bound {to}."),
        ));
    }
    let Some(directory) = binder.database.partition_directory(parent.id) else { return Ok(bound) };
    if let PartitionBound::Hash { modulus, .. } = bound
        && let Some((other, partition)) = directory.incompatible_modulus(modulus)
    {
        let relation = if other < modulus { "divisible by" } else { "a factor of" };
        return Err(conflict("every hash partition modulus must be a factor of the next larger modulus").with_detail(format!(
            "The new modulus {modulus} is not {relation} {other}, the modulus of existing partition \"{}\".",
            partition.name
        )));
    }
    match directory.overlapping(&bound) {
        Some(other) if bound == PartitionBound::Default => Err(conflict(format!(
            "partition \"{name}\" conflicts with existing default partition \"{}\"",
            other.name
        ))),
        Some(other) => {
            Err(conflict(format!("partition \"{name}\" would overlap partition \"{}\"", other.name)))
        }
        None => Ok(bound),
    }
}

/// The partition key for which a bound is evaluated.
struct Keys<'a> {
    binder: &'a Binder,
    types: Vec<SqlType>,
    names: Vec<String>,
    domains: Vec<Option<DomainChecks>>,
}

impl Keys<'_> {
    fn bound(&self, strategy: PartitionStrategy, written: &ddl::PartitionBound) -> Result<PartitionBound> {
        use PartitionStrategy::{Hash, List, Range};
        match (strategy, written) {
            (Hash, ddl::PartitionBound::Default) => {
                Err(invalid("a hash-partitioned table may not have a default partition"))
            }
            (_, ddl::PartitionBound::Default) => Ok(PartitionBound::Default),
            (Hash, ddl::PartitionBound::Hash { modulus: 0, .. }) => {
                Err(invalid("modulus for hash partition must be an integer value greater than zero"))
            }
            (Hash, &ddl::PartitionBound::Hash { modulus, remainder }) if remainder < modulus => {
                Ok(PartitionBound::Hash { modulus, remainder })
            }
            (Hash, ddl::PartitionBound::Hash { .. }) => {
                Err(invalid("remainder for hash partition must be less than modulus"))
            }
            (List, ddl::PartitionBound::List(items)) => {
                let mut values: Vec<Option<BoundValue>> = Vec::with_capacity(items.len());
                for item in items {
                    values.extend(Some(self.value(item, 0)?).filter(|value| !values.contains(value)));
                }
                Ok(PartitionBound::List(values))
            }
            (Range, ddl::PartitionBound::Range { from, to }) => {
                Ok(PartitionBound::Range { from: self.edges(from, "FROM")?, to: self.edges(to, "TO")? })
            }
            (Hash, _) => Err(invalid("invalid bound specification for a hash partition")),
            (List, _) => Err(invalid("invalid bound specification for a list partition")),
            (Range, _) => Err(invalid("invalid bound specification for a range partition")),
        }
    }

    fn edges(&self, written: &[RangeBound], clause: &str) -> Result<Vec<RangeEdge>> {
        if written.len() != self.types.len() {
            return Err(invalid(format!("{clause} must specify exactly one value per partitioning column")));
        }
        let mut edges: Vec<RangeEdge> = Vec::with_capacity(written.len());
        for (key, edge) in written.iter().enumerate() {
            let edge = match edge {
                RangeBound::Min => RangeEdge::Min,
                RangeBound::Max => RangeEdge::Max,
                RangeBound::Value(expr) => RangeEdge::Value(
                    self.value(expr, key)?.ok_or_else(|| conflict("cannot specify NULL in range bound"))?,
                ),
            };
            if let Some(last @ (RangeEdge::Min | RangeEdge::Max)) = edges.last().filter(|last| **last != edge)
            {
                let word = if *last == RangeEdge::Min { "MINVALUE" } else { "MAXVALUE" };
                let message = format!("every bound following {word} must also be {word}");
                return Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
            }
            edges.push(edge);
        }
        Ok(edges)
    }

    /// Evaluates an expression once, as a value of one key; `None` for NULL.
    fn value(&self, expr: &Expr, key: usize) -> Result<Option<BoundValue>> {
        let (binder, schema, ty, name) = (self.binder, DFSchema::empty(), &self.types[key], &self.names[key]);
        let bound = binder.expression(expr, &schema, Clause::Default).map_err(|error| {
            let message = error.message().replace("DEFAULT expressions", "partition bound");
            Error::new(error.state(), message.replace("DEFAULT expression", "partition bound expression"))
        })?;
        let typed = binder.assigned(bound, &schema, ty, name, CastContext::Assignment).map_err(|error| {
            let message = format!(
                "specified value cannot be cast to type {} for column \"{name}\"",
                without_modifier(ty)
            );
            if error.state() == SqlState::DATATYPE_MISMATCH {
                Error::new(error.state(), message)
            } else {
                error
            }
        })?;
        let one_row = RecordBatchOptions::new().with_row_count(Some(1));
        let nothing = RecordBatch::try_new_with_options(Arc::new(Schema::empty()), Vec::new(), &one_row)?;
        let value = binder.engine.bind_expr(&binder.state, typed, &schema)?.evaluate(&nothing);
        let mut value = value.and_then(|value| value.into_array(1)).map_err(from_datafusion)?;
        let is_null = value.logical_null_count() > 0;
        if is_null {
            value = new_null_array(&ty.arrow_type(), 1);
        } else if *value.data_type() != ty.arrow_type() {
            value = convert(&value, &ty.arrow_type())?;
        }
        self.domains[key].iter().try_for_each(|domain| domain.check(&value))?;
        if is_null {
            return Ok(None);
        }
        let text = to_text_array(&value, ty, &CastStyle::utc())?.value(0).to_owned();
        BoundValue::new(&value, ty, text).map(Some)
    }
}
