//! Views: their queries are kept as text with `*` spelled out, and analysed where they are used.

use super::scope::Reference;
use crate::bind::analyzer::{AnalyzedQuery, Analyzer, Untyped};
use crate::bind::build::{columns, project};
use crate::bind::context::Binder;
use crate::bind::queries::locking::Locked;
use crate::bind::statement::{BoundQuery, shown_type};
use datafusion::sql::sqlparser::ast::{self, Ident, SelectItem, SelectItemQualifiedWildcardKind, SetExpr};
use quiver_base::{Error, Result, SqlType};
use quiver_cluster::View;
use quiver_parser::{Statement, idents};

impl Analyzer<'_> {
    /// The rows of a view's query, which sees nothing of the statement that uses it.
    pub(in crate::bind) fn view(&mut self, view: &View, locked: &Locked) -> Result<AnalyzedQuery> {
        let parsed = quiver_parser::parse(&view.sql)?;
        let query = match parsed.first().map(|parsed| &parsed.statement) {
            Some(Statement::Plannable(statement))
                if let ast::Statement::Query(query) = statement.as_ref() =>
            {
                query
            }
            _ => return Err(Error::internal("a view is no query")),
        };
        let mut binder = self.binder.for_view(view);
        binder.extensions = parsed[0].extensions.clone();
        let rows;
        (rows, self.qualifiers, self.passed_scans) = binder.or_with_untyped_columns(|binder| {
            let mut inside = Analyzer {
                qualifiers: self.qualifiers.clone(),
                next_locked: locked.clone(),
                is_stored: true,
                ..Analyzer::new(binder)
            };
            Ok((inside.query(query, Untyped::AsText)?, inside.qualifiers, inside.passed_scans))
        })?;
        match rows.plan.schema().fields().len().cmp(&view.columns.len()) {
            std::cmp::Ordering::Less => {
                Err(Error::internal(format!("view \"{}\" has lost columns", view.name)))
            }
            std::cmp::Ordering::Equal => Ok(rows),
            std::cmp::Ordering::Greater => {
                let own = columns(&rows.plan).into_iter().take(view.columns.len()).collect();
                Ok(AnalyzedQuery { plan: project(rows.plan, own)?, ..rows })
            }
        }
    }
}

impl Binder {
    /// Plans the query of a materialized view, which reads as its owner.
    pub fn bind_view(&self, view: &View) -> Result<BoundQuery> {
        let plan = self
            .functions
            .assuming_fixed_settings(|| Analyzer::new(self).view(view, &Locked::default()))?
            .plan;
        self.check_privileges()?;
        let fields: Vec<_> =
            plan.schema().fields().iter().map(|field| shown_type(field).field(field.name(), true)).collect();
        Ok(BoundQuery { plan, schema: arrow::datatypes::Schema::new(fields).into() })
    }

    /// The names of a view's columns, with the types that its query gives them.
    pub fn view_columns(&self, view: &View) -> Result<Vec<(String, SqlType)>> {
        let plan = Analyzer::new(&self.clone().for_definition()).view(view, &Locked::default())?.plan;
        let names = view.columns.iter().map(|(name, _)| name.clone());
        Ok(names.zip(plan.schema().fields().iter().map(|field| shown_type(field))).collect())
    }

    /// The query with each `*` of its select list replaced by the columns that it stands for. Nothing else is changed.
    pub fn spelled_out(&self, query: &ast::Query) -> Result<ast::Query> {
        let mut query = query.clone();
        let SetExpr::Select(select) = query.body.as_mut() else { return Ok(query) };
        let is_star =
            |item: &SelectItem| matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..));
        if !select.projection.iter().any(is_star) {
            return Ok(query);
        }
        let binder = self.clone().for_definition();
        let mut analyzer = Analyzer::new(&binder);
        analyzer.rows_of(query.with.as_ref(), &select.from, None)?;
        let scope = &analyzer.scope;
        for item in std::mem::take(&mut select.projection) {
            let all = match &item {
                SelectItem::Wildcard(_) => scope.listed(&scope.visible.columns),
                SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), _) => {
                    let (_, relation) = analyzer.relation(&idents(name))?;
                    scope.relations[relation].listed().map(|at| Reference::Column(relation, at)).collect()
                }
                _ => {
                    select.projection.push(item);
                    continue;
                }
            };
            select.projection.extend(all.iter().map(|column| {
                let quoted = |name: &str| Ident::with_quote('"', name);
                let name = quoted(scope.name_of(column));
                SelectItem::UnnamedExpr(match column {
                    Reference::Column(at, _) if let Some(relation) = &scope.relations[*at].name => {
                        ast::Expr::CompoundIdentifier(vec![quoted(relation), name])
                    }
                    _ => ast::Expr::Identifier(name),
                })
            }));
        }
        Ok(query)
    }
}
