//! Computes the keys of rows that are being written: their bytes and hashes, the shard of each row, and the errors that report
//! duplicates.

use crate::layout::unique_indexes;
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{DataType, Float32Type, Int64Type};
use arrow::record_batch::RecordBatch;
use arrow::util::display::{ArrayFormatter, FormatOptions};
use quiver_base::bits::BitsRef;
use quiver_base::numeric::Numerics;
use quiver_base::ranges::{Element, Range};
use quiver_base::sparse::SparseRef;
use quiver_base::{
    ColumnId, Error, Hstore, IndexId, MultiArrays, Network, Result, SqlState, SqlType, ZonedTime,
};
use quiver_catalog::Table;
use quiver_storage::{KeyDef, KeyEncoder, TableLayout, key_hash};
use quiver_text::{Query, Vector};

/// The values of one key over a batch of rows.
#[derive(Debug)]
pub(crate) struct KeyValues {
    pub(crate) def: KeyDef,
    /// One array for each key column.
    pub(crate) values: Vec<ArrayRef>,
    /// The bytes and the hash of each row's key. `None` if the key contains a NULL, because such a row conflicts with no other.
    pub(crate) encoded: Vec<Option<(Vec<u8>, u64)>>,
}

impl KeyValues {
    pub(crate) fn new(layout: &TableLayout, def: &KeyDef, batch: &RecordBatch) -> Result<KeyValues> {
        KeyValues::of(def, columns(layout, batch, &def.columns)?, batch.num_rows())
    }

    /// Encodes the keys of `rows` rows. `values` has one array for each key column.
    pub(crate) fn of(def: &KeyDef, values: Vec<ArrayRef>, rows: usize) -> Result<KeyValues> {
        let mut encoded = Vec::with_capacity(rows);
        let encoder = KeyEncoder::new(&values)?;
        for row in 0..rows {
            let mut key = Vec::with_capacity(8 * values.len());
            encoded.push(encoder.encode(row, &mut key).then(|| {
                let hash = key_hash(&key);
                (key, hash)
            }));
        }
        drop(encoder);
        Ok(KeyValues { def: def.clone(), values, encoded })
    }

    pub(crate) fn hash(&self, row: usize) -> Option<u64> {
        self.encoded[row].as_ref().map(|(_, hash)| *hash)
    }

    pub(crate) fn bytes(&self, row: usize) -> Option<&[u8]> {
        self.encoded[row].as_ref().map(|(key, _)| key.as_slice())
    }
}

/// The key columns' arrays of a batch that has the layout's columns.
pub(crate) fn columns(layout: &TableLayout, batch: &RecordBatch, ids: &[ColumnId]) -> Result<Vec<ArrayRef>> {
    let position = |id: &ColumnId| {
        if let Some(computed) = layout.computed(*id) {
            let inputs = columns(layout, batch, computed.of.columns())?;
            return computed.evaluate(layout, inputs, batch.num_rows());
        }
        let at = layout.columns.iter().position(|column| column.id == *id);
        at.map(|at| batch.column(at).clone()).ok_or_else(|| Error::internal(format!("no column {id}")))
    };
    ids.iter().map(position).collect()
}

/// For each row, the position of its shard among the table's shards. Rows of a table without a shard key go to the first shard.
pub(crate) fn shard_positions(
    table: &Table,
    layout: &TableLayout,
    batch: &RecordBatch,
) -> Result<Vec<usize>> {
    let shards = table.shards.len();
    if shards == 0 {
        return Err(Error::internal(format!("table {} has no shards", table.id)));
    }
    if shards == 1 || table.shard_key.is_empty() {
        return Ok(vec![0; batch.num_rows()]);
    }
    let values = columns(layout, batch, &table.shard_key)?;
    let encoder = KeyEncoder::new(&values)?;
    let mut key = Vec::new();
    let position = |row| {
        key.clear();
        if encoder.encode(row, &mut key) { (key_hash(&key) % shards as u64) as usize } else { 0 }
    };
    Ok((0..batch.num_rows()).map(position).collect())
}

/// Whether equal keys are always in the same shard.
pub(crate) fn is_routed_by(table: &Table, key: &KeyDef) -> bool {
    !table.shard_key.is_empty() && table.shard_key.iter().all(|column| key.columns.contains(column))
}

/// The key as an error shows it: the index's columns instead of the bytes or canonical forms that it computes from them.
pub(crate) fn as_shown(
    table: &Table,
    layout: &TableLayout,
    key: &KeyValues,
    batch: &RecordBatch,
) -> Result<KeyValues> {
    let index = unique_indexes(table).find(|index| index.id == key.def.id);
    let values = match index {
        Some(index)
            if index.nulls_equal || key.def.columns.iter().any(|id| layout.computed(*id).is_some()) =>
        {
            let ids: Vec<ColumnId> = index.columns.iter().map(|key| key.column).collect();
            columns(layout, batch, &ids).unwrap_or_else(|_| key.values.clone())
        }
        _ => key.values.clone(),
    };
    Ok(KeyValues { def: key.def.clone(), values, encoded: Vec::new() })
}

