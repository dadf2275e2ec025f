//! The node of an expression that calls the interpreter.

use super::RoutineCall;
use crate::bind::Binder;
use crate::bind::analyzer::Analyzer;
use crate::bind::build::{columns, contains, filter, has_subquery};
use crate::bind::clause::Clause;
use crate::context::{CallKind, CallSite, Callee};
use arrow::array::{BooleanArray, Int32Array, new_empty_array};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{Column, Result as DfResult};
use datafusion::logical_expr::{
    Aggregate, ColumnarValue, Expr, LogicalPlan, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, TypeSignature, Volatility, Window,
};
use quiver_base::{Result, SqlType};
use quiver_catalog::{Routine, RoutineVolatility};
use quiver_functions::{Effect, Footprint, Function, Properties};
use quiver_types::oids::relation_of_row_type;
use quiver_types::{only_value, to_datafusion};
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::Ordering;

struct Invocation {
    name: String,
    aliases: Vec<String>,
    callee: Arc<Callee>,
    site: Arc<CallSite>,
    signature: Signature,
    /// Whether constant arguments may give another result in each row.
    is_for_each_row: bool,
}

quiver_base::opaque_debug!(Invocation);

impl Binder {
    pub(super) fn invocation(&self, call: RoutineCall, kind: CallKind) -> Expr {
        self.invocation_with(call, kind, false)
    }

    /// Whether a STABLE function may read a setting that an earlier part of the statement changes, and so cannot run once in
    /// advance.
    pub(super) fn must_see_new_setting(&self, routine: &Routine) -> bool {
        routine.volatility == RoutineVolatility::Stable && self.reads_changed_setting(routine)
    }

    fn reads_changed_setting(&self, routine: &Routine) -> bool {
        self.functions.has_changed_setting() && crate::routine_words::reads_setting(&self.database, routine)
    }

    /// With `is_for_each_row`, a call is not folded into a constant even if its arguments are constants.
    fn invocation_with(&self, call: RoutineCall, kind: CallKind, is_for_each_row: bool) -> Expr {
        let RoutineCall { callee, args, .. } = call;
        let routine = &callee.routine;
        self.reads.calls.lock().push(routine.clone());
        // The statement need not have looked up the relation whose columns such a type has.
        if callee.parameters.iter().chain([&callee.result]).any(has_row_of_relation) {
            self.reads.note_all();
        }
        let reads_changed_setting = self.reads_changed_setting(routine);
        let changes_setting = crate::routine_words::changes_setting(&self.database, routine);
        if changes_setting {
            self.functions.note_changed_setting();
            self.reads.note_changed_setting();
        }
        let is_for_each_row = is_for_each_row || self.must_see_new_setting(routine);
        // A stable call with constant arguments is evaluated during planning, so that an index can use its value. Every other
        // call counts as volatile, which keeps it out of storage's threads and of the filter cache.
        let varies = |arg: &Expr| arg.any_column_refs() || arg.contains_outer() || has_subquery(arg);
        // Planning also evaluates branches that are not taken, and tries a failed call again, so a recursion would take
        // exponential time.
        let may_recurse = self.nesting >= super::inline::NESTING_MAX
            || self.site.as_ref().is_some_and(|site| site.callers.lock().contains(&routine.oid));
        let volatility = if routine.is_volatile() || is_for_each_row || may_recurse || args.iter().any(varies)
        {
            Volatility::Volatile
        } else {
            Volatility::Stable
        };
        let schema = self.database.schemas.get(&routine.schema).map_or("", |it| &it.name);
        let marks = [
            (!routine.is_volatile()).then_some(Properties::DECLARED_STABLE),
            changes_setting.then_some(Properties::CHANGES_SETTING),
            reads_changed_setting.then_some(Properties::READS_CHANGED_SETTING),
        ];
        let footprint = Footprint::alias(crate::routine_words::footprints(&self.database, routine));
        let invocation = Invocation {
            name: format!("user_function {schema}.{}", routine.name),
            is_for_each_row: is_for_each_row || routine.is_volatile(),
            aliases: marks.into_iter().flatten().map(str::to_owned).chain([footprint]).collect(),
            callee: Arc::new(Callee { kind, ..callee }),
            site: self.site.clone().unwrap_or_default(),
            signature: Signature::one_of(
                vec![TypeSignature::VariadicAny, TypeSignature::Nullary],
                volatility,
            ),
        };
        ScalarUDF::new_from_impl(invocation).call(args)
    }
}

