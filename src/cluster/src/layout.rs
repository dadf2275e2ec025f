//! Translates a catalog table into the layout that the storage engine needs, and caches the layout until the table changes.

mod definitions;
mod expiry_rules;

pub(crate) use definitions::{Definition, ReceivedTables};

use crate::Usage;
use arrow::array::{
    Array, ArrayRef, AsArray, BinaryArray, FixedSizeBinaryArray, StringArray, new_null_array,
};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{DataType, Field};
use arrow::record_batch::RecordBatch;
use expiry_rules::ExpiryRules;
use hashbrown::HashMap;
use parking_lot::Mutex;
use quiver_base::numeric::{NumericBuilder, trimmed_documents};
use quiver_base::{ColumnId, Error, FIELD_ID_KEY, IndexId, Result, SqlType, TableId};
use quiver_catalog::{Column, Index, IndexMethod, KeyColumn, Table};
use quiver_storage::{
    ColumnDef, ComputedColumn, ComputedValues, Indexed, KeyDef, LookupDef, LookupKind, OrderDef, OrderKey,
    TableLayout, TextIndexDef, VectorIndexDef,
};
use std::fmt;
use std::sync::{Arc, OnceLock};

/// The cache of layouts by table. An entry is used only if the table's columns, indexes and options are identical, because a
/// rolled-back ALTER may have used the same version number. Comparing pointers is the fast path for the usual case.
#[derive(Debug, Default)]
pub struct Layouts {
    entries: Mutex<HashMap<TableId, Vec<Entry>>>,
    compiler: OnceLock<Arc<dyn IndexCompiler>>,
    expiry_rules: ExpiryRules,
    /// The usage counters. They live here because every reader of a table has access to the layouts.
    pub(crate) usage: Usage,
}

#[derive(Debug)]
struct Entry {
    table: Arc<Table>,
    layout: Arc<TableLayout>,
    definition: Arc<OnceLock<Arc<Definition>>>,
}

/// The most tables whose layouts are cached.
const LAYOUTS_MAX: usize = 65_536;
/// The most layouts that are cached for one oid. The copies of a template and the past versions of a table share an oid.
const VARIANTS_MAX: usize = 8;

/// A value that an index computes from a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyPart {
    /// The key at this position. The first key of a unique index is NULL for rows that are not in the index.
    One(usize),
    /// The first key, computed for every row. Look-ups use this value.
    First,
    /// All keys combined into one value, in which NULLs are equal.
    All,
    /// True for the rows that a partial index has, NULL for others.
    Condition,
}

/// Compiles the expressions of expression indexes and the predicates of partial indexes.
pub trait IndexCompiler: Send + Sync + fmt::Debug {
    /// Compiles the function that computes one part of an index's keys.
    fn compile_key(&self, table: &Table, index: &Index, part: KeyPart) -> Result<Arc<dyn ComputedValues>>;
    /// Compiles the values and the rows that a vector index covers.
    fn compile(&self, table: &Table, index: &Index) -> Result<Indexed>;
    /// Whether an index names an object that it does not carry, so that only a replica can compile it.
    fn needs_catalog(&self, _table: &Table, _index: &Index) -> bool {
        false
    }
}

impl Layouts {
    /// Installs the compiler, so that layouts can describe expression indexes. Only the first call has an effect.
    pub(crate) fn set_compiler(&self, compiler: Arc<dyn IndexCompiler>) {
        // A second compiler would give the same results.
        let _ = self.compiler.set(compiler);
    }

    /// The compiler of expressions, once the server has installed it.
    pub(crate) fn compiler(&self) -> Option<&Arc<dyn IndexCompiler>> {
        self.compiler.get()
    }

    /// The table's layout.
    pub(crate) fn of(&self, table: &Arc<Table>) -> Arc<TableLayout> {
        if let Some(variants) = self.entries.lock().get_mut(&table.id) {
            if let Some(entry) = variants.iter().find(|entry| Arc::ptr_eq(&entry.table, table)) {
                return entry.layout.clone();
            }
            let wanted = (&table.columns, &table.indexes, &table.options);
            if let Some(entry) = variants
                .iter_mut()
                .find(|it| (&it.table.columns, &it.table.indexes, &it.table.options) == wanted)
            {
                entry.table = table.clone();
                return entry.layout.clone();
            }
        }
        let (layout, is_whole) = self.build(table);
        let layout = Arc::new(layout);
        // Background maintenance may ask for a layout before the compiler is installed. Such an incomplete layout must not be
        // cached.
        if !is_whole {
            return layout;
        }
        let mut entries = self.entries.lock();
        if entries.len() >= LAYOUTS_MAX {
            entries.clear();
        }
        let variants = entries.entry(table.id).or_default();
        variants.truncate(VARIANTS_MAX - 1);
        variants
            .insert(0, Entry { table: table.clone(), layout: layout.clone(), definition: Arc::default() });
        layout
    }

