//! Prints the FROM clause of a query, and brings its relations into the scope.

use super::Shape;
use super::queries::{Columns, STEP, Scope, aliased, listed, nameable, table_columns};
use crate::context::names::{quote_ident, regclass};
use datafusion::sql::sqlparser::ast::{
    JoinConstraint, JoinOperator, TableFactor, TableSampleKind, TableWithJoins,
};
use quiver_base::TableId;
use quiver_parser::{folded, idents, is_only, text_of, using_clause};

fn sample_text(sample: &TableSampleKind) -> String {
    let (TableSampleKind::BeforeTableAlias(sample) | TableSampleKind::AfterTableAlias(sample)) = sample;
    let method = sample.name.as_ref().map(ToString::to_string).unwrap_or_default();
    text_of(&**sample).replacen(&method, &method.to_lowercase(), 1)
}

impl Scope<'_> {
    /// An item of FROM with its joins. Its relations enter the scope.
    pub(super) fn joined(&mut self, item: &TableWithJoins) -> Option<(String, Columns)> {
        let (mut text, mut columns) = self.relation(&item.relation)?;
        for join in &item.joins {
            let (mut right, others) = self.relation(&join.relation)?;
            if self.pretty && matches!(join.relation, TableFactor::NestedJoin { alias: None, .. }) {
                right = format!("({right})");
            }
            let (kind, constraint) = match &join.join_operator {
                JoinOperator::Join(it) | JoinOperator::Inner(it) | JoinOperator::CrossJoin(it) => ("", it),
                JoinOperator::Left(it) | JoinOperator::LeftOuter(it) => ("LEFT ", it),
                JoinOperator::Right(it) | JoinOperator::RightOuter(it) => ("RIGHT ", it),
                JoinOperator::FullOuter(it) => ("FULL ", it),
                _ => return None,
            };
            let is_known = !columns.is_empty() && !others.is_empty();
            let (using, alias) = match constraint {
                JoinConstraint::Using(names) => using_clause(names),
                _ => (Vec::new(), None),
            };
            let merged: Vec<String> = match constraint {
                JoinConstraint::Natural if !is_known => return None,
                JoinConstraint::Natural => columns
                    .iter()
                    .map(|it| it.0.clone())
                    .filter(|name| others.iter().any(|it| it.0 == *name))
                    .collect(),
                _ => using.iter().map(folded).collect(),
            };
            text += &self.line(5);
            text += &match constraint {
                JoinConstraint::On(on) if self.pretty => format!("{kind}JOIN {right} ON {}", self.text(on)),
                JoinConstraint::On(on) => format!("{kind}JOIN {right} ON ({})", self.text(on)),
                _ if !merged.is_empty() => {
                    format!("{kind}JOIN {right} USING ({})", listed(&merged, |it| quote_ident(it)))
                }
                _ if kind.is_empty() => format!("CROSS JOIN {right}"),
                _ => format!("{kind}JOIN {right} ON TRUE"),
            };
            if let Some(alias) = alias.as_ref().map(folded) {
                text += &format!(" AS {}", quote_ident(&alias));
                self.relations.push((alias, merged.iter().map(|name| (name.clone(), None)).collect()));
            }
            text = self.printer().wrapped(text, None, Shape::Simple).text;
            let rest = columns.into_iter().chain(others).filter(|it| !merged.contains(&it.0));
            columns =
                merged.iter().map(|name| (name.clone(), None)).chain(rest).filter(|_| is_known).collect();
        }
        Some((text, columns))
    }

    fn relation(&mut self, factor: &TableFactor) -> Option<(String, Columns)> {
        if let Some((text, name, columns)) = self.table_function(factor) {
            self.relations.push((name, columns.clone()));
            return Some((text, columns));
        }
        let (mut text, mut name, mut columns, alias) = match factor {
            TableFactor::Table { name, args: None, alias, version: None, .. } => {
                let path: Vec<String> = idents(name).iter().map(folded).collect();
                let text = path.iter().map(|it| quote_ident(it)).collect::<Vec<_>>().join(".");
                let named = self.with_queries.iter().rfind(|it| path == std::slice::from_ref(&it.0));
                let columns = named.map(|it| it.1.clone()).or_else(|| self.stored_columns(&text));
                let only = if is_only(factor) { "ONLY " } else { "" };
                (format!("{only}{text}"), path.last()?.clone(), columns.unwrap_or_default(), alias)
            }
            TableFactor::Derived { lateral, subquery, alias, sample: None } => {
                let mut scope = Scope { shows_names: true, ..self.nested(STEP) };
                if !lateral {
                    scope.relations.truncate(self.own);
                    scope.own = self.own;
                }
                let (text, columns) = scope.query(subquery, &Vec::new())?;
                (format!("{}({text})", if *lateral { "LATERAL " } else { "" }), String::new(), columns, alias)
            }
            TableFactor::NestedJoin { table_with_joins, alias: None } => {
                return self.joined(table_with_joins);
            }
            TableFactor::NestedJoin { table_with_joins, alias } => {
                self.qualifies = true;
                let (text, columns) = self.clone().joined(table_with_joins)?;
                (if self.pretty { format!("({text})") } else { text }, String::new(), columns, alias)
            }
            TableFactor::Table { alias, .. }
            | TableFactor::Function { alias, .. }
            | TableFactor::UNNEST { alias, .. } => {
                self.relations
                    .push((alias.as_ref().map(|it| folded(&it.name)).unwrap_or_default(), Vec::new()));
                return Some((text_of(factor), Vec::new()));
            }
            _ => return None,
        };
        if let Some(alias) = alias {
            text += &format!(" {}", aliased(alias, &mut columns));
            name = folded(&alias.name);
        }
        if let TableFactor::Table { sample: Some(sample), .. } = factor {
            text += &format!(" {}", sample_text(sample));
        }
        self.relations.push((name, columns.clone()));
        Some((text, columns))
    }

    fn stored_columns(&self, name: &str) -> Option<Columns> {
        let context = self.context;
        let (database, id) = (&context.database, TableId(regclass(context, name).ok()??));
        Some(match database.tables.get(&id) {
            Some(table) => table_columns(context, table),
            None => database
                .views
                .get(&id)?
                .columns
                .iter()
                .map(|(name, ty)| (name.clone(), nameable(context, ty)))
                .collect(),
        })
    }
}
