//! VALUES lists. Each column has the common type of its rows.

use crate::bind::analyzer::{AnalyzedQuery, Analyzer, Untyped};
use crate::bind::build::{call, has_subquery, null, one_row, project, union};
use crate::bind::clause::Clause;
use crate::bind::expressions::declared_domains::common_domain;
use crate::bind::types::casts::{is_untold, labelled};
use crate::bind::types::collations::Derivation;
use datafusion::common::DFSchema;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Values};
use datafusion::sql::sqlparser::ast;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::Footprint;
use quiver_functions::typed_as;
use quiver_parser::expanded_row;
use quiver_types::{from_datafusion, without_modifier};
use std::sync::Arc;

impl Analyzer<'_> {
    pub(super) fn values(&mut self, values: &ast::Values, wanted: Untyped) -> Result<AnalyzedQuery> {
        let (mut columns, mut collations) = (Vec::new(), Vec::new());
        for (at, row) in values.rows.iter().enumerate() {
            let row = self.values_row(&row.content)?;
            if at == 0 {
                columns.resize_with(row.len(), || Vec::with_capacity(values.rows.len()));
                collations.resize(row.len(), Derivation::Default);
            } else if row.len() != columns.len() {
                return Err(Error::new(SqlState::SYNTAX_ERROR, "VALUES lists must all be the same length"));
            }
            for ((column, all), (value, collation)) in columns.iter_mut().zip(&mut collations).zip(row) {
                column.push(value);
                *all = std::mem::take(all).merge(collation, self.is_stored)?;
            }
        }
        let width = columns.len();
        // DataFusion evaluates its own node while it plans, before a subquery has run or an outer row is there, and column by
        // column.
        let calls = columns.iter().flatten().map(Footprint::of).fold(Footprint::default(), Footprint::beside);
        let may_run_by_columns = width == 1 || !calls.has_conflict();
        let is_constant = may_run_by_columns
            && !columns.iter().flatten().any(|value| has_subquery(value) || value.contains_outer());
        let names: Vec<String> = (1..=width).map(|number| format!("column{number}")).collect();
        let (typing, mut untyped) = (self.typing(), Vec::new());
        let (mut rows, mut fields) =
            (vec![Vec::with_capacity(width); values.rows.len()], Vec::with_capacity(width));
        for (mut column, name) in columns.into_iter().zip(&names) {
            if let Some(value) = self.binder.stand_in(column.iter()).filter(|_| wanted == Untyped::Kept) {
                untyped.push((fields.len(), value));
                column.fill(null());
            }
            let column = typing.unify(column, "VALUES")?;
            let types = typing.all_of(&column)?;
            let ty = if types.iter().all(|ty| *ty == types[0]) {
                types[0].clone()
            } else {
                without_modifier(&types[0])
            };
            let field = ty.field(name, true);
            for (row, value) in rows.iter_mut().zip(column) {
                row.push(match is_constant {
                    // DataFusion's arrays lose the labels of their items when they are computed.
                    true if matches!(&ty, SqlType::Array(item) if is_untold(item)) => {
                        call(typed_as(&ty), vec![value])
                    }
                    true => value.cast_to(field.data_type(), &self.scope).map_err(from_datafusion)?,
                    false if is_untold(&ty) => labelled(value, &ty).alias(name),
                    false => value.alias(name),
                });
            }
            fields.push(field);
        }
        let plan = if is_constant && width > 0 {
            let schema = DFSchema::from_unqualified_fields(fields.into(), Default::default())
                .map_err(from_datafusion)?;
            LogicalPlan::Values(Values { schema: Arc::new(schema), values: rows })
        } else {
            let mut arms =
                rows.into_iter().map(|row: Vec<Expr>| project(one_row(), row)).collect::<Result<Vec<_>>>()?;
            if arms.len() == 1 { arms.swap_remove(0) } else { union(arms)? }
        };
        let collations = collations.iter().map(Derivation::seen_from_outside).collect();
        // After a star, the written values do not stand at the positions of their columns.
        let written = |at| {
            values.rows.iter().map(move |row| row.content.get(at).filter(|_| row.content.len() == width))
        };
        let domains =
            (0..width).map(|at| common_domain(written(at).map(|it| self.declared_domain(it?)))).collect();
        Ok(AnalyzedQuery { plan, names, untyped, collations, domains })
    }

    /// The values of one row, in which `relation.*` stands for the relation's columns. A definition is stored with these columns
    /// spelled out. One that still has the star is from an earlier release, for which it meant the whole row.
    fn values_row(&mut self, items: &[ast::Expr]) -> Result<Vec<(Expr, Derivation)>> {
        let mut values = Vec::with_capacity(items.len());
        for item in items {
            match item {
                ast::Expr::QualifiedWildcard(relation, _) if !self.is_stored => {
                    for (_, value) in self.fields_named(relation)? {
                        let collation = self.collation_of(&value);
                        values.push((value, collation));
                    }
                }
                item if let Some(row) = expanded_row(item) => {
                    let fields = self.expanded_fields(row, Clause::Values)?;
                    values.extend(fields.into_iter().map(|it| (it.value, it.collation)));
                }
                value => values.push(self.collated_expression(value, Clause::Values)?),
            }
        }
        Ok(values)
    }
}
