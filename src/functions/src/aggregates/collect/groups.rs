//! The accumulators of aggregates that collect all their rows, for many groups and for a single group.

use super::rows::{Grouped, Piece, Rows};
use super::written::{Shape, written};
use crate::ordering::equality_keys;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, ListArray, UInt32Array, new_empty_array};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::compute::{SortOptions, cast, filter, take};
use arrow::datatypes::{DataType, Field, FieldRef};
use arrow::row::{RowConverter, SortField};
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::logical_expr::{Accumulator, EmitTo, GroupsAccumulator};
use quiver_base::numeric::trimmed_documents;
use quiver_base::{Error, SqlState, SqlType};
use quiver_types::to_datafusion;
use std::collections::HashSet;
use std::sync::Arc;

/// The kind of result that is built from the rows of a group.
#[derive(Clone, Debug)]
pub(super) enum Made {
    /// A text.
    Written(Shape),
    /// An array with items of this type.
    Items(FieldRef),
}

/// Describes the input rows and the result of a call.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) made: Made,
    /// The types of the arguments. Arguments of a text result are held as bytes.
    pub(super) arguments: Vec<DataType>,
    /// The ORDER BY keys, whose columns follow the arguments.
    pub(super) keys: Vec<(DataType, SortOptions)>,
    pub(super) distinct: Option<Distinct>,
}

/// How DISTINCT finds the equal rows.
#[derive(Clone, Debug)]
pub(super) enum Distinct {
    /// By their arguments, of which the first has this type.
    Arguments(SqlType),
    /// By their sort keys. These stem from the values before they became JSON, in which equal ones can differ.
    SortKeys,
}

/// The rows of all groups.
#[derive(Debug)]
pub(super) struct Collected {
    /// If there are sort keys, the column after the arguments holds them, encoded as bytes.
    plan: Plan,
    keys: Option<RowConverter>,
    seen: Option<Seen>,
    rows: Rows,
    groups: usize,
    is_single: bool,
    /// The item fields of the lists that form the partial state.
    state_items: Vec<FieldRef>,
}

/// The values that a DISTINCT aggregate has already seen.
#[derive(Debug, Default)]
struct Seen {
    values: HashSet<Box<[u8]>>,
    bytes: usize,
}

impl Seen {
    /// Marks the rows whose value is new to their group.
    fn new_ones(&mut self, arguments: &[ArrayRef], groups: &[u32]) -> Result<BooleanArray> {
        let fields = arguments.iter().map(|argument| SortField::new(argument.data_type().clone()));
        let rows = RowConverter::new(fields.collect())?.convert_columns(arguments)?;
        let mut is_new = |at: usize| {
            let group = groups.get(at).copied().unwrap_or(0).to_be_bytes();
            let value: Box<[u8]> = [&group, rows.row(at).data()].concat().into();
            let bytes = value.len() + 2 * size_of::<Box<[u8]>>();
            let is_new = self.values.insert(value);
            self.bytes += if is_new { bytes } else { 0 };
            is_new
        };
        Ok((0..rows.num_rows()).map(|at| Some(is_new(at))).collect())
    }

    /// Drops the emitted groups and renumbers the others from zero.
    fn forget(&mut self, emitted: EmitTo) {
        let values = std::mem::take(&mut self.values);
        self.bytes = 0;
        let EmitTo::First(gone) = emitted else { return };
        for mut value in values {
            let Some(group) = value.first_chunk_mut::<4>() else { continue };
            let Some(left) = u32::from_be_bytes(*group).checked_sub(gone as u32) else { continue };
            *group = left.to_be_bytes();
            self.bytes += value.len() + 2 * size_of::<Box<[u8]>>();
            self.values.insert(value);
        }
    }
}

impl Collected {
    pub(super) fn new(plan: Plan, is_single: bool) -> Result<Collected> {
        let field =
            |(ty, options): &(DataType, SortOptions)| SortField::new_with_options(ty.clone(), *options);
        let keys: Vec<SortField> = plan.keys.iter().map(field).collect();
        Ok(Collected {
            state_items: state_items(&plan.made, &plan.arguments, !keys.is_empty()),
            keys: if keys.is_empty() { None } else { Some(RowConverter::new(keys)?) },
            seen: plan.distinct.is_some().then(Seen::default),
            rows: Rows::default(),
            groups: 0,
            is_single,
            plan,
        })
    }

