//! Calls of aggregates. Those that the engine lacks are written in terms of others: the JSON aggregates collect values that are
//! JSON already, and most ordered-set aggregates read a sorted array.

use super::calls::Call;
use super::declared_domains::address;
use crate::bind::analyzer::Analyzer;
use crate::bind::build::{boxed, is_written_alike, untyped};
use crate::bind::clause::Clause;
use crate::bind::functions::resolve::{no_function, undefined_function};
use crate::bind::functions::{aggregates, overloads};
use crate::bind::names::scope::Reference;
use crate::bind::operators::binary::binary;
use crate::bind::types::collations::{Derivation, is_collatable, keyed_like, without_key};
use crate::bind::types::keys;
use crate::bind::types::typing::Typing;
use datafusion::logical_expr::expr::{AggregateFunctionParams, Sort};
use datafusion::logical_expr::{AggregateUDF, Expr, WindowFunctionDefinition, lit};
use datafusion::sql::sqlparser::ast::{self, BinaryOperator, FunctionArg, FunctionArgExpr, OrderByExpr};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::{array_agg, row_values};
use quiver_parser::idents;
use quiver_types::is_number;
use std::sync::Arc;

/// The name of the aggregate that collects JSON values for `json_agg` or a related function.
fn json_collector(name: &str) -> Option<String> {
    match name.split_once("_agg")? {
        (kind @ ("json" | "jsonb"), rest @ ("" | "_strict"))
        | (kind @ ("json_object" | "jsonb_object"), rest @ ("" | "_strict" | "_unique" | "_unique_strict")) => {
            Some(format!("{kind}_collect{rest}"))
        }
        _ => None,
    }
}

/// Whether a call is `rank(…) WITHIN GROUP (…)` or one of its relatives.
fn is_hypothetical(call: &Call<'_>) -> bool {
    matches!(call.name.as_str(), "rank" | "dense_rank" | "percent_rank" | "cume_dist")
        && !call.node.within_group.is_empty()
}

/// A sort key with PostgreSQL's defaults: ascending, and NULL larger than any value.
pub(in crate::bind) fn sort(expr: Expr, options: &ast::OrderByOptions) -> Sort {
    let asc = options.asc.unwrap_or(true);
    Sort { expr, asc, nulls_first: options.nulls_first.unwrap_or(!asc) }
}

