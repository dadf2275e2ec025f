//! Assignment to an item, a slice or a field of a column.

use super::calls::plain_argument;
use crate::bind::analyzer::Analyzer;
use crate::bind::build::{call, null};
use crate::bind::operators::subscripts::{hstore_subscript, jsonb_subscript, position};
use crate::bind::types::casts::cast_expr;
use crate::bind::{Clause, WriteTarget, can_assign};
use datafusion::common::DFSchema;
use datafusion::logical_expr::{Expr, lit};
use datafusion::sql::sqlparser::ast::{self, AccessExpr, Subscript};
use quiver_base::{Error, MultiArrays, Result, Shape, SqlState, SqlType};
use quiver_catalog::Column;
use quiver_functions::{ArrayOperation, Step, assign_part};
use quiver_parser::folded;
use quiver_types::{CastContext, is_integer};

/// The maximum number of subscripts and fields in one assignment target.
const STEPS_MAX: usize = 100;

/// The column or the variable that an assignment changes a part of.
#[derive(Clone, Copy)]
struct Whole<'a> {
    name: &'a str,
    ty: &'a SqlType,
    is_variable: bool,
}

impl Analyzer<'_> {
    /// The value that a column of the target has before an update. As in PostgreSQL, changing a part of it needs no SELECT
    /// privilege.
    pub fn old_value(&self, target: &WriteTarget, column: &Column) -> Result<Expr> {
        let relation = self.scope.relations.iter().find(|it| it.used == Some(target.used));
        let relation = relation.ok_or_else(|| Error::internal("the target of a write is not in scope"))?;
        Ok(Expr::Column(datafusion::common::Column::new(relation.qualifier.clone(), &column.name)))
    }

    /// The new value of a variable of PL/pgSQL, given the arguments of [`ASSIGN_PART`](quiver_parser::plpgsql::ASSIGN_PART).
    pub(super) fn variable_with_part(&mut self, args: &[ast::FunctionArg]) -> Result<Expr> {
        let [Some(ast::Expr::CompoundFieldAccess { root, access_chain }), Some(value)] =
            args.iter().map(plain_argument).collect::<Vec<_>>()[..]
        else {
            return Err(Error::new(SqlState::SYNTAX_ERROR, "invalid target of an assignment"));
        };
        let old = self.expr(root)?;
        let (name, ty) = (super::bare(root).to_string().replace('"', ""), self.typing().of(&old)?);
        let whole = Whole { name: &name, ty: &ty, is_variable: true };
        let value = self.expression(value, Clause::Update)?;
        self.with_path(whole, Some(old), access_chain, value, Clause::Update, &DFSchema::empty())
    }

    /// The value of a column after `value` has replaced the part of `old` at `path`. A new row has no old value.
    pub fn with_part(
        &mut self,
        column: &Column,
        old: Option<Expr>,
        path: &[AccessExpr],
        value: Expr,
        clause: Clause,
        schema: &DFSchema,
    ) -> Result<Expr> {
        let whole = Whole { name: &column.name, ty: &column.ty, is_variable: false };
        self.with_path(whole, old, path, value, clause, schema)
    }

    /// A value with the type of a part. PL/pgSQL converts through text where there is no assignment cast.
    fn as_part(&self, whole: Whole<'_>, value: Expr, part: &SqlType, schema: &DFSchema) -> Result<Expr> {
        let typing = self.binder.typing(schema);
        let value = self.binder.with_assignment_cast(value, schema, part)?;
        let from = typing.of(&value)?;
        if whole.is_variable && from != SqlType::Unknown && !can_assign(&from, part) {
            return typing.cast(typing.cast(value, &SqlType::Text)?, part);
        }
        self.binder.assigned(value, schema, part, whole.name, CastContext::Assignment)
    }

    fn with_path(
        &mut self,
        whole: Whole<'_>,
        old: Option<Expr>,
        path: &[AccessExpr],
        value: Expr,
        clause: Clause,
        schema: &DFSchema,
    ) -> Result<Expr> {
        if path.len() > STEPS_MAX {
            let message = format!("an assignment can have at most {STEPS_MAX} subscripts");
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        let ty = whole.ty;
        let old = old.map_or_else(|| self.typing().adapt(null(), ty), Ok)?;
        let SqlType::MultiArray(item) = ty else {
            return self.with_steps(whole, old, path, value, clause, schema);
        };
        if path.len() == 1 {
            let (list, style) = (SqlType::Array(item.clone()), self.binder.style.clone());
            let old = cast_expr(old, ty, &list, CastContext::Assignment, &style)?;
            let new = self.with_steps(Whole { ty: &list, ..whole }, old, path, value, clause, schema)?;
            return cast_expr(new, &list, ty, CastContext::Assignment, &style);
        }
        let is_slice = path.iter().any(|it| matches!(it, AccessExpr::Subscript(Subscript::Slice { .. })));
        let part = if is_slice { ty } else { &**item };
        let mut args = vec![old, self.as_part(whole, value, part, schema)?];
        let mut bound = |written: Option<&ast::Expr>| {
            let Some(written) = written else { return Ok(lit(i64::MAX)) };
            let (value, typing) = (self.expression(written, clause)?, self.binder.typing(schema));
            typing.cast(position(value, &typing)?, &SqlType::Int4)
        };
        for access in path {
            match access {
                AccessExpr::Subscript(Subscript::Index { index }) => {
                    args.extend(is_slice.then(|| lit(1)).into_iter().chain([bound(Some(index))?]));
                }
                AccessExpr::Subscript(Subscript::Slice { lower_bound, upper_bound, .. }) => {
                    args.extend([bound(lower_bound.as_ref())?, bound(upper_bound.as_ref())?]);
                }
                AccessExpr::Dot(_) => {
                    return Err(Error::new(
                        SqlState::DATATYPE_MISMATCH,
                        format!("{item} is not a composite type"),
                    ));
                }
            }
        }
        Ok(if is_slice { ArrayOperation::SetSlice } else { ArrayOperation::SetItem }.call(args))
    }

    /// As [`Self::with_part`], for a value in which each step leads to a part of the one before.
    fn with_steps(
        &mut self,
        whole: Whole<'_>,
        old: Expr,
        path: &[AccessExpr],
        value: Expr,
        clause: Clause,
        schema: &DFSchema,
    ) -> Result<Expr> {
        let (mut args, mut steps, mut ty) = (vec![old, null()], Vec::new(), whole.ty.clone());
        for access in path {
            let step;
            (step, ty) =
                self.in_clause(clause, |this| this.step(&ty, access, steps.last().copied(), &mut args))?;
            if !matches!(steps.last(), Some(Step::Path(_))) {
                steps.push(step);
            }
        }
        args[1] = self.as_part(whole, value, &ty, schema)?;
        Ok(call(assign_part(whole.ty.clone(), steps), args))
    }

    /// Returns a step into a value and the type of that part, and adds the step's subscripts to `args`.
    fn step(
        &mut self,
        ty: &SqlType,
        access: &AccessExpr,
        previous: Option<Step>,
        args: &mut Vec<Expr>,
    ) -> Result<(Step, SqlType)> {
        let mismatch = |message: String| Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
        let mut argument = |written: &ast::Expr| -> Result<usize> {
            let (value, typing) = (self.expr(written)?, self.typing());
            let value = match ty {
                SqlType::Jsonb => jsonb_subscript(value, &typing)?,
                SqlType::Hstore => hstore_subscript(value, &typing)?,
                _ => position(value, &typing)?,
            };
            let to = if is_integer(&typing.of(&value)?) { SqlType::Int4 } else { SqlType::Text };
            args.push(typing.cast(value, &to)?);
            Ok(args.len() - 1)
        };
        let subscript =
            match (access, ty) {
                (AccessExpr::Subscript(subscript), _) => subscript,
                (AccessExpr::Dot(ast::Expr::Identifier(name)), SqlType::Record(row)) => {
                    let name = folded(name);
                    let at = row.fields.iter().position(|(field, _)| *field == name).ok_or_else(|| {
let message = format!("cannot assign to field \"{name}\" because there is no such column in its data type");
Error::new(SqlState::UNDEFINED_COLUMN, message) })?;
                    return Ok((Step::Field(at), row.fields[at].1.clone()));
                }
                (AccessExpr::Dot(name), _) => {
                    return mismatch(format!(
                        "cannot assign to field \"{name}\" because {ty} is not a composite type"
                    ));
                }
            };
        match (subscript, ty) {
            _ if matches!(previous, Some(Step::Item(_) | Step::Slice(..))) => Err(MultiArrays::refusal()),
            (Subscript::Index { index }, SqlType::Jsonb) => {
                Ok((Step::Path(argument(index)?), SqlType::Jsonb))
            }
            (Subscript::Index { index }, SqlType::Hstore) => Ok((Step::Key(argument(index)?), SqlType::Text)),
            (Subscript::Index { index }, SqlType::Geometry(Shape::Point)) => {
                Ok((Step::Coordinate(argument(index)?), SqlType::Float8))
            }
            (_, SqlType::Hstore) => {
                Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "hstore allows only one subscript"))
            }
            (_, SqlType::Jsonb) => mismatch("jsonb subscript does not support slices".to_owned()),
            (Subscript::Index { index }, SqlType::Array(item)) => {
                Ok((Step::Item(argument(index)?), (**item).clone()))
            }
            (Subscript::Slice { lower_bound, upper_bound, .. }, SqlType::Array(_)) => {
                let lower = lower_bound.as_ref().map(&mut argument).transpose()?;
                Ok((Step::Slice(lower, upper_bound.as_ref().map(argument).transpose()?), ty.clone()))
            }
            _ => mismatch(format!("cannot subscript type {ty} because it does not support subscripting")),
        }
    }
}
