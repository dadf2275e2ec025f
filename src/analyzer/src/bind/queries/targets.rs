//! The target list of a SELECT: its output columns, followed by the expressions that it only sorts or groups by. ORDER BY, GROUP
//! BY and DISTINCT ON refer to targets by position, so that an expression is computed once however often it is named.

use crate::bind::analyzer::Analyzer;
use crate::bind::build::is_written_alike;
use crate::bind::clause::Clause;
use crate::bind::expressions::bare;
use crate::bind::expressions::declared_domains::Domains;
use crate::bind::expressions::literals::number_text;
use crate::bind::names::scope::Match;
use crate::bind::operators::records;
use crate::bind::routines::is_constant_as_key;
use crate::bind::types::collations::Derivation;
use crate::bind::types::params::Params;
use arrow::datatypes::Field;
use datafusion::logical_expr::{Expr, lit};
use datafusion::sql::sqlparser::ast::{self, SelectItem, SelectItemQualifiedWildcardKind, Value};
use datafusion::sql::sqlparser::tokenizer::Span;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_parser::{at_span, column_name, expanded_row, folded};

/// The maximum number of output columns, as in PostgreSQL.
const OUTPUTS_MAX: usize = 1_664;

pub(super) struct Targets {
    pub exprs: Vec<Expr>,
    /// The names of the output columns, which are the first targets.
    pub names: Vec<String>,
    /// The collations of the output columns.
    pub collations: Vec<Derivation>,
    pub domains: Domains,
}

/// A column of a select list or a RETURNING list.
#[derive(Debug)]
pub struct Output {
    /// The column's name.
    pub name: String,
    /// The column's value.
    pub value: Expr,
    pub(in crate::bind) collation: Derivation,
    /// The oid of the column's type if that is a domain or an array of one.
    pub domain: Option<u32>,
}

impl Output {
    /// The field of a result column for this output.
    pub fn field(&self, ty: &SqlType) -> Field {
        self.collation.mark(ty.field(&self.name, true))
    }
}

impl Targets {
    /// Points the keys that count as constants to a real constant, so that their own targets are computed for each row of the
    /// result.
    pub(super) fn fix_constant_keys<'k>(&mut self, keys: impl Iterator<Item = &'k mut usize>) {
        for key in keys {
            if is_constant_as_key(&self.exprs[*key]) {
                *key = self.exprs.len();
                self.exprs.push(lit(""));
            }
        }
    }

    pub(super) fn of(outputs: Vec<Output>) -> Targets {
        let domains = outputs.iter().map(|output| output.domain).collect();
        let parts = outputs.into_iter().map(|output| (output.value, output.name, output.collation));
        let (exprs, names, collations) = parts.collect();
        Targets { exprs, names, collations, domains }
    }
}

