//! Finds the parts of a condition that an index can answer once the outer row is known, and turns them into constraints for each row.

use crate::expressions::columns::shifted;
use crate::expressions::lists::{OneOf, leaves, widens, widens_exactly};
use crate::plan_nodes::Expression;
use crate::scan::CollectionScanExec;
use crate::scan::filter::{Predicate, gin_index, indexed_column};
use crate::scan::index_conditions::{self, Constraints, bounds, indexed_arguments};
use crate::scan::term_conditions::TermCondition;
use crate::scan::{network_conditions, range_conditions};
use crate::short_circuit::{InOrder, inlined};
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, FieldRef, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, CastExpr, Column, InListExpr, lit};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use quiver_base::{ColumnId, SqlType};
use quiver_functions::{Neighbour, Widening, is_numeric_neighbour};
use quiver_storage::{Allowed, Constraint, LookupKind};
use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;

/// A condition with more alternatives is simplified, because each is a search for every outer row.
const ALTERNATIVES_MAX: usize = 32;
/// The items of an array of the outer row, as PostgreSQL assumes them.
const GUESSED_ITEMS: f64 = 10.0;

/// A join condition that indexes answer.
#[derive(Debug)]
pub(crate) struct IndexCondition {
    /// A row that meets the condition meets all comparisons of one of these.
    alternatives: Vec<Vec<Comparison>>,
    /// The condition as it was given.
    pub(super) conjuncts: Vec<Expression>,
}

/// A test of an indexed column or expression against a value of the outer row.
#[derive(Clone, Debug)]
pub(crate) struct Comparison {
    /// The indexed column or expression, over the table's columns.
    indexed: Expression,
    column: ColumnId,
    field: FieldRef,
    test: Test,
    /// The value, over the outer row.
    value: Expression,
    /// Whether the rows that meet its constraint are exactly those that meet the comparison.
    pub(crate) is_exact: bool,
}

#[derive(Clone, Debug)]
enum Test {
    /// `column op value`.
    Compare(Operator),
    /// The same for a column that is converted first.
    Widened(Operator, Widening),
    /// `column = ANY (value)`.
    OneOf,
    /// A call that a gin index answers, with the position of the column among its two arguments.
    Items(Expression, usize),
    /// An operator of ranges or networks that an ordered index answers, with the position of the column among its two arguments.
    Overlap(Expression, usize),
    /// A condition on a tsvector, a text or a JSON path that a gin index answers.
    Terms(TermCondition),
}

/// The values of a comparison for some outer rows.
pub(crate) struct Values {
    given: ArrayRef,
    /// The given values in the column's type: rounded, or NULL if they are beyond its range.
    fitted: ArrayRef,
}

impl IndexCondition {
    /// Analyses a conjunction over the columns of the scan's table followed by those of the outer row. Returns `None` unless an index
    /// answers each alternative.
    pub(crate) fn of(conditions: &[Expression], scan: &CollectionScanExec) -> Option<IndexCondition> {
        let all = conditions.iter().fold(vec![Vec::new()], |all, part| both(all, alternatives(part, scan)));
        let reads_outer = all.iter().flatten().any(|it| !collect_columns(&it.value).is_empty());
        (reads_outer && all.iter().all(|comparisons| has_index(comparisons, scan)))
            .then(|| IndexCondition { alternatives: all, conjuncts: conditions.to_vec() })
    }

    /// The compared columns and expressions, for EXPLAIN.
    pub(crate) fn compared(&self) -> Vec<Expression> {
        let mut compared: Vec<Expression> = Vec::new();
        for comparison in self.alternatives.iter().flatten() {
            if !compared.contains(&comparison.indexed) {
                compared.push(comparison.indexed.clone());
            }
        }
        compared
    }

    /// Estimates the share of the table's rows that one outer row finds, if each alternative has an equality.
    pub(crate) fn found_share(&self, scan: &CollectionScanExec) -> Option<f64> {
        let share = |comparison: &Comparison| {
            let values = match comparison.test {
                Test::Compare(Operator::Eq) | Test::Widened(Operator::Eq, _) => 1.0,
                Test::OneOf => GUESSED_ITEMS,
                _ => return None,
            };
            let is_stored = comparison.indexed.is::<Column>();
            Some(values / is_stored.then(|| scan.distinct_values(comparison.column))??.max(1.0))
        };
        self.alternatives.iter().map(|all| all.iter().filter_map(share).reduce(f64::min)).sum()
    }

