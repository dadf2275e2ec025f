//! Compiles an IMMUTABLE function that an index calls into a function over whole batches. Storage computes index keys on its own
//! threads, where there is no session for the interpreter. Queries get the same function, by which the planner recognises the
//! index.

use super::RoutineCall;
use super::inline::only_expression;
use crate::bind::Binder;
use crate::bind::analyzer::Analyzer;
use crate::bind::build::null;
use crate::bind::clause::Clause;
use crate::context::{Callee, Variables};
use arrow::array::{ArrayRef, AsArray, BooleanArray, RecordBatch, RecordBatchOptions, new_null_array};
use arrow::compute::{filter_record_batch, interleave, not};
use arrow::datatypes::{DataType, Schema};
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::{Expr, Volatility, ident};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::sql::sqlparser::ast;
use quiver_base::numeric::convert;
use quiver_base::{Error, Result, SqlType};
use quiver_catalog::{FIRST_USER_OID, RoutineCopy};
use quiver_functions::Function;
use quiver_parser::ddl::TypeReference;
use quiver_parser::plpgsql::{self, Action, Program, Slot, Sql, Step, Target};
use quiver_parser::{Statement, parse};
use quiver_types::oids::{shows_name, type_of_oid};
use quiver_types::{CastContext, from_datafusion};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

/// The maximum number of expressions in a compiled body. The statements after an IF are compiled once for each branch that
/// reaches them.
const EXPRESSIONS_MAX: usize = 256;

/// The maximum depth of calls between compiled functions. The limit also refuses recursion.
const NESTING_MAX: u8 = 4;

/// Prefixes of the names of stable functions whose result does not depend on the session, unless they work on times.
const SESSION_FREE: [&str; 9] = [
    "array_to_",
    "cast",
    "concat",
    "format",
    "json_build_",
    "jsonb_build_",
    "to_json",
    "to_number",
    "unaccent",
];

/// The same for functions of times that depend only on the time zone.
const ZONED: [&str; 5] = ["date_part", "date_trunc", "extract_", "to_char", "to_date"];

/// A body over a batch that has a column for each variable.
enum Body {
    Return(Arc<dyn PhysicalExpr>),
    Assign(Slot, Arc<dyn PhysicalExpr>, Box<Body>),
    If(Arc<dyn PhysicalExpr>, Box<[Body; 2]>),
}

impl Body {
    fn run(&self, rows: &RecordBatch, result: &DataType) -> Result<ArrayRef> {
        if rows.num_rows() == 0 {
            return Ok(new_null_array(result, 0));
        }
        let (Body::Return(expr) | Body::Assign(_, expr, _) | Body::If(expr, _)) = self;
        let values =
            expr.evaluate(rows).and_then(|it| it.into_array(rows.num_rows())).map_err(from_datafusion)?;
        match self {
            Body::Return(_) => convert(&values, result),
            Body::Assign(slot, _, next) => {
                let mut columns = rows.columns().to_vec();
                columns[*slot] = convert(&values, columns[*slot].data_type())?;
                next.run(&RecordBatch::try_new(rows.schema(), columns)?, result)
            }
            Body::If(_, branches) => {
                let holds: BooleanArray =
                    values.as_boolean().iter().map(|it| Some(it == Some(true))).collect();
                let then = branches[0].run(&filter_record_batch(rows, &holds)?, result)?;
                let otherwise = branches[1].run(&filter_record_batch(rows, &not(&holds)?)?, result)?;
                let mut taken = [0, 0];
                let source = |holds: bool| {
                    let branch = usize::from(!holds);
                    taken[branch] += 1;
                    (branch, taken[branch] - 1)
                };
                Ok(interleave(&[&then, &otherwise], &holds.values().iter().map(source).collect::<Vec<_>>())?)
            }
        }
    }
}

struct Compiler<'a> {
    binder: Binder,
    callee: &'a Callee,
    program: &'a Arc<Program>,
    /// The type of each variable, and a row of them.
    types: Vec<SqlType>,
    row: DFSchema,
    /// The text of each expression so far.
    expressions: Vec<String>,
    /// The oids of the text search objects that these use.
    text_search: Vec<u32>,
}

fn refused<T>(callee: &Callee, reason: &str) -> Result<T> {
    Err(Error::unsupported(format!("an index on function {}, which {reason},", callee.routine.name))
        .with_hint("Store the result in a generated column, and index that column."))
}

fn column_name(slot: Slot) -> String {
    format!("variable {slot}")
}

