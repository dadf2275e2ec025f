//! Calls of user-defined aggregates. Two generated PL/pgSQL functions run the aggregate's own: one folds an array of rows into
//! the state, and the other turns the state into the result. A group's rows are collected first, and those of a window are folded
//! as they enter its frame.

use super::RoutineCall;
use crate::bind::analyzer::Analyzer;
use crate::bind::build::{null, untyped};
use crate::bind::clause::Clause;
use crate::bind::expressions::bare;
use crate::bind::expressions::calls::{Call, plain_argument};
use crate::bind::operators::records;
use crate::bind::types::casts::labelled;
use crate::bind::types::keys;
use crate::context::{CallKind, CallSite, Callee};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, ListArray, new_null_array};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::DataType;
use datafusion::common::{Result as DfResult, ScalarValue, internal_err};
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Expr, Signature, Volatility, WindowFunctionDefinition, lit,
};
use datafusion::sql::sqlparser::ast;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_catalog::{
    Aggregate, Database, Language, ParameterMode, Routine, RoutineParameter, RoutineVolatility, Support,
};
use quiver_functions::quote_ident;
use quiver_types::oids::told_oid;
use quiver_types::{only_value, to_datafusion};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// The functions of one call of an aggregate.
struct Generator<'a> {
    database: &'a Database,
    routine: &'a Routine,
    aggregate: &'a Aggregate,
    state: &'a SqlType,
    inputs: &'a [SqlType],
}

impl Generator<'_> {
    fn defined(&self, support: &Support) -> Option<&Arc<Routine>> {
        support.oid().and_then(|oid| self.database.routines.get(oid))
    }

    fn input_names(&self) -> Vec<String> {
        (1..=self.inputs.len()).map(|at| format!("input{at}")).collect()
    }

    fn call_text(&self, support: &Support, inputs: &[String]) -> String {
        let (schema, name) = match (support, self.defined(support)) {
            (_, Some(it)) => {
                (self.database.schemas.get(&it.schema).map_or("", |it| &it.name), it.name.as_str())
            }
            (Support::BuiltIn { name, .. }, None) => ("pg_catalog", name.as_str()),
            (Support::Defined(_), None) => ("pg_catalog", ""),
        };
        let mut args = [&["state".to_owned()], inputs].concat();
        let is_variadic = |it: &Arc<Routine>| it.inputs().any(|it| it.mode == ParameterMode::Variadic);
        if let Some(last) = args.last_mut().filter(|_| self.defined(support).is_some_and(is_variadic)) {
            last.insert_str(0, "VARIADIC ");
        }
        format!("{}.{}({})", quote_ident(schema), quote_ident(name), args.join(", "))
    }

    /// A strict transition function skips rows with NULLs, and takes the first row's value for the state if there is none yet.
    fn is_strict(&self) -> bool {
        match &self.aggregate.transition {
            Support::BuiltIn { is_strict, .. } => *is_strict,
            defined => self.defined(defined).is_some_and(|it| it.is_strict),
        }
    }

    /// A function of the state, of `more` parameters, and of one for each input. The callers pass NULLs for the inputs.
    fn callee(&self, more: &[(&str, SqlType)], body: String, result: &SqlType) -> Callee {
        let own = std::iter::once(("state", self.state)).chain(more.iter().map(|(name, ty)| (*name, ty)));
        let own = own.map(|(name, ty)| (name.to_owned(), ty.clone()));
        let (names, types): (Vec<_>, Vec<_>) =
            own.chain(self.input_names().into_iter().zip(self.inputs.to_vec())).unzip();
        let parameter =
            |(name, ty)| RoutineParameter { name, mode: ParameterMode::In, ty: told_oid(ty), default: None };
        let may_write =
            self.aggregate.supports().filter_map(|it| self.defined(it)).any(|it| it.is_volatile());
        let routine = Routine {
            parameters: names.into_iter().zip(&types).map(parameter).collect(),
            result: told_oid(result),
            language: Language::Plpgsql,
            volatility: if may_write { RoutineVolatility::Volatile } else { RoutineVolatility::Stable },
            body,
            ..self.routine.clone()
        };
        Callee { parameters: types, ..Callee::new(Arc::new(routine), CallKind::Value, result.clone()) }
    }

    /// Generates the function that folds rows into the state. Its arguments are the state, an array of rows, and whether the
    /// state has yet to get its first value. For DISTINCT, equal rows must be adjacent.
    fn fold(&self, rows: SqlType, is_distinct: bool) -> Callee {
        let (inputs, mut steps) = (self.input_names(), String::new());
        let fields = || inputs.iter().zip(1..);
        if is_distinct {
            let same: Vec<String> =
                fields().map(|(input, at)| format!("{input} IS NOT DISTINCT FROM item.f{at}")).collect();
            steps += &format!("CONTINUE WHEN has_row AND {}; has_row := true; ", same.join(" AND "));
        }
        steps.extend(fields().map(|(input, at)| format!("{input} := item.f{at}; ")));
        if self.is_strict() && !inputs.is_empty() {
            steps += &format!("CONTINUE WHEN pg_catalog.num_nulls({}) > 0; ", inputs.join(", "));
            steps += "IF is_unset THEN state := input1; is_unset := false; CONTINUE; END IF; ";
        }
        let body = format!(
            "DECLARE item record; has_row boolean := false; BEGIN IF items IS NULL THEN RETURN state; END IF; \
             FOREACH item IN ARRAY items LOOP {steps}state := {}; END LOOP; RETURN state; END",
            self.call_text(&self.aggregate.transition, &inputs)
        );
        self.callee(&[("items", rows), ("is_unset", SqlType::Bool)], body, self.state)
    }

    fn finish(&self, result: &SqlType) -> Callee {
        let inputs = if self.aggregate.finish_takes_inputs { self.input_names() } else { Vec::new() };
        let value = self
            .aggregate
            .finish
            .as_ref()
            .map_or_else(|| "state".to_owned(), |it| self.call_text(it, &inputs));
        self.callee(&[], format!("BEGIN RETURN {value}; END"), result)
    }
}

