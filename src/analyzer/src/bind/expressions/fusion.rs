//! `rrf(key, … [, weights => …] [, k => …] [, depth => …])`, a window function over all rows that is written without OVER.

use crate::bind::analyzer::Analyzer;
use crate::bind::build::contains;
use crate::bind::clause::Clause;
use crate::bind::functions::resolve::undefined_function;
use crate::bind::functions::vectors;
use crate::bind::types::casts::can_assign;
use crate::bind::types::keys;
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast::{self, FunctionArg, FunctionArgExpr, OrderByExpr};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_exec::{FusionOptions, rank_fusion};
use quiver_parser::folded;
use quiver_types::without_modifier;

/// The maximum number of keys in one call. Each key may run a search.
const KEYS_MAX: usize = 64;

impl Analyzer<'_> {
    pub(super) fn rank_fusion(&mut self, args: &[FunctionArg]) -> Result<Expr> {
        let clause = self.scope.clause;
        clause.allow_window().map_err(|error| {
            let place = match clause {
                Clause::AggregateArgument => "an aggregate function call",
                Clause::WindowArgument => "a window function call",
                other => other.name(),
            };
            Error::new(error.state(), format!("rrf is not allowed in {place}"))
                .with_hint("Like a window function, rrf may stand in the select list and in ORDER BY.")
        })?;
        self.scope.has.windows = true;
        self.in_clause(Clause::WindowArgument, |this| this.fusion_call(args))
    }

    fn fusion_call(&mut self, args: &[FunctionArg]) -> Result<Expr> {
        let (mut written, mut named) = (Vec::new(), Vec::new());
        for arg in args {
            match arg {
                FunctionArg::Unnamed(_) if !named.is_empty() => {
                    let message = "positional argument cannot follow named argument";
                    return Err(Error::new(SqlState::SYNTAX_ERROR, message));
                }
                FunctionArg::Unnamed(FunctionArgExpr::Expr(key)) => written.push(OrderByExpr {
                    expr: key.clone(),
                    options: Default::default(),
                    with_fill: None,
                }),
                FunctionArg::Named { name, arg: FunctionArgExpr::Expr(value), .. }
                | FunctionArg::ExprNamed {
                    name: ast::Expr::Identifier(name),
                    arg: FunctionArgExpr::Expr(value),
                    ..
                } => named.push((folded(name), value)),
                _ => return Err(undefined_function("rrf", &[])),
            }
        }
        if written.is_empty() {
            return Err(undefined_function("rrf", &[]));
        }
        if written.len() > KEYS_MAX {
            let message = format!("cannot pass more than {KEYS_MAX} keys to rrf");
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        let order = self.sort_keys(&written)?;
        let order = keys::sorted(vectors::sort_keys(order, &self.typing())?, &self.typing())?;
        // A number that was meant as k would give all rows the first rank.
        let is_constant = |key: &Expr| {
            matches!(key, Expr::Placeholder(_)) || key.as_literal().is_some_and(|value| !value.is_null())
        };
        if let Some(at) = order.iter().position(|key| is_constant(&key.expr)) {
            let message = format!("key {} of rrf is a constant", at + 1);
            return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
                .with_hint("Options are named arguments, as in rrf(a, b, weights => ARRAY[2, 1], k => 60, depth => 100)."));
        }
        let mut options = FusionOptions::default();
        for (name, value) in named {
            let (option, ty) = match name.as_str() {
                "k" => (&mut options.k, SqlType::Float8),
                "weights" => (&mut options.weights, SqlType::Array(Box::new(SqlType::Float8))),
                "depth" => (&mut options.depth, SqlType::Int8),
                _ => {
                    let message = format!("function rrf has no argument named \"{name}\"");
                    return Err(Error::new(SqlState::UNDEFINED_FUNCTION, message)
                        .with_hint("The named arguments are weights, k and depth."));
                }
            };
            if option.replace(self.fusion_option(&name, value, &ty)?).is_some() {
                let message = format!("argument name \"{name}\" used more than once");
                return Err(Error::new(SqlState::SYNTAX_ERROR, message));
            }
        }
        Ok(rank_fusion(order.into_iter().map(|key| key.expr).collect(), options))
    }

    /// A named argument, which has one value for all rows.
    fn fusion_option(&mut self, name: &str, value: &ast::Expr, ty: &SqlType) -> Result<Expr> {
        let value = match value {
            // Its items may be parameters without a type.
            ast::Expr::Array(array) if name == "weights" => self.array(&array.elem, Some(ty))?,
            value => self.expr(value)?,
        };
        let typing = self.typing();
        let value = typing.adapt(value, ty)?;
        let own = typing.of(&value)?;
        if !can_assign(&own, ty) {
            let message =
                format!("argument {name} of rrf must be type {ty}, not type {}", without_modifier(&own));
            return Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
        }
        let varies = |part: &Expr| matches!(part, Expr::Column(_) | Expr::AggregateFunction(_));
        if contains(&value, varies) || value.is_volatile() {
            let message = format!("argument {name} of rrf must not contain variables");
            return Err(Error::new(SqlState::INVALID_COLUMN_REFERENCE, message));
        }
        typing.cast(value, ty)
    }
}