impl Compiler<'_> {
    fn body(&mut self, inputs: &[Slot]) -> Result<Body> {
        let block = &self.program.block;
        let mut body = self.steps(&block.steps.iter().collect::<Vec<_>>())?;
        for (slot, default) in block.declarations.iter().rev().filter_map(|it| Some((it.slot, it.default?))) {
            body = Body::Assign(slot, self.fragment(default, &self.types[slot].clone())?, Box::new(body));
        }
        let has_null = inputs.iter().map(|slot| ident(column_name(*slot)).is_null()).reduce(Expr::or);
        if let Some(has_null) = has_null.filter(|_| self.callee.routine.is_strict) {
            let skipped = Body::Return(self.expression(null(), &self.callee.result)?);
            body = Body::If(self.expression(has_null, &SqlType::Bool)?, Box::new([skipped, body]));
        }
        Ok(body)
    }

    fn steps(&mut self, steps: &[&Step]) -> Result<Body> {
        let [first, rest @ ..] = steps else { return refused(self.callee, "can end without RETURN") };
        Ok(match &first.action {
            Action::Return(Some(sql)) | Action::Result(sql) => {
                Body::Return(self.fragment(*sql, &self.callee.result)?)
            }
            Action::Assign { target: Target { slot, field: None }, subscript: None, value } => Body::Assign(
                *slot,
                self.fragment(*value, &self.types[*slot].clone())?,
                Box::new(self.steps(rest)?),
            ),
            Action::Choose { operand: None, branches, otherwise: Some(otherwise) } => {
                let conditions = branches
                    .iter()
                    .map(|(it, _)| self.fragment(*it, &SqlType::Bool))
                    .collect::<Result<Vec<_>>>()?;
                let mut branch =
                    |own: &[Step]| self.steps(&own.iter().chain(rest.iter().copied()).collect::<Vec<_>>());
                let mut body = branch(otherwise)?;
                for (condition, (_, steps)) in conditions.into_iter().zip(branches).rev() {
                    body = Body::If(condition, Box::new([branch(steps)?, body]));
                }
                body
            }
            _ => return refused(self.callee, "has other statements than assignments, IF and RETURN"),
        })
    }

    fn fragment(&mut self, Sql(at): Sql, ty: &SqlType) -> Result<Arc<dyn PhysicalExpr>> {
        quiver_base::check_interrupts()?;
        let fragment = &self.program.fragments[at];
        let parsed = parse(&fragment.text)?.swap_remove(0);
        let written = match &parsed.statement {
            Statement::Plannable(tree) if let ast::Statement::Query(query) = &**tree => {
                only_expression(query)
            }
            _ => None,
        };
        let Some(written) = written else { return refused(self.callee, "runs a query") };
        self.binder.variables = Some(Arc::new(Variables {
            program: self.program.clone(),
            scope: fragment.scope,
            types: self.types.iter().map(|ty| Some(Arc::new(ty.clone()))).collect(),
            values: Some((0..self.types.len()).map(|slot| ident(column_name(slot))).collect()),
            ..Variables::default()
        }));
        let value = Analyzer::over(&self.binder, &self.row).expression(written, Clause::IndexExpression)?;
        self.expression(value, ty)
    }

    fn expression(&mut self, value: Expr, ty: &SqlType) -> Result<Arc<dyn PhysicalExpr>> {
        if self.expressions.len() == EXPRESSIONS_MAX {
            return refused(self.callee, "has too many branches");
        }
        let value = self.binder.assigned(value, &self.row, ty, "", CastContext::Assignment);
        let value = value.or_else(|_| refused(self.callee, "converts a value without a cast"))?;
        let mut parts = Vec::new();
        let visited = value.apply(|part| {
            parts.push(part);
            Ok(TreeNodeRecursion::Continue)
        });
        visited.map_err(from_datafusion)?;
        for part in parts {
            match (part, self.binder.type_of(part, &self.row)) {
                (
                    Expr::Literal(ScalarValue::Int64(Some(oid)), _),
                    Ok(SqlType::Regconfig | SqlType::Regdictionary),
                ) => {
                    self.text_search.extend(u32::try_from(*oid));
                }
                (_, Ok(SqlType::Regconfig | SqlType::Regdictionary)) => {
                    return refused(self.callee, "does not name its text search configuration");
                }
                _ if self.reads_session(part) => return refused(self.callee, "depends on the session"),
                _ => {}
            }
        }
        self.expressions.push(value.to_string());
        self.binder.engine.bind_expr(&self.binder.state, value, &self.row)
    }

    fn reads_session(&self, expr: &Expr) -> bool {
        let Expr::ScalarFunction(call) = expr else { return false };
        let name = call.func.name();
        let is_among =
            |prefixes: &[&str]| prefixes.iter().any(|it| name.starts_with(it)) && name != "format_type";
        let mut types =
            call.args.iter().chain([expr]).filter_map(|it| self.binder.type_of(it, &self.row).ok());
        match call.func.signature().volatility {
            Volatility::Immutable => false,
            _ if matches!(
                (name, call.args.len()),
                ("timezone", 2) | ("extract_epoch" | "to_timestamp", 1)
            ) =>
            {
                false
            }
            _ if is_among(&ZONED) => types.any(|ty| matches!(ty, SqlType::Timestamptz(_))),
            _ if is_among(&SESSION_FREE) => {
                types.any(|ty| quiver_functions::is_time(&ty) || (name == "cast" && shows_name(&ty)))
            }
            _ => true,
        }
    }
}

