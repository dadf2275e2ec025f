//! Builds the record batches of system relations from cells that are addressed by column name.

use super::selection::Selection;
use arrow::array::{
    ArrayRef, BooleanBuilder, Float32Builder, Float64Builder, Int16Builder, Int32Builder, Int64Builder,
    IntervalMonthDayNanoBuilder, ListBuilder, StringBuilder, TimestampMicrosecondBuilder, new_null_array,
};
use arrow::datatypes::{IntervalMonthDayNano, Schema, SchemaRef};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use quiver_base::{Error, Result, SqlType};
use quiver_types::catalog::{FixedColumn, FixedTable};
use std::sync::Arc;

/// A value of a system relation.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Cell {
    Null,
    Bool(bool),
    /// int2, int4, int8, oid and the reg types.
    Int(i64),
    Float(f64),
    Text(String),
    /// int2vector, oidvector, int2[], oid[].
    Ints(Vec<i64>),
    /// text[], name[].
    Texts(Vec<String>),
    /// An interval without months and days, in microseconds.
    Interval(i64),
}

impl From<bool> for Cell {
    fn from(value: bool) -> Cell {
        Cell::Bool(value)
    }
}
impl From<i32> for Cell {
    fn from(value: i32) -> Cell {
        Cell::Int(value.into())
    }
}
impl From<u32> for Cell {
    fn from(value: u32) -> Cell {
        Cell::Int(value.into())
    }
}
impl From<i64> for Cell {
    fn from(value: i64) -> Cell {
        Cell::Int(value)
    }
}
impl From<usize> for Cell {
    fn from(value: usize) -> Cell {
        Cell::Int(i64::try_from(value).unwrap_or(i64::MAX))
    }
}
impl From<&str> for Cell {
    fn from(value: &str) -> Cell {
        Cell::Text(value.to_owned())
    }
}
impl From<String> for Cell {
    fn from(value: String) -> Cell {
        Cell::Text(value)
    }
}
impl From<Vec<i64>> for Cell {
    fn from(value: Vec<i64>) -> Cell {
        Cell::Ints(value)
    }
}
impl From<Vec<String>> for Cell {
    fn from(value: Vec<String>) -> Cell {
        Cell::Texts(value)
    }
}
impl<T: Into<Cell>> From<Option<T>> for Cell {
    fn from(value: Option<T>) -> Cell {
        value.map_or(Cell::Null, Into::into)
    }
}

/// A builder for the rows of one relation.
#[derive(Debug)]
pub(crate) struct Rows<'a> {
    columns: &'a [FixedColumn],
    /// The position and the values of each column that is wanted.
    cells: Vec<(usize, Vec<Cell>)>,
    count: usize,
    selection: Selection<'a>,
    /// Whether omitted columns are NULL regardless of their type, as in information_schema.
    nulls: bool,
}

impl<'a> Rows<'a> {
    /// Creates an empty builder with all columns.
    pub(crate) fn new(columns: &'a [FixedColumn]) -> Self {
        Rows::of_selection(columns, &Vec::from_iter(0..columns.len()), Selection::default())
    }

    /// Creates an empty builder that keeps only the columns at the positions `wanted`.
    pub(crate) fn of_selection(
        columns: &'a [FixedColumn],
        wanted: &[usize],
        selection: Selection<'a>,
    ) -> Self {
        let cells = wanted.iter().map(|position| (*position, Vec::new())).collect();
        Rows { columns, cells, count: 0, selection, nulls: false }
    }

