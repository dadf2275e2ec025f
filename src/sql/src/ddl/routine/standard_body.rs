//! Bodies in the form of the SQL standard: RETURN and BEGIN ATOMIC. PostgreSQL resolves their names when the routine is created, so they
//! are stored with the schemas of all that they name, and with their dependencies.

use crate::ddl::names::type_names;
use datafusion::sql::sqlparser::ast::{self, Ident, ObjectName, Query, TableFactor, VisitMut, VisitorMut};
use quiver_analyzer::bind::{Binder, catalog_context, find_table, find_view, relation_name};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState, TableId};
use quiver_catalog::{Database, Language, Routine};
use quiver_functions::quote_ident;
use quiver_parser::{Statement, folded, parse, text_of};
use quiver_types::catalog::is_function;
use std::ops::ControlFlow;
use std::sync::Arc;

/// Makes some statements the body of a routine.
pub(super) fn define(ctx: &StatementContext<'_>, routine: &mut Routine, statements: &[String]) -> Result<()> {
    let (database, mut texts) = (ctx.txn.database(), Vec::new());
    for sql in statements {
        let parsed = parse(sql)?.swap_remove(0);
        let Statement::Plannable(mut tree) = parsed.statement else {
            let message = "a utility statement is not yet supported in unquoted SQL function body";
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        };
        if !parsed.extensions.is_empty() {
            return Err(Error::unsupported(
                "OVERRIDING, or an expression as the target of ON CONFLICT, in BEGIN ATOMIC",
            ));
        }
        qualify_calls(ctx, &mut tree);
        crate::ddl::text_search::qualify_names(ctx, &mut tree);
        let _ = tree.visit(&mut Names { ctx, reads: &mut routine.reads, hidden: Vec::new() });
        visit_calls(&mut tree, |written| {
            let Ok(name) = relation_name(written, &database.name) else { return };
            let schema = name.schema.and_then(|it| Some(database.schema_named(&it)?.id));
            // Which of several overloads is meant is decided when the body runs.
            if let [only] = database.routines.along(schema.as_slice(), &name.name)[..] {
                routine.calls.push(only.oid);
            }
        });
        quiver_pg_catalog::qualify_statement(&catalog_context(ctx), &mut tree, &routine.reads);
        texts.push(text_of(&tree));
    }
    routine.reads.sort_unstable();
    routine.reads.dedup();
    routine.calls.sort_unstable();
    routine.calls.dedup();
    (routine.body, routine.is_standard) = (texts.join(";\n"), true);
    let sql = Arc::new(Routine { language: Language::Sql, ..routine.clone() });
    if let Some(body) = Binder::new(ctx, &[]).with_fixed_constants(sql) {
        routine.body = body;
    }
    Ok(())
}

/// Finds the relations of a statement, including its target, and gives them their schemas.
struct Names<'a, 'c> {
    ctx: &'a StatementContext<'c>,
    reads: &'a mut Vec<TableId>,
    /// The names of the WITH queries of each enclosing query.
    hidden: Vec<Vec<String>>,
}

impl VisitorMut for Names<'_, '_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.hidden
            .push(query.with.iter().flat_map(|it| &it.cte_tables).map(|it| folded(&it.alias.name)).collect());
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.hidden.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<()> {
        if let ast::Expr::Cast { data_type, .. }
        | ast::Expr::TypedString(ast::TypedString { data_type, .. }) = expr
        {
            type_names(self.ctx).keep_visible(data_type);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_relation(&mut self, written: &mut ObjectName) -> ControlFlow<()> {
        let (database, path) = (self.ctx.txn.database(), self.ctx.settings.search_path());
        if let Ok(name) = relation_name(written, &database.name)
            && (name.schema.is_some() || !self.hidden.iter().any(|it| it.contains(&name.name)))
            && let Some((id, schema)) = find_table(&database, &path, &name)
                .map(|it| (it.id, it.schema))
                .or_else(|| find_view(&database, &path, &name).map(|it| (it.id, it.schema)))
        {
            *written = qualified_name(&database, schema, &name.name);
            self.reads.push(id);
        }
        ControlFlow::Continue(())
    }
}

fn ident(name: &str) -> Ident {
    if quote_ident(name) == name { Ident::new(name) } else { Ident::with_quote('"', name) }
}

/// The name of an object with its schema.
fn qualified_name(database: &Database, schema: u32, name: &str) -> ObjectName {
    vec![ident(database.schemas.get(&schema).map_or("", |it| &it.name)), ident(name)].into()
}

/// Visits the name of each call in a tree.
fn visit_calls(tree: &mut impl VisitMut, visit: impl FnMut(&mut ObjectName)) {
    struct Calls<F>(F);
    impl<F: FnMut(&mut ObjectName)> VisitorMut for Calls<F> {
        type Break = ();

        fn pre_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<()> {
            if let ast::Expr::Function(call @ ast::Function { args: ast::FunctionArguments::List(_), .. }) =
                expr
            {
                self.0(&mut call.name);
            }
            ControlFlow::Continue(())
        }

        fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
            if let TableFactor::Table { name, args: Some(_), .. } | TableFactor::Function { name, .. } =
                factor
            {
                self.0(name);
            }
            ControlFlow::Continue(())
        }
    }
    let _ = tree.visit(&mut Calls(visit));
}

/// Gives the calls of user-defined functions in a tree that is about to be stored their schemas.
fn qualify_calls(ctx: &StatementContext<'_>, tree: &mut impl VisitMut) {
    let (database, path) = (ctx.txn.database(), ctx.settings.search_path());
    visit_calls(tree, |written| {
        let Ok(name) = relation_name(written, &database.name) else { return };
        let path =
            if name.schema.is_some() || is_function(&name.name) || quiver_parser::is_call_syntax(written) {
                name.schema.as_slice()
            } else {
                &path
            };
        let mut schemas = path
            .iter()
            .filter_map(|it| database.schema_named(it))
            .filter(|it| name.schema.is_some() || it.id != quiver_catalog::TEMPORARY_SCHEMA);
        if let Some(schema) =
            schemas.find(|schema| database.routines.named(&name.name).any(|it| it.schema == schema.id))
        {
            *written = vec![ident(&schema.name), ident(&name.name)].into();
        }
    });
}