impl Analyzer<'_> {
    /// Whether a name may be that of a user-defined aggregate.
    pub(in crate::bind) fn has_defined_aggregate(&self, name: &str) -> bool {
        let name = name.rsplit('.').next().unwrap_or(name);
        self.binder.database.routines.named(name).any(|it| it.aggregate.is_some())
    }

    /// A call that has been found to mean a user-defined aggregate.
    pub(in crate::bind) fn defined_aggregate(&mut self, call: &Call<'_>) -> Result<Expr> {
        check_form(call)?;
        let clause =
            if call.node.over.is_some() { Clause::WindowArgument } else { Clause::AggregateArgument };
        let written = if call.has_star() { &[] } else { call.args };
        let found = self.in_clause(clause, |this| this.routine_call(&call.node.name, written, false))?;
        let Some(RoutineCall { callee, args, .. }) = found else {
            return Err(Error::internal("an aggregate has gone"));
        };
        let (Some(aggregate), [(_, state)]) = (&callee.routine.aggregate, callee.predefined.as_slice())
        else {
            return Err(Error::internal("an aggregate has no state"));
        };
        let (binder, typing) = (self.binder, self.typing());
        let generator = Generator {
            database: &binder.database,
            routine: &callee.routine,
            aggregate,
            state,
            inputs: &callee.parameters,
        };
        let mut last_keys = Vec::new();
        for (arg, ty) in args.iter().zip(&callee.parameters).filter(|_| call.distinct) {
            keys::check_order(ty)?;
            last_keys.push(arg.clone().sort(true, false));
        }
        let row = records::anonymous_row(if args.is_empty() { vec![lit(true)] } else { args }, &typing)?;
        let fold = generator.fold(SqlType::Array(Box::new(typing.of(&row)?)), call.distinct);
        let initial = typing.cast(aggregate.initial.as_deref().map_or_else(null, untyped), state)?;
        let inputs =
            callee.parameters.iter().map(|ty| typing.cast(null(), ty)).collect::<Result<Vec<_>>>()?;
        let collecting =
            Call { name: "array_agg".to_owned(), distinct: false, given: Some((row, last_keys)), ..*call };
        let invoked = |this: &Self, callee: Callee, own: Vec<Expr>| {
            let args = own.into_iter().chain(inputs.clone()).collect();
            this.binder.invocation(RoutineCall { callee, args, outputs: Vec::new() }, CallKind::Value)
        };
        let folded = match (&call.node.over, initial) {
            (None, initial) => {
                let rows = self.aggregate_call(&collecting)?;
                invoked(self, fold, vec![initial, rows, lit(aggregate.initial.is_none())])
            }
            (Some(_), Expr::Literal(initial, _)) => {
                let function = Fold {
                    name: format!("user_aggregate {} {}", callee.routine.name, callee.routine.oid),
                    callee: Arc::new(fold),
                    site: binder.site.clone().unwrap_or_default(),
                    initial,
                    signature: Signature::any(1, Volatility::Immutable),
                };
                let function =
                    WindowFunctionDefinition::AggregateUDF(Arc::new(AggregateUDF::new_from_impl(function)));
                labelled(self.window_call(&collecting, function)?, state)
            }
            (Some(_), _) => return Err(Error::internal("the initial state is not a constant")),
        };
        Ok(invoked(self, generator.finish(&callee.result), vec![folded]))
    }
}