impl Analyzer<'_> {
    /// A call that returns one value. PostgreSQL calls a STABLE function for each row of a result, and some that generate tokens
    /// or hashes rely on that. In a condition it calls the function once if an index takes the value, so there the call stays a
    /// constant.
    pub(super) fn value_invocation(&self, call: RoutineCall) -> Expr {
        use Clause::{
            AggregateArgument, Default, Returning, Select, Transform, Update, Values, WindowArgument,
        };
        let routine = &call.callee.routine;
        let is_for_each_row = routine.volatility == RoutineVolatility::Stable
            && matches!(
                self.scope.clause,
                AggregateArgument
                    | Default
                    | Returning
                    | Select
                    | Transform
                    | Update
                    | Values
                    | WindowArgument
            )
            && crate::routine_words::draws_values(&self.binder.database, routine);
        self.binder.invocation_with(call, CallKind::Value, is_for_each_row)
    }

    /// Makes a subquery compute the columns that call a function which may change something, even if nothing reads them.
    pub(in crate::bind) fn keeping_effects(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let kept = columns(&plan).into_iter().zip(effects(&plan)).filter(|(_, has_effect)| *has_effect);
        let kept: Vec<Expr> = kept.map(|(column, _)| column).collect();
        if kept.is_empty() {
            return Ok(plan);
        }
        let always = Function::new("evaluated", Volatility::Volatile, SqlType::Bool, |args| {
            Ok(Arc::new(BooleanArray::from(vec![true; args.rows()])))
        });
        filter(plan, always.udf().call(kept))
    }
}

/// Whether a type is the row type of a table or a view, or contains one.
fn has_row_of_relation(ty: &SqlType) -> bool {
    let SqlType::Record(row) = ty.leaf() else { return false };
    row.oid.and_then(relation_of_row_type).is_some()
        || row.fields.iter().any(|(_, ty)| has_row_of_relation(ty))
}

/// Whether each column of a plan is computed by a call that may change something.
fn effects(plan: &LogicalPlan) -> Vec<bool> {
    let inputs: Vec<_> = plan.inputs().into_iter().map(|input| (input.schema(), effects(input))).collect();
    let is_effect = |column: &Column| {
        inputs
            .iter()
            .any(|(schema, effects)| schema.maybe_index_of_column(column).is_some_and(|at| effects[at]))
    };
    let has_effect =
        |expr: &Expr| contains(expr, may_change) || expr.column_refs().into_iter().any(is_effect);
    let width = plan.schema().fields().len();
    let by_position = |at: usize| inputs.iter().any(|(_, effects)| effects.get(at) == Some(&true));
    match plan {
        // An aggregate without groups is removed together with its input if nothing reads its values.
        LogicalPlan::Aggregate(all) if all.group_expr.is_empty() && calls_changing_function(plan) => {
            vec![true; width]
        }
        LogicalPlan::Projection(list) => list.expr.iter().map(has_effect).collect(),
        LogicalPlan::Aggregate(Aggregate { aggr_expr: last, .. })
        | LogicalPlan::Window(Window { window_expr: last, .. }) => {
            let first = plan.schema().columns().into_iter().take(width - last.len());
            first.map(|column| is_effect(&column)).chain(last.iter().map(has_effect)).collect()
        }
        LogicalPlan::SubqueryAlias(_) | LogicalPlan::Subquery(_) | LogicalPlan::Union(_) => {
            (0..width).map(by_position).collect()
        }
        _ => plan.schema().columns().iter().map(is_effect).collect(),
    }
}

