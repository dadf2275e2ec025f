//! Finds predicates that fix every column of a unique key, so that a scan can look the rows up.

use crate::expressions::lists::{Listed, OneOf, distinct, leaves, widens};
use crate::expressions::params::{Param, ParamReader};
use crate::expressions::resolve::{narrowed, narrowed_all, without_rows};
use crate::scalar::one_row;
use arrow::array::{Array, ArrayRef, AsArray, UInt32Array, new_empty_array};
use arrow::compute::{concat, filter, is_not_null, take};
use arrow::datatypes::{DataType, Field, Int64Type, Schema};
use datafusion::catalog::Session;
use datafusion::common::{DFSchema, ScalarValue, internal_err};
use datafusion::error::Result;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use datafusion::physical_expr::expressions::{self, InListExpr};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use quiver_base::{IndexId, SqlType};
use quiver_catalog::Index;
use quiver_functions::{TUPLE_ID, row_id_of};
use std::collections::HashSet;
use std::sync::Arc;

/// More keys than this are cheaper to find by a scan.
const KEYS_MAX: usize = 10_000;

/// The keys to look up. Unless they [cover the predicate](Self::is_all), the whole predicate is still checked on the rows found.
#[derive(Clone, Debug)]
pub(crate) struct KeyLookup {
    /// The unique index, or `None` if the keys are row ids.
    pub(crate) index: Option<IndexId>,
    /// The key's name, for EXPLAIN.
    pub(crate) name: String,
    /// The allowed values of each key column. The keys are all combinations of one value per column.
    allowed: Vec<Vec<KeyValue>>,
    /// The types of the key's columns.
    types: Vec<DataType>,
    /// Whether every row that has one of the keys satisfies the predicate.
    is_all: bool,
    /// The keys of this execution that belong to one partition, in place of `allowed`.
    routed: Option<Vec<ArrayRef>>,
}

/// A value, or a set of values, that a key column may have.
#[derive(Clone, Debug)]
enum KeyValue {
    Constant(ScalarValue),
    /// Any of these, which are of the column's type.
    AnyOf(ArrayRef),
    /// A parameter, whose value is known when the plan runs.
    Param(ParamReader),
    /// An expression with parameters and without columns, which is evaluated when the plan runs.
    Computed(Arc<dyn PhysicalExpr>),
    /// Any item of the list that the inner value yields.
    Items(Box<KeyValue>),
    /// The row ids that the inner value names as values of `ctid`, in a table with this number of shards.
    Places(Box<KeyValue>, i64),
}

/// The assumed length of a list that is not known yet.
const LISTED_GUESS: usize = 100;

impl KeyValue {
    fn known(&self) -> Result<ScalarValue> {
        match self {
            KeyValue::Constant(value) => Ok(value.clone()),
            KeyValue::Param(reader) => Ok(reader.value()),
            KeyValue::Computed(expr) => one_row::computed(expr, &[]).map_or_else(|| without_rows(expr), Ok),
            KeyValue::AnyOf(_) | KeyValue::Items(_) | KeyValue::Places(..) => {
                internal_err!("expected a single value, but found several")
            }
        }
    }

    /// The values as an array of type `ty`. NULL matches no key.
    fn values(&self, ty: &DataType) -> Result<ArrayRef> {
        let values = match self {
            KeyValue::AnyOf(values) => return Ok(values.clone()),
            KeyValue::Constant(value) => value.to_array()?,
            KeyValue::Places(places, shards) => {
                let places = places.values(ty)?;
                Arc::new(
                    places.as_primitive::<Int64Type>().unary::<_, Int64Type>(|it| row_id_of(it, *shards)),
                )
            }
            KeyValue::Items(list) => match list.known()? {
                ScalarValue::List(list) if list.is_valid(0) => narrowed_all(&leaves(list.value(0), ty), ty)?,
                _ => new_empty_array(ty),
            },
            value => narrowed(&value.known()?, ty)?.to_array()?,
        };
        match values.null_count() {
            0 => Ok(values),
            _ => Ok(filter(&values, &is_not_null(&values)?)?),
        }
    }

    /// The length of a list, or a guess while it is not known.
    fn items(&self) -> usize {
        match self.known() {
            Ok(ScalarValue::List(list)) if list.is_valid(0) => list.value(0).len(),
            _ => LISTED_GUESS,
        }
    }

    /// The number of values, which is an estimate for a list that is not known yet.
    fn count(&self) -> usize {
        match self {
            KeyValue::AnyOf(values) => values.len(),
            KeyValue::Items(list) if matches!(**list, KeyValue::Param(_)) => list.items(),
            KeyValue::Items(_) => LISTED_GUESS,
            // A subquery can return any number of places, so its list is worth computing.
            KeyValue::Places(places, _) => match places.as_ref() {
                KeyValue::Items(list) => list.items(),
                other => other.count(),
            },
            _ => 1,
        }
    }
}

