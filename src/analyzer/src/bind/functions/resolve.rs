//! Casts the arguments of a call and the operands of an operator to the types of the overload that PostgreSQL would choose, and
//! refuses those for which PostgreSQL has none. Other modules choose the implementation.

use crate::bind::legacy::with_varchar_arrays;
use crate::bind::types::casts::{cast_expr, literal, without_text_label};
use crate::bind::types::dimensions::is_multi;
use crate::bind::types::keys::check_comparable;
use crate::bind::types::typing::{Typing, is_untyped, no_operator};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::{Expr, ScalarUDF};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_catalog::row_within;
use quiver_functions::{exact, extension_function};
use quiver_types::catalog::{ANY, Choice, Signature, chosen_function, chosen_operator, is_open};
use quiver_types::oids::{type_among, type_of_oid, type_oid};
use quiver_types::{CastContext, from_datafusion, is_text, is_vector_like, without_modifier};
use std::sync::Arc;

/// Coerces the operands of an operator. They stay unchanged if PostgreSQL has no operator with that name.
pub(in crate::bind) fn operands(
    symbol: &str,
    left: Expr,
    right: Expr,
    typing: &Typing<'_>,
) -> Result<(Expr, Expr)> {
    let (left, right) = with_varchar_arrays(typing.settle(left), typing.settle(right), typing)?;
    let (a, b) = (without_modifier(&typing.of(&left)?), without_modifier(&typing.of(&right)?));
    match chosen_operator(symbol, &[type_oid(&a), type_oid(&b)]) {
        None => Ok((left, right)),
        Some(Choice::None) => match typing.converted_operands(symbol, &left, &right)? {
            Some([left, right]) => operands(symbol, left, right, typing),
            None => Err(no_operator(symbol, &a, &b)),
        },
        Some(Choice::Ambiguous) => Err(ambiguous_operator(symbol, &a, &b)),
        Some(Choice::One(Signature { args, .. }) | Choice::Undetermined(Signature { args, .. })) => {
            let [to_left, to_right] = args.as_slice() else { return Ok((left, right)) };
            let types = [a, b];
            let left = operand(left, &types[0], type_among(*to_left, &types), typing)?;
            Ok((left, operand(right, &types[1], type_among(*to_right, &types), typing)?))
        }
    }
}

/// Operators handle mixed types themselves, so this only types an untyped operand and removes the padding of `char(n)`.
fn operand(expr: Expr, from: &SqlType, to: Option<SqlType>, typing: &Typing<'_>) -> Result<Expr> {
    match to.filter(|to| !is_open(type_oid(to))) {
        Some(to) if *from == SqlType::Unknown || is_unpadded(from, &to) => argument(expr, from, &to, typing),
        _ => Ok(expr),
    }
}

fn is_unpadded(from: &SqlType, to: &SqlType) -> bool {
    matches!(from, SqlType::Bpchar(_)) && *to == SqlType::Text
}

/// The function that a name stands for where the first argument is bytes or a tsvector, or the second a pattern or thresholds.
pub(in crate::bind) fn of_bytes_or_pattern(
    name: &str,
    args: &[Expr],
    typing: &Typing<'_>,
) -> Result<Option<Arc<ScalarUDF>>> {
    let types = typing.all_of(args)?;
    Ok(match (name, types.as_slice()) {
        ("substring", [SqlType::Bytea, ..]) => exact("bytea_substr"),
        ("length", [SqlType::Tsvector]) => exact("tsvector_length"),
        ("width_bucket", [ty, _]) => {
            check_comparable(ty, "a comparison function")?;
            exact("width_bucket_array")
        }
        // `concat` joins the texts of any values. `bytea_concat` is the operator `||`.
        ("concat", _) => None,
        (name, [SqlType::Bytea, ..]) => exact(&format!("bytea_{name}")),
        ("substring", [_, pattern]) if is_text(pattern) => exact("substring_pattern"),
        ("substring", [_, pattern, _]) if is_text(pattern) => exact("substring_similar"),
        _ => None,
    })
}

