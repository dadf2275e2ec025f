//! Chooses among the user-defined routines of a name, and arranges named, variadic and omitted arguments by the chosen one's
//! parameters.

use super::RoutineCall;
use super::types::callee_with;
use super::variadic::variadic_array;
use crate::bind::analyzer::Analyzer;
use crate::bind::build::null;
use crate::bind::clause::Clause;
use crate::bind::expressions::bare;
use crate::bind::functions::resolve::{ambiguous_function, undefined_function, undetermined};
use crate::bind::types::dimensions::{is_multi, is_nested};
use crate::bind::{RelationName, relation_name};
use crate::context::Variables;
use datafusion::common::DFSchema;
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast::{self, FunctionArg, FunctionArgExpr, ObjectName};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_catalog::{ParameterMode, Routine};
use quiver_parser::{folded, parse_expression};
use quiver_pg_catalog::dependencies::type_of_routine;
use quiver_pg_catalog::{built_in_routines, variadic_item};
use quiver_types::catalog::{
    Choice, Signature, best_candidates, chosen_function, instantiated, is_declared, is_determined,
    is_function, is_open,
};
use quiver_types::oids::{relation_of_row_type, told_oid, type_oid};
use quiver_types::without_modifier;
use std::sync::Arc;

/// The maximum depth of defaults that call functions with defaults of their own. OR REPLACE can make them circular.
const NESTING_MAX: u8 = 16;

/// An argument as a call gives it.
pub(super) struct Argument {
    name: Option<String>,
    written: ast::Expr,
    pub value: Expr,
    /// Whether it is marked as VARIADIC.
    is_array: bool,
}

/// A routine that takes the arguments of a call, with the position of the parameter for each of them.
type Candidate = (Arc<Routine>, Vec<usize>);

fn is_variadic(routine: &Routine) -> bool {
    routine.inputs().any(|it| it.mode == ParameterMode::Variadic)
}

fn candidate(routine: &Arc<Routine>, args: &[Argument]) -> Option<Candidate> {
    // A call that passes the array itself sees an ordinary parameter.
    if is_variadic(routine) && args.last().is_some_and(|it| it.is_array) {
        let mut plain = Routine::clone(routine);
        plain
            .parameters
            .iter_mut()
            .filter(|it| it.mode == ParameterMode::Variadic)
            .for_each(|it| it.mode = ParameterMode::In);
        return candidate(&Arc::new(plain), args);
    }
    let all = &routine.parameters;
    let passed: Vec<usize> =
        (0..all.len()).filter(|at| routine.is_procedure || all[*at].mode.is_input()).collect();
    let mut positions = Vec::new();
    for (at, arg) in args.iter().enumerate() {
        positions.push(*match &arg.name {
            None => passed.get(at).or(passed.last().filter(|_| is_variadic(routine)))?,
            Some(name) => passed.iter().find(|it| all[**it].name == *name && !positions.contains(*it))?,
        });
    }
    passed
        .iter()
        .all(|at| positions.contains(at) || all[*at].default.is_some())
        .then(|| (routine.clone(), positions))
}

/// The row type that the arguments give to the polymorphic type `declared`, if they agree on one. All anonymous rows have the same
/// oid, so only the arguments can tell the fields.
fn shared_row<'a>(declared: u32, taken: &[u32], given: &'a [SqlType]) -> Option<&'a SqlType> {
    let mut related = taken
        .iter()
        .zip(given)
        .filter(|(oid, ty)| {
            is_open(declared) && is_determined(declared, &[**oid]) && **ty != SqlType::Unknown
        })
        .map(|(_, ty)| (!is_nested(ty)).then(|| ty.leaf()));
    let row = related.next()??;
    (matches!(row, SqlType::Record(_)) && related.all(|other| other == Some(row))).then_some(row)
}