impl Binder {
    /// Adds the functions that the expressions of an index call to a binder that has no session.
    pub fn with_routines(self, copies: &[&RoutineCopy]) -> Binder {
        if copies.is_empty() {
            return self;
        }
        let database = Arc::new(self.database.with_routines(copies));
        let mut binder = self.with_database(database);
        binder.site = Some(Arc::default());
        binder
    }

    /// The call as a function that needs no session; 0A000 if its body is not simple enough.
    pub(super) fn compiled_call(&self, call: &RoutineCall) -> Result<Expr> {
        let (callee, routine) = (&call.callee, &call.callee.routine);
        let program = Arc::new(plpgsql::parse(routine, &[])?);
        let schema = self.database.schemas.get(&routine.schema).map_or("", |it| &it.name);
        let mut binder = self.for_function_body();
        binder.search_path = match routine.settings.as_slice() {
            [] => vec![schema.to_owned(), "public".to_owned()],
            [(name, path)] if name == "search_path" => {
                path.split(',').map(|it| it.trim().trim_matches('"').to_owned()).collect()
            }
            _ => return refused(callee, "has a SET clause"),
        };
        let types = binder.variable_types(callee, &program)?;
        let fields = types.iter().enumerate().map(|(slot, ty)| ty.field(&column_name(slot), true));
        let columns = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        let row = DFSchema::try_from(columns.clone()).map_err(from_datafusion)?;
        let inputs: Vec<Slot> =
            (0..routine.parameters.len()).filter(|at| routine.parameters[*at].mode.is_input()).collect();
        let mut compiler = Compiler {
            binder,
            callee,
            program: &program,
            types,
            row,
            expressions: Vec::new(),
            text_search: Vec::new(),
        };
        let body = compiler.body(&inputs)?;
        let text_search = self.database.text_search_copy(compiler.text_search);
        self.reads.compiled.lock().add(&self.database, routine, &text_search);
        // Plans and the filter cache identify a function by its name, so the name must change whenever the results may.
        let mut digest = DefaultHasher::new();
        (
            &routine.body,
            compiler.expressions,
            format!("{:?} {:?} {text_search:?}", compiler.types, callee.result),
        )
            .hash(&mut digest);
        let (name, result) =
            (format!("{schema}.{}#{:x}", routine.name, digest.finish()), callee.result.arrow_type());
        let function = Function::new(&name, Volatility::Immutable, callee.result.clone(), move |args| {
            let mut values: Vec<ArrayRef> =
                columns.fields().iter().map(|it| new_null_array(it.data_type(), args.rows())).collect();
            for (at, slot) in inputs.iter().enumerate() {
                values[*slot] = convert(args.array(at), values[*slot].data_type())?;
            }
            let count = RecordBatchOptions::new().with_row_count(Some(args.rows()));
            body.run(&RecordBatch::try_new_with_options(columns.clone(), values, &count)?, &result)
        });
        Ok(function.udf().call(call.args.clone()))
    }

    fn variable_types(&self, callee: &Callee, program: &Program) -> Result<Vec<SqlType>> {
        if self.nesting > NESTING_MAX {
            return refused(callee, "is nested too deeply");
        }
        if !program.block.handlers.is_empty() {
            return refused(callee, "has an exception handler");
        }
        let is_known = |ty: u32| {
            ty < FIRST_USER_OID || type_of_oid(ty).is_some() || self.database.enum_named_by(ty).is_some()
        };
        if !callee.routine.types().all(is_known) {
            return refused(callee, "uses a user-defined type other than an enum");
        }
        let mut types = callee.parameters.clone();
        types.resize(program.variables.len(), SqlType::Bool);
        for it in &program.block.declarations {
            types[it.slot] = match self.referenced_type(&it.ty) {
                Ok((oid, Some(ty)))
                    if !it.not_null
                        && matches!(it.ty, TypeReference::Named(_))
                        && type_of_oid(oid).is_some() =>
                {
                    ty
                }
                _ => return refused(callee, "has a variable that is not of a plain built-in type"),
            };
        }
        Ok(types)
    }
}