/// Whether every argument of unknown type is a literal or a parameter, rather than an expression whose type is not known here.
pub(in crate::bind) fn all_untyped(args: &[Expr], types: &[SqlType]) -> bool {
    args.iter().zip(types).all(|(arg, ty)| *ty != SqlType::Unknown || is_untyped(arg))
}

/// 42804.
pub(in crate::bind) fn undetermined() -> Error {
    let message = "could not determine polymorphic type because input has type unknown";
    Error::new(SqlState::DATATYPE_MISMATCH, message)
}

/// Replaces the call of a strict function with NULL if an argument is NULL. `result` is the result type, if the catalog declares
/// one.
pub(in crate::bind) fn strict(call: Expr, result: Option<SqlType>, typing: &Typing<'_>) -> Result<Expr> {
    let is_null = |expr: &Expr| matches!(expr, Expr::Literal(value, _) if value.is_null());
    if !matches!(&call, Expr::ScalarFunction(function) if function.args.iter().any(is_null)) {
        return Ok(call);
    }
    match result.map_or_else(|| typing.of(&call), Ok)? {
        SqlType::Unknown => Ok(call),
        ty => {
            let null = ScalarValue::try_from(&ty.arrow_type()).map_err(from_datafusion)?;
            Ok(literal(null, &ty))
        }
    }
}

/// The coerced arguments of a call, and the properties of the chosen overload.
pub(in crate::bind) struct Resolved {
    pub(in crate::bind) args: Vec<Expr>,
    /// The result type; `None` if PostgreSQL has no such function, or if the result type is polymorphic.
    pub(in crate::bind) result: Option<SqlType>,
    /// Whether the function returns NULL if any argument is NULL.
    pub(in crate::bind) strict: bool,
    /// The implementation, for a function of vectors or bit strings.
    pub(in crate::bind) function: Option<Arc<ScalarUDF>>,
}

/// Coerces the arguments of a function and finds its result type. They stay unchanged if PostgreSQL has no function with that
/// name.
pub(in crate::bind) fn arguments(name: &str, args: Vec<Expr>, typing: &Typing<'_>) -> Result<Resolved> {
    let args = args.into_iter().map(|arg| typing.settle(arg)).collect::<Vec<_>>();
    let types = args.iter().map(|arg| Ok(without_modifier(&typing.of(arg)?))).collect::<Result<Vec<_>>>()?;
    let oids: Vec<u32> = types.iter().map(type_oid).collect();
    // For text the function is called `strpos` or `position`; for bytes and bits only `position`.
    let has_position = |ty: &SqlType| *ty == SqlType::Bytea || is_vector_like(ty);
    let name = if name == "strpos" && types.iter().any(has_position) { "position" } else { name };
    let signature = match chosen_function(name, &oids) {
        None => return Ok(Resolved { args, result: None, strict: false, function: None }),
        Some(Choice::None) => {
            let args = typing.converted_arguments(name, &args)?.ok_or_else(|| no_function(name, &types))?;
            return arguments(name, args, typing);
        }
        Some(Choice::Ambiguous) => return Err(ambiguous_function(name, &types)),
        Some(Choice::Undetermined(_)) if all_untyped(&args, &types) => return Err(undetermined()),
        Some(Choice::One(signature) | Choice::Undetermined(signature)) => signature,
    };
    typing.binder.use_function(name, Some(&signature.args));
    let of_vectors = signature.args.iter().chain([&signature.result]).filter_map(|oid| type_of_oid(*oid));
    let of_vectors = of_vectors.into_iter().any(|ty| is_vector_like(&ty));
    // A function that accepts any type has no special implementation for vectors.
    let function = if of_vectors { extension_function(name) } else { None };
    let mut typed = Vec::with_capacity(args.len());
    for ((mut arg, from), to) in args.into_iter().zip(&types).zip(&signature.args) {
        if *to == ANY
            && let Expr::Placeholder(Placeholder { id, field: None }) = &arg
        {
            // `pg_typeof` would show that the literal has no type.
            if !typing.params.are_constants() || name == "pg_typeof" {
                let message = format!("could not determine data type of parameter {id}");
                return Err(Error::new(SqlState::INDETERMINATE_DATATYPE, message));
            }
            arg = typing.adapt(arg, &SqlType::Text)?;
        }
        typed.push(match type_among(*to, &types).filter(|_| !is_open(*to)) {
            // Only a function that takes any dimensions is given such an array.
            Some(to) if is_multi(from) && type_oid(from) == type_oid(&to) => arg,
            Some(to) => argument(arg, from, &to, typing)?,
            None => arg,
        });
    }
    let result = type_among(signature.result, &types).filter(|_| !is_open(signature.result));
    Ok(Resolved { args: typed, result, strict: signature.strict, function })
}