impl Analyzer<'_> {
    pub(super) fn aggregate_named(&self, name: &str) -> Option<Arc<AggregateUDF>> {
        quiver_functions::aggregate(
            json_collector(name).as_deref().unwrap_or(name),
            self.binder.engine.functions(),
        )
    }

    pub(super) fn is_aggregate(&self, call: &Call<'_>) -> bool {
        let name = call.name.as_str();
        matches!(name, "mode" | "percentile_disc")
            || is_hypothetical(call)
            || self.aggregate_named(name).is_some()
    }

    /// `range_agg` and `range_intersect_agg`, which are functions of the array of their values.
    pub(super) fn range_aggregate(&mut self, call: &Call<'_>) -> Result<Expr> {
        let collecting = Call { name: "array_agg".to_owned(), distinct: false, given: None, ..*call };
        let values = match call.node.over {
            Some(_) => self.window_call(&collecting, WindowFunctionDefinition::AggregateUDF(array_agg()))?,
            None => self.aggregate_call(&collecting)?,
        };
        let typing = self.typing();
        let item = typing.of(&values)?.leaf().clone();
        overloads::of_value(&call.name, values, &typing)?
            .ok_or_else(|| undefined_function(&call.name, &[item]))
    }

    pub(in crate::bind) fn aggregate_call(&mut self, call: &Call<'_>) -> Result<Expr> {
        let params = self.in_clause(Clause::AggregateArgument, |this| this.aggregate_params(call))?;
        // The direct arguments of an ordered-set aggregate do not decide its level.
        let args = params.args.iter().filter(|_| call.node.within_group.is_empty());
        let keys = params.order_by.iter().map(|key| &key.expr);
        let distance = self.innermost_level(args.chain(params.filter.as_deref()).chain(keys));
        let aggregate = match (&call.node.within_group[..], self.aggregate_named(&call.name)) {
            ([], Some(function)) if let Some(ty) = self.collated_extreme(&call.name, &params.args)? => {
                let choose = |args, typing: &Typing<'_>| {
                    aggregates::typed(function, AggregateFunctionParams { args, ..params.clone() }, typing)
                };
                self.typing().chosen_by_keys(params.args.clone(), &ty, choose)?
            }
            ([], Some(function)) if call.name != "percentile_cont" || params.args.len() == 2 => {
                aggregates::typed(function, params, &self.typing())?
            }
            _ if is_hypothetical(call) => self.hypothetical_set(&call.name, params)?,
            (_, function) => self.ordered_set(call, function, params)?,
        };
        self.aggregate_of_level(aggregate, distance)
    }

    /// The type of the argument, if a call is `min` or `max` under a linguistic collation.
    pub(super) fn collated_extreme(&self, name: &str, args: &[Expr]) -> Result<Option<SqlType>> {
        let ("min" | "max", [argument]) = (name, args) else { return Ok(None) };
        let typing = self.typing();
        let ty = typing.of(argument)?;
        let is_collated = is_collatable(&ty) && typing.is_collated("<", &ty)?;
        Ok(is_collated.then(|| if ty == SqlType::Unknown { SqlType::Text } else { ty }))
    }

    /// The arguments, the order and the filter of an aggregate or a window function.
    pub(super) fn aggregate_params(&mut self, call: &Call<'_>) -> Result<AggregateFunctionParams> {
        let mut args = match (call.name.as_str(), call.args) {
            _ if let Some((value, _)) = &call.given => vec![value.clone()],
            // PostgreSQL refuses `count()`. Released versions did not, and views that they stored may have it.
            ("count", args) if args.is_empty() || call.has_star() => vec![lit(1_i64)],
            ("count", [FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(relation))])
                if !call.distinct =>
            {
                vec![self.counted_row(relation)?]
            }
            (name, args) => self.arguments(name, args)?,
        };
        let mut order_by = self.sort_keys(call.order_by)?;
        // A key that repeats an argument is that argument, so its volatile subqueries do not run again.
        let given = call.given.as_ref().and_then(|(row, _)| row_values(row));
        let written = given.map_or(args.as_slice(), |(_, values)| values);
        for key in &mut order_by {
            if let Some(arg) = written.iter().find(|arg| is_written_alike(arg, without_key(&key.expr))) {
                key.expr = keyed_like(&key.expr, arg.clone());
            }
        }
        order_by.extend(call.given.iter().flat_map(|(_, keys)| keys.clone()));
        for key in &call.node.within_group {
            let (key, collation) = self.sort_key(key)?;
            order_by.push(key);
            // The result of an ordered-set aggregate is one of the values that it sorts.
            if call.node.within_group.len() == 1 {
                self.meet(collation)?;
            }
        }
        let filter =
            |condition| self.in_clause(Clause::Filter, |this| this.boolean(condition, "FILTER")).map(boxed);
        let filter = call.node.filter.as_deref().map(filter).transpose()?;
        let typing = self.typing();
        let collector = json_collector(&call.name);
        if call.distinct {
            args.iter().try_for_each(|arg| keys::check_equality(&typing.of(arg)?))?;
            let is_argument = |key: &Sort| {
                args.iter().any(|arg| {
                    arg == without_key(&key.expr)
                        || matches!(arg, Expr::Literal(..)) && !key.expr.any_column_refs()
                })
            };
            if !order_by.iter().all(is_argument) {
                let message =
                    "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list";
                return Err(Error::new(SqlState::INVALID_COLUMN_REFERENCE, message));
            }
            // PostgreSQL removes duplicates by sorting, so it returns the values in order.
            let is_collated = call.name == "array_agg" && !typing.collation.is_default();
            if order_by.is_empty() && (collector.is_some() || call.name == "string_agg" || is_collated) {
                for arg in args.iter().filter(|arg| !matches!(arg, Expr::Literal(..) | Expr::Placeholder(_)))
                {
                    let is_collated = typing.is_collated("<", &typing.of(arg)?)?;
                    let key = if is_collated { typing.collation.key(arg.clone())? } else { arg.clone() };
                    order_by.push(key.sort(true, false));
                }
            }
        }
        if let Some(collector) = collector {
            let collected = args.last().map(|value| typing.of(value)).transpose()?;
            if let [key, value] = args.as_mut_slice() {
                if let Expr::Literal(..) = value {
                    *value = typing.adapt(std::mem::take(value), &SqlType::Text)?;
                }
                *key = self.json_key(std::mem::take(key))?;
            }
            let to_json = if collector.starts_with("jsonb") { "to_jsonb" } else { "to_json" };
            if let Some(value) = args.pop() {
                args.push(typing.call(to_json, vec![value])?);
            }
            self.collected_types.extend(collected.map(|ty| (address(call.node), ty)));
        }
        let null_treatment = call.node.null_treatment.map(Into::into);
        Ok(AggregateFunctionParams { args, distinct: call.distinct, filter, order_by, null_treatment })
    }

    pub(super) fn sort_keys<'k>(
        &mut self,
        keys: impl IntoIterator<Item = &'k OrderByExpr>,
    ) -> Result<Vec<Sort>> {
        keys.into_iter().map(|key| Ok(self.sort_key(key)?.0)).collect()
    }

    fn sort_key(&mut self, key: &OrderByExpr) -> Result<(Sort, Derivation)> {
        let (value, collation) = self.collated(&key.expr)?;
        let typing = self.typing();
        keys::check_order(&typing.of(&value)?)?;
        collation.check_conflict()?;
        Ok((sort(collation.key(typing.adapt(value, &SqlType::Text)?)?, &key.options), collation))
    }

    /// The value that `count(t.*)` counts. It is NULL only where an outer join has no row of the relation.
    fn counted_row(&self, name: &ast::ObjectName) -> Result<Expr> {
        let (distance, at) = self.relation(&idents(name))?;
        let relation = &self.level(distance).relations[at];
        // The whole row needs the privileges of all columns, although none of them is read.
        for (used, position) in relation.listed().filter_map(|at| relation.origin(at)) {
            self.binder.reads.requirements.select_column(used, position);
        }
        if !relation.is_nullable {
            return Ok(lit(1_i64));
        }
        match relation.never_null() {
            Some(hidden) if relation.is_hidden(hidden) => self.hidden_column(distance, relation, hidden),
            Some(never_null) => self.value_of(distance, &Reference::Column(at, never_null)),
            None => self.whole_row(distance, at),
        }
    }

    /// Converts a value to the key of a JSON object: its JSON form, without the quotes of a string.
    fn json_key(&self, key: Expr) -> Result<Expr> {
        let typing = self.typing();
        match key {
            Expr::Literal(..) | Expr::Placeholder(_) => typing.cast(key, &SqlType::Text),
            key => binary(
                &BinaryOperator::HashLongArrow,
                typing.call("to_json", vec![key])?,
                untyped("{}"),
                &typing,
            ),
        }
    }

    /// `rank(a, b) WITHIN GROUP (ORDER BY x, y)`: a function of the hypothetical values and of an array of each key.
    fn hypothetical_set(&self, name: &str, params: AggregateFunctionParams) -> Result<Expr> {
        let typing = self.typing();
        let AggregateFunctionParams { args: values, order_by, filter, .. } = params;
        if values.len() != order_by.len() {
            let all: Vec<Expr> = values.into_iter().chain(order_by.into_iter().map(|key| key.expr)).collect();
            return Err(undefined_function(name, &typing.all_of(&all)?));
        }
        let mut args = Vec::new();
        for (value, key) in values.into_iter().zip(order_by) {
            let both = typing.unify(vec![without_key(&key.expr).clone(), value], "WITHIN GROUP")?;
            let mut both: Vec<Expr> = both.into_iter().map(|value| keyed_like(&key.expr, value)).collect();
            let value = both.pop().unwrap_or_default();
            if matches!(typing.of(&value)?, SqlType::Array(_)) {
                return Err(Error::unsupported(format!("{name} WITHIN GROUP of arrays")));
            }
            let (filter, order_by) = (filter.clone(), Vec::new());
            let keys = AggregateFunctionParams {
                args: both,
                distinct: false,
                filter,
                order_by,
                null_treatment: None,
            };
            args.extend([
                aggregates::typed(array_agg(), keys, &typing)?,
                value,
                lit(!key.asc),
                lit(key.nulls_first),
            ]);
        }
        typing.call(&format!("{name}_of"), args)
    }

    /// `f(…) WITHIN GROUP (ORDER BY x)`.
    fn ordered_set(
        &self,
        call: &Call<'_>,
        function: Option<Arc<AggregateUDF>>,
        mut params: AggregateFunctionParams,
    ) -> Result<Expr> {
        let (name, typing) = (call.name.as_str(), self.typing());
        if call.node.within_group.is_empty() {
            let message = format!("WITHIN GROUP is required for ordered-set aggregate {name}");
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        if !call.order_by.is_empty() {
            return Err(Error::new(
                SqlState::SYNTAX_ERROR,
                "cannot use multiple ORDER BY clauses with WITHIN GROUP",
            ));
        }
        let [key] = params.order_by.as_mut_slice() else {
            return Err(Error::unsupported("WITHIN GROUP with several keys"));
        };
        let of_array = match (name, params.args.as_slice()) {
            ("mode", []) => "mode_of",
            ("percentile_disc", [_]) => "percentile_disc_of",
            ("percentile_cont", [fraction]) => {
                let ty = typing.of(&key.expr)?;
                if is_number(&ty) {
                    key.expr = typing.cast(std::mem::take(&mut key.expr), &SqlType::Float8)?;
                } else if !matches!(ty, SqlType::Interval(_)) {
                    return Err(no_function(name, &[typing.of(fraction)?, ty]));
                }
                // DataFusion's own function interpolates with six digits.
                "percentile_cont_of"
            }
            _ => "",
        };
        let direct = std::mem::replace(&mut params.args, vec![without_key(&key.expr).clone()]);
        if !of_array.is_empty() {
            let values = aggregates::typed(array_agg(), params, &typing)?;
            let fractions = direct.into_iter().map(|fraction| typing.adapt(fraction, &SqlType::Float8));
            return typing
                .call(of_array, std::iter::once(Ok(values)).chain(fractions).collect::<Result<_>>()?);
        }
        let Some(function) = function.filter(|function| function.supports_within_group_clause()) else {
            let message = format!("{name} is not an ordered-set aggregate, so it cannot have WITHIN GROUP");
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message));
        };
        for arg in direct {
            params.args.push(typing.adapt(arg, &SqlType::Float8)?);
        }
        aggregates::typed(function, params, &typing)
    }
}