    /// Evaluates the comparisons for some outer rows. The result gives the numbered alternatives that a row can meet.
    pub(super) fn bind<'a>(
        &'a self,
        outer: &'a RecordBatch,
    ) -> impl Fn(usize) -> Vec<(usize, Vec<Constraint>)> {
        let values: Vec<Option<Values>> =
            self.alternatives.iter().flatten().map(|it| it.values(outer)).collect();
        move |row| {
            let (mut values, mut found) = (values.iter(), Vec::new());
            for (number, comparisons) in self.alternatives.iter().enumerate() {
                let (mut constraints, mut is_possible) = (Constraints::default(), true);
                for (comparison, values) in comparisons.iter().zip(&mut values) {
                    // A value that fails adds no constraint. The join raises the error, unless another condition
                    // guards the value.
                    is_possible &= match values {
                        Some(values) => comparison.constrain(values, row, &mut constraints),
                        None => (comparison.values(&outer.slice(row, 1)))
                            .is_none_or(|value| comparison.constrain(&value, 0, &mut constraints)),
                    };
                }
                let Constraints { all, alternatives, .. } = constraints;
                match is_possible {
                    true if alternatives.is_empty() => found.push((number, all)),
                    true => found.extend(alternatives.iter().map(|side| (number, [&all[..], side].concat()))),
                    false => {}
                }
            }
            found
        }
    }
}

/// The disjunctive normal form of a condition. One empty alternative stands for a condition of which nothing is known.
fn alternatives(condition: &Expression, scan: &CollectionScanExec) -> Vec<Vec<Comparison>> {
    let of = |part: &Expression| alternatives(part, scan);
    if let Ok(Some(inner)) = inlined(condition) {
        return of(&inner);
    }
    let binary = condition.downcast_ref::<BinaryExpr>().filter(|it| it.op().is_logic_operator());
    let logical = binary.map(|it| (it.left(), *it.op() == Operator::Or, it.right()));
    match logical.or_else(|| condition.downcast_ref::<InOrder>().map(|it| (&it.left, it.either, &it.right))) {
        Some((left, true, right)) => return either([of(left), of(right)].concat()),
        Some((left, false, right)) => return both(of(left), of(right)),
        None => {}
    }
    if let Some(list) = condition.downcast_ref::<InListExpr>().filter(|list| !list.negated()) {
        let equals = |item| Vec::from_iter(Comparison::between(list.expr(), Operator::Eq, item, scan));
        return either(list.list().iter().take(ALTERNATIVES_MAX + 1).map(equals).collect());
    }
    vec![Vec::from_iter(Comparison::of(condition, scan))]
}

fn either(all: Vec<Vec<Comparison>>) -> Vec<Vec<Comparison>> {
    let is_known = (1..=ALTERNATIVES_MAX).contains(&all.len()) && !all.iter().any(Vec::is_empty);
    if is_known { all } else { vec![Vec::new()] }
}

fn both(left: Vec<Vec<Comparison>>, right: Vec<Vec<Comparison>>) -> Vec<Vec<Comparison>> {
    if left.len() * right.len() > ALTERNATIVES_MAX {
        return if left.len() <= right.len() { left } else { right };
    }
    left.iter().flat_map(|one| right.iter().map(move |other| [&one[..], other].concat())).collect()
}

/// Whether an index begins with a compared column, or reaches one through keys that the scan's own filter reads.
fn has_index(comparisons: &[Comparison], scan: &CollectionScanExec) -> bool {
    let Some(layout) = &scan.layout else { return false };
    let is_compared = |id: ColumnId| comparisons.iter().any(|it| it.column == id);
    let (ids, read) =
        (Predicate::ids(&scan.table_columns), scan.predicate.as_ref().map(|it| collect_columns(it.expr())));
    let is_filtered = |id: ColumnId| read.iter().flatten().any(|column| ids[column.index()] == Some(id));
    layout.lookups.iter().any(|def| is_compared(def.column))
        || layout.orders.iter().filter(|order| order.condition.is_none() || read.is_some()).any(|order| {
            let mut keys = order.keys.iter().map(|key| key.column);
            keys.find(|id| is_compared(*id) || !is_filtered(*id)).is_some_and(is_compared)
        })
}