    /// The objects whose rows are needed.
    pub(crate) fn selection(&self) -> Selection<'a> {
        self.selection
    }

    /// A cell that is expensive to compute, or NULL if its column is not wanted.
    pub(crate) fn if_wanted<T: Into<Cell>>(
        &self,
        name: &'static str,
        value: impl FnOnce() -> T,
    ) -> (&'static str, Cell) {
        let is_wanted = self.cells.iter().any(|(position, _)| self.columns[*position].name == name);
        (name, is_wanted.then(value).into())
    }

    /// Creates an empty builder in which omitted columns are NULL, for a relation of information_schema.
    pub(crate) fn with_nulls(columns: &'a [FixedColumn]) -> Self {
        Rows { nulls: true, ..Rows::new(columns) }
    }

    /// From now on columns that are not named are NULL.
    pub(crate) fn leave_null(&mut self) {
        self.nulls = true;
    }

    /// Adds a row. Omitted columns take their type's default: false, 0, an empty list, or NULL for text. A name that the relation
    /// does not have is a bug, which the test that reads every relation finds.
    pub(crate) fn push<const N: usize>(&mut self, values: [(&str, Cell); N]) {
        self.push_all(values);
    }

    /// Adds a row like `push`, from any number of values.
    pub(crate) fn push_all<'v>(&mut self, values: impl IntoIterator<Item = (&'v str, Cell)>) {
        let mut values: Vec<Option<(&str, Cell)>> = values.into_iter().map(Some).collect();
        debug_assert!(
            values.iter().flatten().all(|(name, _)| self.columns.iter().any(|column| column.name == *name)),
            "no such column: {values:?}"
        );
        for (position, cells) in &mut self.cells {
            let column = &self.columns[*position];
            let given =
                values.iter_mut().find(|it| it.as_ref().is_some_and(|(name, _)| *name == column.name));
            let cell = given.and_then(Option::take).map(|(_, cell)| cell);
            cells.push(cell.unwrap_or_else(|| if self.nulls { Cell::Null } else { plain(&column.ty) }));
        }
        self.count += 1;
    }

    /// Adds all fixed rows of a relation with the same columns.
    pub(crate) fn push_fixed(&mut self, table: &FixedTable) -> Result<()> {
        for row in &table.rows {
            for (position, cells) in &mut self.cells {
                cells.push(parse(&self.columns[*position].ty, row[*position].as_deref())?);
            }
        }
        self.count += table.rows.len();
        Ok(())
    }

    /// The Arrow schema.
    pub(crate) fn schema(columns: &[FixedColumn]) -> SchemaRef {
        Arc::new(Schema::new(columns.iter().map(|it| it.ty.field(&it.name, true)).collect::<Vec<_>>()))
    }

    /// The arrays of the wanted columns, and the number of rows.
    pub(crate) fn into_arrays(self) -> Result<(Vec<ArrayRef>, usize)> {
        let arrays = self.cells.into_iter().map(|(position, cells)| array(&self.columns[position].ty, cells));
        Ok((arrays.collect::<Result<_>>()?, self.count))
    }

    /// The batch, if all columns are wanted.
    pub(crate) fn finish(self) -> Result<RecordBatch> {
        let schema = Self::schema(self.columns);
        let (arrays, rows) = self.into_arrays()?;
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        Ok(RecordBatch::try_new_with_options(schema, arrays, &options)?)
    }
}

fn plain(ty: &SqlType) -> Cell {
    match ty {
        SqlType::Bool => Cell::Bool(false),
        SqlType::Int2
        | SqlType::Int4
        | SqlType::Int8
        | SqlType::Oid
        | SqlType::Regproc
        | SqlType::Regtype
        | SqlType::Regclass => Cell::Int(0),
        SqlType::Float4 | SqlType::Float8 => Cell::Float(0.0),
        SqlType::Int2Vector | SqlType::OidVector => Cell::Ints(Vec::new()),
        _ => Cell::Null,
    }
}

/// Reads PostgreSQL's text form of the types that system relations have.
fn parse(ty: &SqlType, text: Option<&str>) -> Result<Cell> {
    let Some(text) = text else { return Ok(Cell::Null) };
    let bad = |_| Error::corrupt(format!("packed catalog: \"{text}\" as {ty}"));
    Ok(match ty {
        SqlType::Bool => Cell::Bool(text == "t"),
        SqlType::Float4 | SqlType::Float8 => Cell::Float(text.parse().map_err(|_| bad(()))?),
        SqlType::Int2Vector | SqlType::OidVector => Cell::Ints(
            text.split_ascii_whitespace().map(|it| it.parse().map_err(|_| bad(()))).collect::<Result<_>>()?,
        ),
        SqlType::Array(item) => {
            let inner = text.trim_start_matches('{').trim_end_matches('}');
            let items =
                inner.split(',').filter(|it| !it.is_empty()).map(|it| it.trim_matches('"').to_owned());
            match **item {
                SqlType::Oid | SqlType::Int2 => {
                    Cell::Ints(items.map(|it| it.parse().map_err(|_| bad(()))).collect::<Result<_>>()?)
                }
                _ => Cell::Texts(items.collect()),
            }
        }
        SqlType::Int2
        | SqlType::Int4
        | SqlType::Int8
        | SqlType::Oid
        | SqlType::Regproc
        | SqlType::Regtype
        | SqlType::Regclass => Cell::Int(text.parse().map_err(|_| bad(()))?),
        _ => Cell::Text(text.to_owned()),
    })
}