/// An argument brought to the type that a function takes.
pub(in crate::bind) fn argument(
    arg: Expr,
    from: &SqlType,
    to: &SqlType,
    typing: &Typing<'_>,
) -> Result<Expr> {
    match from {
        SqlType::Unknown => typing.adapt(arg, to),
        SqlType::Text if *to == SqlType::Text => Ok(without_text_label(arg)),
        from if row_within(to).is_some() && row_within(from).is_none() => typing.cast(arg, to),
        from if is_multi(from) != is_multi(to) && to.is_array() => typing.cast(arg, to),
        // A multidimensional array has the same SQL type as a one-dimensional array.
        from if from == to || type_oid(from) == type_oid(to) => Ok(arg),
        // These types have the same representation as text.
        SqlType::Varchar(_) | SqlType::Name if *to == SqlType::Text => Ok(arg),
        from => cast_expr(arg, from, to, CastContext::Explicit, typing.style),
    }
}

fn listed(types: &[SqlType]) -> String {
    types.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// Raises 42883 unless the engine's function accepts the arguments of a call. Some of these functions are not in PostgreSQL's
/// catalog.
pub(in crate::bind) fn check_taken(
    name: &str,
    call: &Expr,
    args: &[SqlType],
    typing: &Typing<'_>,
) -> Result<()> {
    match typing.of(call) {
        Err(error) if error.state() == SqlState::FEATURE_NOT_SUPPORTED => Err(no_function(name, args)),
        _ => Ok(()),
    }
}

/// The error 42883, or 0A000 if PostgreSQL has a function for such a call.
pub(in crate::bind) fn no_function(name: &str, args: &[SqlType]) -> Error {
    let oids: Vec<u32> = args.iter().map(type_oid).collect();
    let is_cast = args.len() == 1 && quiver_parser::is_type_of_postgresql(name);
    if is_cast || chosen_function(name, &oids).is_some_and(|choice| !matches!(choice, Choice::None)) {
        return Error::unsupported(format!("function {name}({})", listed(args)));
    }
    undefined_function(name, args)
}

/// 42883.
pub(in crate::bind) fn undefined_function(name: &str, args: &[SqlType]) -> Error {
    Error::new(SqlState::UNDEFINED_FUNCTION, format!("function {name}({}) does not exist", listed(args))).with_hint(
        "No function matches the given name and argument types. You might need to add explicit type casts.",
    )
}

/// 42725.
pub(in crate::bind) fn ambiguous_function(name: &str, args: &[SqlType]) -> Error {
    Error::new(SqlState::AMBIGUOUS_FUNCTION, format!("function {name}({}) is not unique", listed(args)))
        .with_hint("Could not choose a best candidate function. You might need to add explicit type casts.")
}

/// 42725.
pub(in crate::bind) fn ambiguous_operator(symbol: &str, a: &SqlType, b: &SqlType) -> Error {
    Error::new(SqlState::AMBIGUOUS_FUNCTION, format!("operator is not unique: {a} {symbol} {b}"))
        .with_hint("Could not choose a best candidate operator. You might need to add explicit type casts.")
}
