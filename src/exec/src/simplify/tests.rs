//! Checks that random expressions have the same value before and after simplification, for every row and parameter.

use super::*;
use arrow::array::{ArrayRef, BooleanArray, Int32Array, RecordBatch};
use arrow::datatypes::{DataType, Field};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::expr::{Case, Placeholder};
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{Operator, binary_expr, cast, col, lit};
use datafusion::physical_expr::create_physical_expr;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::sync::Arc;

const NUMBERS: [Option<i32>; 4] = [None, Some(0), Some(1), Some(2)];

/// Every combination of values of the columns `a`, `b` and `t`, and of the column `p` that stands for the parameter.
fn rows() -> RecordBatch {
    let count = NUMBERS.len().pow(4);
    let digit =
        |place: u32| (0..count).map(move |row| NUMBERS[row / NUMBERS.len().pow(place) % NUMBERS.len()]);
    let numbers = |place| Arc::new(digit(place).collect::<Int32Array>()) as ArrayRef;
    let truths: BooleanArray = digit(3).map(|value| value.map(|value| value > 0)).collect();
    let columns = [("a", numbers(0)), ("b", numbers(1)), ("p", numbers(2)), ("t", Arc::new(truths))];
    RecordBatch::try_from_iter(columns).unwrap()
}

fn simplified(expr: Expr) -> Expr {
    let schema = Arc::new(DFSchema::try_from(rows().schema()).unwrap());
    let context = SimplifyContext::builder().with_schema(schema).build();
    Simplifier::new(context, RuleSet::All).simplify(expr).unwrap().data
}

fn values(expr: Expr, rows: &RecordBatch) -> ArrayRef {
    let bound = expr.transform_up(|part| match part {
        Expr::Placeholder(_) => Ok(Transformed::yes(col("p"))),
        // DataFusion's operator for lists is not trusted to be the reference.
        Expr::InList(list) => {
            let equal = list.list.into_iter().map(|item| list.expr.as_ref().clone().eq(item));
            let any = equal.fold(lit(false), Expr::or);
            Ok(Transformed::yes(if list.negated { !any } else { any }))
        }
        part => Ok(Transformed::no(part)),
    });
    let (schema, planning) = (DFSchema::try_from(rows.schema()).unwrap(), PhysicalPlanningContext::default());
    let physical = create_physical_expr(&bound.unwrap().data, &schema, &ExecutionProps::new(), &planning);
    physical.unwrap().evaluate(rows).unwrap().into_array(rows.num_rows()).unwrap()
}

fn number(random: &mut StdRng, depth: u32) -> Expr {
    match random.random_range(0..if depth == 0 { 8 } else { 9 }) {
        0..3 => col("a"),
        3 => col("b"),
        4 => {
            let field = Arc::new(Field::new("", DataType::Int32, true));
            Expr::Placeholder(Placeholder::new_with_field("$1".to_owned(), Some(field)))
        }
        5..8 => lit(ScalarValue::Int32(NUMBERS[random.random_range(0..NUMBERS.len())])),
        _ => {
            let branch = (Box::new(condition(random, depth - 1)), Box::new(number(random, depth - 1)));
            let otherwise = random.random_bool(0.5).then(|| Box::new(number(random, depth - 1)));
            Expr::Case(Case::new(None, vec![branch], otherwise))
        }
    }
}

fn condition(random: &mut StdRng, depth: u32) -> Expr {
    use Operator::{Eq, GtEq, IsDistinctFrom, Lt, NotEq};
    let op = [Eq, Eq, Eq, NotEq, Lt, GtEq, IsDistinctFrom][random.random_range(0..7)];
    let truth = |random: &mut StdRng| {
        lit(ScalarValue::Boolean([None, Some(true), Some(false)][random.random_range(0..3)]))
    };
    let below = depth.saturating_sub(1);
    match random.random_range(0..if depth == 0 { 9 } else { 20 }) {
        0..3 => binary_expr(number(random, below), op, number(random, below)),
        3 | 4 => {
            let items = (0..random.random_range(1..6)).map(|_| number(random, below)).collect();
            number(random, below).in_list(items, random.random_bool(0.5))
        }
        5 => number(random, below).not_between(number(random, below), number(random, below)),
        6 => {
            binary_expr(cast(col("a"), DataType::Int64), op, lit([1_i64, 1 << 40][random.random_range(0..2)]))
        }
        7 => [col("t"), col("a").is_null()][random.random_range(0..2)].clone(),
        8 => truth(random),
        9..13 => condition(random, below).and(condition(random, below)),
        13..17 => condition(random, below).or(condition(random, below)),
        17 | 18 => !condition(random, below),
        _ => binary_expr(condition(random, below), op, truth(random)),
    }
}

#[test]
fn simplified_expressions_have_the_same_values() {
    let (rows, mut random, mut changed) = (rows(), StdRng::seed_from_u64(1), 0);
    for _ in 0..3_000 {
        let expr = condition(&mut random, 3);
        let simple = simplified(expr.clone());
        changed += usize::from(simple != expr);
        assert_eq!(&values(expr.clone(), &rows), &values(simple.clone(), &rows), "{expr} became {simple}");
    }
    assert!(changed > 1_000, "only {changed} expressions were simplified");
}

#[test]
fn conditions_take_the_forms_that_indexes_understand() {
    let shown = |expr| simplified(expr).to_string();
    assert_eq!(shown(lit(1_i64).lt(cast(col("a"), DataType::Int64))), "a > Int32(1)");
    assert_eq!(shown(!col("a").lt(lit(1)).or(col("b").is_null())), "a >= Int32(1) AND b IS NOT NULL");
    let equalities = (1..5).map(|value| col("a").eq(lit(value))).reduce(Expr::or).unwrap();
    assert_eq!(shown(equalities), "a IN ([Int32(1), Int32(2), Int32(3), Int32(4)])");
    let others = (1..6).map(|value| (col("a") + col("b")).not_eq(lit(value))).fold(col("t"), Expr::and);
    assert_eq!(
        shown(others.and(col("a").not_eq(lit(6)))),
        "t AND a + b NOT IN ([Int32(1), Int32(2), Int32(3), Int32(4), Int32(5)]) AND a != Int32(6)"
    );
    let key = || col("a").eq(col("b"));
    assert_eq!(shown(key().and(col("t")).or(key().and(col("a").is_null()))), "a = b AND (t OR a IS NULL)");
}

#[test]
fn declared_dimensions_need_only_a_test_for_null() {
    let fields = [("sized", Some(3)), ("unsized", None)]
        .map(|(name, dimensions)| quiver_base::SqlType::Vector(dimensions).field(name, true));
    let schema = DFSchema::try_from(arrow::datatypes::Schema::new(fields.to_vec())).unwrap();
    let context = SimplifyContext::builder().with_schema(Arc::new(schema)).build();
    let simplifier = Simplifier::new(context, RuleSet::All);
    let call =
        |name: &str| quiver_functions::extension_function("vector_dims").unwrap().call(vec![col(name)]);
    let branch = (Box::new(col("sized").is_not_null()), Box::new(lit(3)));
    assert_eq!(
        simplifier.simplify(call("sized")).unwrap().data,
        Expr::Case(Case::new(None, vec![branch], None))
    );
    assert_eq!(simplifier.simplify(call("unsized")).unwrap().data, call("unsized"));
}