/// Collects one column through a builder; a cell of another kind is NULL there.
macro_rules! collect {
    ($builder:expr, $cells:expr, $($pattern:pat => $value:expr),+) => {{
        let mut builder = $builder;
        for cell in $cells {
            match cell {
                $($pattern => builder.append_value($value),)+
                _ => builder.append_null(),
            }
        }
        Arc::new(builder.finish()) as ArrayRef
    }};
}

fn array(ty: &SqlType, cells: Vec<Cell>) -> Result<ArrayRef> {
    Ok(match ty {
        SqlType::Bool => collect!(BooleanBuilder::with_capacity(cells.len()), cells, Cell::Bool(it) => it),
        SqlType::Int2 => {
            collect!(Int16Builder::with_capacity(cells.len()), cells, Cell::Int(it) => i16::try_from(it).unwrap_or(0))
        }
        SqlType::Int4 => {
            collect!(Int32Builder::with_capacity(cells.len()), cells, Cell::Int(it) => i32::try_from(it).unwrap_or(0))
        }
        SqlType::Int8
        | SqlType::Oid
        | SqlType::Regproc
        | SqlType::Regtype
        | SqlType::Regclass
        | SqlType::Regnamespace => {
            collect!(Int64Builder::with_capacity(cells.len()), cells, Cell::Int(it) => it)
        }
        SqlType::Float4 => {
            collect!(Float32Builder::with_capacity(cells.len()), cells, Cell::Float(it) => it as f32)
        }
        SqlType::Float8 => collect!(Float64Builder::with_capacity(cells.len()), cells, Cell::Float(it) => it),
        SqlType::Timestamptz(_) => {
            collect!(TimestampMicrosecondBuilder::with_capacity(cells.len()).with_timezone("+00:00"), cells, Cell::Int(it) => it)
        }
        SqlType::Interval(_) => collect!(IntervalMonthDayNanoBuilder::with_capacity(cells.len()), cells,
            Cell::Interval(us) => IntervalMonthDayNano::new(0, 0, us.saturating_mul(1000))),
        SqlType::Int2Vector => lists(&SqlType::Int2, cells)?,
        SqlType::OidVector => lists(&SqlType::Oid, cells)?,
        SqlType::Array(item) => lists(item, cells)?,
        SqlType::Text | SqlType::Name | SqlType::Char | SqlType::Varchar(_) | SqlType::Jsonb => {
            collect!(StringBuilder::with_capacity(cells.len(), 0), cells, Cell::Text(it) => it)
        }
        SqlType::Bytea => collect!(arrow::array::BinaryBuilder::new(), cells, Cell::Text(it) => it),
        SqlType::Lsn => {
            let texts: ArrayRef = collect!(StringBuilder::new(), cells, Cell::Text(it) => it);
            quiver_types::from_text(&texts, &SqlType::Lsn, &quiver_types::CastStyle::utc())?
        }
        other => new_null_array(&other.arrow_type(), cells.len()),
    })
}

fn lists(item: &SqlType, cells: Vec<Cell>) -> Result<ArrayRef> {
    let field = Arc::new(item.field("item", true));
    macro_rules! ints {
        ($builder:ident, $ty:ty) => {{
            let mut lists = ListBuilder::with_capacity($builder::with_capacity(cells.len()), cells.len())
                .with_field(field);
            for cell in cells {
                match cell {
                    Cell::Ints(values) => {
                        lists.append_value(
                            values.into_iter().map(|it| Some(<$ty>::try_from(it).unwrap_or(0))),
                        );
                    }
                    _ => lists.append_null(),
                }
            }
            Arc::new(lists.finish()) as ArrayRef
        }};
    }
    Ok(match item {
        SqlType::Int2 => ints!(Int16Builder, i16),
        SqlType::Oid | SqlType::Int8 | SqlType::Regtype => ints!(Int64Builder, i64),
        other if !matches!(other, SqlType::Text | SqlType::Name | SqlType::Char) => {
            new_null_array(&SqlType::Array(Box::new(other.clone())).arrow_type(), cells.len())
        }
        _ => {
            let mut lists =
                ListBuilder::with_capacity(StringBuilder::with_capacity(0, 0), cells.len()).with_field(field);
            for cell in cells {
                match cell {
                    Cell::Texts(values) => lists.append_value(values.into_iter().map(Some)),
                    _ => lists.append_null(),
                }
            }
            Arc::new(lists.finish())
        }
    })
}
