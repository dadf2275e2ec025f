//! Expands views. A view's query is stored as text with `*` expanded, and is analysed wherever the view is used.

use crate::bind::analyzer::{AnalyzedQuery, Analyzer, Untyped};
use crate::bind::build::{columns, null, one_row, project};
use crate::bind::context::Binder;
use crate::bind::queries::locking::Locked;
use crate::bind::statement::{BoundQuery, shown_type};
use datafusion::sql::sqlparser::ast;
use quiver_base::{Error, Result, SqlType};
use quiver_catalog::View;
use quiver_parser::Statement;

impl Analyzer<'_> {
    /// The rows of a view's query, which sees nothing of the statement that uses it.
    pub(in crate::bind) fn view(&mut self, view: &View, locked: &Locked) -> Result<AnalyzedQuery> {
        if self.binder.is_resolving() {
            let (names, typing) = (view.columns.iter().map(|(name, _)| name.clone()), self.typing());
            let values = view.columns.iter().map(|(name, ty)| Ok(typing.adapt(null(), ty)?.alias(name)));
            return Ok(AnalyzedQuery::new(
                project(one_row(), values.collect::<Result<_>>()?)?,
                names.collect(),
            ));
        }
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
        (rows, self.qualifiers, self.volatile_subqueries, self.passed_scans) = binder
            .or_with_untyped_columns(|binder| {
                let mut inside = Analyzer {
                    qualifiers: self.qualifiers.clone(),
                    volatile_subqueries: self.volatile_subqueries.clone(),
                    next_locked: locked.clone(),
                    is_stored: true,
                    ..Analyzer::new(binder)
                };
                let rows = inside.query(query, Untyped::AsText)?;
                Ok((rows, inside.qualifiers, inside.volatile_subqueries, inside.passed_scans))
            })?;
        // In a view of a released version, `current_time` is a `time`.
        let is_time = |(at, (_, ty)): (usize, &(String, SqlType))| {
            let is_zoned = at < rows.names.len() && matches!(rows.type_at(at), SqlType::Timetz(_));
            (is_zoned && matches!(ty, SqlType::Time(_))).then(|| ty.clone())
        };
        let times: Vec<_> = view.columns.iter().enumerate().map(is_time).collect();
        let rows = match times.iter().any(Option::is_some) {
            true => {
                let (names, collations) = (rows.names.clone(), rows.collations.clone());
                AnalyzedQuery { collations, ..AnalyzedQuery::new(rows.typed_as(&times, self.binder)?, names) }
            }
            false => rows,
        };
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
    /// The domains that the query of a view gives its columns. It needs no privileges.
    pub fn domains_of_view(&self, view: &View) -> Result<Vec<Option<u32>>> {
        Ok(Analyzer::new(self).view(view, &Locked::default())?.domains)
    }

    /// Plans the query of a materialized view, which reads as its owner.
    pub fn bind_view(&self, view: &View) -> Result<BoundQuery> {
        let plan = self
            .functions
            .assuming_fixed_settings(|| Analyzer::new(self).view(view, &Locked::default()))?
            .plan;
        self.check_privileges()?;
        let fields: Vec<_> =
            plan.schema().fields().iter().map(|field| shown_type(field).field(field.name(), true)).collect();
        Ok(BoundQuery { plan, schema: arrow::datatypes::Schema::new(fields).into(), domains: Vec::new() })
    }
}