    /// The table to which a layout belongs. Returns `None` if the layout is no longer cached, or if an index expression could not
    /// be compiled.
    pub(crate) fn table_of(&self, table: TableId, layout: &Arc<TableLayout>) -> Option<Arc<Table>> {
        let entries = self.entries.lock();
        entries
            .get(&table)?
            .iter()
            .find(|entry| Arc::ptr_eq(&entry.layout, layout))
            .map(|entry| entry.table.clone())
    }

    /// Builds the layout, and returns whether all index expressions could be compiled.
    fn build(&self, table: &Table) -> (TableLayout, bool) {
        let mut is_whole = true;
        let live = table.columns.iter().filter(|column| !column.dropped);
        let mut computed = Vec::new();
        let mut keys = Vec::new();
        let mut lookups = Vec::new();
        for index in &table.indexes {
            let is_key = index.unique && index.method == IndexMethod::BTree;
            let mut column = |part| {
                let (column, is_read) = self.computed(table, index, part, &computed);
                is_whole &= is_read;
                let id = column.def.id;
                computed.push(column);
                id
            };
            if is_key {
                let of_key = |(at, key): (usize, &KeyColumn)| match is_computed(table, key)
                    || (at == 0 && index.predicate.is_some())
                    || key_type(table, key) == SqlType::Jsonb
                {
                    true => column(KeyPart::One(at)),
                    false => key.column,
                };
                let columns = match index.nulls_equal {
                    true => vec![column(KeyPart::All)],
                    false => index.columns.iter().enumerate().map(of_key).collect(),
                };
                keys.push(KeyDef { id: index.id, columns });
            }
            if let Some(first) = index.columns.first()
                && let Some(kind) = lookup_kind(table, index, first)
            {
                let known = keys.last().filter(|key| key.id == index.id && !index.nulls_equal);
                let column = match (is_computed(table, first), known) {
                    (false, _) => first.column,
                    (true, Some(key)) if index.predicate.is_none() => key.columns[0],
                    (true, _) => column(KeyPart::First),
                };
                lookups.push(LookupDef { id: index.id, column, kind });
            }
            let has_file_for_each_key =
                matches!(index.method, IndexMethod::Gin | IndexMethod::Gist | IndexMethod::SpGist);
            for (at, key) in index.columns.iter().enumerate().filter(|_| has_file_for_each_key) {
                // No search looks up the items of such an array.
                if let SqlType::MultiArray(_) = key_type(table, key) {
                    continue;
                }
                let column = if key.expression.is_some() { column(KeyPart::One(at)) } else { key.column };
                let def = LookupDef { id: index.id, column, kind: inverted_kind(table, key) };
                if !lookups.contains(&def) {
                    lookups.push(def);
                }
            }
        }
        let vector_indexes: Vec<VectorIndexDef> =
            table.indexes.iter().filter_map(|index| self.vector_index(table, index)).collect();
        is_whole &= !vector_indexes.iter().any(|index| matches!(index.of, Indexed::Unknown));
        let columns = live.map(column_def).collect();
        let mut layout = TableLayout {
            columns,
            missing_digest: missing_digest(table),
            last_column: table.columns.iter().map(|column| column.id).max(),
            vector_indexes,
            text_indexes: Vec::new(),
            keys,
            lookups,
            orders: Vec::new(),
            computed,
            partition_key: table.partition_key(),
            expires: table.expiration().is_some(),
        };
        // These come after all others, because manifests refer to computed columns by ids that depend on the earlier columns.
        for index in table.indexes.iter().filter(|index| !table.sort_keys(index).is_empty()) {
            is_whole &= self.compiler.get().is_some()
                || index.is_plain() && !index.columns.iter().any(|key| is_computed(table, key));
            let order = self.order(table, index, &mut layout);
            layout.orders.extend(order);
        }
        for index in &table.indexes {
            is_whole &= self.add_text_index(table, index, &mut layout);
        }
        (layout, is_whole)
    }