    /// Adds rows of arguments and encoded keys.
    fn add(&mut self, columns: Vec<ArrayRef>, groups: Vec<u32>) -> Result<()> {
        let wanted = match &self.plan.made {
            Made::Written(shape) => shape.wanted(&columns[0]).map_err(to_datafusion)?,
            Made::Items(_) => None,
        };
        let (columns, groups) = chosen(columns, groups, wanted)?;
        let is_new = match self.seen.as_mut().zip(self.plan.distinct.as_ref()) {
            Some((seen, Distinct::SortKeys)) => {
                Some(seen.new_ones(&columns[self.plan.arguments.len()..], &groups)?)
            }
            Some((seen, Distinct::Arguments(ty))) => {
                let mut arguments = columns[..self.plan.arguments.len()].to_vec();
                arguments[0] = match (&self.plan.made, ty) {
                    (Made::Items(_), ty) => equality_keys(&arguments[0], ty).map_err(to_datafusion)?,
                    (Made::Written(_), SqlType::Json | SqlType::Jsonb) => {
                        let documents = cast(&arguments[0], &DataType::Utf8)?;
                        cast(&trimmed_documents(documents.as_string()), &DataType::Binary)?
                    }
                    (Made::Written(_), _) => arguments[0].clone(),
                };
                Some(seen.new_ones(&arguments, &groups)?)
            }
            None => None,
        };
        let (columns, groups) = chosen(columns, groups, is_new)?;
        self.rows.push(columns, groups)
    }

    fn update(&mut self, values: &[ArrayRef], groups: Vec<u32>, filter: Option<&BooleanArray>) -> Result<()> {
        let mut columns = values[..self.plan.arguments.len()].to_vec();
        if let Made::Written(_) = self.plan.made {
            columns =
                columns.iter().map(|column| Ok(cast(column, &DataType::Binary)?)).collect::<Result<_>>()?;
        }
        if let Some(keys) = &self.keys {
            columns.push(Arc::new(
                keys.convert_columns(&values[self.plan.arguments.len()..])?.try_into_binary()?,
            ));
        }
        let (columns, groups) = chosen(columns, groups, filter.cloned())?;
        self.add(columns, groups)
    }

    fn merge(&mut self, states: &[ArrayRef], groups: &[u32]) -> Result<()> {
        let lists: Vec<&ListArray> = states.iter().map(|state| state.as_list::<i32>()).collect();
        let mut places = Vec::new();
        let mut of = Vec::new();
        for (at, offsets) in lists[0].value_offsets().windows(2).enumerate() {
            if lists[0].is_valid(at) {
                places.extend(offsets[0] as u32..offsets[1] as u32);
                of.resize(places.len(), groups.get(at).copied().unwrap_or(0));
            }
        }
        if groups.is_empty() {
            of.clear();
        }
        let places = UInt32Array::from(places);
        let columns = lists.iter().map(|list| Ok(take(list.values(), &places, None)?));
        self.add(columns.collect::<Result<_>>()?, of)
    }

    fn result(&mut self, groups: usize) -> Result<ArrayRef> {
        let key = self.keys.as_ref().map(|_| self.plan.arguments.len());
        let grouped = self.rows.grouped(groups, key)?;
        match &self.plan.made {
            Made::Written(shape) => written(*shape, self.rows.pieces()?, &grouped).map_err(to_datafusion),
            Made::Items(item) => lists(item, self.rows.pieces()?, &grouped, 0),
        }
    }

    /// Returns the collected rows, column by column, as a partial state that another accumulator can merge.
    fn states(&mut self, groups: usize) -> Result<Vec<ArrayRef>> {
        let grouped = self.rows.grouped(groups, None)?;
        let pieces = self.rows.pieces()?;
        let columns = self.state_items.iter().enumerate();
        columns.map(|(column, item)| lists(item, pieces, &grouped, column)).collect()
    }

    fn forget(&mut self, emitted: EmitTo) -> Result<()> {
        if let Some(seen) = &mut self.seen {
            seen.forget(emitted);
        }
        match emitted {
            EmitTo::All => {
                self.rows = Rows::default();
                self.groups = 0;
            }
            EmitTo::First(groups) => {
                self.rows.forget(groups)?;
                self.groups -= groups;
            }
        }
        Ok(())
    }

    fn emitted(&self, emitted: EmitTo) -> usize {
        match emitted {
            EmitTo::All => self.groups,
            EmitTo::First(groups) => groups,
        }
    }

