//! The key under which the rows of a filter are cached. It contains everything on which those rows depend.

use crate::context::Statement;
use crate::expressions::large_constant::LargeConstant;
use crate::expressions::lists::Listed;
use crate::expressions::params::Param;
use crate::short_circuit::inlined;
use arrow::datatypes::Schema;
use arrow::row::{RowConverter, SortField};
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::Volatility;
use datafusion::physical_expr::expressions::Literal;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use quiver_base::ColumnId;
use quiver_functions::{Properties, Reads, text_search};
use std::fmt::{self, Write};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_128;

/// The state that a predicate's functions read besides their arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Dependence {
    Nothing,
    /// The session's settings, the current role and the date.
    Session,
    /// The current time as well, because a text that is parsed as a time may say `now`, and the offset of a zone changes.
    Clock,
}

impl Dependence {
    /// The dependence of a predicate over `schema`.
    pub(super) fn of(predicate: &Arc<dyn PhysicalExpr>, schema: &Schema) -> Result<Dependence> {
        let mut most = Dependence::Nothing;
        predicate.apply(|expr| {
            // A parameter's value is already part of the key.
            if let Some(call) =
                expr.downcast_ref::<ScalarFunctionExpr>().filter(|_| Param::of(expr).is_none())
            {
                most = most.max(Dependence::of_call(call, schema)?);
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(most)
    }

    fn of_call(call: &ScalarFunctionExpr, schema: &Schema) -> Result<Dependence> {
        // The text form of bytes depends on a setting, although their cast to text counts as immutable.
        let is_cast = call.name() == "cast";
        if !is_cast && call.fun().signature().volatility == Volatility::Immutable {
            return Ok(Dependence::Nothing);
        }
        let reads_text = match call.args().first() {
            Some(arg) => arg.data_type(schema)?.is_string(),
            None => false,
        };
        let is_read = is_cast && reads_text && call.return_type().is_temporal();
        // A `timetz` is stored as an integer, and gets the current offset of its new zone.
        let reads_offset = call.name() == "timezone" && call.return_type().is_integer();
        Ok(if is_read || reads_offset { Dependence::Clock } else { Dependence::Session })
    }

    /// A fingerprint of the state that the predicate reads, or `None` if it reads none.
    pub(super) fn text(self, statement: &dyn Statement) -> Option<String> {
        (self != Dependence::Nothing).then(|| statement.session_inputs(self == Dependence::Clock))
    }
}

/// A writer that fails when its text would exceed `BYTES_MAX`.
struct Capped<'a>(&'a mut String);

/// Filters with longer keys are not worth caching.
const BYTES_MAX: usize = 64 << 10;

impl Write for Capped<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        if self.0.len() + text.len() > BYTES_MAX {
            return Err(fmt::Error);
        }
        self.0.push_str(text);
        Ok(())
    }
}

/// Whether an expression depends on other rows than the one that it is evaluated for, as a BM25 score does.
pub(super) fn reads_snapshot(expr: &Arc<dyn PhysicalExpr>) -> bool {
    let reads = |part: &Arc<dyn PhysicalExpr>| {
        let call = part.downcast_ref::<ScalarFunctionExpr>();
        Ok(call.is_some_and(|call| {
            Properties::of(call.fun()).reads == Reads::Snapshot || Properties::is_user_defined(call.fun())
        }) || inlined(part)?.is_some_and(|inner| reads_snapshot(&inner)))
    };
    expr.exists(reads).unwrap_or(true)
}

/// Whether a condition gives the same answer for a row at any time and in any session.
pub(in crate::scan) fn is_lasting(condition: &Arc<dyn PhysicalExpr>, schema: &Schema) -> bool {
    Dependence::of(condition, schema).is_ok_and(|it| it == Dependence::Nothing)
        && !reads_snapshot(condition)
        && !datafusion::physical_expr_common::physical_expr::is_volatile(condition)
}