/// `duplicate key value violates unique constraint …` for one row of a batch.
pub(crate) fn duplicate_key(table: &Table, schema: &str, key: &KeyValues, row: usize) -> Error {
    let name = index_name(table, key.def.id);
    Error::new(
        SqlState::UNIQUE_VIOLATION,
        format!("duplicate key value violates unique constraint \"{name}\""),
    )
    .with_detail(format!("Key {} already exists.", shown(table, key, row)))
    .with_table(schema, &table.name)
    .with_constraint(name)
}

/// `could not create unique index …` for a row that has the same key as an earlier row.
pub(crate) fn cannot_create(table: &Table, schema: &str, key: &KeyValues, row: usize) -> Error {
    let name = index_name(table, key.def.id);
    Error::new(SqlState::UNIQUE_VIOLATION, format!("could not create unique index \"{name}\""))
        .with_detail(format!("Key {} is duplicated.", shown(table, key, row)))
        .with_table(schema, &table.name)
        .with_constraint(name)
}

fn index_name(table: &Table, index: IndexId) -> &str {
    unique_indexes(table).find(|candidate| candidate.id == index).map_or("?", |index| &index.name)
}

/// Formats a key as `(a, b)=(1, x)`.
fn shown(table: &Table, key: &KeyValues, row: usize) -> String {
    let index = unique_indexes(table).find(|index| index.id == key.def.id);
    if let Some(index) = index.filter(|index| index.columns.len() == key.values.len()) {
        let column = |id: ColumnId| table.columns.iter().find(|column| column.id == id);
        let parts = index.columns.iter().zip(&key.values).map(|(part, values)| match &part.expression {
            Some(text) => (text.sql.clone(), shown_value(values, Some(&text.ty), row)),
            None => {
                let column = column(part.column);
                let name = column.map_or("?", |column| column.name.as_str());
                (name.to_owned(), shown_value(values, column.map(|column| &column.ty), row))
            }
        });
        let (names, values): (Vec<String>, Vec<String>) = parts.unzip();
        return format!("({})=({})", names.join(", "), values.join(", "));
    }
    let name = |id: &ColumnId| {
        let column = table.columns.iter().find(|column| column.id == *id);
        column.map_or("?", |column| column.name.as_str())
    };
    let names: Vec<&str> = key.def.columns.iter().map(name).collect();
    let ty = |id: &ColumnId| table.columns.iter().find(|column| column.id == *id).map(|column| &column.ty);
    let types = key.def.columns.iter().map(ty);
    let values: Vec<String> =
        key.values.iter().zip(types).map(|(array, ty)| shown_value(array, ty, row)).collect();
    format!("({})=({})", names.join(", "), values.join(", "))
}

fn shown_value(array: &ArrayRef, ty: Option<&SqlType>, row: usize) -> String {
    if array.is_null(row) {
        return "null".to_owned();
    }
    if let Some(text) = ty.and_then(|ty| shown_encoded(array, ty, row)) {
        return text;
    }
    if let (Some(SqlType::Enum(ty)), Some(values)) = (ty, array.as_primitive_opt::<Int64Type>()) {
        return ty.label(values.value(row)).unwrap_or_default().to_owned();
    }
    if let Some(SqlType::Numeric(_)) = ty
        && let Some(value) = Numerics::new(array).ok().and_then(|values| values.get(row))
    {
        return value.to_string();
    }
    if let (Some(SqlType::Array(item)), Some(lists)) = (ty, array.as_list_opt::<i32>()) {
        let items = lists.value(row);
        let shown =
            |at| if items.is_null(at) { "NULL".to_owned() } else { shown_value(&items, Some(item), at) };
        return format!("{{{}}}", (0..items.len()).map(shown).collect::<Vec<_>>().join(","));
    }
    if let Some(flags) = array.as_any().downcast_ref::<arrow::array::BooleanArray>() {
        return if flags.value(row) { "t" } else { "f" }.to_owned();
    }
    if let Some(bytes) = array.as_any().downcast_ref::<arrow::array::FixedSizeBinaryArray>() {
        return uuid::Uuid::from_slice(bytes.value(row))
            .map_or_else(|_| "?".to_owned(), |uuid| uuid.to_string());
    }
    let options = FormatOptions::new()
        .with_timestamp_format(Some("%Y-%m-%d %H:%M:%S%.f"))
        .with_timestamp_tz_format(Some("%Y-%m-%d %H:%M:%S%.f+00"));
    ArrayFormatter::try_new(array.as_ref(), &options)
        .map_or_else(|_| "?".to_owned(), |formatter| formatter.value(row).to_string())
}

