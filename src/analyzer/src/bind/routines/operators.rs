//! Chooses between user-defined operators and built-in ones, and turns the former into calls of their functions.

use crate::bind::analyzer::Analyzer;
use crate::bind::clause::Clause;
use crate::bind::names::relations::RelationName;
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast::{self, BinaryOperator};
use quiver_base::{Error, Result, SqlState, SqlType, split_name};
use quiver_catalog::{Routine, SchemaObject};
use quiver_pg_catalog::dependencies::type_of_routine;
use quiver_pg_catalog::schema_objects::fixed_value;
use quiver_types::catalog::{Choice, Signature, best_candidates, chosen_operator};
use quiver_types::oids::{told_oid, type_oid};
use quiver_types::without_modifier;
use std::sync::Arc;

impl Analyzer<'_> {
    /// The value of a user-defined operator. Returns `None` if the symbol means a built-in operator or nothing.
    pub(in crate::bind) fn defined_operator(
        &mut self,
        op: &BinaryOperator,
        written: [&ast::Expr; 2],
        values: [&Expr; 2],
    ) -> Result<Option<Expr>> {
        let binder = self.binder;
        if binder.database.objects.is_empty() || binder.site.is_none() {
            return Ok(None);
        }
        let name = match op {
            BinaryOperator::PGCustomBinaryOperator(parts) if let [schemas @ .., symbol] = &parts[..] => {
                RelationName {
                    schema: schemas.last().and_then(|it| split_name(it).ok()?.pop()),
                    name: symbol.clone(),
                }
            }
            other => RelationName { schema: None, name: other.to_string() },
        };
        // Definitions in the catalog name these operators with their schemas, as they do functions.
        let is_stored = self.is_stored
            || if binder.is_resolving() {
                binder.reads_stored_text()
            } else {
                self.variables().is_some_and(|it| it.is_stored)
            };
        let path =
            if name.schema.is_some() || is_stored { name.schema.as_slice() } else { &binder.search_path };
        let Some(object) = self.choose_operator(&name, path, values)? else { return Ok(None) };
        let Some(operator) = object.operator() else { return Ok(None) };
        // These expressions are compiled without their database.
        if let clause @ (Clause::IndexExpression | Clause::IndexPredicate | Clause::Expiration) =
            self.scope.clause
        {
            return Err(Error::unsupported(format!("a user-defined operator in {}", clause.name())));
        }
        if !is_stored {
            binder.use_schema_of(&name)?;
        }
        let routine = binder.database.routines.get(operator.function);
        binder.note_operator(written, object.oid, routine.map(|it| it.oid));
        if let Some(routine) = routine {
            let call = self.call_with_operands(routine, written, values)?;
            return self.routine_value(call).map(Some);
        }
        let function =
            fixed_value("pg_proc", &[("oid", &operator.function.to_string())], "proname").unwrap_or_default();
        let cast = |(value, ty): (&Expr, u32)| match type_of_routine(&binder.database, ty) {
            Some(ty) => self.typing().cast(value.clone(), &ty),
            None => Ok(value.clone()),
        };
        let args = values.into_iter().zip(operator.operands).map(cast).collect::<Result<_>>()?;
        self.named_call(function, args).map(Some)
    }

    fn choose_operator(
        &self,
        name: &RelationName,
        path: &[String],
        values: [&Expr; 2],
    ) -> Result<Option<Arc<SchemaObject>>> {
        let database = &self.binder.database;
        let place = |schema: u32| {
            path.iter().position(|it| database.schema_named(it).is_some_and(|it| it.id == schema))
        };
        let named = database.objects.values().filter(|it| it.name == name.name);
        let mut found: Vec<_> =
            named.filter_map(|it| Some((place(it.schema)?, it, it.operator()?.operands))).collect();
        if found.is_empty() {
            return Ok(None);
        }
        found.sort_by_key(|(place, ..)| *place);
        let types = [
            without_modifier(&self.typing().of(values[0])?),
            without_modifier(&self.typing().of(values[1])?),
        ];
        let taken = |(ty, given): (u32, &SqlType)| match given {
            SqlType::Record(_) if ty == Routine::RECORD => told_oid(given),
            _ => database.domains.get(&ty).map_or(ty, |domain| told_oid(&domain.base)),
        };
        // Among equal signatures, that of pg_catalog comes first.
        let built_in =
            chosen_operator(&name.name, &types.each_ref().map(type_oid)).filter(|_| name.schema.is_none());
        let mut signatures = match built_in {
            Some(Choice::One(signature) | Choice::Undetermined(signature)) => vec![signature],
            _ => Vec::new(),
        };
        let first_defined = signatures.len();
        signatures.extend(found.iter().map(|(.., operands)| Signature {
            args: operands.iter().copied().zip(&types).map(taken).collect(),
            result: Routine::VOID,
            strict: false,
        }));
        // An untyped operand is first tried with the type of the other one.
        let mut given = types.each_ref().map(told_oid);
        if let [SqlType::Unknown, known] | [known, SqlType::Unknown] = &types
            && signatures.iter().any(|it| it.args == [told_oid(known); 2])
        {
            given = [told_oid(known); 2];
        }
        let best = best_candidates(&signatures, &given);
        if best.iter().any(|it| it.args != best[0].args) {
            let message = format!("operator is not unique: {} {name} {}", types[0], types[1]);
            return Err(Error::new(SqlState::AMBIGUOUS_FUNCTION, message));
        }
        let at = best.first().and_then(|best| signatures.iter().position(|it| it.args == best.args));
        // IN, CASE and USING know only the built-in operator, and the server's own statements rely on it.
        if first_defined > 0 && at.is_some_and(|at| at >= first_defined) {
            return Err(Error::unsupported("a user-defined operator that overrides a built-in one"));
        }
        Ok(at.and_then(|at| Some(found[at.checked_sub(first_defined)?].1.clone())))
    }
}