/// Appends what `Debug` leaves open of a value. It escapes no text, so `{a,b}` and `{"a, b"}` look alike. It prints nothing for a NULL
/// item, or for a date that it cannot format.
fn disambiguate(value: &ScalarValue, name: &mut String) -> Result<()> {
    let written = match value.data_type() {
        _ if value.is_null() => Ok(()),
        ty if ty.is_nested() || ty.is_temporal() => {
            let values = value.to_array()?;
            let converter = RowConverter::new(vec![SortField::new(values.data_type().clone())])?;
            let digest = xxh3_128(converter.convert_columns(&[values])?.row(0).as_ref());
            write!(name, " {digest:x}")
        }
        _ => value.try_as_str().flatten().map_or(Ok(()), |text| write!(name, " {}", text.len())),
    };
    Ok(written?)
}

/// The cache key: the ids of the predicate's columns, followed by its text. The ids tell a renamed column from a new one
/// with its old name. Literals appear with their types, by `Debug`, and long lists as a digest. For `seen`, see
/// [`Dependence::text`].
pub(super) fn name(
    predicate: &Arc<dyn PhysicalExpr>,
    columns: &[ColumnId],
    seen: Option<&str>,
) -> Option<String> {
    if reads_snapshot(predicate) {
        return None;
    }
    let mut name = String::new();
    for column in columns {
        write!(name, "{column} ").ok()?;
    }
    describe(predicate, &mut name).ok()?;
    if let Some(seen) = seen {
        name.push(' ');
        name.push_str(seen);
    }
    Some(name)
}

/// Appends a text that identifies an expression. Fails if that text would be too long.
fn describe(whole: &Arc<dyn PhysicalExpr>, name: &mut String) -> Result<()> {
    write!(Capped(&mut *name), "{whole:?}")?;
    whole.apply(|expr| {
        if let Some(list) = Listed::list_of(expr) {
            name.push(' ');
            name.push_str(list.digest()?);
        }
        if let Some(literal) = expr.downcast_ref::<Literal>() {
            disambiguate(literal.value(), name)?;
        }
        // The name of a lazy function omits the items of sets and the types of casts.
        if let Some(inner) = inlined(expr)? {
            describe(&inner, name)?;
        }
        let call = expr.downcast_ref::<ScalarFunctionExpr>();
        if call.is_some_and(|call| call.fun().inner().is::<LargeConstant>()) {
            return Err(fmt::Error.into());
        }
        // A text search configuration can be altered, though the functions that read it count as immutable.
        if let Some(fingerprint) = call.and_then(|call| text_search::fingerprint(call.fun())) {
            name.push_str(&format!(" {fingerprint}"));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use crate::short_circuit::lowered_expr;
    use arrow::array::{ArrayRef, Int32Array};
    use arrow::datatypes::{DataType, Field};
    use datafusion::common::DFSchema;
    use datafusion::execution::context::ExecutionProps;
    use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
    use datafusion::logical_expr::{ScalarUDF, col, lit};
    use datafusion::physical_expr::create_physical_expr;

    /// The key of `n = ANY (items) OR 100 / n > 1`, which is a lazy function because the division can fail.
    fn key_with(items: [i32; 2]) -> String {
        let schema = DFSchema::try_from(Schema::new(vec![Field::new("n", DataType::Int32, true)])).unwrap();
        let items: ArrayRef = Arc::new(Int32Array::from(items.to_vec()));
        let set = ScalarUDF::new_from_impl(Listed::of_parts(&items, false, false).unwrap());
        let condition = set.call(vec![col("n")]).or((lit(100) / col("n")).gt(lit(1)));
        let props = ExecutionProps::new();
        let lazy = lowered_expr(condition, &schema, &props).unwrap();
        let lazy = create_physical_expr(&lazy, &schema, &props, &PhysicalPlanningContext::default()).unwrap();
        assert!(inlined(&lazy).unwrap().is_some());
        name(&lazy, &[ColumnId(1)], None).unwrap()
    }

    #[test]
    fn lists_within_a_lazy_function_are_told_apart() {
        assert_eq!(key_with([1, 2]), key_with([1, 2]));
        assert_ne!(key_with([1, 2]), key_with([1, 3]));
    }
}