fn shown_range(kind: &quiver_base::ranges::RangeKind, range: &Range) -> Option<String> {
    let bounds = Element::to_array(range.bounds().into_iter(), &kind.element()).ok()?;
    let [lower, upper] = [0, 1].map(|side| shown_value(&bounds, Some(&kind.element()), side));
    Some(range.text([&lower, &upper]))
}

/// Formats a value of a type whose text form Arrow does not know. Returns `None` for all other types.
fn shown_encoded(array: &ArrayRef, ty: &SqlType, row: usize) -> Option<String> {
    let list = |items: ArrayRef| {
        let items = arrow::compute::cast(&items, &DataType::Float32).ok()?;
        let items = items.as_primitive::<Float32Type>().values().iter().map(ToString::to_string);
        Some(format!("[{}]", items.collect::<Vec<_>>().join(",")))
    };
    match ty {
        SqlType::Vector(_) | SqlType::Halfvec(_) => match array.as_fixed_size_list_opt() {
            Some(lists) => list(lists.value(row)),
            None => list(array.as_list_opt::<i32>()?.value(row)),
        },
        SqlType::Sparsevec(_) => {
            let value = SparseRef::read(array.as_binary_opt::<i32>()?.value(row)).ok()?;
            let elements = value.iter().map(|(index, element)| format!("{}:{element}", index + 1));
            Some(format!("{{{}}}/{}", elements.collect::<Vec<_>>().join(","), value.dim()))
        }
        SqlType::Inet | SqlType::Cidr => {
            Some(Network::decode(array.as_binary_opt::<i32>()?.value(row)).ok()?.text(*ty == SqlType::Cidr))
        }
        SqlType::Hstore => Some(Hstore::decode(array.as_binary_opt::<i32>()?.value(row)).ok()?.to_string()),
        SqlType::Timetz(_) => {
            Some(ZonedTime::decode(array.as_primitive_opt::<Int64Type>()?.value(row)).to_string())
        }
        SqlType::MultiArray(item) => {
            let arrays = MultiArrays::of(array, ty).ok()?;
            let values = arrays.values();
            let shown =
                |at| if values.is_null(at) { "NULL".to_owned() } else { shown_value(values, Some(item), at) };
            let enclosed = |parts: Vec<String>, length: &i32| {
                parts.chunks(*length as usize).map(|it| format!("{{{}}}", it.join(","))).collect()
            };
            let mut whole =
                arrays.dimensions(row).iter().rfold(arrays.places(row).map(shown).collect(), enclosed);
            Some(whole.pop().unwrap_or_else(|| "{}".to_owned()))
        }
        SqlType::Range(kind) => {
            shown_range(kind, &Range::decode(kind, array.as_binary_opt::<i32>()?.value(row)).ok()?)
        }
        SqlType::Multirange(kind) => {
            let set = quiver_base::Multirange::decode(kind, array.as_binary_opt::<i32>()?.value(row)).ok()?;
            let ranges = set.ranges().map(|range| shown_range(kind, &range)).collect::<Option<Vec<_>>>()?;
            Some(format!("{{{}}}", ranges.join(",")))
        }
        SqlType::Money => Some(quiver_base::money_text(array.as_primitive_opt::<Int64Type>()?.value(row))),
        SqlType::Lsn => {
            Some(quiver_base::show_lsn(quiver_base::lsn_of_bytes(array.as_binary_opt::<i32>()?.value(row))))
        }
        SqlType::Macaddr | SqlType::Macaddr8 => {
            Some(quiver_base::mac_address_text(array.as_binary_opt::<i32>()?.value(row)))
        }
        SqlType::Record(record) => {
            let fields = array.as_struct_opt()?.columns().iter().zip(&record.fields);
            let texts = fields.map(|(field, (_, ty))| {
                if field.is_null(row) { String::new() } else { shown_value(field, Some(ty), row) }
            });
            Some(format!("({})", texts.collect::<Vec<_>>().join(",")))
        }
        SqlType::Tsvector => Some(Vector::new(array.as_binary_opt::<i32>()?.value(row)).to_string()),
        SqlType::Tsquery => Some(Query::decode(array.as_binary_opt::<i32>()?.value(row)).ok()?.to_string()),
        SqlType::Bit(_) | SqlType::Varbit(_) => {
            let value = BitsRef::read(array.as_binary_opt::<i32>()?.value(row)).ok()?;
            Some((0..value.len()).map(|at| if value.bit(at) { '1' } else { '0' }).collect())
        }
        _ => None,
    }
}
