//! Set-returning functions. Each is implemented by functions that return one list for each column, and a call unnests these
//! lists.

use crate::bind::build::{boxed, call};
use crate::bind::functions::resolve::{ambiguous_function, no_function};
use crate::bind::operators::records;
use crate::bind::types::casts::is_untold;
use crate::bind::types::typing::Typing;
use arrow::array::{Array, AsArray, ListArray};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::ArrowNativeType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::Unnest;
use datafusion::logical_expr::{Expr, Volatility, lit};
use quiver_base::{Result, SqlType};
use quiver_functions::{Function, typed_as};
use std::sync::Arc;

/// The functions that return a set-returning function's columns as lists, and the names of these columns. A single unnamed column
/// is named after the function or its alias.
fn definition(function: &str) -> Option<(&'static [&'static str], &'static [&'static str])> {
    // The extension hstore may be in any schema.
    match function.rsplit('.').next() {
        Some("each") => return Some((&["akeys", "avals"], &["key", "value"])),
        Some("skeys") => return Some((&["akeys"], &[])),
        Some("svals") => return Some((&["avals"], &[])),
        _ => {}
    }
    Some(match function {
        "generate_series" => (&["generate_series_list"], &[]),
        "pg_snapshot_xip" => (&["pg_snapshot_xip"], &[]),
        "txid_snapshot_xip" => (&["txid_snapshot_xip"], &[]),
        "chunk_text" => (&["chunk_text_list"], &[]),
        "generate_subscripts" => (&["generate_subscripts_list"], &[]),
        "regexp_split_to_table" => (&["regexp_split_to_array"], &[]),
        "regexp_matches" => (&["regexp_matches_list"], &[]),
        "string_to_table" => (&["string_to_array"], &[]),
        "json_array_elements" => (&["json_array_elements_list"], &["value"]),
        "jsonb_array_elements" => (&["jsonb_array_elements_list"], &["value"]),
        "json_array_elements_text" => (&["json_array_elements_text_list"], &["value"]),
        "jsonb_array_elements_text" => (&["jsonb_array_elements_text_list"], &["value"]),
        "json_object_keys" => (&["json_object_keys_list"], &[]),
        "jsonb_object_keys" => (&["jsonb_object_keys_list"], &[]),
        "json_each" => (&["json_object_keys_list", "json_object_values_list"], &["key", "value"]),
        "jsonb_each" => (&["jsonb_object_keys_list", "jsonb_object_values_list"], &["key", "value"]),
        "json_each_text" => (&["json_object_keys_list", "json_object_texts_list"], &["key", "value"]),
        "jsonb_each_text" => (&["jsonb_object_keys_list", "jsonb_object_texts_list"], &["key", "value"]),
        // These give one list of records.
        "ts_debug" => (&["ts_debug_list"], &[]),
        "ts_parse" => (&["ts_parse_list"], &[]),
        "ts_stat" => (&["ts_stat_list"], &[]),
        "ts_token_type" => (&["ts_token_type_list"], &[]),
        "jsonb_path_query" => (&["jsonb_path_query_list"], &[]),
        "jsonb_path_query_tz" => (&["jsonb_path_query_tz_list"], &[]),
        "_pg_expandarray" => (&["items_list", "numbers_list"], &["x", "n"]),
        "pg_partition_tree" => (
            &[
                "pg_partition_tree_list",
                "pg_partition_parents_list",
                "pg_partition_leaves_list",
                "pg_partition_levels_list",
            ],
            &["relid", "parentrelid", "isleaf", "level"],
        ),
        "pg_listening_channels" => (&["pg_listening_channels_list"], &[]),
        "pg_partition_ancestors" => (&["pg_partition_ancestors_list"], &["relid"]),
        "aclexplode" => (
            &["acl_grantors_list", "acl_grantees_list", "acl_privileges_list", "acl_grant_options_list"],
            &["grantor", "grantee", "privilege_type", "is_grantable"],
        ),
        "pg_options_to_table" => {
            (&["option_names_list", "option_values_list"], &["option_name", "option_value"])
        }
        _ => return None,
    })
}

pub(in crate::bind) fn returns_set(function: &str) -> bool {
    function == "unnest" || definition(function).is_some() || populated_kind(function).is_some()
}

/// `json` or `jsonb`, if the function is `json_populate_recordset` or `jsonb_populate_recordset`.
pub(in crate::bind) fn populated_kind(function: &str) -> Option<&str> {
    function.strip_suffix("_populate_recordset").filter(|kind| matches!(*kind, "json" | "jsonb"))
}

/// The value of a call of such a function, which is a row for each item of a list, and that list.
pub(in crate::bind) fn populated(kind: &str, args: Vec<Expr>, typing: &Typing<'_>) -> Result<(Expr, Expr)> {
    let [base, array] = match <[Expr; 2]>::try_from(args) {
        Ok(args) => args,
        Err(args) => return Err(no_function(&format!("{kind}_populate_recordset"), &typing.all_of(&args)?)),
    };
    let list = typing.call(&format!("{kind}_array_elements_list"), vec![array])?;
    let row = typing.call(&format!("{kind}_populate_record"), vec![base, unnested(list.clone(), typing)?])?;
    Ok((row, list))
}

