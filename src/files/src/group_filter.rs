//! Finds the row groups of a Parquet file whose statistics show that none of their rows satisfies a condition.

use arrow::array::{ArrayRef, BooleanArray, UInt64Array};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::catalog::Session;
use datafusion::common::pruning::PruningStatistics;
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{Column, DFSchema, ScalarValue};
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Expr, Operator};
use datafusion::physical_optimizer::pruning::{PruningPredicate, PruningPredicateBuilder};
use parquet::arrow::arrow_reader::ArrowReaderMetadata;
use parquet::arrow::arrow_reader::statistics::StatisticsConverter;
use parquet::file::metadata::RowGroupMetaData;
use quiver_base::SqlType;
use std::collections::HashSet;
use std::sync::Arc;

/// A condition over the columns of a relation of Parquet files.
#[derive(Clone)]
pub(crate) struct GroupFilter(Arc<PruningPredicate>);

impl GroupFilter {
    /// Whether a condition only compares constants and columns whose statistics can be used.
    pub(crate) fn understands(condition: &Expr, schema: &Schema) -> bool {
        use Operator::{And, Eq, Gt, GtEq, Lt, LtEq, NotEq, Or};
        let is_known = |expr: &Expr| match expr {
            Expr::Column(column) => schema.field_with_name(&column.name).is_ok_and(has_stored_order),
            Expr::BinaryExpr(binary) => matches!(binary.op, And | Or | Eq | NotEq | Lt | LtEq | Gt | GtEq),
            Expr::Literal(..) | Expr::InList(_) | Expr::Between(_) | Expr::IsNull(_) | Expr::IsNotNull(_) => {
                true
            }
            _ => false,
        };
        matches!(condition.exists(|expr| Ok(!is_known(expr))), Ok(false))
    }

    /// Returns `None` if the conditions can exclude nothing.
    pub(crate) fn new(session: &dyn Session, conditions: &[Expr], schema: &SchemaRef) -> Option<GroupFilter> {
        let all = conjunction(conditions.iter().cloned())?;
        let all = session.create_physical_expr(all, &DFSchema::try_from(schema.clone()).ok()?).ok()?;
        PruningPredicateBuilder::new().with_file_schema(schema.clone()).build(all).map(GroupFilter)
    }

    /// For each row group, whether it must be read. Returns `None` if the statistics are unusable.
    pub(crate) fn needed(&self, file: &ArrowReaderMetadata) -> Option<Vec<bool>> {
        self.0
            .prune(&Statistics { file, groups: file.metadata().row_groups(), relation: self.0.schema() })
            .ok()
    }
}

/// Whether values of a column's type are read unchanged, and are ordered as in Parquet. The statistics of floats leave out NaN.
fn has_stored_order(field: &Field) -> bool {
    use SqlType::{Bool, Date, Int2, Int4, Int8, Text, Timestamp, Timestamptz};
    matches!(
        SqlType::of_field(field),
        Some(Bool | Int2 | Int4 | Int8 | Text | Date | Timestamp(None) | Timestamptz(None))
    )
}

struct Statistics<'a> {
    file: &'a ArrowReaderMetadata,
    groups: &'a [RowGroupMetaData],
    relation: &'a Schema,
}

impl Statistics<'_> {
    fn of(&self, column: &Column) -> Option<StatisticsConverter<'_>> {
        let found =
            StatisticsConverter::try_new(&column.name, self.file.schema(), self.file.parquet_schema())
                .ok()?;
        let (leaf, stored) = (found.parquet_column_index()?, found.arrow_field());
        let mut statistics = self.groups.iter().filter_map(|group| group.column(leaf).statistics());
        let is_usable =
            match (stored.data_type(), self.relation.field_with_name(&column.name).ok()?.data_type()) {
                _ if crate::file_types::is_untyped(stored) => false,
                // Old writers compared strings as signed bytes.
                (from, to) if from.is_string() && to.is_string() => {
                    !statistics.any(|it| it.is_min_max_deprecated() && it.min_bytes_opt().is_some())
                }
                (DataType::Timestamp(unit, Some(_)), DataType::Timestamp(other, Some(_))) => unit == other,
                (from, to) => from == to,
            };
        is_usable.then(|| found.with_missing_null_counts_as_zero(false))
    }
}

impl PruningStatistics for Statistics<'_> {
    fn min_values(&self, column: &Column) -> Option<ArrayRef> {
        self.of(column)?.row_group_mins(self.groups).ok()
    }

    fn max_values(&self, column: &Column) -> Option<ArrayRef> {
        self.of(column)?.row_group_maxes(self.groups).ok()
    }

    fn num_containers(&self) -> usize {
        self.groups.len()
    }

    fn null_counts(&self, column: &Column) -> Option<ArrayRef> {
        Some(Arc::new(self.of(column)?.row_group_null_counts(self.groups).ok()?))
    }

    fn row_counts(&self) -> Option<ArrayRef> {
        Some(Arc::new(
            self.groups.iter().map(|group| u64::try_from(group.num_rows()).ok()).collect::<UInt64Array>(),
        ))
    }

    fn contained(&self, _: &Column, _: &HashSet<ScalarValue>) -> Option<BooleanArray> {
        None
    }
}