impl Analyzer<'_> {
    /// The call of a user-defined routine. `None` if the name means a built-in function or nothing.
    pub(in crate::bind) fn routine_call(
        &mut self,
        written: &ObjectName,
        args: &[FunctionArg],
        is_procedure: bool,
    ) -> Result<Option<RoutineCall>> {
        let (binder, database) = (self.binder, &self.binder.database);
        let built_in = relation_name(written, &database.name)
            .ok()
            .and_then(|name| built_in_routines::named(name.schema.as_deref(), &name.name));
        if (database.routines.is_empty() && built_in.is_none())
            || binder.site.is_none()
            || quiver_parser::is_call_syntax(written)
        {
            return Ok(None);
        }
        let name = relation_name(written, &database.name)?;
        // Definitions in the catalog name these functions with their schemas, so that no function created later can take over a
        // call.
        let is_stored = self.is_stored || self.variables().is_some_and(|it| it.is_stored);
        // The target of ON CONFLICT is analysed like the index that it names, but is written by the client.
        let is_stored = is_stored
            && (self.scope.clause != Clause::IndexExpression
                || self.is_built_in(&name)
                || name.schema.is_some());
        let path =
            if name.schema.is_some() || is_stored { name.schema.as_slice() } else { &binder.search_path };
        // Any role may create temporary functions, so they must not take over a call without a schema.
        let schemas: Vec<u32> = path
            .iter()
            .filter_map(|it| Some(database.schema_named(it)?.id))
            .filter(|id| name.schema.is_some() || *id != quiver_catalog::TEMPORARY_SCHEMA)
            .collect();
        let mut found = database.routines.along(&schemas, &name.name);
        let aggregate = self.variables().and_then(|it| it.aggregate.as_ref()?.aggregate.as_ref());
        if let Some(aggregate) = aggregate {
            found.retain(|routine| aggregate.supports().any(|it| it.oid() == Some(routine.oid)));
        }
        found.extend(built_in.filter(|_| found.is_empty()));
        if found.is_empty() {
            return Ok(None);
        }
        if !is_stored && aggregate.is_none() {
            binder.use_schema_of(&name)?;
        }
        let noted = binder.noted_uses();
        let mut args = self.given_arguments(args)?;
        let mut candidates: Vec<Candidate> =
            found.into_iter().filter_map(|it| candidate(it, &args)).collect();
        self.apply_implicit_casts(&name, &candidates, &mut args)?;
        let types = self.argument_types(&args)?;
        self.prefer_by_cursors(&mut candidates, &args, &types);
        let Some(chosen) = self.choose(&name, candidates, &types, args.iter().any(|it| it.name.is_some()))?
        else {
            // The call of the built-in function analyses its arguments again.
            binder.forget_uses_after(noted);
            return Ok(None);
        };
        self.check_use(&chosen.0, &name, is_procedure)?;
        if binder.is_resolving() && !built_in_routines::contains(&chosen.0) {
            binder.note_call(written, chosen.0.oid, &types, &self.signature(&chosen, &types).args);
        }
        self.arranged(&chosen, &args, &types).map(Some)
    }

    fn argument_types(&self, args: &[Argument]) -> Result<Vec<SqlType>> {
        args.iter().map(|it| Ok(without_modifier(&self.typing().of(&it.value)?))).collect()
    }

    /// Converts the arguments by user-defined casts, if no function of the name takes them otherwise.
    fn apply_implicit_casts(
        &self,
        name: &RelationName,
        candidates: &[Candidate],
        args: &mut [Argument],
    ) -> Result<()> {
        if self.binder.database.casts().next().is_none() {
            return Ok(());
        }
        let types = self.argument_types(args)?;
        let signatures: Vec<Signature> = candidates.iter().map(|it| self.signature(it, &types)).collect();
        let parameters =
            |given: &[u32]| best_candidates(&signatures, given).first().map(|it| it.args.clone());
        let given: Vec<u32> = types.iter().map(told_oid).collect();
        let is_built_in = chosen_function(&name.name, &given).is_some_and(|it| it != Choice::None);
        if parameters(&given).is_none() && !(is_built_in && name.schema.is_none()) {
            let values: Vec<Expr> = args.iter().map(|it| it.value.clone()).collect();
            let converted = self.typing().with_implicit_casts(&values, parameters)?;
            args.iter_mut().zip(converted.into_iter().flatten()).for_each(|(arg, value)| arg.value = value);
        }
        Ok(())
    }

    /// The call of the function behind an operator.
    pub(super) fn call_with_operands(
        &self,
        routine: &Arc<Routine>,
        written: [&ast::Expr; 2],
        values: [&Expr; 2],
    ) -> Result<RoutineCall> {
        let args = [0, 1].map(|at| Argument {
            name: None,
            written: written[at].clone(),
            value: values[at].clone(),
            is_array: at == 1,
        });
        let types = values
            .iter()
            .map(|it| Ok(without_modifier(&self.typing().of(it)?)))
            .collect::<Result<Vec<_>>>()?;
        self.check_use(routine, &RelationName { schema: None, name: routine.name.clone() }, false)?;
        let chosen = candidate(routine, &args).ok_or_else(|| undefined_function(&routine.name, &types))?;
        self.arranged(&chosen, &args, &types)
    }

    pub(super) fn given_arguments(&mut self, args: &[FunctionArg]) -> Result<Vec<Argument>> {
        let mut given: Vec<Argument> = Vec::new();
        for arg in args {
            if given.last().is_some_and(|it| it.is_array) {
                return Err(Error::new(SqlState::SYNTAX_ERROR, "syntax error at or near \",\""));
            }
            let array = variadic_array(arg);
            let (name, arg) = match arg {
                FunctionArg::Named { name, arg, .. }
                | FunctionArg::ExprNamed { name: ast::Expr::Identifier(name), arg, .. } => {
                    (Some(folded(name)), arg)
                }
                FunctionArg::Unnamed(arg) if given.last().is_none_or(|it| it.name.is_none()) => (None, arg),
                _ => {
                    return Err(Error::new(
                        SqlState::SYNTAX_ERROR,
                        "positional argument cannot follow named argument",
                    ));
                }
            };
            let written = match arg {
                FunctionArgExpr::Expr(written) => array.unwrap_or(written).clone(),
                FunctionArgExpr::QualifiedWildcard(row) => ast::Expr::QualifiedWildcard(
                    row.clone(),
                    ast::helpers::attached_token::AttachedToken::empty(),
                ),
                _ => return Err(Error::new(SqlState::SYNTAX_ERROR, "syntax error at or near \"*\"")),
            };
            given.push(Argument { name, value: self.expr(&written)?, written, is_array: array.is_some() });
        }
        Ok(given)
    }

    /// A `refcursor` is carried as text, so types cannot tell overloads for the two apart. Among such overloads, keeps the one
    /// that takes a `refcursor` for exactly the arguments that are cursor variables, if there is one.
    fn prefer_by_cursors(&self, candidates: &mut Vec<Candidate>, args: &[Argument], types: &[SqlType]) {
        if !candidates.iter().any(|(routine, _)| routine.types().any(|ty| ty == Routine::REFCURSOR)) {
            return;
        }
        let is_cursor = |arg: &Argument| {
            let name = match bare(&arg.written) {
                ast::Expr::Identifier(name) => folded(name),
                ast::Expr::Value(value) => value.to_string(),
                _ => return false,
            };
            self.variables().is_some_and(|Variables { program, scope, .. }| {
                program.resolve(*scope, &[name]).is_some_and(|(it, _)| program.cursors.contains(&it.slot))
            })
        };
        let fits = |(routine, positions): &Candidate| {
            let takes_cursor = |at: &usize| routine.parameters[*at].ty == Routine::REFCURSOR;
            positions.iter().zip(args).all(|(at, arg)| takes_cursor(at) == is_cursor(arg))
        };
        let preferred: Vec<Signature> =
            candidates.iter().filter(|it| fits(it)).map(|it| self.signature(it, types)).collect();
        candidates.retain(|it| fits(it) || !preferred.contains(&self.signature(it, types)));
    }

    /// The types that a candidate takes for arguments of the `given` types.
    fn signature(&self, (routine, positions): &Candidate, given: &[SqlType]) -> Signature {
        let database = &self.binder.database;
        let base = |oid: u32| {
            let domain = database.domains.get(&quiver_catalog::domain_of(oid));
            domain.and_then(|_| type_of_routine(database, oid)).map_or(oid, |ty| told_oid(&ty))
        };
        // The row of a typed table is also a value of its composite type.
        let of_type =
            |row: u32| database.tables.get(&quiver_base::TableId(relation_of_row_type(row)?.0))?.of_type();
        let taken =
            positions.iter().map(|at| &routine.parameters[*at]).zip(given).map(|(it, given)| match given {
                _ if it.mode == ParameterMode::Variadic => base(variadic_item(it.ty).unwrap_or(it.ty)),
                _ if it.ty == Routine::REFCURSOR => type_oid(&SqlType::Text),
                SqlType::Record(row)
                    if it.ty == Routine::RECORD
                        || row.oid.and_then(of_type) == Some(it.ty)
                        || (row.oid.is_none() && relation_of_row_type(it.ty).is_some()) =>
                {
                    told_oid(given)
                }
                _ => base(it.ty),
            });
        Signature { args: taken.collect(), result: Routine::VOID, strict: false }
    }

    fn is_built_in(&self, name: &RelationName) -> bool {
        is_function(&name.name) || self.binder.function(&name.name).is_some()
    }

    /// Whether the search path names a schema before `pg_catalog`, which comes first if the path does not name it.
    fn precedes_catalog(&self, schema: u32) -> bool {
        let (path, database) = (&self.binder.search_path, &self.binder.database);
        let before = &path[..path.iter().position(|name| name == "pg_catalog").unwrap_or(0)];
        before.iter().any(|name| database.schema_named(name).is_some_and(|it| it.id == schema))
    }

    fn choose(
        &self,
        name: &RelationName,
        mut candidates: Vec<Candidate>,
        types: &[SqlType],
        has_names: bool,
    ) -> Result<Option<Candidate>> {
        let oids: Vec<u32> = types.iter().map(told_oid).collect();
        let is_of_extension = name.schema.as_deref() == Some("public")
            && quiver_functions::extension_function(&name.name).is_some();
        let built_in = chosen_function(&name.name, &types.iter().map(type_oid).collect::<Vec<_>>())
            .filter(|_| (name.schema.is_none() || is_of_extension) && !has_names)
            .filter(|_| !candidates.iter().any(|(it, _)| built_in_routines::contains(it)));
        let built_in = match built_in {
            Some(Choice::One(signature) | Choice::Undetermined(signature)) => Some(signature),
            _ => None,
        };
        // The caller of a standard body must not be able to replace its built-in functions through the search path.
        let body_owner = self.variables().and_then(|it| it.standard_owner).filter(|_| built_in.is_some());
        candidates.retain(|(it, _)| body_owner.is_none_or(|owner| it.owner == owner));
        let signatures: Vec<Signature> =
            candidates.iter().map(|it| self.signature(it, types)).chain(built_in).collect();
        let best = best_candidates(&signatures, &oids);
        let Some(first) = best.first() else {
            return if self.is_built_in(name) {
                Ok(None)
            } else {
                Err(undefined_function(&name.to_string(), types))
            };
        };
        let ambiguous = || Err(ambiguous_function(&name.to_string(), types));
        if best.iter().any(|it| it.args != first.args) {
            return ambiguous();
        }
        // Among equal signatures, the earliest schema comes first, and there a routine that is not variadic.
        let is_built_in = signatures.get(candidates.len()).is_some_and(|it| it.args == first.args);
        candidates.retain(|it| self.signature(it, types).args == first.args);
        let follows_path = name.schema.is_none() && body_owner.is_none();
        let unknown = type_oid(&SqlType::Unknown);
        // A routine for the very types of the arguments fits better than a polymorphic built-in function.
        let is_closer = is_built_in
            && !is_declared(&name.name, &first.args)
            && first.args.iter().zip(&oids).all(|(taken, given)| taken == given || *given == unknown);
        let prevails = |(it, _): &Candidate| {
            (is_closer && it.input_types().starts_with(&first.args))
                || (follows_path && self.precedes_catalog(it.schema))
        };
        if is_built_in && !candidates.first().is_some_and(prevails) {
            return Ok(None);
        }
        let schema = candidates[0].0.schema;
        candidates.retain(|(it, _)| it.schema == schema);
        if !candidates.iter().all(|(it, _)| is_variadic(it)) {
            candidates.retain(|(it, _)| !is_variadic(it));
        }
        // A stored call was unambiguous when it was defined, so an overload with a further default has come later.
        match candidates.len() > 1 && !self.is_stored && !self.binder.reads_stored_text() {
            true => ambiguous(),
            false => Ok(candidates.into_iter().min_by_key(|(it, _)| it.oid)),
        }
    }

    /// Whether the expression belongs to a table, or is evaluated without a check of the statement's requirements. The
    /// interpreter then checks the privilege when it is called.
    pub(super) fn is_checked_at_call(&self) -> bool {
        matches!(
            self.scope.clause,
            Clause::Check | Clause::Default | Clause::CopyWhere | Clause::Transform | Clause::Generation
        )
    }

    fn check_use(&self, routine: &Routine, name: &RelationName, is_procedure: bool) -> Result<()> {
        let clause = self.scope.clause;
        if routine.is_procedure != is_procedure {
            let (what, hint) = match is_procedure {
                true => ("not a", "To call a function, use SELECT."),
                false => ("a", "To call a procedure, use CALL."),
            };
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("{name} is {what} procedure"))
                .with_hint(hint));
        }
        if routine.result == Routine::TRIGGER {
            return Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "trigger functions can only be called as triggers",
            ));
        }
        if clause == Clause::Expiration {
            return Err(Error::unsupported(format!("a user-defined function in {}", clause.name())));
        }
        if !self.is_checked_at_call() && !built_in_routines::contains(routine) {
            self.binder.use_routine(routine.oid);
        }
        // The plan depends on the columns of a table whose row type the routine uses.
        if routine.types().any(|ty| relation_of_row_type(ty).is_some()) {
            self.binder.reads.note_all();
        }
        Ok(())
    }

    fn arranged(&self, chosen: &Candidate, given: &[Argument], types: &[SqlType]) -> Result<RoutineCall> {
        let ((routine, positions), database, typing) = (chosen, &self.binder.database, self.typing());
        let (signature, oids) =
            (self.signature(chosen, types), types.iter().map(told_oid).collect::<Vec<_>>());
        // The catalog does not tell arrays apart by their dimensions, so a call with several has them in all its arrays.
        let has_dimensions = types.iter().any(|ty| is_multi(ty) || is_nested(ty));
        let actual = |at: usize, oid: u32| {
            let ty = type_of_routine(database, oid).or_else(|| {
                let real = instantiated(&Signature { result: oid, ..signature.clone() }, &oids)?.result;
                match real {
                    Routine::RECORD => {
                        positions.iter().position(|it| *it == at).map(|arg| types[arg].clone())
                    }
                    _ => type_of_routine(database, real),
                }
                .filter(|ty| *ty != SqlType::Unknown)
                .or_else(|| {
                    let row = shared_row(oid, &signature.args, types)?;
                    [row.clone(), SqlType::Array(Box::new(row.clone()))]
                        .into_iter()
                        .find(|ty| told_oid(ty) == real)
                })
            })?;
            Some(ty.with_any_dimensions().filter(|_| has_dimensions).unwrap_or(ty))
        };
        let all = routine.types().enumerate().map(|(at, oid)| actual(at, oid)).collect();
        let mut callee = callee_with(routine, all).ok_or_else(undetermined)?;
        if let Some(aggregate) = &routine.aggregate {
            callee
                .predefined
                .push(("state".to_owned(), actual(usize::MAX, aggregate.state).ok_or_else(undetermined)?));
        }
        let (mut args, mut outputs) = (Vec::new(), Vec::new());
        for (at, (parameter, ty)) in routine.parameters.iter().zip(&callee.parameters).enumerate() {
            let own: Vec<&Argument> =
                given.iter().zip(positions).filter(|(_, it)| **it == at).map(|(arg, _)| arg).collect();
            if parameter.mode.is_output() {
                outputs.push(own.first().map(|it| it.written.clone()));
            }
            let value = match (own.first(), &parameter.default, ty) {
                (Some(_), _, SqlType::Array(item)) if parameter.mode == ParameterMode::Variadic => typing
                    .call(
                        "make_array",
                        own.iter().map(|it| typing.cast(it.value.clone(), item)).collect::<Result<_>>()?,
                    )?,
                (Some(only), ..) => only.value.clone(),
                (None, Some(_), _) if self.binder.is_resolving() => null(),
                (None, Some(default), _) => self.default_argument(default)?,
                (None, None, _) => continue,
            };
            // The interpreter applies the modifier of a domain, with the rules of an assignment.
            let value = typing.cast(value, &without_modifier(ty))?;
            args.extend(parameter.mode.is_input().then_some(value));
        }
        Ok(RoutineCall { callee, args, outputs })
    }

    fn default_argument(&self, sql: &str) -> Result<Expr> {
        if self.binder.nesting >= NESTING_MAX {
            return Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded"));
        }
        self.binder.for_function_body().expression(
            &parse_expression(sql)?,
            &DFSchema::empty(),
            Clause::Default,
        )
    }
}