    fn bytes(&self) -> usize {
        let rows = self.rows.bytes();
        // The result is built while the rows are still held. A single group's result is copied once more, into a row.
        let results =
            if self.is_single { 2 * rows } else { rows + self.rows.count() * size_of::<(usize, usize)>() };
        size_of::<Self>() + rows + results + self.seen.as_ref().map_or(0, |seen| seen.bytes)
    }
}

/// The item fields of the lists in a partial state: one for each argument, and one for the sort keys.
pub(super) fn state_items(made: &Made, arguments: &[DataType], is_sorted: bool) -> Vec<FieldRef> {
    let kept = |ty: &DataType| if let Made::Written(_) = made { DataType::Binary } else { ty.clone() };
    let types = arguments.iter().map(kept).chain(is_sorted.then_some(DataType::Binary));
    types.map(|ty| Arc::new(Field::new_list_field(ty, true))).collect()
}

/// Keeps only the selected rows, if there is a selection.
fn chosen(
    columns: Vec<ArrayRef>,
    groups: Vec<u32>,
    is_chosen: Option<BooleanArray>,
) -> Result<(Vec<ArrayRef>, Vec<u32>)> {
    let Some(is_chosen) = is_chosen.filter(|chosen| chosen.true_count() < chosen.len()) else {
        return Ok((columns, groups));
    };
    let columns = columns.iter().map(|column| Ok(filter(column, &is_chosen)?)).collect::<Result<_>>()?;
    let groups = groups.into_iter().zip(&is_chosen).filter(|(_, chosen)| *chosen == Some(true));
    Ok((columns, groups.map(|(group, _)| group).collect()))
}

/// Returns one column as a list for each group. A group without rows gets NULL.
fn lists(item: &FieldRef, pieces: &[Piece], grouped: &Grouped, column: usize) -> Result<ArrayRef> {
    let rows: usize = grouped.lengths().sum();
    if i32::try_from(rows).is_err() {
        let message = format!("array size exceeds the maximum allowed ({})", i32::MAX);
        return Err(to_datafusion(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)));
    }
    let items = grouped.column(pieces, column)?;
    let items = items.unwrap_or_else(|| new_empty_array(item.data_type()));
    let nulls: NullBuffer = grouped.lengths().map(|length| length > 0).collect();
    let offsets = OffsetBuffer::from_lengths(grouped.lengths());
    Ok(Arc::new(ListArray::try_new(item.clone(), offsets, items, Some(nulls))?))
}

impl GroupsAccumulator for Collected {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        self.groups = total;
        self.update(values, groups.iter().map(|group| *group as u32).collect(), filter)
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.groups = total;
        self.merge(states, &groups.iter().map(|group| *group as u32).collect::<Vec<_>>())
    }

    fn evaluate(&mut self, emitted: EmitTo) -> Result<ArrayRef> {
        let result = self.result(self.emitted(emitted))?;
        self.forget(emitted)?;
        Ok(result)
    }

    fn state(&mut self, emitted: EmitTo) -> Result<Vec<ArrayRef>> {
        let states = self.states(self.emitted(emitted))?;
        self.forget(emitted)?;
        Ok(states)
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let mut each = Collected::new(self.plan.clone(), false)?;
        let rows: Vec<usize> = (0..values[0].len()).collect();
        each.update_batch(values, &rows, filter, rows.len())?;
        each.state(EmitTo::All)
    }

    fn size(&self) -> usize {
        self.bytes()
    }
}

/// The rows of a single group.
#[derive(Debug)]
pub(super) struct Single(pub(super) Collected);

impl Accumulator for Single {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.0.update(values, Vec::new(), None)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.0.merge(states, &[])
    }

    /// Can be called again after more rows are added, as it is for a growing window frame.
    fn evaluate(&mut self) -> Result<ScalarValue> {
        only_value(self.0.result(1)?)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let states = self.0.states(1)?;
        states.into_iter().map(|state| ScalarValue::try_from_array(&state, 0)).collect()
    }

    fn size(&self) -> usize {
        self.0.bytes()
    }
}

/// The only value of an array; a long text is not copied.
fn only_value(array: ArrayRef) -> Result<ScalarValue> {
    let Some(text) = array.as_string_opt::<i32>().filter(|text| text.is_valid(0)).cloned() else {
        return ScalarValue::try_from_array(&array, 0);
    };
    drop(array);
    let (_, bytes, _) = text.into_parts();
    let bytes = bytes.into_vec().unwrap_or_else(|shared| shared.to_vec());
    let text = String::from_utf8(bytes).map_err(|_| Error::internal("text is UTF-8"));
    Ok(ScalarValue::Utf8(Some(text.map_err(to_datafusion)?)))
}
