//! Gives a long list of parameters a single slot. Drivers send a vector as `ARRAY[$1, …, $1536]`, and keys as `id IN ($1, …, $200)`.
//! Each execution builds the array once, and the plan handles it like an array that was passed as one parameter.

use super::cacheable::Argument;
use arrow::array::ListArray;
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::{InList, Placeholder};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, cast};
use quiver_analyzer::bind::is_one_of;
use quiver_base::SqlType;
use quiver_types::without_modifier;
use std::sync::Arc;

/// Begins the id of a placeholder that stands for a list.
const LIST_PREFIX: &str = "$list ";

/// Lists of up to this many items keep them apart, because partial indexes and joins handle a list better than an array.
const SHORT_MAX: usize = 20;

/// An array whose items are known when an execution begins.
#[derive(Clone, Debug)]
pub(super) struct ParamList {
    /// The type of the array.
    field: FieldRef,
    items: Vec<Item>,
}

#[derive(Clone, Debug, PartialEq)]
enum Item {
    Plain(Argument),
    /// A cast of an item of this type. Drivers send each number in the narrowest type that holds it.
    Cast(Box<Item>, DataType),
}

impl Item {
    fn of(expr: &Expr) -> Option<Item> {
        let Expr::Cast(cast) = expr else { return Argument::of(expr).map(Item::Plain) };
        let from = cast.expr.get_type(&DFSchema::empty()).ok()?;
        Some(Item::Cast(Box::new(Item::of(&cast.expr)?), from))
    }

    fn value(&self, params: &[ScalarValue], ty: &DataType) -> Option<ScalarValue> {
        match self {
            Item::Plain(argument) => argument.value(params, ty),
            Item::Cast(operand, from) => operand.value(params, from)?.cast_to(ty).ok(),
        }
    }
}

/// Whether a list is long, and has a parameter.
fn needs_slot(items: &[Expr]) -> bool {
    let is_param = |part: &Expr| Ok(matches!(part, Expr::Placeholder(_)));
    items.len() > SHORT_MAX && items.iter().any(|item| item.exists(is_param).unwrap_or(false))
}

impl ParamList {
    /// `None` unless all items have the item type of the array `field`, and can be computed without a plan.
    fn new(field: FieldRef, items: &[Expr]) -> Option<ParamList> {
        let DataType::List(item_field) = field.data_type() else { return None };
        let (ty, no_columns) = (item_field.data_type(), DFSchema::empty());
        let has_type = |item: &Expr| item.get_type(&no_columns).is_ok_and(|own| own == *ty);
        if ty.is_nested() || !items.iter().all(has_type) {
            return None;
        }
        let items = items.iter().map(Item::of).collect::<Option<Vec<_>>>()?;
        Some(ParamList { field, items })
    }

    /// The list that an `ARRAY[…]` is, if it needs a slot.
    fn of_array(expr: &Expr) -> Option<ParamList> {
        let Expr::ScalarFunction(call) = expr else { return None };
        if call.name() != "make_array" || !needs_slot(&call.args) {
            return None;
        }
        let (_, field) = expr.to_field(&DFSchema::empty()).ok()?;
        ParamList::new(Arc::new(field.as_ref().clone().with_name("list")), &call.args)
    }

    /// The list after `IN` if it needs a slot, and the operand in the type of its items. Only the usual types of keys qualify, whose
    /// values are equal if their bytes are.
    fn of_test(test: &InList, columns: &DFSchema) -> Option<(ParamList, Expr)> {
        if !needs_slot(&test.list) {
            return None;
        }
        let (_, first) = test.list.first()?.to_field(columns).ok()?;
        let (own, ty) = (test.expr.get_type(columns).ok()?, first.data_type());
        let is_key = ty.is_integer() || matches!(ty, DataType::Utf8 | DataType::FixedSizeBinary(_));
        let is_narrower =
            own.is_signed_integer() && ty.is_signed_integer() && own.primitive_width() < ty.primitive_width();
        if !is_key || (own != *ty && !is_narrower) {
            return None;
        }
        let array = SqlType::Array(Box::new(without_modifier(&SqlType::of_field(&first)?)));
        let list = ParamList::new(Arc::new(array.field("list", true)), &test.list)?;
        let operand = test.expr.as_ref().clone();
        Some((list, if is_narrower { cast(operand, ty.clone()) } else { operand }))
    }