impl KeyLookup {
    /// A lookup of these values in a unique index on one column.
    pub(crate) fn of_values(index: &Index, values: ArrayRef) -> KeyLookup {
        KeyLookup {
            index: Some(index.id),
            name: index.name.clone(),
            types: vec![values.data_type().clone()],
            allowed: vec![vec![KeyValue::AnyOf(values)]],
            is_all: false,
            routed: None,
        }
    }

    /// A lookup of a subset of the keys, given as one array for each key column, in the index of a partition.
    pub(crate) fn in_partition(&self, index: IndexId, keys: Vec<ArrayRef>) -> KeyLookup {
        let (name, allowed, types) = (self.name.clone(), Vec::new(), Vec::new());
        KeyLookup { index: Some(index), name, allowed, types, is_all: self.is_all, routed: Some(keys) }
    }

    /// A lookup of the row ids that a predicate lists for the row id column.
    pub(crate) fn of_row_ids(predicate: &Expr, column: &Field) -> Option<KeyLookup> {
        let (allowed, types) =
            (vec![allowed_values(predicate, column, None)?], vec![column.data_type().clone()]);
        Some(KeyLookup {
            index: None,
            name: "row id".to_owned(),
            allowed,
            types,
            is_all: false,
            routed: None,
        })
    }

    /// The row ids that a condition on `ctid` allows. The condition must still be tested, because each shard may have such rows.
    pub(crate) fn of_places(condition: &Arc<dyn PhysicalExpr>) -> Option<KeyLookup> {
        places(condition).map(Self::at_places)
    }

    /// The row ids that may have one of these values of `ctid`, in a table with so many shards.
    pub(crate) fn of_ctids(values: ArrayRef, shards: i64) -> KeyLookup {
        Self::at_places(vec![KeyValue::Places(Box::new(KeyValue::AnyOf(values)), shards)])
    }

    fn at_places(places: Vec<KeyValue>) -> KeyLookup {
        let (allowed, types) = (vec![places], vec![DataType::Int64]);
        KeyLookup { index: None, name: "ctid".to_owned(), allowed, types, is_all: false, routed: None }
    }

    /// The number of keys.
    pub(crate) fn rows(&self) -> usize {
        self.routed.iter().flatten().next().map_or_else(|| keys_of(&self.allowed), |keys| keys.len())
    }

    /// Whether there are too many keys for a lookup to pay off. A list that was unknown during planning may turn out long.
    pub(crate) fn is_too_long(&self) -> bool {
        self.rows() > KEYS_MAX
    }

    /// As [`Self::is_too_long`], but it also evaluates the lists that are computed from parameters.
    pub(crate) fn has_too_many_keys(&self) -> bool {
        let count =
            |value: &KeyValue| if let KeyValue::Items(list) = value { list.items() } else { value.count() };
        let of_column = |values: &Vec<KeyValue>| values.iter().map(count).fold(0, usize::saturating_add);
        self.allowed.iter().map(of_column).fold(1, usize::saturating_mul) > KEYS_MAX
    }

    /// Whether the keys cover the whole predicate, so that the rows found need no recheck.
    pub(crate) fn is_all(&self) -> bool {
        self.is_all
    }

    /// A copy of the lookup for a predicate that may have more conditions than the keys.
    pub(crate) fn among_others(&self) -> KeyLookup {
        KeyLookup { is_all: false, ..self.clone() }
    }

    /// The distinct keys in storage's format, one array for each key column. Returns `None` if there are none; NULL is not a key.
    pub(crate) fn arrays(&self) -> Result<Option<Vec<ArrayRef>>> {
        if self.routed.is_some() {
            return Ok(self.routed.clone());
        }
        let of_column = |(allowed, ty): (&Vec<KeyValue>, &DataType)| match allowed.as_slice() {
            [one] => one.values(ty),
            several => {
                let values = several.iter().map(|value| value.values(ty)).collect::<Result<Vec<_>>>()?;
                distinct(&concat(&values.iter().map(AsRef::as_ref).collect::<Vec<_>>())?)
            }
        };
        let allowed = self.allowed.iter().zip(&self.types).map(of_column).collect::<Result<Vec<_>>>()?;
        let keys = allowed.iter().map(|values| values.len()).fold(1, usize::saturating_mul);
        if keys == 0 {
            return Ok(None);
        }
        if allowed.len() == 1 || keys == 1 {
            return Ok(Some(allowed));
        }
        let mut repeated = 1;
        let of_keys = |values: ArrayRef| {
            let (each, count) = (repeated, values.len());
            repeated *= count;
            let places = (0..keys).map(|key| u32::try_from(key / each % count).unwrap_or(u32::MAX));
            Ok(take(&values, &UInt32Array::from_iter_values(places), None)?)
        };
        allowed.into_iter().map(of_keys).collect::<Result<_>>().map(Some)
    }
}