    /// Declares an index if it is a BM25 index, with the columns that it computes. Returns false if an expression cannot be
    /// compiled.
    fn add_text_index(&self, table: &Table, index: &Index, layout: &mut TableLayout) -> bool {
        let (Some(definition), Some(key)) = (index.text_index(), index.columns.first()) else { return true };
        let mut is_whole = true;
        let mut computed = |part| {
            let (column, is_read) = self.computed(table, index, part, &layout.computed);
            let id = column.def.id;
            is_whole &= is_read;
            layout.computed.push(column);
            id
        };
        let column = if key.expression.is_some() { computed(KeyPart::First) } else { key.column };
        let condition = index.predicate.is_some().then(|| computed(KeyPart::Condition));
        layout.text_indexes.push(TextIndexDef {
            id: index.id,
            column,
            condition,
            tokenizer: definition.clone(),
        });
        is_whole
    }

    /// The sort order of an index's rows, or `None` if it has none or an expression cannot be compiled. Adds the index's computed
    /// columns to the layout.
    fn order(&self, table: &Table, index: &Index, layout: &mut TableLayout) -> Option<OrderDef> {
        let mut computed = |part| {
            let (column, is_read) = self.computed(table, index, part, &layout.computed);
            let id = column.def.id;
            is_read.then(|| layout.computed.push(column)).map(|()| id)
        };
        let has_order = |at: &usize| OrderDef::takes(&key_type(table, &index.columns[*at]).arrow_type());
        let is_gist = matches!(index.method, IndexMethod::Gist | IndexMethod::SpGist);
        let mut keys = Vec::new();
        for at in table.sort_keys(index).into_iter().take_while(has_order) {
            let key = &index.columns[at];
            let column = match (is_computed(table, key), at) {
                (false, _) => key.column,
                (true, 0) if !is_gist => layout.lookups.iter().find(|lookup| lookup.id == index.id)?.column,
                (true, _) => computed(KeyPart::One(at))?,
            };
            keys.push(OrderKey { column, descending: key.descending, nulls_first: key.nulls_first });
        }
        if keys.is_empty() {
            return None;
        }
        let condition = if index.predicate.is_some() { Some(computed(KeyPart::Condition)?) } else { None };
        let file_id = if may_compute_numerics(table, index) { IndexId(!index.id.0) } else { index.id };
        Some(OrderDef { id: index.id, file_id, keys, condition })
    }

    fn computed(
        &self,
        table: &Table,
        index: &Index,
        part: KeyPart,
        others: &[ComputedColumn],
    ) -> (ComputedColumn, bool) {
        /// The lowest id of a computed column, which is above the ids of all stored columns.
        const FIRST: u32 = 1 << 14;
        let ty = match part {
            KeyPart::All => SqlType::Bytea,
            KeyPart::Condition => SqlType::Bool,
            KeyPart::One(at) => key_type(table, &index.columns[at]),
            KeyPart::First => key_type(table, &index.columns[0]),
        };
        let is_trimmed = index.unique && ty == SqlType::Jsonb && matches!(part, KeyPart::One(_));
        // Earlier releases computed other values for these keys. Under other ids, their files are not used.
        let has_changed = is_trimmed || may_compute_numerics(table, index);
        let mut number = index.id.0.wrapping_mul(8).wrapping_add(if has_changed { 4 } else { 0 });
        let id = loop {
            let id = ColumnId((FIRST + number % (u32::from(u16::MAX) - FIRST)) as u16);
            if others.iter().all(|other| other.def.id != id) {
                break id;
            }
            number = number.wrapping_add(1);
        };
        let compiled = self.compiler.get().map(|compiler| compiler.compile_key(table, index, part));
        if let Some(Err(error)) = &compiled {
            tracing::error!(
                %error, index = index.name,
                "index: could not compile the index expression, so the index cannot be used; drop the \
                 index and create it again"
            );
        }
        let of = compiled.and_then(Result::ok);
        let is_read = of.is_some();
        let of = of.unwrap_or_else(|| Arc::new(Unreadable(index.name.clone())));
        let of = if is_trimmed { Arc::new(TrimmedDocuments(of)) } else { of };
        let mut field = ty.field(&index.name, true);
        field.metadata_mut().insert(FIELD_ID_KEY.to_owned(), id.to_string());
        (ComputedColumn { def: ColumnDef { id, field: Arc::new(field), missing: None }, of }, is_read)
    }

