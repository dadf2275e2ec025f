//! The names of calls in stored definitions: they get their schemas when they are stored, and follow a function that is renamed or moved.

use crate::ddl::alter_view::query_of;
use crate::ddl::create::put;
use datafusion::sql::sqlparser::ast::{self, Ident, ObjectName, TableFactor, VisitMut, VisitorMut};
use quiver_analyzer::bind::{Binder, relation_name};
use quiver_analyzer::context::StatementContext;
use quiver_base::Result;
use quiver_cluster::{CatalogEdit, Database, Domain, Table, View};
use quiver_functions::quote_ident;
use quiver_parser::{parse_expression, text_of};
use quiver_types::catalog::is_function;
use std::ops::ControlFlow;
use std::sync::Arc;

pub(super) fn ident(name: &str) -> Ident {
    if quote_ident(name) == name { Ident::new(name) } else { Ident::with_quote('"', name) }
}

/// The name of an object with its schema.
pub(in crate::ddl) fn qualified_name(database: &Database, schema: u32, name: &str) -> ObjectName {
    vec![ident(database.schemas.get(&schema).map_or("", |it| &it.name)), ident(name)].into()
}

/// Visits the name of each call in a tree.
pub(in crate::ddl) fn visit_calls(tree: &mut impl VisitMut, visit: impl FnMut(&mut ObjectName)) {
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

/// Gives the calls of user-defined functions in a tree that is about to be stored their schemas. Returns whether there are any.
pub(in crate::ddl) fn qualify_calls(ctx: &StatementContext<'_>, tree: &mut impl VisitMut) -> bool {
    let (database, path, mut has_any) = (ctx.txn.database(), ctx.settings.search_path(), false);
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
            .filter(|it| name.schema.is_some() || it.id != quiver_cluster::TEMPORARY_SCHEMA);
        if let Some(schema) =
            schemas.find(|schema| database.routines.named(&name.name).any(|it| it.schema == schema.id))
        {
            (*written, has_any) = (vec![ident(&schema.name), ident(&name.name)].into(), true);
        }
    });
    has_any
}

/// The edits that respell the calls of renamed and moved functions. A name that other overloads still have is left alone.
pub(super) fn follow_names(ctx: &StatementContext<'_>, before: &Database) -> Result<Vec<CatalogEdit>> {
    let (now, mut edits) = (ctx.txn.database(), Vec::new());
    let renamed = before.routines.iter().filter_map(|old| {
        let new = now.routines.get(old.oid).filter(|it| now.schemas.contains_key(&it.schema))?;
        let schema = now.schema_named(&before.schemas.get(&old.schema)?.name).map(|it| it.id);
        let is_vacant = now.routines.along(schema.as_slice(), &old.name).is_empty();
        is_vacant.then(|| {
            (qualified_name(before, old.schema, &old.name), qualified_name(&now, new.schema, &new.name))
        })
    });
    let renamed: Vec<_> = renamed.collect();
    if renamed.is_empty() {
        return Ok(edits);
    }
    let respell = |texts: &mut dyn Iterator<Item = &mut String>| -> Result<bool> {
        let mut is_changed = false;
        for sql in texts {
            if let Some(new) = respelled(parse_expression(sql)?, &renamed) {
                (*sql, is_changed) = (new, true);
            }
        }
        Ok(is_changed)
    };
    for old in now.tables.values() {
        let mut table = Table::clone(old);
        let mut is_changed = respell(&mut table.texts_mut().map(|(sql, _)| sql))?;
        is_changed |=
            respell(&mut table.columns.iter_mut().filter_map(|it| Some(&mut it.default.as_mut()?.sql)))?;
        is_changed |=
            respell(&mut table.triggers.iter_mut().filter_map(|it| Arc::make_mut(it).condition.as_mut()))?;
        let conditions =
            table.row_security.policies.iter_mut().flat_map(|it| it.using.iter_mut().chain(&mut it.check));
        for condition in conditions {
            let mut new = condition.clone();
            if respell(&mut std::iter::once(&mut new.sql))? && Binder::new(ctx, &[]).still_resolves(old, &new)
            {
                (*condition, is_changed) = (new, true);
            }
        }
        edits.extend(is_changed.then(|| put(ctx, table)));
    }
    for mut domain in now.domains.values().map(|it| Domain::clone(it)) {
        if respell(&mut domain.default.iter_mut().chain(domain.checks.iter_mut().map(|it| &mut it.sql)))? {
            edits.push(CatalogEdit::PutDomain(now.id, Arc::new(domain)));
        }
    }
    for view in now.views.values() {
        let Some(sql) = respelled(query_of(view)?, &renamed) else { continue };
        // A function also gives its name to a column or a relation, to which the view may refer.
        let changed = Arc::new(View { sql, ..View::clone(view) });
        if Binder::new(ctx, &[]).view_columns(&changed).is_ok() {
            edits.push(CatalogEdit::PutView(now.id, changed));
        }
    }
    Ok(edits)
}

fn respelled<T: Clone + VisitMut + std::fmt::Display>(
    mut tree: T,
    renamed: &[(ObjectName, ObjectName)],
) -> Option<String> {
    let mut is_changed = false;
    visit_calls(&mut tree, |written| {
        if let Some((_, new)) = renamed.iter().find(|(old, _)| old == written) {
            (*written, is_changed) = (new.clone(), true);
        }
    });
    is_changed.then(|| text_of(&tree))
}