/// `ctid = value`, `ctid IN (…)`, `ctid = ANY (list)`, and OR of these.
fn places(condition: &Arc<dyn PhysicalExpr>) -> Option<Vec<KeyValue>> {
    let fixed = |expr: &Arc<dyn PhysicalExpr>| {
        (collect_columns(expr).is_empty() && !is_volatile(expr)).then(|| KeyValue::Computed(expr.clone()))
    };
    let (operand, values) = if let Some(binary) = condition.downcast_ref::<expressions::BinaryExpr>() {
        let (left, right) = (binary.left(), binary.right());
        match binary.op() {
            Operator::Or => return Some([places(left)?, places(right)?].concat()),
            Operator::Eq => {
                fixed(right).map(|it| (left, vec![it])).or_else(|| Some((right, vec![fixed(left)?])))?
            }
            _ => return None,
        }
    } else if let Some(list) = condition.downcast_ref::<InListExpr>().filter(|it| !it.negated()) {
        (list.expr(), list.list().iter().map(fixed).collect::<Option<_>>()?)
    } else if let Some((operand, members)) = Listed::of(condition) {
        (operand, vec![KeyValue::AnyOf(members.values().clone())])
    } else {
        let is_plain = |call: &ScalarFunctionExpr| {
            call.fun().inner().downcast_ref().is_some_and(|it: &OneOf| !it.negated)
        };
        let (call, list) = OneOf::of(condition).filter(|(call, _)| is_plain(call))?;
        (call.args().first()?, vec![KeyValue::Items(Box::new(fixed(list)?))])
    };
    let shards = shards_of_ctid(operand)?;
    Some(values.into_iter().map(|it| KeyValue::Places(Box::new(it), shards)).collect())
}

/// The number of its table's shards, if an expression is `ctid`.
pub(crate) fn shards_of_ctid(expr: &Arc<dyn PhysicalExpr>) -> Option<i64> {
    let call = expr.downcast_ref::<ScalarFunctionExpr>().filter(|call| call.name() == TUPLE_ID)?;
    if let ScalarValue::Int64(shards) = without_rows(call.args().last()?).ok()? { shards } else { None }
}

/// The number of combinations of one value per column.
fn keys_of(allowed: &[Vec<KeyValue>]) -> usize {
    let count = |values: &Vec<KeyValue>| values.iter().map(KeyValue::count).fold(0, usize::saturating_add);
    allowed.iter().map(count).fold(1, usize::saturating_mul)
}

/// The keys of `index` that `filters`, a conjunction, allow. `fields` describe the key's columns.
pub(crate) fn find(
    index: &Index,
    fields: &[&Field],
    filters: &[Expr],
    state: &dyn Session,
) -> Option<KeyLookup> {
    let conjuncts: Vec<&Expr> = filters.iter().flat_map(split_conjunction).collect();
    // A computed key may fail, and a condition without columns may exist to guard it (`$1 <> 0 AND id = 10 / $1`).
    let is_guarded = conjuncts.iter().any(|conjunct| !conjunct.any_column_refs());
    let state = (!is_guarded).then_some(state);
    let mut allowed = Vec::with_capacity(fields.len());
    for field in fields {
        allowed.push(conjuncts.iter().find_map(|conjunct| allowed_values(conjunct, field, state))?);
        if keys_of(&allowed) > KEYS_MAX {
            return None;
        }
    }
    if fields.is_empty() || keys_of(&allowed) == 0 {
        return None;
    }
    let types: Vec<DataType> = fields.iter().map(|field| field.data_type().clone()).collect();
    // An index may list a column twice, and one condition then serves both.
    let has_repeats = (1..fields.len()).any(|at| fields[..at].contains(&fields[at]));
    // For other types, equal values may have different keys, and unequal values the same key.
    let is_exact = |ty: &DataType| ty.is_integer() || *ty == SqlType::Uuid.arrow_type();
    let is_all = conjuncts.len() == fields.len() && !has_repeats && types.iter().all(is_exact);
    Some(KeyLookup { index: Some(index.id), name: index.name.clone(), allowed, types, is_all, routed: None })
}