    fn vector_index(&self, table: &Table, index: &Index) -> Option<VectorIndexDef> {
        let IndexMethod::Vector { metric, kind } = index.method else { return None };
        let key = index.columns.first()?;
        let column = table.columns.iter().find(|column| column.id == key.column);
        let of = match column.map(|column| &column.ty) {
            Some(SqlType::Vector(Some(_))) if index.predicate.is_none() => {
                Indexed::Column { column: key.column, rows: None }
            }
            _ => self.compiled(table, index),
        };
        Some(VectorIndexDef { id: index.id, of, metric, kind })
    }

    fn compiled(&self, table: &Table, index: &Index) -> Indexed {
        let Some(compiler) = self.compiler.get() else { return Indexed::Unknown };
        compiler.compile(table, index).unwrap_or_else(|error| {
            tracing::error!(
                %error, index = index.name,
                "index: could not compile the index expression, so the index cannot be used; drop the \
                 index and create it again"
            );
            Indexed::Unknown
        })
    }
}

/// Whether a btree or hash index holds something other than the stored values of a column.
fn is_computed(table: &Table, key: &KeyColumn) -> bool {
    key.expression.is_some() || is_document(table, key) || key_type(table, key).has_canonical_form()
}

/// How rows are found by the first key of an index. Queries cannot use the file of a unique key that holds canonical forms.
fn lookup_kind(table: &Table, index: &Index, first: &KeyColumn) -> Option<LookupKind> {
    let ty = key_type(table, first);
    if ty.has_canonical_form()
        && matches!(index.method, IndexMethod::BTree | IndexMethod::Hash | IndexMethod::Brin)
    {
        return (!ty.arrow_type().is_nested()).then_some(LookupKind::Values);
    }
    // A key of one column is looked up as a whole instead.
    let is_key = index.columns.len() == 1 && index.is_strict_key();
    let is_scalar = matches!(index.method, IndexMethod::BTree | IndexMethod::Hash | IndexMethod::Brin);
    (is_scalar && !is_key).then_some(LookupKind::Values)
}

/// Whether the index holds the bytes by which documents are compared. The class stays if the column gets another type.
fn is_document(table: &Table, key: &KeyColumn) -> bool {
    key.has_document_class() && table.type_of_key(key) == SqlType::Jsonb
}

/// The type of a key as the index holds it.
fn key_type(table: &Table, key: &KeyColumn) -> SqlType {
    if is_document(table, key) { SqlType::Bytea } else { table.type_of_key(key) }
}

/// The kind of entries that a gin or gist index holds for a key.
fn inverted_kind(table: &Table, key: &KeyColumn) -> LookupKind {
    match (key.class.as_deref(), key_type(table, key)) {
        (Some("gin_trgm_ops" | "gist_trgm_ops"), _) => LookupKind::Trigrams,
        (_, SqlType::Tsvector) => LookupKind::Lexemes,
        (_, SqlType::Array(_) | SqlType::Jsonb) => LookupKind::Items,
        // Ranges, and the operator classes of btree_gin and btree_gist.
        _ => LookupKind::Values,
    }
}

/// Whether an expression or the predicate of an index may compute with numerics, whose digits and scales were different up to
/// release 2da26a9. The answer is part of the format. A needless yes only costs a second build of the files.
fn may_compute_numerics(table: &Table, index: &Index) -> bool {
    let is_numeric = |ty: &SqlType| match ty {
        SqlType::Array(item) => matches!(**item, SqlType::Numeric(_)),
        ty => matches!(ty, SqlType::Numeric(_)),
    };
    let expressions = index.columns.iter().filter_map(|key| key.expression.as_ref());
    expressions.chain(&index.predicate).any(|text| {
        let sql = text.sql.to_ascii_lowercase();
        let mut read = table.columns.iter().filter(|column| text.columns.contains(&column.id));
        let has_fraction = |pair: &[u8]| matches!(pair, [b'0'..=b'9', b'.' | b'e'] | [b'.', b'0'..=b'9']);
        is_numeric(&text.ty)
            || read.any(|column| is_numeric(&column.ty))
            || ["numeric", "dec", "extract"].iter().any(|word| sql.contains(word))
            || sql.as_bytes().windows(2).any(has_fraction)
    })
}