fn check_form(call: &Call<'_>) -> Result<()> {
    let name = &call.name;
    let is_given = |key| call.args.iter().any(|arg| plain_argument(arg).map(bare) == Some(bare(key)));
    // The parser writes `USING ~<~` as a collation.
    let is_argument = |key| is_given(key) || matches!(key, ast::Expr::Collate { expr, .. } if is_given(expr));
    let (state, message) = match call {
        _ if call.args.is_empty() => (
            SqlState::WRONG_OBJECT_TYPE,
            format!("{name}(*) must be used to call a parameterless aggregate function"),
        ),
        _ if !call.node.within_group.is_empty() => (
            SqlState::WRONG_OBJECT_TYPE,
            format!("{name} is not an ordered-set aggregate, so it cannot have WITHIN GROUP"),
        ),
        Call { distinct: true, .. } if call.node.over.is_some() => {
            (SqlState::FEATURE_NOT_SUPPORTED, "DISTINCT is not implemented for window functions".to_owned())
        }
        Call { distinct: true, .. } if !call.order_by.iter().all(|key| is_argument(&key.expr)) => {
            let message = "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list";
            (SqlState::INVALID_COLUMN_REFERENCE, message.to_owned())
        }
        _ => return Ok(()),
    };
    Err(Error::new(state, message))
}

/// Computes the state of an aggregate over the frame of a window.
#[derive(Clone)]
struct Fold {
    name: String,
    callee: Arc<Callee>,
    site: Arc<CallSite>,
    initial: ScalarValue,
    signature: Signature,
}

quiver_base::opaque_debug!(Fold);

impl PartialEq for Fold {
    fn eq(&self, other: &Self) -> bool {
        self.callee == other.callee
    }
}

impl Eq for Fold {}

impl Hash for Fold {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl AggregateUDFImpl for Fold {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        Ok(self.callee.result.arrow_type())
    }

    fn accumulator(&self, _: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        Ok(Box::new(Folding {
            function: self.clone(),
            state: self.initial.to_array()?,
            is_unset: self.initial.is_null(),
        }))
    }

    /// The result for an empty frame.
    fn default_value(&self, _: &DataType) -> DfResult<ScalarValue> {
        Ok(self.initial.clone())
    }
}

#[derive(Debug)]
struct Folding {
    function: Fold,
    state: ArrayRef,
    is_unset: bool,
}

impl Accumulator for Folding {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        let Fold { callee, site, .. } = &self.function;
        let item = Arc::new(callee.parameters[1].leaf().field("item", true));
        let items =
            ListArray::try_new(item, OffsetBuffer::from_lengths([values[0].len()]), values[0].clone(), None)?;
        let own: [ArrayRef; 3] =
            [self.state.clone(), Arc::new(items), Arc::new(BooleanArray::from(vec![self.is_unset]))];
        let inputs = callee.parameters[own.len()..].iter().map(|ty| new_null_array(&ty.arrow_type(), 1));
        self.state = site
            .call(callee, &own.into_iter().chain(inputs).collect::<Vec<_>>(), 1)
            .map_err(to_datafusion)?;
        let inputs = values[0].as_struct().columns();
        self.is_unset &= !(0..values[0].len()).any(|row| inputs.iter().all(|it| it.is_valid(row)));
        Ok(())
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        only_value(&self.state)
    }

    fn size(&self) -> usize {
        size_of_val(self) + quiver_base::array_bytes(&self.state)
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        internal_err!("the aggregate of a window has no partial state")
    }

    fn merge_batch(&mut self, _: &[ArrayRef]) -> DfResult<()> {
        internal_err!("the aggregate of a window has no partial state")
    }
}
