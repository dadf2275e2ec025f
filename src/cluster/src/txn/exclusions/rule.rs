//! The compiled form of an exclusion constraint, which computes the keys of rows and tests whether two keys conflict.

use crate::keys::columns;
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::Schema;
use arrow::record_batch::RecordBatch;
use quiver_base::ranges::Range;
use quiver_base::{ColumnId, Error, Network, Result, SqlType};
use quiver_catalog::{ExclusionOperator, Index, Table};
use quiver_storage::{KeyEncoder, OrderDef, TableLayout, batch_of, encode_key};
use std::sync::Arc;

/// A value as bytes. A range or a network has its start and its exclusive end, and any other value has only a start.
pub(super) type Span = [Vec<u8>; 2];

/// The values of a row that the constraint compares.
#[derive(Debug)]
pub(super) struct Key {
    /// The values that are compared with `=`. Only rows of one group can conflict.
    pub group: Vec<u8>,
    /// The other values.
    pub spans: Vec<Span>,
}

/// The keys of a batch.
#[derive(Debug)]
pub(super) struct Keys {
    /// One array for each key of the index's order.
    pub values: Vec<ArrayRef>,
    /// `None` for a row that conflicts with nothing: it has a NULL or an empty range, or fails the constraint's condition.
    pub rows: Vec<Option<Key>>,
}

#[derive(Debug)]
pub(super) struct Rule {
    /// The table's layout without the orders of other indexes.
    pub layout: TableLayout,
    pub order: OrderDef,
    /// The number of keys that are compared with `=`. The order begins with them.
    pub equal: usize,
    /// The operators and types of the other keys.
    others: Vec<(ExclusionOperator, SqlType)>,
    /// The layout of the stored columns from which the keys and the condition are computed.
    inputs: TableLayout,
}

impl Rule {
    pub(super) fn new(table: &Table, layout: &TableLayout, index: &Index) -> Result<Rule> {
        let order = layout.orders.iter().find(|it| it.id == index.id && it.keys.len() == index.columns.len());
        let order = order.cloned().ok_or_else(|| {
            Error::internal(format!("cannot compile exclusion constraint \"{}\"", index.name))
        })?;
        let keys = table.sort_keys(index).into_iter().map(|at| &index.columns[at]);
        let others: Vec<_> = keys
            .filter_map(|key| Some((key.exclusion?, table.type_of_key(key))))
            .filter(|(operator, _)| *operator != ExclusionOperator::Equal)
            .collect();
        let is_input = |input: ColumnId| {
            let mut read = order.keys.iter().map(|key| key.column).chain(order.condition);
            read.any(|id| {
                id == input || layout.computed(id).is_some_and(|it| it.of.columns().contains(&input))
            })
        };
        let inputs = TableLayout {
            columns: layout.columns.iter().filter(|column| is_input(column.id)).cloned().collect(),
            computed: layout.computed.clone(),
            ..TableLayout::default()
        };
        let layout = TableLayout { orders: vec![order.clone()], ..layout.clone() };
        Ok(Rule { layout, equal: order.keys.len() - others.len(), order, others, inputs })
    }

    /// The stored columns that the constraint reads.
    pub(super) fn input_columns(&self) -> Vec<ColumnId> {
        self.inputs.columns.iter().map(|column| column.id).collect()
    }

    /// Extracts the input columns from whole rows.
    pub(super) fn inputs_of(&self, rows: &RecordBatch) -> Result<RecordBatch> {
        let fields: Vec<_> = self.inputs.columns.iter().map(|column| column.field.clone()).collect();
        let values = columns(&self.layout, rows, &self.input_columns())?;
        batch_of(Arc::new(Schema::new(fields)), values, rows.num_rows())
    }

    /// Whether a batch has the types that the input columns have now.
    pub(super) fn accepts(&self, inputs: &RecordBatch) -> bool {
        let types = self.inputs.columns.iter().map(|column| column.field.data_type());
        inputs.columns().iter().map(|values| values.data_type()).eq(types)
    }

    /// Whether the valid rows of a group are disjoint in the index's order, so that a row can only conflict with its neighbours.
    pub(super) fn keeps_rows_disjoint(&self) -> bool {
        matches!(self.others[..], [] | [(ExclusionOperator::Overlaps, SqlType::Range(_))])
    }

    /// The span of a key that every conflicting key overlaps, if the constraint has one.
    pub(super) fn overlapped<'a>(&self, spans: &'a [Span]) -> Option<&'a Span> {
        spans.first().filter(|_| matches!(self.others[..], [(ExclusionOperator::Overlaps, _), ..]))
    }

    /// Whether two keys of one group conflict.
    pub(super) fn conflicts(&self, one: &[Span], other: &[Span]) -> bool {
        self.others.iter().zip(one.iter().zip(other)).all(|((operator, _), (a, b))| match operator {
            ExclusionOperator::Equal => a == b,
            ExclusionOperator::NotEqual => a != b,
            ExclusionOperator::Overlaps => a[0] < b[1] && b[0] < a[1],
            ExclusionOperator::Adjacent => a[1] == b[0] || b[1] == a[0],
        })
    }

    pub(super) fn keys(&self, inputs: &RecordBatch) -> Result<Keys> {
        let ids: Vec<ColumnId> = self.order.keys.iter().map(|key| key.column).collect();
        let values = columns(&self.inputs, inputs, &ids)?;
        let condition = columns(&self.inputs, inputs, self.order.condition.as_slice())?;
        let encoder = KeyEncoder::new(&values[..self.equal])?;
        let key = |row: usize| -> Result<Option<Key>> {
            let mut group = Vec::new();
            if values.iter().chain(&condition).any(|it| it.is_null(row)) || !encoder.encode(row, &mut group) {
                return Ok(None);
            }
            let others = self.others.iter().zip(&values[self.equal..]);
            let spans = others.map(|((operator, ty), values)| span(*operator, ty, values, row));
            Ok(spans.collect::<Result<Option<_>>>()?.map(|spans| Key { group, spans }))
        };
        let rows = (0..inputs.num_rows()).map(key).collect::<Result<_>>()?;
        drop(encoder);
        Ok(Keys { values, rows })
    }
}

/// Returns `None` for an empty range.
fn span(operator: ExclusionOperator, ty: &SqlType, values: &ArrayRef, row: usize) -> Result<Option<Span>> {
    Ok(match (operator, ty, values.as_binary_opt::<i32>()) {
        (ExclusionOperator::Equal | ExclusionOperator::NotEqual, ..) => {
            encode_key(std::slice::from_ref(values), row)?.map(|bytes| [bytes, Vec::new()])
        }
        (_, SqlType::Range(kind), Some(ranges)) => {
            Range::decode(kind, ranges.value(row))?.0.map(|cuts| cuts.map(|cut| cut.key()))
        }
        (_, SqlType::Inet | SqlType::Cidr, Some(networks)) => {
            let network = Network::decode(networks.value(row))?.masked();
            let edge = |address: u128, is_after: u8| {
                [&[u8::from(network.is_v6)][..], &address.to_be_bytes()[..], &[is_after][..]].concat()
            };
            Some([edge(network.address, 0), edge(network.address | network.host_mask(), 1)])
        }
        _ => return Err(Error::internal(format!("operator {} over type {ty}", operator.symbol()))),
    })
}