/// Unique keys of type jsonb, in which 1.0 and 1.00 are one value.
#[derive(Debug)]
struct TrimmedDocuments(Arc<dyn ComputedValues>);

impl ComputedValues for TrimmedDocuments {
    fn columns(&self) -> &[ColumnId] {
        self.0.columns()
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ArrayRef> {
        Ok(Arc::new(trimmed_documents(self.0.evaluate(batch)?.as_string())))
    }
}

/// Stands in for a key expression that could not be compiled, so that writes fail instead of going unchecked.
#[derive(Debug)]
struct Unreadable(String);

impl ComputedValues for Unreadable {
    fn columns(&self) -> &[ColumnId] {
        &[]
    }

    fn evaluate(&self, _batch: &RecordBatch) -> Result<ArrayRef> {
        Err(Error::internal(format!("cannot compile the expression of index \"{}\"", self.0)))
    }
}

/// The unique btree indexes of a table.
pub(crate) fn unique_indexes(table: &Table) -> impl Iterator<Item = &Index> {
    table.indexes.iter().filter(|index| index.unique && index.method == IndexMethod::BTree)
}

pub(crate) fn column_def(column: &Column) -> ColumnDef {
    let mut field = column.ty.field(&column.name, !column.not_null);
    field.metadata_mut().insert(FIELD_ID_KEY.to_owned(), column.id.to_string());
    let missing = column.missing.as_deref().map(|text| missing_value(&column.ty, text));
    ColumnDef { id: column.id, field: Arc::new(field), missing }
}

fn missing_digest(table: &Table) -> u64 {
    let with_value = table.columns.iter().filter(|column| !column.dropped && column.missing.is_some());
    with_value.fold(0, |digest, Column { id, ty, missing, .. }| {
        xxhash_rust::xxh3::xxh3_64_with_seed(format!("{id} {ty} {missing:?}").as_bytes(), digest)
    })
}

/// The value that older rows would have if the column's `missing` were this text. Some text forms of some types cannot be parsed
/// here.
pub fn read_missing(column: &Column, text: &str) -> Result<ArrayRef> {
    parse(&column.ty, text)
}

/// Parses a value's text form into an array of one row. The value was evaluated when the column was added, so the text should
/// always be valid. If it is not, the value is NULL.
fn missing_value(ty: &SqlType, text: &str) -> ArrayRef {
    parse(ty, text).unwrap_or_else(|error| {
        tracing::error!(
            %error, ty = %ty, text,
            "storage: could not parse the default value of an added column, so older rows read as NULL; \
             this is a bug, please report it"
        );
        new_null_array(&ty.arrow_type(), 1)
    })
}

/// Parses PostgreSQL's text form of one value into an array of one row.
fn parse(ty: &SqlType, text: &str) -> Result<ArrayRef> {
    let data_type = ty.arrow_type();
    Ok(match (&data_type, ty) {
        (DataType::Utf8, _) => Arc::new(StringArray::from(vec![text])),
        (DataType::Boolean, _) => {
            let word = if matches!(text, "t" | "true" | "on" | "1") { "true" } else { "false" };
            cast(&StringArray::from(vec![word]), &data_type)?
        }
        (DataType::Binary, SqlType::Sparsevec(_)) => {
            Arc::new(BinaryArray::from_opt_vec(vec![sparsevec(text).as_deref()]))
        }
        (DataType::Binary, SqlType::Bit(_) | SqlType::Varbit(_)) => {
            Arc::new(BinaryArray::from_vec(vec![bits(text).as_slice()]))
        }
        (DataType::Binary, _) => {
            let bytes = text.strip_prefix("\\x").and_then(from_hex);
            Arc::new(BinaryArray::from_opt_vec(vec![bytes.as_deref()]))
        }
        (DataType::FixedSizeBinary(16), _) => {
            let uuid = uuid::Uuid::parse_str(text).unwrap_or_default();
            Arc::new(FixedSizeBinaryArray::try_from_iter(std::iter::once(uuid.into_bytes()))?)
        }
        (DataType::FixedSizeList(..) | DataType::List(_), _) => parse_list(ty, &data_type, text)?,
        _ => cast(&StringArray::from(vec![text]), &data_type)?,
    })
}

fn cast(array: &dyn Array, to: &DataType) -> Result<ArrayRef> {
    if let (Some(texts), Some(ty @ SqlType::Numeric(_))) =
        (array.as_string_opt::<i32>(), SqlType::from_arrow(to))
    {
        let value = |row| texts.is_valid(row).then(|| texts.value(row).parse()).transpose();
        return NumericBuilder::collect(&ty, texts.len(), value);
    }
    Ok(cast_with_options(array, to, &CastOptions { safe: false, ..CastOptions::default() })?)
}

/// Parses a sparse vector such as `{1:1.5,3:2}/5`.
fn sparsevec(text: &str) -> Option<Vec<u8>> {
    let (elements, dim) = text.strip_prefix('{')?.split_once("}/")?;
    let read = |element: &str| {
        let (index, value) = element.split_once(':')?;
        Some((index.parse::<u32>().ok()?.checked_sub(1)?, value.parse::<f32>().ok()?))
    };
    let elements = elements.split(',').filter(|element| !element.is_empty()).map(read);
    Some(quiver_base::sparse::encode(dim.parse().ok()?, &elements.collect::<Option<Vec<_>>>()?))
}

/// Parses a bit string such as `101`.
fn bits(text: &str) -> Vec<u8> {
    let mut packed = vec![0_u8; text.len().div_ceil(8)];
    for (at, digit) in text.bytes().enumerate() {
        packed[at / 8] |= u8::from(digit == b'1') << (7 - at % 8);
    }
    quiver_base::bits::encode(text.len() as u32, &packed)
}

/// Parses a vector such as `[1,2]`, or an array without quotes such as `{1,2}`.
fn parse_list(ty: &SqlType, data_type: &DataType, text: &str) -> Result<ArrayRef> {
    let item = match ty {
        SqlType::Array(item) => (**item).clone(),
        // The elements of a halfvec are parsed as single-precision floats, because Arrow cannot parse half-precision ones.
        _ => SqlType::Float4,
    };
    let inner = text.trim().trim_start_matches(['[', '{']).trim_end_matches([']', '}']);
    let values = inner.split(',').map(str::trim).filter(|value| !value.is_empty());
    let values: Vec<Option<&str>> = values.map(|value| (value != "NULL").then_some(value)).collect();
    let items = cast(&StringArray::from(values), &item.arrow_type())?;
    let offsets = arrow::buffer::OffsetBuffer::from_lengths([items.len()]);
    let field = Arc::new(Field::new("item", items.data_type().clone(), true));
    let list = arrow::array::ListArray::try_new(field, offsets, items, None)?;
    cast(&list, data_type)
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    let pair = |at: usize| u8::from_str_radix(text.get(at..at + 2)?, 16).ok();
    (0..text.len()).step_by(2).map(pair).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // tests
    use super::*;
    use arrow::util::display::array_value_to_string;

    #[test]
    fn text_forms_of_missing_values_are_read() {
        let cases = [
            (SqlType::Int4, "-7", "-7"),
            (SqlType::Bool, "t", "true"),
            (SqlType::Text, "a,b", "a,b"),
            (SqlType::Float8, "1.5", "1.5"),
            (SqlType::Numeric(Some((10, 2))), "3.14", "3.14"),
            (SqlType::Bytea, "\\x0aff", "0aff"),
            (SqlType::Uuid, "00000000-0000-0000-0000-000000000001", "00000000000000000000000000000001"),
            (SqlType::Vector(Some(2)), "[1,2.5]", "[1.0, 2.5]"),
            (SqlType::Halfvec(Some(2)), "[1,2.5]", "[1, 2.5]"),
            (SqlType::Halfvec(None), "[1,2.5]", "[1, 2.5]"),
            (SqlType::Sparsevec(None), "{2:1.5}/3", "0300000001000000010000000000c03f"),
            (SqlType::Bit(Some(3)), "101", "03000000a0"),
            (SqlType::Array(Box::new(SqlType::Int4)), "{1,NULL}", "[1, ]"),
            (SqlType::Date, "2024-02-29", "2024-02-29"),
            (SqlType::Timestamptz(None), "2024-02-29 12:00:00+00", "2024-02-29T12:00:00Z"),
        ];
        for (ty, text, shown) in cases {
            let array = parse(&ty, text).unwrap_or_else(|error| panic!("{ty}: {error}"));
            assert_eq!(array.data_type(), &ty.arrow_type());
            assert_eq!(array_value_to_string(&array, 0).unwrap(), shown, "{ty}");
        }
    }
}