impl Comparison {
    /// Recognises a condition over the columns of the scan's table followed by those of the outer row.
    pub(crate) fn of(condition: &Expression, scan: &CollectionScanExec) -> Option<Comparison> {
        let of_terms = |it: &TermCondition| Self::new(&it.indexed, Test::Terms(it.clone()), &it.value, scan);
        if let found @ Some(_) = TermCondition::of(condition).iter().find_map(of_terms) {
            return found;
        }
        if let Some(binary) = condition.downcast_ref::<BinaryExpr>() {
            return Self::between(binary.left(), *binary.op(), binary.right(), scan);
        }
        let call = condition.downcast_ref::<ScalarFunctionExpr>()?;
        let args @ [left, right] = call.args() else { return None };
        let overlap = |at: usize| {
            let is_confined = range_conditions::confines(call, at) || network_conditions::confines(call);
            let (indexed, test) =
                (network_conditions::stored(&args[at]), Test::Overlap(condition.clone(), at));
            is_confined.then(|| Self::new(indexed, test, &args[1 - at], scan)).flatten()
        };
        if let found @ Some(_) = overlap(0).or_else(|| overlap(1)) {
            return found;
        }
        let listed = OneOf::of(condition).filter(|_| call.name() == "= any");
        listed.and_then(|_| Self::new(uncast(left, &scan.table_schema), Test::OneOf, right, scan)).or_else(
            || {
                let with_gin = |at: &usize| {
                    Self::new(&args[*at], Test::Items(condition.clone(), *at), &args[1 - at], scan)
                };
                indexed_arguments(call).iter().find_map(with_gin)
            },
        )
    }

    fn between(
        left: &Expression,
        op: Operator,
        right: &Expression,
        scan: &CollectionScanExec,
    ) -> Option<Comparison> {
        let schema = &scan.table_schema;
        let of_side = |side: &Expression, op: Operator, value: &Expression| {
            let indexed = uncast(side, schema);
            let Some(comparison) = Self::new(indexed, Test::Compare(op), value, scan) else {
                let (widening, stored) = Widening::of(indexed)?;
                return Self::new(stored, Test::Widened(op, widening), value, scan);
            };
            let is_narrowed = widens(comparison.field.data_type(), &side.data_type(schema).ok()?);
            Some(Comparison {
                is_exact: Arc::ptr_eq(indexed, side) || op == Operator::Eq && is_narrowed,
                ..comparison
            })
        };
        (op == Operator::Eq || bounds(op, ()).is_some()).then_some(())?;
        of_side(left, op, right).or_else(|| of_side(right, op.swap()?, left))
    }

    fn new(
        indexed: &Expression,
        test: Test,
        value: &Expression,
        scan: &CollectionScanExec,
    ) -> Option<Comparison> {
        let (layout, ids) = (scan.layout.as_ref()?, Predicate::ids(&scan.table_columns));
        if is_volatile(value) || collect_columns(value).iter().any(|column| column.index() < ids.len()) {
            return None;
        }
        let column = match &test {
            Test::Items(..) => gin_index(indexed, LookupKind::Items, layout, &ids)?.column,
            Test::Terms(condition) => gin_index(indexed, condition.kind(), layout, &ids)?.column,
            _ => indexed_column(indexed, layout, &ids)?,
        };
        let (field, value) =
            (layout.column(column)?.field.clone(), shifted(value, |at| at - ids.len()).ok()?);
        Some(Comparison { indexed: indexed.clone(), column, field, test, value, is_exact: false })
    }

    /// The values for some outer rows; `None` if one of them fails.
    pub(crate) fn values(&self, outer: &RecordBatch) -> Option<Values> {
        let given = self.value.evaluate(outer).ok()?.into_array(outer.num_rows()).ok()?;
        let fitted = if matches!(self.test, Test::Compare(_)) { self.fitted(&given)? } else { given.clone() };
        Some(Values { given, fitted })
    }

    fn fitted(&self, values: &ArrayRef) -> Option<ArrayRef> {
        let ty = self.field.data_type();
        fitted(values, if let Test::Compare(op) = self.test { op } else { Operator::Eq }, ty).ok()
    }

