//! The properties of indexes, as PostgreSQL's access methods report them.

use crate::context::CatalogContext;
use crate::context::call::{Arguments, Body, Returns, Value, int, oid, text};
use quiver_base::{IndexId, Result};
use quiver_catalog::{Index, IndexMethod};

/// Functions about properties of indexes.
pub(crate) const FUNCTIONS: &[(&str, Returns, Body)] = &[
    ("pg_index_has_property", Returns::Bool, |context, args| {
        let (Some(index), Some(property)) = (index(context, args), text(args, 1)) else {
            return Ok(Value::Null);
        };
        let (is_btree, is_hash, is_gin) = (
            index.method == IndexMethod::BTree,
            index.method == IndexMethod::Hash,
            index.method == IndexMethod::Gin,
        );
        Ok(match property.to_ascii_lowercase().as_str() {
            "clusterable" => Value::Bool(is_btree || index.method == IndexMethod::Gist),
            "index_scan" => Value::Bool(!is_gin && index.method != IndexMethod::Brin),
            "bitmap_scan" => Value::Bool(
                is_btree
                    || is_hash
                    || is_gin
                    || matches!(index.method, IndexMethod::Gist | IndexMethod::SpGist | IndexMethod::Brin),
            ),
            "backward_scan" => Value::Bool(is_btree || is_hash),
            _ => Value::Null,
        })
    }),
    ("pg_index_column_has_property", Returns::Bool, column_has_property),
];

fn index<'a>(context: &'a CatalogContext, args: Arguments<'_>) -> Option<&'a Index> {
    let oid = oid(args, 0)?;
    context.database.index(IndexId(oid)).map(|(table, at)| &table.indexes[at])
}

fn column_has_property(context: &CatalogContext, args: Arguments<'_>) -> Result<Value> {
    let found = index(context, args).and_then(|index| {
        let place = usize::try_from(int(args, 1)?).ok()?.checked_sub(1)?;
        (place < index.columns.len() + index.include.len()).then(|| (index, index.columns.get(place)))
    });
    let (Some((index, key)), Some(property)) = (found, text(args, 2)) else { return Ok(Value::Null) };
    let ordered = index.method == IndexMethod::BTree;
    let property = property.to_ascii_lowercase();
    let Some(key) = key else {
        return Ok(match property.as_str() {
            "returnable" => Value::Bool(true),
            "orderable" | "distance_orderable" => Value::Bool(false),
            _ => Value::Null,
        });
    };
    Ok(match property.as_str() {
        "search_nulls"
            if matches!(index.method, IndexMethod::Gist | IndexMethod::SpGist | IndexMethod::Brin) =>
        {
            Value::Bool(true)
        }
        "asc" => Value::Bool(ordered && !key.descending),
        "desc" => Value::Bool(ordered && key.descending),
        "nulls_first" => Value::Bool(ordered && key.nulls_first),
        "nulls_last" => Value::Bool(ordered && !key.nulls_first),
        "distance_orderable" if index.is_vector() => Value::Null,
        "distance_orderable" => Value::Bool(false),
        "orderable" | "returnable" | "search_array" | "search_nulls" => Value::Bool(ordered),
        _ => Value::Null,
    })
}
