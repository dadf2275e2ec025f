//! Applies the casts that CREATE CAST has defined.
//!
//! An implicit cast is considered only for an operator or a call that has no match without it. A new cast therefore never makes a
//! working statement ambiguous, and the rules for built-in types need not know the database.

use super::RoutineCall;
use super::types::callee_with;
use crate::bind::build::{column, columns, null, project};
use crate::bind::clause::Clause;
use crate::bind::types::typing::Typing;
use crate::bind::{Binder, BoundQuery};
use crate::context::CallKind;
use arrow::datatypes::Schema;
use datafusion::common::DFSchema;
use datafusion::logical_expr::{Expr, LogicalPlan};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_catalog::{CastUse, FIRST_USER_OID, UserCast};
use quiver_pg_catalog::dependencies::type_of_routine;
use quiver_types::catalog::{Choice, Reach, can_coerce, chosen_function, chosen_operator};
use quiver_types::oids::{told_oid, type_oid};
use quiver_types::{can_cast, without_modifier};
use std::sync::Arc;

/// How many combinations of implicit casts are tried for one call.
const COMBINATIONS_MAX: usize = 1_024;

impl Typing<'_> {
    /// The casts of the database. An expression that is compiled without its database sees none.
    fn defined_casts(&self) -> impl Iterator<Item = (u32, &UserCast)> {
        self.binder.site.iter().flat_map(|_| self.binder.database.casts())
    }

    fn has_defined_casts(&self) -> bool {
        self.defined_casts().next().is_some()
    }

    /// Converts a value to a type without its modifier, if a user-defined cast does so in this context. Returns any other value
    /// as it is.
    pub(in crate::bind) fn with_defined_cast(
        &self,
        value: Expr,
        to: &SqlType,
        context: CastUse,
    ) -> Result<Expr> {
        if !self.has_defined_casts() {
            return Ok(value);
        }
        let (from, to) = (self.of(&value)?, without_modifier(to));
        let between = |from: &SqlType, to: &SqlType| {
            let types = [from, to].map(told_oid);
            self.defined_casts().find(|(_, it)| it.types == types && it.context <= context)
        };
        let of_items = || between(from.leaf(), to.leaf()).filter(|_| from.is_array() && to.is_array());
        let Some((oid, cast)) = between(&from, &to).or_else(of_items) else { return Ok(value) };
        let reach = match context {
            CastUse::Implicit => Reach::Implicit,
            CastUse::Assignment => Reach::Assignment,
            CastUse::Explicit => Reach::Explicit,
        };
        // The automatic conversion through text gives the same value, and needs no dependency.
        if cast.function.is_none() && can_coerce(type_oid(&from), type_oid(&to), reach) {
            return Ok(value);
        }
        if matches!(self.clause, Clause::IndexExpression | Clause::IndexPredicate | Clause::Expiration) {
            return Err(Error::unsupported(format!("a user-defined cast in {}", self.clause.name())));
        }
        self.binder.note_cast(oid, cast.function);
        match cast.function {
            Some(_) if cast.types[0] != told_oid(&from) => Err(Error::unsupported(
                "a cast of an array whose items are converted by a user-defined function",
            )),
            Some(function) => self.cast(self.cast_call(function, value)?, &to),
            None if can_cast(&from, &to) => self.cast(value, &to),
            None if from.is_array() && to.is_array() => {
                self.cast(self.cast(value, &SqlType::Array(Box::new(SqlType::Text)))?, &to)
            }
            None => self.cast(self.cast(value, &SqlType::Text)?, &to),
        }
    }

    fn cast_call(&self, function: u32, value: Expr) -> Result<Expr> {
        let (binder, database) = (self.binder, &self.binder.database);
        let callee = database.routines.get(function).and_then(|routine| {
            callee_with(routine, routine.types().map(|ty| type_of_routine(database, ty)).collect())
        });
        let callee = callee.ok_or_else(|| Error::internal("a cast has lost its function"))?;
        binder.use_routine(function);
        let args = vec![self.cast(value, &without_modifier(&callee.parameters[0]))?];
        Ok(binder.invocation(RoutineCall { callee, args, outputs: Vec::new() }, CallKind::Value))
    }

    /// The arguments of a call that has no match, with the fewest implicit casts that give it one. `parameters` returns the types
    /// that the best match takes for arguments of some types.
    pub(super) fn with_implicit_casts(
        &self,
        args: &[Expr],
        parameters: impl Fn(&[u32]) -> Option<Vec<u32>>,
    ) -> Result<Option<Vec<Expr>>> {
        if !self.has_defined_casts() {
            return Ok(None);
        }
        let given: Vec<u32> = self.all_of(args)?.iter().map(told_oid).collect();
        let mut combinations = vec![given.clone()];
        for (at, from) in given.iter().enumerate() {
            let known = combinations.len();
            for (_, cast) in
                self.defined_casts().filter(|(_, it)| it.context == CastUse::Implicit && it.types[0] == *from)
            {
                for earlier in 0..known.min(COMBINATIONS_MAX.saturating_sub(combinations.len())) {
                    let mut types = combinations[earlier].clone();
                    types[at] = cast.types[1];
                    combinations.push(types);
                }
            }
        }
        let converted =
            |types: &[u32]| (0..given.len()).filter(|at| types[*at] != given[*at]).collect::<Vec<_>>();
        // Casts are not chained, so the match must take exactly the type that a cast gives.
        let has_match = |types: &Vec<u32>| {
            parameters(types)
                .is_some_and(|taken| converted(types).iter().all(|at| taken.get(*at) == Some(&types[*at])))
        };
        // Among as many casts, PostgreSQL prefers those to text.
        let cost = |types: &Vec<u32>| {
            let converted = converted(types);
            (converted.len(), converted.iter().filter(|at| types[**at] != type_oid(&SqlType::Text)).count())
        };
        let mut matches: Vec<Vec<u32>> = combinations.into_iter().skip(1).filter(has_match).collect();
        matches.sort_by_key(cost);
        let chosen = match matches.as_slice() {
            [] => return Ok(None),
            [best, next, ..] if cost(best) == cost(next) => {
                return Err(Error::new(
                    SqlState::AMBIGUOUS_FUNCTION,
                    "several implicit casts fit these arguments",
                )
                .with_hint("You might need to add explicit type casts."));
            }
            [best, ..] => best,
        };
        let mut args = args.to_vec();
        for at in converted(chosen) {
            let Some(to) = type_of_routine(&self.binder.database, chosen[at]) else { return Ok(None) };
            args[at] = self.with_defined_cast(std::mem::take(&mut args[at]), &to, CastUse::Implicit)?;
        }
        Ok(Some(args))
    }

    /// The operands of a built-in operator that has no match, if implicit casts give it one.
    pub(in crate::bind) fn converted_operands(
        &self,
        symbol: &str,
        left: &Expr,
        right: &Expr,
    ) -> Result<Option<[Expr; 2]>> {
        let parameters = |types: &[u32]| built_in_parameters(chosen_operator(symbol, types));
        Ok(self
            .with_implicit_casts(&[left.clone(), right.clone()], parameters)?
            .and_then(|it| it.try_into().ok()))
    }

    /// As [`Self::converted_operands`], for `operand IN (plan)` with items of type `item`.
    pub(in crate::bind) fn converted_with_items(
        &self,
        operand: &Expr,
        plan: LogicalPlan,
        item: &SqlType,
    ) -> Result<Option<(Expr, LogicalPlan)>> {
        let stand_in = self.adapt(null(), item)?;
        let Some([operand, converted]) = self.converted_operands("=", operand, &stand_in)? else {
            return Ok(None);
        };
        let (typing, to) = (self.binder.typing(plan.schema()), self.of(&converted)?);
        let items = typing.with_defined_cast(column(&plan, 0), &to, CastUse::Implicit)?;
        Ok(Some((operand, project(plan, vec![items.alias("converted item")])?)))
    }

    /// The arguments of a built-in function that has no match, if implicit casts give it one.
    pub(in crate::bind) fn converted_arguments(
        &self,
        name: &str,
        args: &[Expr],
    ) -> Result<Option<Vec<Expr>>> {
        self.with_implicit_casts(args, |types| built_in_parameters(chosen_function(name, types)))
    }
}