    /// The array in the current execution. `None` if an item fails: the statement may never evaluate it, so it needs a custom plan.
    pub(super) fn value(&self, params: &[ScalarValue]) -> Option<ScalarValue> {
        let DataType::List(field) = self.field.data_type() else { return None };
        let items = self.items.iter().map(|item| item.value(params, field.data_type()));
        let items = ScalarValue::iter_to_array(items.collect::<Option<Vec<_>>>()?).ok()?;
        let offsets = OffsetBuffer::from_lengths([self.items.len()]);
        let array = ListArray::try_new(field.clone(), offsets, items, None).ok()?;
        Some(ScalarValue::List(Arc::new(array)))
    }

    /// The pairs of parameters whose equal values make both lists the same array. `None` if the arrays may differ.
    fn equal_params(&self, other: &ParamList, params: &[ScalarValue]) -> Option<Vec<(usize, usize)>> {
        if self.field != other.field || self.items.len() != other.items.len() {
            return None;
        }
        let mut pairs = Vec::new();
        for (one, another) in self.items.iter().zip(&other.items).filter(|(one, another)| one != another) {
            let (Item::Plain(Argument::Param(one)), Item::Plain(Argument::Param(another))) = (one, another)
            else {
                return None;
            };
            if params.get(*one) != params.get(*another) {
                return None;
            }
            pairs.push((*one, *another));
        }
        Some(pairs)
    }
}

/// The lists that have become placeholders of a plan.
#[derive(Debug, Default)]
pub(super) struct ParamLists {
    lists: Vec<ParamList>,
    /// The pairs of parameters that must stay equal, because their lists share a placeholder. A vector that occurs twice in a query
    /// is often sent twice.
    pub(super) equal: Vec<(usize, usize)>,
}

impl ParamLists {
    /// Replaces the long lists of a plan with placeholders. `params` has the values of the next execution.
    pub(super) fn extract(&mut self, plan: LogicalPlan, params: &[ScalarValue]) -> DfResult<LogicalPlan> {
        let changed = plan.transform_up_with_subqueries(|node| {
            let (names, columns) = (NamePreserver::new(&node), merge_schema(&node.inputs()));
            node.map_expressions(|expr| {
                let name = names.save(&expr);
                let changed =
                    expr.transform_down(|expr| match self.replacement(&expr, &columns, params) {
                        Some(replacement) => Ok(Transformed::yes(replacement)),
                        None => Ok(Transformed::no(expr)),
                    })?;
                Ok(changed.update_data(|expr| name.restore(expr)))
            })
        });
        Ok(changed?.data)
    }

    /// The list for which a placeholder stands.
    pub(super) fn get(&self, id: &str) -> Option<&ParamList> {
        self.lists.get(id.strip_prefix(LIST_PREFIX)?.parse::<usize>().ok()?)
    }

    fn replacement(&mut self, expr: &Expr, columns: &DFSchema, params: &[ScalarValue]) -> Option<Expr> {
        if let Expr::InList(test) = expr {
            let (list, operand) = ParamList::of_test(test, columns)?;
            return Some(is_one_of(operand, self.placeholder(list, params), test.negated));
        }
        let list = ParamList::of_array(expr)?;
        Some(self.placeholder(list, params))
    }

    fn placeholder(&mut self, list: ParamList, params: &[ScalarValue]) -> Expr {
        let field = list.field.clone();
        let same = (0..self.lists.len())
            .find_map(|at| list.equal_params(&self.lists[at], params).map(|pairs| (at, pairs)));
        let at = match same {
            Some((at, pairs)) => {
                self.equal.extend(pairs);
                at
            }
            None => {
                self.lists.push(list);
                self.lists.len() - 1
            }
        };
        Expr::Placeholder(Placeholder::new_with_field(format!("{LIST_PREFIX}{at}"), Some(field)))
    }
}