impl Analyzer<'_> {
    /// The names and values of a select list or a RETURNING list, with `*` spelled out.
    pub fn select_list(&mut self, items: &[SelectItem], clause: Clause) -> Result<Vec<Output>> {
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
                SelectItem::UnnamedExpr(expr) if let Some(row) = expanded_row(expr) => {
                    outputs.extend(self.expanded_fields(row, clause)?);
                }
                SelectItem::UnnamedExpr(expr) => {
                    let (value, collation) = self.collated_expression(expr, clause)?;
                    let name = column_name(expr);
                    if !matches!(expr, ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_)) {
                        self.binder.params.note_implicit_name(&name);
                    }
                    outputs.push(Output { name, value, collation, domain: self.declared_domain(expr) });
                }
                SelectItem::ExprWithAlias { expr, alias } => {
                    let (value, collation) = self.collated_expression(expr, clause)?;
                    outputs.push(Output {
                        name: folded(alias),
                        value,
                        collation,
                        domain: self.declared_domain(expr),
                    });
                }
                SelectItem::Wildcard(_) if self.scope.relations.is_empty() => {
                    return Err(Error::new(
                        SqlState::SYNTAX_ERROR,
                        "SELECT * with no tables specified is not valid",
                    ));
                }
                SelectItem::Wildcard(options) => {
                    let (place, items) = (options.wildcard_token.0.span, &self.scope.visible.columns);
                    // A star without a position stands for the columns of a join that has an alias.
                    let columns = if place == Span::empty() {
                        self.note_joined(items);
                        self.noting_whole_row(None, || self.named_values(0, items))?
                    } else {
                        self.note_star(Some(place), 0, items);
                        self.named_values(0, items)?
                    };
                    let listed = self.as_outputs(columns).zip(self.scope.listed(items));
                    outputs.extend(
                        listed.map(|(it, column)| Output { domain: self.scope.domain_of(&column), ..it }),
                    );
                }
                SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), _) => {
                    outputs.extend(self.as_outputs(self.fields_named(name)?));
                }
                SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::Expr(row), _) => {
                    outputs.extend(self.expanded_fields(row, clause)?);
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

    /// The columns that `(row).*` stands for.
    pub(in crate::bind) fn expanded_fields(
        &mut self,
        row: &ast::Expr,
        clause: Clause,
    ) -> Result<Vec<Output>> {
        let (value, of_row) = self.collated_expression(row, clause)?;
        if self.binder.is_resolving()
            && let SqlType::Record(record) = self.typing().of(&value)?
        {
            self.binder.note_expansion(row, &record);
        }
        let fields = records::fields(value, &self.typing())?.into_iter().enumerate();
        Ok(fields
            .map(|(at, (name, value))| Output {
                name,
                value,
                collation: of_row.field(at).clone(),
                domain: None,
            })
            .collect())
    }

    fn as_outputs(&self, columns: Vec<(String, Expr)>) -> impl Iterator<Item = Output> {
        columns.into_iter().map(|(name, value)| Output {
            name,
            collation: self.collation_of(&value),
            domain: self.domain_of_column(&value),
            value,
        })
    }

    /// Finds the target that a key of ORDER BY, GROUP BY or DISTINCT ON refers to, and adds it if there is none. A bare name may
    /// be an output column, and a bare number is a position. Within an expression, names refer to the FROM clause. The collation
    /// is that of the key, since keys that differ only in their collations share a target.
    pub(super) fn target_of(
        &mut self,
        key: &ast::Expr,
        targets: &mut Targets,
        clause: Clause,
    ) -> Result<(usize, Derivation)> {
        // In GROUP BY, a column of FROM takes precedence over an output column.
        let is_column =
            |name| clause == Clause::GroupBy && !matches!(self.scope.column(&folded(name)), Match::None);
        let named = match bare(key) {
            ast::Expr::Identifier(name) if is_column(name) => None,
            key => output_named(key, targets, clause, &self.binder.params)?,
        };
        let (at, collation) = match named {
            Some(at) => (at, targets.collations.get(at).cloned().unwrap_or_default()),
            None => {
                let (expr, collation) = match clause {
                    Clause::OrderBy => {
                        self.in_clause(clause, |this| this.with_collation(|it| it.compared_value(key)))?
                    }
                    _ => self.collated_expression(key, clause)?,
                };
                let equal = targets.exprs.iter().position(|target| *target == expr);
                let alike = equal.or_else(|| targets.exprs.iter().position(|it| is_written_alike(it, &expr)));
                let at = alike.unwrap_or_else(|| {
                    targets.exprs.push(expr);
                    targets.exprs.len() - 1
                });
                (at, collation)
            }
        };
        targets.exprs[at] = self.typing().adapt(std::mem::take(&mut targets.exprs[at]), &SqlType::Text)?;
        Ok((at, collation))
    }
}

/// The output column that a bare name or number refers to.
pub(super) fn output_named(
    key: &ast::Expr,
    targets: &Targets,
    clause: Clause,
    params: &Params,
) -> Result<Option<usize>> {
    let clause = clause.name();
    let no_integer = || Error::new(SqlState::SYNTAX_ERROR, format!("non-integer constant in {clause}"));
    match bare(key) {
        ast::Expr::Identifier(ident) => {
            let name = folded(ident);
            let mut found = (0..targets.names.len()).filter(|at| targets.names[*at] == name);
            let Some(first) = found.next() else { return Ok(None) };
            if found.any(|other| !is_written_alike(&targets.exprs[other], &targets.exprs[first])) {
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
        ast::Expr::Value(value) if matches!(value.value, Value::Placeholder(_)) => {
            params.note_difference();
            Ok(None)
        }
        ast::Expr::Value(value) => Err(at_span(no_integer(), value.span)),
        _ => Ok(None),
    }
}
