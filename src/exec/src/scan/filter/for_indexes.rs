//! Shows a filter to indexes: with the ANDs and ORs that short-circuit evaluation hides, and with indexed expressions as columns.

use super::ExprFilter;
use super::indexed_values::IndexedValues;
use crate::expressions::columns::same;
use crate::expressions::resolve::simplified;
use crate::plan_nodes::Expression;
use crate::scan::index_conditions::{self, Constraints};
use crate::short_circuit::with_plain_logic;
use arrow::datatypes::{Field, Schema};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, Column};
use datafusion::physical_expr::utils::{collect_columns, split_conjunction};
use quiver_base::ColumnId;
use quiver_functions::{Properties, Reads};
use quiver_storage::{Allowed, ComputedColumn, Constraint, TableLayout, ValueConstraints};
use std::any::Any;
use std::sync::Arc;

impl ExprFilter {
    /// The predicate in a form that must not be evaluated.
    pub(super) fn for_indexes(&self) -> &Expression {
        self.for_indexes.get_or_init(|| {
            let plain = with_plain_logic(self.of.predicate.clone()).ok().filter(|it| it.transformed);
            let Some(plain) = plain.map(|it| it.data) else { return self.of.predicate.clone() };
            // The parameters of a lazy function are literals only now.
            let simple = may_fold(&plain).then(|| simplified(plain.clone(), &self.of.schema).ok());
            simple.flatten().unwrap_or(plain)
        })
    }

    /// Implements [`RowFilter::constraints_on`](quiver_storage::RowFilter::constraints_on).
    pub(super) fn on_value(&self, value: &IndexedValues, id: ColumnId) -> Option<ValueConstraints> {
        let found = self.with_columns(&[(id, self.over_own_columns(value)?)])?;
        // An index also has a NULL for a row on which its expression fails.
        let is_on_values = |it: &Constraint| it.column == id && !matches!(it.allowed, Allowed::Null);
        let is_exact = found.is_exact && found.all.iter().all(is_on_values);
        let all = found.all.into_iter().filter(|constraint| constraint.column == id).collect();
        Some(ValueConstraints { all, is_exact })
    }

    /// Implements [`RowFilter::computed_alternatives`](quiver_storage::RowFilter::computed_alternatives).
    pub(super) fn alternatives_over_keys(&self, layout: &TableLayout) -> Option<Vec<Vec<Constraint>>> {
        let is_or =
            |it: &Expression| it.downcast_ref().is_some_and(|it: &BinaryExpr| *it.op() == Operator::Or);
        if self.volatile
            || layout.computed.is_empty()
            || !split_conjunction(self.for_indexes()).into_iter().any(is_or)
        {
            return None;
        }
        let is_indexed = |column: &&ComputedColumn| {
            layout.lookups.iter().any(|def| def.column == column.def.id)
                || layout.orders.iter().flat_map(|order| &order.keys).any(|key| key.column == column.def.id)
        };
        let key = |column: &ComputedColumn| {
            let values = (column.of.as_ref() as &dyn Any).downcast_ref::<IndexedValues>()?;
            let key = self.over_own_columns(values).filter(|key| !key.is::<Column>())?;
            Some((column.def.id, key))
        };
        let keys: Vec<_> = layout.computed.iter().filter(is_indexed).filter_map(key).collect();
        let mut alternatives = self.with_columns(&keys)?.alternatives;
        // Each index has a column of its own, and only the first of equal expressions has received the constraints.
        for (at, (id, key)) in keys.iter().enumerate() {
            let Some((first, _)) = keys[..at].iter().find(|(_, other)| same(key, other)) else { continue };
            for side in &mut alternatives {
                let of_first = side.iter().filter(|it| it.column == *first);
                let copies: Vec<_> = of_first.map(|it| Constraint { column: *id, ..it.clone() }).collect();
                side.extend(copies);
            }
        }
        Some(alternatives)
    }

    fn over_own_columns(&self, value: &IndexedValues) -> Option<Expression> {
        value.over(|id| self.of.columns.iter().position(|other| *other == id))
    }

    /// The constraints if some expressions count as further columns with these ids. Returns `None` if the predicate has none of them.
    fn with_columns(&self, keys: &[(ColumnId, Expression)]) -> Option<Constraints> {
        const NAME: &str = "indexed value";
        let replaced = |predicate: &Expression| {
            let replaced = predicate.clone().transform_down(|expr| {
                let Some(at) = keys.iter().position(|(_, key)| same(&expr, key)) else {
                    return Ok(Transformed::no(expr));
                };
                let column: Expression = Arc::new(Column::new(NAME, self.of.columns.len() + at));
                Ok(Transformed::new(column, true, TreeNodeRecursion::Jump))
            });
            replaced.ok().filter(|replaced| replaced.transformed).map(|replaced| replaced.data)
        };
        // A key that is a lazy condition itself is found only in the predicate as it is evaluated.
        let evaluated = Some(&self.of.predicate).filter(|it| !Arc::ptr_eq(it, self.for_indexes()));
        let predicate = replaced(self.for_indexes()).or_else(|| replaced(evaluated?))?;
        let (mut fields, mut columns) = (self.of.schema.fields().to_vec(), self.of.columns.to_vec());
        for (id, key) in keys {
            fields.push(Arc::new(Field::new(NAME, key.data_type(&self.of.schema).ok()?, true)));
            columns.push(*id);
        }
        index_conditions::of(&predicate, &Schema::new(fields), &columns).ok()
    }
}

/// Whether the calls without columns may run although no row may need them.
pub(super) fn may_fold(predicate: &Expression) -> bool {
    let must_wait = |part: &Expression| {
        let call = part.downcast_ref::<ScalarFunctionExpr>().filter(|_| collect_columns(part).is_empty());
        Ok(call.is_some_and(|call| {
            Properties::is_user_defined(call.fun())
                || !matches!(Properties::of(call.fun()).reads, Reads::Arguments | Reads::Style)
        }))
    };
    matches!(predicate.exists(must_wait), Ok(false))
}