    /// Appends the comparison's constraints for one outer row. Returns false if no row can meet them.
    pub(crate) fn constrain(&self, values: &Values, row: usize, constraints: &mut Constraints) -> bool {
        if values.given.is_null(row) {
            return false;
        }
        let (value, is_rounded) =
            (values.fitted.slice(row, 1), values.fitted.data_type() != values.given.data_type());
        let allowed = match &self.test {
            Test::Compare(op) if value.is_null(0) => return *op != Operator::Eq,
            Test::Compare(op) => {
                let op = match op {
                    Operator::Lt if is_rounded => Operator::LtEq,
                    Operator::Gt if is_rounded => Operator::GtEq,
                    op => *op,
                };
                Some(
                    bounds(op, value.clone())
                        .map_or(Allowed::Values(value), |(low, high)| Allowed::Between(low, high)),
                )
            }
            Test::Widened(Operator::Eq, widening) if let Some(sources) = widening.sources(&value) => {
                Some(Allowed::Values(sources))
            }
            Test::Widened(op, widening) => widening.bounds(*op, &value).map(|[low, high]| match op {
                Operator::Gt | Operator::GtEq => Allowed::Between(Included(low), Unbounded),
                Operator::Lt | Operator::LtEq => Allowed::Between(Unbounded, Included(high)),
                _ => Allowed::Between(Included(low), Included(high)),
            }),
            Test::OneOf => (value.as_list_opt::<i32>())
                .and_then(|list| self.fitted(&leaves(list.value(0), self.field.data_type())))
                .map(Allowed::Values),
            Test::Items(call, at) | Test::Overlap(call, at) => {
                let Constraints { all, alternatives, .. } =
                    self.with_constant(call, *at, &value).unwrap_or_default();
                constraints.all.extend(all);
                if constraints.alternatives.is_empty() {
                    constraints.alternatives = alternatives;
                }
                None
            }
            Test::Terms(condition) => {
                ScalarValue::try_from_array(&value, 0).ok().and_then(|value| condition.allowed(&value))
            }
        };
        constraints.all.extend(allowed.map(|allowed| Constraint { column: self.column, allowed }));
        true
    }

    /// The constraints that a scan would extract from the call, with a constant in place of the outer value.
    fn with_constant(&self, call: &Expression, at: usize, value: &ArrayRef) -> Result<Constraints> {
        let mut args = vec![lit(ScalarValue::try_from_array(value, 0)?); 2];
        args[at] = Arc::new(Column::new(self.field.name(), 0));
        let (call, schema) = (call.clone().with_new_children(args)?, Schema::new([self.field.clone()]));
        index_conditions::of(&call, &schema, &[self.column])
    }
}

/// Values in the type of a column that `column op value` compares them with: rounded, or NULL if they are beyond its range.
pub(crate) fn fitted(values: &ArrayRef, op: Operator, ty: &DataType) -> Result<ArrayRef> {
    let is_numeric = |ty: &DataType| ty.is_decimal() || *ty == DataType::LargeBinary;
    if values.data_type() == ty || !is_numeric(values.data_type()) {
        return Ok(cast(values, ty)?);
    }
    let neighbour = match op {
        Operator::Lt | Operator::GtEq => Neighbour::Ceiling,
        Operator::LtEq | Operator::Gt => Neighbour::Floor,
        _ => Neighbour::Equal,
    };
    // A bigint has 19 digits.
    let form = SqlType::from_arrow(ty).filter(|_| is_numeric(ty)).unwrap_or(SqlType::Numeric(Some((19, 0))));
    Ok(cast(&neighbour.of(values, &form).map_err(quiver_types::to_datafusion)?, ty)?)
}

/// Strips from an expression over the table the conversions that preserve order and keep distinct values distinct.
pub(crate) fn uncast<'a>(expr: &'a Expression, table: &Schema) -> &'a Expression {
    let call = expr.downcast_ref::<ScalarFunctionExpr>();
    let [inner] = expr.children()[..] else { return expr };
    if call.is_some_and(|call| is_numeric_neighbour(call.fun())) {
        return uncast(inner, table);
    }
    let call = call.map(|call| call.name());
    let is_wider = || {
        let is_of_table = collect_columns(inner).iter().all(|column| column.index() < table.fields().len());
        let types =
            is_of_table.then(|| inner.data_type(table).ok().zip(expr.data_type(table).ok())).flatten();
        // A branch of UNION ALL has a cast that changes only the description of its column.
        types.is_some_and(|(narrow, wide)| widens_exactly(&narrow, &wide) || narrow == wide && call.is_none())
    };
    // An index also has a single key for 0 and -0.
    let keeps_order =
        call == Some("one_zero") || (expr.is::<CastExpr>() || call == Some("cast")) && is_wider();
    if keeps_order { uncast(inner, table) } else { expr }
}
