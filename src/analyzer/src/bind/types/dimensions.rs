//! Type rules for multidimensional arrays. A [`SqlType::MultiArray`] replaces an ordinary array type as soon as a value may have
//! a different number of dimensions than that type.

use super::casts::cast_expr;
use super::typing::Typing;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Expr;
use quiver_base::{Result, SqlType};
use quiver_functions::{ArrayOperation, PgCast};
use quiver_types::decode::has_sub_arrays;
use quiver_types::{CastContext, without_modifier};

/// Whether a type is a [`SqlType::MultiArray`].
pub(in crate::bind) fn is_multi(ty: &SqlType) -> bool {
    matches!(ty, SqlType::MultiArray(_))
}

/// Whether a type is an array of arrays.
pub(in crate::bind) fn is_nested(ty: &SqlType) -> bool {
    matches!(ty, SqlType::Array(item) if item.is_array())
}

/// Whether the arrays among these types fit into nothing but a [`SqlType::MultiArray`].
pub(in crate::bind) fn differ_in_dimensions(types: &[SqlType]) -> bool {
    fn depth(ty: &SqlType) -> usize {
        if let SqlType::Array(item) = ty { 1 + depth(item) } else { 0 }
    }
    let mut depths = types.iter().map(depth).filter(|depth| *depth > 0);
    types.iter().any(is_multi) || depths.next().is_some_and(|first| depths.any(|other| other != first))
}

pub(in crate::bind) fn is_literal_with_sub_arrays(value: &Expr) -> bool {
    matches!(value, Expr::Literal(ScalarValue::Utf8(Some(text)), _) if has_sub_arrays(text))
}

/// The type in which two operands meet if one is an array and the other may have other dimensions.
pub(in crate::bind) fn common_dimensions(operands: [&Expr; 2], types: &[SqlType; 2]) -> Option<SqlType> {
    let is_literal = |at: usize| types[at] == SqlType::Unknown && is_literal_with_sub_arrays(operands[at]);
    let multi = types.iter().find_map(SqlType::with_any_dimensions)?;
    let is_beside_literal = types.iter().any(is_nested) && types.contains(&SqlType::Unknown);
    (differ_in_dimensions(types) || is_beside_literal || is_literal(0) || is_literal(1))
        .then(|| without_modifier(&multi))
}

impl Typing<'_> {
    /// An explicit cast. To an array type, it keeps the dimensions of the value.
    pub(in crate::bind) fn cast_keeping_dimensions(&self, value: Expr, to: &SqlType) -> Result<Expr> {
        match to.with_any_dimensions() {
            Some(multi) if is_literal_with_sub_arrays(&value) || is_multi(&self.of(&value)?) => {
                self.cast(value, &multi)
            }
            _ => self.cast(value, to),
        }
    }

    /// An array as a [`SqlType::MultiArray`] of its own items, and an untyped value as `untyped`. Other values stay as they are.
    pub(in crate::bind) fn with_any_dimensions(&self, value: Expr, untyped: &SqlType) -> Result<Expr> {
        let value = self.adapt(value, untyped)?;
        match self.of(&value)?.with_any_dimensions() {
            Some(multi) => self.cast(value, &without_modifier(&multi)),
            None => Ok(value),
        }
    }

    /// The array that has the items of an array of arrays as its sub-arrays. `inner` is their type.
    pub(in crate::bind) fn stacked(&self, arrays: Expr, inner: &SqlType) -> Result<Expr> {
        let from = SqlType::Array(Box::new(inner.clone()));
        cast_expr(arrays, &from, &without_modifier(inner), CastContext::Explicit, self.style)
    }

    /// All items of a [`SqlType::MultiArray`] or of an array of arrays in one dimension. Other values stay as they are.
    pub(in crate::bind) fn flattened(&self, value: Expr) -> Result<Expr> {
        let ty = self.of(&value)?;
        Ok(match ty.with_any_dimensions() {
            _ if is_multi(&ty) => ArrayOperation::Flatten.call(vec![value]),
            Some(multi) if is_nested(&ty) => ArrayOperation::Flatten.call(vec![self.cast(value, &multi)?]),
            _ => value,
        })
    }

    /// The `int2vector` or `oidvector` that an array was cast from, if a subscript of it is a constant or a parameter. Such an
    /// array counts from 0 too, which its type cannot express. A computed subscript usually comes from the array's bounds, and
    /// these count from 1.
    pub(in crate::bind) fn cast_vector(&self, array: &Expr, subscript: &Expr) -> Result<Option<Expr>> {
        let operand = match array {
            _ if !matches!(subscript, Expr::Literal(..) | Expr::Placeholder(_)) => return Ok(None),
            Expr::Cast(cast) => &*cast.expr,
            Expr::ScalarFunction(call) if call.func.inner().is::<PgCast>() => &call.args[0],
            _ => return Ok(None),
        };
        match (self.of(array)?, self.of(operand)?) {
            (SqlType::Array(_), SqlType::Int2Vector | SqlType::OidVector) => Ok(Some(operand.clone())),
            (SqlType::Array(_), SqlType::Array(_)) => self.cast_vector(operand, subscript),
            _ => Ok(None),
        }
    }

    /// A [`SqlType::MultiArray`] as an ordinary array, which fails for a value of several dimensions. Other values stay as they
    /// are.
    pub(in crate::bind) fn one_dimensional(&self, value: Expr) -> Result<Expr> {
        match self.of(&value)? {
            SqlType::MultiArray(item) => self.cast(value, &SqlType::Array(item)),
            _ => Ok(value),
        }
    }
}