/// The columns of a call as lists, each with its name if it has one.
pub(in crate::bind) fn lists(
    function: &str,
    args: Vec<Expr>,
    typing: &Typing<'_>,
) -> Result<Vec<(Option<&'static str>, Expr)>> {
    let Some((lists, names)) = definition(function) else {
        return args.into_iter().map(|array| Ok((None, all_items(array, typing)?))).collect();
    };
    let column = |(at, list): (usize, &&str)| Ok((names.get(at).copied(), typing.call(list, args.clone())?));
    lists.iter().enumerate().map(column).collect()
}

/// The name of the function that [`shared`] calls.
const SHARED: &str = "shared argument";

/// Marks a volatile argument of which each column of a call has a copy. The copies are replaced by one value when the call is
/// moved into a plan node.
fn shared(argument: Expr, columns: usize, typing: &Typing<'_>) -> Result<Expr> {
    let ty = typing.of(&argument)?;
    let mark = Function::new(SHARED, Volatility::Immutable, ty, |args| Ok(args.array(0).clone()));
    Ok(call(mark, vec![argument, lit(columns as u64)]))
}

/// The argument and the number of its copies, if [`shared`] has made the expression.
pub(in crate::bind) fn shared_argument(expr: &Expr) -> Option<(&Expr, u64)> {
    let Expr::ScalarFunction(mark) = expr else { return None };
    match mark.args.as_slice() {
        [argument, Expr::Literal(ScalarValue::UInt64(Some(copies)), _)] if mark.name() == SHARED => {
            Some((argument, *copies))
        }
        _ => None,
    }
}

/// The items of an array of any dimensions, the entries of a tsvector, or the ranges of a multirange, as one list.
fn all_items(mut array: Expr, typing: &Typing<'_>) -> Result<Expr> {
    if typing.of(&array)? == SqlType::Tsvector {
        return typing.call("tsvector_entries_list", vec![array]);
    }
    if let Some(ranges) =
        crate::bind::functions::overloads::of_value("multirange_ranges", array.clone(), typing)?
    {
        return Ok(ranges);
    }
    array = typing.flattened(array)?;
    while let SqlType::Array(item) = typing.of(&array)?
        && matches!(*item, SqlType::Array(_))
    {
        array = call(flattening(*item), vec![array]);
    }
    Ok(array)
}

/// Joins the inner arrays of an array. DataFusion's `flatten` fails if only the labels of their items differ from the planned
/// type.
fn flattening(inner: SqlType) -> Function {
    Function::new(&format!("flatten {inner}"), Volatility::Immutable, inner, |args| {
        let outer = args.array(0).as_list::<i32>();
        let (field, offsets, items, _) = outer.values().as_list::<i32>().clone().into_parts();
        let offsets = OffsetBuffer::new(outer.offsets().iter().map(|at| offsets[at.as_usize()]).collect());
        Ok(Arc::new(ListArray::try_new(field, offsets, items, outer.nulls().cloned())?))
    })
}

/// A row for each item of a list.
pub(in crate::bind) fn unnested(list: Expr, typing: &Typing<'_>) -> Result<Expr> {
    let item = match typing.of(&list)? {
        SqlType::Array(item) => *item,
        SqlType::Int2Vector => SqlType::Int2,
        SqlType::OidVector => SqlType::Oid,
        SqlType::Unknown => return Err(ambiguous_function("unnest", &[SqlType::Unknown])),
        other => return Err(no_function("unnest", &[quiver_types::without_modifier(&other)])),
    };
    let items = Expr::Unnest(Unnest { expr: boxed(typing.settle(list)), outer: false });
    Ok(if is_untold(&item) { call(typed_as(&item), vec![items]) } else { items })
}

/// A call in an expression. Its value is a row if the function has several columns.
pub(super) fn value(function: &str, mut args: Vec<Expr>, typing: &Typing<'_>) -> Result<Expr> {
    if function == "unnest" && args.len() != 1 {
        return Err(no_function(function, &typing.all_of(&args)?));
    }
    if let Some(kind) = populated_kind(function) {
        return Ok(populated(kind, args, typing)?.0);
    }
    if let (Some((_, names @ [_, _, ..])), [argument]) = (definition(function), args.as_mut_slice())
        && argument.is_volatile()
    {
        *argument = shared(std::mem::take(argument), names.len(), typing)?;
    }
    let column = |(name, list): (Option<&str>, Expr)| {
        Ok((name.unwrap_or(function).to_owned(), unnested(list, typing)?))
    };
    let mut columns = lists(function, args, typing)?.into_iter().map(column).collect::<Result<Vec<_>>>()?;
    match columns.len() {
        1 => Ok(columns.swap_remove(0).1),
        _ => records::row(columns, None, true, typing),
    }
}
