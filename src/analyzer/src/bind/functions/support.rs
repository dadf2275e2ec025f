//! The functions behind PostgreSQL's prefix operators, aggregates and indexes, such as `int4um`, `int8inc` and `hashint4`. Each
//! call is rewritten to an equivalent expression. `named_call` does the same for the functions behind binary operators.

use super::extensions::{argument_types, arguments};
use crate::bind::build::call;
use crate::bind::operators::binary::binary;
use crate::bind::operators::unary;
use crate::bind::types::typing::Typing;
use arrow::array::{Array, Int32Array, Int64Array};
use datafusion::logical_expr::{Expr, Volatility, lit};
use datafusion::sql::sqlparser::ast::BinaryOperator::{Minus, Plus};
use quiver_base::{Result, SqlType};
use quiver_catalog::{PartitionStrategy, is_partition_key_type, seeded_hashes};
use quiver_functions::Function;
use quiver_types::catalog::{Choice, chosen_function, function_behind};
use quiver_types::oids::{type_of_oid, type_oid};
use std::sync::Arc;

const PREFIX_OPERATORS: [&str; 11] = ["-", "+", "~", "@", "|/", "||/", "@@", "@-@", "#", "?-", "?|"];

/// The call of such a function. It is tried last, so it costs other calls nothing.
pub(super) fn function(name: &str, args: &[Expr], typing: &Typing<'_>) -> Result<Option<Expr>> {
    let given: Vec<u32> = argument_types(args, typing)?.iter().map(type_oid).collect();
    let Some(Choice::One(signature)) = chosen_function(name, &given) else { return Ok(None) };
    let Some(types) = signature.args.iter().copied().map(type_of_oid).collect::<Option<Vec<_>>>() else {
        return Ok(None);
    };
    let args = arguments(name, args, &types, typing)?;
    let Some(first) = args.first().cloned() else { return Ok(None) };
    typing.binder.use_function(name, Some(&signature.args));
    let is_behind = |symbol: &&str| function_behind(symbol, &[0, signature.args[0]]) == Some(name);
    let is_hashable = is_partition_key_type(&types[0], PartitionStrategy::Hash)
        || matches!(types[0], SqlType::Macaddr | SqlType::Macaddr8);
    match (name, &args[1..]) {
        (_, []) if let Some(symbol) = PREFIX_OPERATORS.into_iter().find(is_behind) => match symbol {
            "-" => unary::negative(first, typing),
            "+" => unary::positive(first, typing),
            "~" => unary::bit_not(first, typing),
            "@" => typing.call("abs", args),
            "|/" => typing.call("sqrt", args),
            "||/" => typing.call("cbrt", args),
            _ => unary::geometric(symbol, first, typing),
        },
        ("int4inc" | "int8inc" | "numeric_inc", []) => binary(&Plus, first, lit(1), typing),
        ("int8dec", []) => binary(&Minus, first, lit(1), typing),
        // These skip a NULL. They read their arguments twice, which a volatile one must not be.
        ("int2_sum" | "int4_sum" | "int8_sum", [next]) if !args.iter().any(Expr::is_volatile) => {
            let sum = binary(&Plus, first.clone(), next.clone(), typing)?;
            typing.call("coalesce", vec![sum, first, next.clone()])
        }
        ("timestamp", [time]) if types[0] == SqlType::Date => binary(&Plus, first, time.clone(), typing),
        ("timestamptz", [time]) if types[0] == SqlType::Date => {
            typing.cast(binary(&Plus, first, time.clone(), typing)?, &SqlType::Timestamptz(None))
        }
        _ if is_hashable
            && (name.starts_with("hash") || name.trim_end_matches("_extended").ends_with("_hash")) =>
        {
            Ok(call(hash(name, types[0].clone(), args.len() == 2), args))
        }
        _ => return Ok(None),
    }
    .map(Some)
}

/// A hash without a seed is the lower half of the hash with the seed 0.
fn hash(name: &str, ty: SqlType, has_seed: bool) -> Function {
    let result = if has_seed { SqlType::Int8 } else { SqlType::Int4 };
    Function::new(name, Volatility::Immutable, result, move |args| {
        let values = args.cast(0, &ty)?;
        if !has_seed {
            let hashes = seeded_hashes(&values, &ty, 0)?.into_iter().map(|hash| Some(hash? as i32));
            return Ok(Arc::new(hashes.collect::<Int32Array>()));
        }
        let seeds = args.int8(1)?;
        let hash = |row| {
            let hashes = seeded_hashes(&values.slice(row, 1), &ty, seeds.value(row).cast_unsigned())?;
            Ok(hashes[0].filter(|_| seeds.is_valid(row)).map(u64::cast_signed))
        };
        Ok(Arc::new((0..args.rows()).map(hash).collect::<Result<Int64Array>>()?))
    })
}