/// A built-in match takes a user-defined type only for a polymorphic parameter, to which no cast leads. Such a type is left out.
fn built_in_parameters(choice: Option<Choice>) -> Option<Vec<u32>> {
    let Some(Choice::One(signature)) = choice else { return None };
    let is_user_defined = |ty: u32| ty >= FIRST_USER_OID && quiver_types::oids::type_of_oid(ty).is_none();
    Some(signature.args.into_iter().map(|ty| if is_user_defined(ty) { 0 } else { ty }).collect())
}

impl Binder {
    /// Applies the user-defined cast for a value that a statement writes into a column of a type, if there is one.
    pub fn with_assignment_cast(&self, value: Expr, schema: &DFSchema, to: &SqlType) -> Result<Expr> {
        self.typing(schema).with_defined_cast(value, to, CastUse::Assignment)
    }

    /// As [`Binder::with_assignment_cast`], for the columns of a query.
    pub fn with_assignment_casts<'t>(
        &self,
        query: BoundQuery,
        types: impl Iterator<Item = &'t SqlType>,
    ) -> Result<BoundQuery> {
        let (mut values, mut fields) = (columns(&query.plan), query.schema.fields().to_vec());
        for (at, to) in types.enumerate().take(fields.len()) {
            let value = self.with_assignment_cast(values[at].clone(), query.plan.schema(), to)?;
            if value != values[at] {
                values[at] = value.alias(format!("converted column {at}"));
                fields[at] = Arc::new(without_modifier(to).field(fields[at].name(), true));
            }
        }
        if values == columns(&query.plan) {
            return Ok(query);
        }
        Ok(BoundQuery {
            plan: project(query.plan, values)?,
            schema: Arc::new(Schema::new(fields)),
            domains: Vec::new(),
        })
    }
}
