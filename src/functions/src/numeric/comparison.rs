//! Lets the engine compare numerics by their stored forms. One operand keeps its form, so that its indexes apply, and the other
//! is replaced by a neighbour in that form for which the comparison has the same result.

use super::NUMERIC;
use crate::Function;
use crate::recipe::{Recipe, Type};
use arrow::array::{Array, ArrayRef, AsArray, Decimal128Array, Decimal256Array, LargeBinaryArray};
use arrow::datatypes::{DataType, i256};
use datafusion::logical_expr::{ScalarUDF, Volatility};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use quiver_base::numeric::{Numerics, bytes, convert};
use quiver_base::{Result, SqlType};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The name of the function that gives the keys of numerics in the variable-length form.
pub const NUMERIC_KEY: &str = "numeric_key";

/// Which stored value stands for the right operand of a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Neighbour {
    /// The greatest one that is not greater, for `<=` and `>`.
    Floor,
    /// The least one that is not less, for `<` and `>=`.
    Ceiling,
    /// The equal one, or else one that no row has, for `=` and `<>`. In the variable-length form this is the key, which must be
    /// compared with keys.
    Equal,
}

impl Neighbour {
    /// The neighbours of numerics or integers in the form of a numeric type.
    pub fn of(self, values: &ArrayRef, ty: &SqlType) -> Result<ArrayRef> {
        let Some(fixed) = ty.fixed() else {
            let keys = numeric_keys(values)?;
            if self != Neighbour::Floor {
                return Ok(keys);
            }
            let above = |key: &[u8]| [key, &bytes::ABOVE_ALL_SCALES].concat();
            return Ok(Arc::new(
                keys.as_binary::<i64>().iter().map(|key| key.map(above)).collect::<LargeBinaryArray>(),
            ));
        };
        let numerics = Numerics::new(values)?;
        let digits = (0..values.len()).map(|row| {
            numerics.get(row).map(|value| match self {
                Neighbour::Floor => fixed.floor(&value),
                Neighbour::Ceiling => fixed.ceiling(&value),
                Neighbour::Equal => fixed.exact(&value).unwrap_or_else(|| fixed.absent()),
            })
        });
        Ok(match fixed.arrow_type() {
            ty @ DataType::Decimal128(..) => Arc::new(
                digits.map(|it| it.map(i256::as_i128)).collect::<Decimal128Array>().with_data_type(ty),
            ),
            ty => Arc::new(digits.collect::<Decimal256Array>().with_data_type(ty)),
        })
    }
}

/// [`Neighbour::of`] as a function.
pub fn numeric_neighbour(neighbour: Neighbour, ty: &SqlType) -> Function {
    let ty = ty.fixed().map_or(NUMERIC, SqlType::from);
    let name = match neighbour {
        Neighbour::Equal => format!("equal in {ty}"),
        Neighbour::Floor => format!("floor in {ty}"),
        Neighbour::Ceiling => format!("ceiling in {ty}"),
    };
    let recipe = Recipe::Neighbour(neighbour, Type::of(&ty));
    Function::new(&name, Volatility::Immutable, ty.clone(), move |args| neighbour.of(args.array(0), &ty))
        .made_by(recipe)
}

/// Whether a function is a [`numeric_neighbour`]. A comparison with its result is one with its argument, by value.
pub fn is_numeric_neighbour(function: &ScalarUDF) -> bool {
    function
        .inner()
        .downcast_ref::<Function>()
        .is_some_and(|own| matches!(own.recipe, Some(Recipe::Neighbour(..))))
}

/// [`numeric_keys`] of the variable-length form, as a function.
pub(crate) fn numeric_key() -> Function {
    Function::new(NUMERIC_KEY, Volatility::Immutable, NUMERIC, |args| numeric_keys(args.array(0)))
}

/// The keys of numerics or integers, which are equal and sort as the values do.
pub(crate) fn numeric_keys(values: &ArrayRef) -> Result<ArrayRef> {
    Ok(Arc::new(bytes::keys(convert(values, &DataType::LargeBinary)?.as_binary())))
}

/// The numeric in the variable-length form whose key an expression is. Indexes and statistics of such a column take keys in the
/// place of its values.
pub fn under_numeric_key(expr: &Arc<dyn PhysicalExpr>) -> Option<&Arc<dyn PhysicalExpr>> {
    expr.downcast_ref::<ScalarFunctionExpr>().filter(|call| call.name() == NUMERIC_KEY)?.args().first()
}
