//! The target list of a SELECT: its output columns, and behind them the expressions that it only sorts or groups by. ORDER BY, GROUP BY
//! and DISTINCT ON refer to targets by position, so that an expression is computed once however often it is named.

use crate::bind::analyzer::Analyzer;
use crate::bind::clause::Clause;
use crate::bind::expressions::bare;
use crate::bind::expressions::literals::number_text;
use crate::bind::names::scope::Match;
use crate::bind::operators::records;
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast::{self, SelectItem, SelectItemQualifiedWildcardKind, Value};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_parser::{at_span, column_name, folded, idents};

/// The most output columns, as in PostgreSQL.
const OUTPUTS_MAX: usize = 1_664;

pub(super) struct Targets {
    pub exprs: Vec<Expr>,
    /// The names of the first of them, which are the output columns.
    pub names: Vec<String>,
}

impl Analyzer<'_> {
    /// The names and values of a select list or a RETURNING list, with `*` spelled out.
    pub fn select_list(&mut self, items: &[SelectItem], clause: Clause) -> Result<Vec<(String, Expr)>> {
        let mut outputs = Vec::with_capacity(items.len());
        for item in items {
            match item {
                SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } if matches!(bare(expr), ast::Expr::Array(array) if array.elem.is_empty()) =>
                {
                    let error =
                        Error::new(SqlState::INDETERMINATE_DATATYPE, "cannot determine type of empty array");
                    return Err(error
                        .with_hint("Explicitly cast to the desired type, for example ARRAY[]::integer[]."));
                }
                SelectItem::UnnamedExpr(expr) => {
                    outputs.push((column_name(expr), self.expression(expr, clause)?))
                }
                SelectItem::ExprWithAlias { expr, alias } => {
                    outputs.push((folded(alias), self.expression(expr, clause)?))
                }
                SelectItem::Wildcard(_) if self.scope.relations.is_empty() => {
                    return Err(Error::new(
                        SqlState::SYNTAX_ERROR,
                        "SELECT * with no tables specified is not valid",
                    ));
                }
                SelectItem::Wildcard(_) => outputs.extend(self.named_values(0, &self.scope.visible.columns)?),
                SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), _) => {
                    let (distance, relation) = self.relation(&idents(name))?;
                    outputs.extend(self.columns_of(distance, relation)?);
                }
                SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::Expr(row), _) => {
                    let row = self.expression(row, clause)?;
                    outputs.extend(records::fields(row, &self.typing())?);
                }
                other => return Err(Error::unsupported(format!("{other} in a select list"))),
            }
        }
        if outputs.len() > OUTPUTS_MAX {
            let message = format!("target lists can have at most {OUTPUTS_MAX} entries");
            return Err(Error::new(SqlState::TOO_MANY_COLUMNS, message));
        }
        Ok(outputs)
    }

    /// The target that a key of ORDER BY, GROUP BY or DISTINCT ON means; it is added if there is none. By itself a name may be an output
    /// column, and a number is a position. Within an expression, names are those of FROM.
    pub(super) fn target_of(
        &mut self,
        key: &ast::Expr,
        targets: &mut Targets,
        clause: Clause,
    ) -> Result<usize> {
        // In GROUP BY a column of FROM goes before an output column.
        let is_column =
            |name| clause == Clause::GroupBy && !matches!(self.scope.column(&folded(name)), Match::None);
        let named = match bare(key) {
            ast::Expr::Identifier(name) if is_column(name) => None,
            key => output_named(key, targets, clause)?,
        };
        let at = match named {
            Some(at) => at,
            None => {
                let expr = self.expression(key, clause)?;
                targets.exprs.iter().position(|target| *target == expr).unwrap_or_else(|| {
                    targets.exprs.push(expr);
                    targets.exprs.len() - 1
                })
            }
        };
        targets.exprs[at] = self.typing().adapt(std::mem::take(&mut targets.exprs[at]), &SqlType::Text)?;
        Ok(at)
    }
}

/// The output column that a name or a number means by itself.
pub(super) fn output_named(key: &ast::Expr, targets: &Targets, clause: Clause) -> Result<Option<usize>> {
    let clause = clause.name();
    let no_integer = || Error::new(SqlState::SYNTAX_ERROR, format!("non-integer constant in {clause}"));
    match bare(key) {
        ast::Expr::Identifier(ident) => {
            let name = folded(ident);
            let mut found = (0..targets.names.len()).filter(|at| targets.names[*at] == name);
            let Some(first) = found.next() else { return Ok(None) };
            if found.any(|other| targets.exprs[other] != targets.exprs[first]) {
                let message = format!("{clause} \"{name}\" is ambiguous");
                return Err(at_span(Error::new(SqlState::AMBIGUOUS_COLUMN, message), ident.span));
            }
            Ok(Some(first))
        }
        number if let Some(text) = number_text(number) => {
            let position: i32 = text.parse().map_err(|_| no_integer())?;
            let at = usize::try_from(position).ok().and_then(|position| position.checked_sub(1));
            at.filter(|at| *at < targets.names.len()).map(Some).ok_or_else(|| {
                let message = format!("{clause} position {position} is not in select list");
                Error::new(SqlState::INVALID_COLUMN_REFERENCE, message)
            })
        }
        ast::Expr::Value(value) if !matches!(value.value, Value::Placeholder(_)) => {
            Err(at_span(no_integer(), value.span))
        }
        _ => Ok(None),
    }
}
