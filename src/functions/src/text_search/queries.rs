//! The functions and operators that combine, compare and describe values of type tsquery.

use super::rows::{self, Argument};
use crate::{Args, Function};
use arrow::array::{ArrayRef, AsArray, BinaryBuilder, BooleanArray, Int32Array};
use datafusion::logical_expr::Volatility::Immutable;
use quiver_base::{Result, SqlType};
use quiver_text::Query;
use std::sync::Arc;

pub(super) fn functions() -> Vec<Function> {
    let function =
        |name, ty, body: fn(&Args<'_>) -> Result<ArrayRef>| Function::new(name, Immutable, ty, body);
    vec![
        function("tsquery_and", SqlType::Tsquery, |args| combined(args, Query::and)).operator("&&"),
        function("tsquery_or", SqlType::Tsquery, |args| combined(args, Query::or)).operator("||"),
        function("tsquery_phrase", SqlType::Tsquery, phrase).operator("<->"),
        function("tsquery_not", SqlType::Tsquery, |args| {
            let queries = Argument::carriers(args, 0)?;
            rows::queries(args, |row| queries.query(row)?.negate())
        }),
        function("tsq_mcontains", SqlType::Bool, |args| contains(args, 0, 1)).operator("@>"),
        function("tsq_mcontained", SqlType::Bool, |args| contains(args, 1, 0)).operator("<@"),
        function("tsquery_cmp", SqlType::Int4, |args| {
            let (left, right) = (Argument::carriers(args, 0)?, Argument::carriers(args, 1)?);
            rows::values::<Int32Array, _>(args, |row| Ok(left.query(row)?.compare(&right.query(row)?) as i32))
        }),
        function("numnode", SqlType::Int4, |args| {
            let queries = Argument::carriers(args, 0)?;
            rows::values::<Int32Array, _>(args, |row| Ok(queries.query(row)?.nodes().len() as i32))
        }),
        function("querytree", SqlType::Text, |args| {
            let queries = Argument::carriers(args, 0)?;
            rows::texts(args, |row, out| {
                queries.query(row).map(|query| out.push_str(&query.indexable_text()))
            })
        }),
        function("tsquerysend", SqlType::Bytea, |args| {
            let queries = Argument::carriers(args, 0)?;
            rows::carriers(args, |row, out| queries.query(row).map(|query| query.send(out)))
        }),
        function("ts_rewrite", SqlType::Tsquery, |args| {
            let queries = Argument::carriers(args, 0)?;
            let (targets, substitutes) = (Argument::carriers(args, 1)?, Argument::carriers(args, 2)?);
            rows::queries(args, |row| {
                queries.query(row)?.rewrite(&targets.query(row)?, &substitutes.query(row)?)
            })
        }),
    ]
}

fn combined(args: &Args<'_>, combine: fn(Query, Query) -> Result<Query>) -> Result<ArrayRef> {
    let (left, right) = (Argument::carriers(args, 0)?, Argument::carriers(args, 1)?);
    rows::queries(args, |row| combine(left.query(row)?, right.query(row)?))
}

fn phrase(args: &Args<'_>) -> Result<ArrayRef> {
    let (left, right) = (Argument::carriers(args, 0)?, Argument::carriers(args, 1)?);
    let distances = (args.count() > 2).then(|| args.int8(2)).transpose()?;
    rows::queries(args, |row| {
        let distance = distances.as_ref().map_or(1, |all| all.value(row) as i32);
        left.query(row)?.followed_by(right.query(row)?, distance)
    })
}

fn contains(args: &Args<'_>, outer: usize, inner: usize) -> Result<ArrayRef> {
    let (outer, inner) = (Argument::carriers(args, outer)?, Argument::carriers(args, inner)?);
    rows::values::<BooleanArray, _>(args, |row| Ok(outer.query(row)?.contains(&inner.query(row)?)))
}

/// Bytes that compare as the queries do. As in PostgreSQL, weights and prefix marks do not count.
pub(crate) fn sort_keys(queries: &ArrayRef) -> Result<ArrayRef> {
    let (mut keys, mut key) = (BinaryBuilder::new(), Vec::new());
    for carrier in queries.as_binary::<i32>() {
        key.clear();
        if let Some(carrier) = carrier {
            Query::decode(carrier)?.without_marks().encode(&mut key);
        }
        keys.append_option(carrier.map(|_| &key));
    }
    Ok(Arc::new(keys.finish()))
}