fn calls_changing_function(plan: &LogicalPlan) -> bool {
    let changes =
        |part: &Expr| may_change(part) || callee_of(part).is_some_and(|(it, _)| it.routine.is_volatile());
    plan.exists(|node| Ok(node.expressions().iter().any(|expr| contains(expr, changes)))).unwrap_or(true)
}

fn may_change(expr: &Expr) -> bool {
    let Expr::ScalarFunction(call) = expr else { return false };
    match call.func.inner().downcast_ref::<Invocation>() {
        Some(Invocation { callee, .. }) => callee.kind == CallKind::Value && callee.routine.is_volatile(),
        None => {
            call.func.signature().volatility == Volatility::Volatile
                && Properties::of(&call.func).effect == Effect::Changes
        }
    }
}

/// Whether an expression differs between rows only because a STABLE function in it draws values. PostgreSQL takes it for a
/// constant when it groups or sorts by it, and still calls the function for each row of the result.
pub(in crate::bind) fn is_constant_as_key(expr: &Expr) -> bool {
    let is_stable_call = |part: &Expr| callee_of(part).is_some_and(|(it, _)| !it.routine.is_volatile());
    let varies = |part: &Expr| match part {
        Expr::ScalarFunction(_) => part.is_volatile_node() && !is_stable_call(part),
        Expr::AggregateFunction(_) | Expr::WindowFunction(_) | Expr::Unnest(_) => true,
        _ => false,
    };
    expr.is_volatile() && !expr.any_column_refs() && !has_subquery(expr) && !contains(expr, varies)
}

/// Whether an expression calls the interpreter.
pub fn has_call(expr: &Expr) -> bool {
    contains(expr, |part| callee_of(part).is_some())
}

/// The callee and the arguments, if an expression is a call of the interpreter.
pub fn callee_of(expr: &Expr) -> Option<(&Arc<Callee>, &[Expr])> {
    let Expr::ScalarFunction(call) = expr else { return None };
    Some((&call.func.inner().downcast_ref::<Invocation>()?.callee, &call.args))
}

/// `pg_trigger_depth()`.
pub(in crate::bind) fn trigger_depth(site: Arc<CallSite>) -> Arc<ScalarUDF> {
    Function::new("pg_trigger_depth", Volatility::Stable, SqlType::Int4, move |args| {
        Ok(Arc::new(Int32Array::from_value(site.trigger_depth.load(Ordering::Relaxed), args.rows())))
    })
    .udf()
}

impl PartialEq for Invocation {
    fn eq(&self, other: &Self) -> bool {
        self.callee == other.callee
    }
}

impl Eq for Invocation {}

impl Hash for Invocation {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.callee.routine.oid.hash(state);
    }
}

impl ScalarUDFImpl for Invocation {
    fn name(&self) -> &str {
        &self.name
    }

    fn aliases(&self) -> &[String] {
        &self.aliases
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn is_strict(&self) -> bool {
        self.callee.kind == CallKind::Value && self.callee.routine.is_strict
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        Ok(self.callee.value_type().arrow_type())
    }

    fn return_field_from_args(&self, _: ReturnFieldArgs<'_>) -> DfResult<FieldRef> {
        Ok(Arc::new(self.callee.value_type().field(&self.name, true)))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        if call.number_rows == 0 {
            return Ok(ColumnarValue::Array(new_empty_array(call.return_field.data_type())));
        }
        let is_constant =
            !self.is_for_each_row && call.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_)));
        let args = call.args.iter().map(|arg| arg.to_array(1)).collect::<DfResult<Vec<_>>>()?;
        let results = self
            .site
            .call(&self.callee, &args, if is_constant { 1 } else { call.number_rows })
            .map_err(to_datafusion)?;
        Ok(if is_constant {
            ColumnarValue::Scalar(only_value(&results)?)
        } else {
            ColumnarValue::Array(results)
        })
    }
}