/// The constants that a predicate confines a column to: `c = 1`, `c IN (1, 2)`, `c = 1 OR c = 2`.
fn allowed_values(predicate: &Expr, field: &Field, state: Option<&dyn Session>) -> Option<Vec<KeyValue>> {
    let mut values = Vec::new();
    collect_values(predicate, field, state, &mut values)?;
    let mut seen = HashSet::new();
    values.retain(|value| match value {
        KeyValue::Constant(value) => seen.insert(value.clone()),
        _ => true,
    });
    Some(values)
}

fn collect_values(
    predicate: &Expr,
    field: &Field,
    state: Option<&dyn Session>,
    values: &mut Vec<KeyValue>,
) -> Option<()> {
    match predicate {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
            collect_values(left, field, state, values)?;
            collect_values(right, field, state, values)
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) => {
            let value = match (column_type(left, field), column_type(right, field)) {
                (Some(ty), _) => constant(right, field, ty, state),
                (_, Some(ty)) => constant(left, field, ty, state),
                (None, None) => None,
            };
            values.push(value?);
            Some(())
        }
        Expr::InList(list) if !list.negated => {
            let ty = column_type(&list.expr, field)?;
            for item in &list.list {
                values.push(constant(item, field, ty, state)?);
            }
            Some(())
        }
        predicate => {
            values.push(listed(predicate, field, state)?);
            Some(())
        }
    }
}

/// Recognises `c = ANY (list)`.
fn listed(predicate: &Expr, field: &Field, state: Option<&dyn Session>) -> Option<KeyValue> {
    if let Some((value, members)) = Listed::of_call(predicate) {
        let values = members.values();
        let fits = column_type(value, field)? == values.data_type();
        return fits.then(|| narrowed_all(values, field.data_type()).ok()).flatten().map(KeyValue::AnyOf);
    }
    let (value, list) = OneOf::of_call(predicate)?;
    let ty = column_type(value, field)?;
    let fits = |list: &DataType| matches!(list, DataType::List(item) if item.data_type() == ty);
    let list = match Param::of_call(list) {
        Some(param) => fits(param.data_type()).then(|| KeyValue::Param(param.reader()))?,
        None => {
            // This fails if the expression reads a column.
            let list = state?.create_physical_expr(list.clone(), &DFSchema::empty()).ok()?;
            fits(&list.data_type(&Schema::empty()).ok()?).then_some(KeyValue::Computed(list))?
        }
    };
    Some(KeyValue::Items(Box::new(list)))
}

/// The type in which a predicate compares a column: its own, or a wider integer type. `None` if `expr` is not that column.
fn column_type<'a>(expr: &'a Expr, field: &'a Field) -> Option<&'a DataType> {
    match expr {
        Expr::Column(column) if column.name == *field.name() => Some(field.data_type()),
        // The planner leaves this cast in place if the other side is a parameter.
        Expr::Cast(cast) if widens(field.data_type(), cast.field.data_type()) => {
            column_type(&cast.expr, field).map(|_| cast.field.data_type())
        }
        // Unique keys are looked up by value.
        Expr::ScalarFunction(call) if call.name() == quiver_functions::NUMERIC_KEY => {
            column_type(&call.args[0], field)
        }
        _ => None,
    }
}

/// Recognises a value with which a column is compared in the type `at`.
fn constant(expr: &Expr, field: &Field, at: &DataType, state: Option<&dyn Session>) -> Option<KeyValue> {
    if let Some(param) = Param::of_call(expr) {
        return (param.data_type() == at).then(|| KeyValue::Param(param.reader()));
    }
    match expr {
        Expr::Literal(value, _) if value.data_type() == *at => {
            narrowed(value, field.data_type()).ok().map(KeyValue::Constant)
        }
        // The cast loses nothing, as it is DataFusion's own.
        Expr::Cast(cast) if cast.field.data_type() == at => match cast.expr.as_ref() {
            Expr::Literal(value, _) => narrowed(value, field.data_type()).ok().map(KeyValue::Constant),
            inner => match Param::of_call(inner) {
                Some(param) => Some(KeyValue::Param(param.reader())),
                None => computed(expr, at, state),
            },
        },
        _ => computed(expr, at, state),
    }
}

/// Compiles an expression over parameters, such as `$1 + 1` or `lower($1)`. Returns `None` if it reads a column, or if
/// `state` is `None`, which forbids computed keys.
fn computed(expr: &Expr, at: &DataType, state: Option<&dyn Session>) -> Option<KeyValue> {
    // This fails if the expression reads a column.
    let expr = state?.create_physical_expr(expr.clone(), &DFSchema::empty()).ok()?;
    (expr.data_type(&Schema::empty()).ok()? == *at).then_some(KeyValue::Computed(expr))
}
