//! Finds the names in a definition that can be resolved without a scope: those of types, and those of relations and text search objects
//! in string constants.

use super::printer::qualified;
use crate::bind::names::types::{TypeNames, can_be_hidden};
use datafusion::sql::sqlparser::ast::{
    self, ArrayElemTypeDef, DataType, Expr, TableFactor, VisitMut, VisitorMut,
};
use quiver_base::{SqlType, TableId, split_name};
use quiver_catalog::Database;
use quiver_functions::quote_ident;
use quiver_parser::{folded, idents, visit_relation_constants, visit_text_search_names};
use quiver_pg_catalog::dependencies::Object;
use std::ops::ControlFlow;

/// Calls `respell` with the object of each name, and writes the schema and the name that it returns.
pub(super) fn visit<'n>(
    tree: &mut Expr,
    database: &Database,
    path: &[String],
    mut respell: impl FnMut(Object) -> Option<(&'n str, &'n str)>,
) {
    let spelled = |(schema, name): (&str, &str)| format!("{}.{}", quote_ident(schema), quote_ident(name));
    visit_text_search_names(tree, |kind, text| {
        let Ok(oid) = database.text_search_oid(kind, path, text) else { return };
        let new = match database.text_search.get(oid) {
            Some(_) => respell(Object::TextSearch(oid)).map(spelled),
            // A built-in object needs no schema, because pg_catalog is searched first.
            None => database.text_search_name(kind, oid).map(|(_, name)| quote_ident(name)),
        };
        if let Some(new) = new {
            *text = new;
        }
    });
    visit_relation_constants(tree, |text| {
        // The analyser looks such a name up along the session's path, which need not be the definition's.
        let Some(object) = relation(database, path, text) else { return };
        if let Some(new) = respell(object).map(spelled).or_else(|| object.name(database).map(spelled)) {
            *text = new;
        }
    });
    let _ = tree.visit(&mut Types { database, path, respell });
}

/// The relation that a `regclass` constant names, unless it may be a system catalog.
fn relation(database: &Database, path: &[String], text: &str) -> Option<Object> {
    let parts = split_name(text).ok()?;
    let (schemas, name) = match parts.as_slice() {
        [name] if !name.starts_with("pg_") => (path, name),
        [.., schema, name] => (std::slice::from_ref(schema), name),
        _ => return None,
    };
    let oid = schemas.iter().find_map(|it| database.relation_named(database.schema_named(it)?.id, name))?;
    Some(Object::Relation(TableId(oid)))
}

struct Types<'a, F> {
    database: &'a Database,
    path: &'a [String],
    respell: F,
}

impl<'n, F: FnMut(Object) -> Option<(&'n str, &'n str)>> Types<'_, F> {
    fn data_type(&mut self, ty: &mut DataType) {
        let object = TypeNames::object(self.database, self.path, ty);
        match ty {
            DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)) => self.data_type(item),
            DataType::Custom(name, _) => {
                if let Some(new) = object.and_then(&mut self.respell) {
                    *name = qualified(new);
                } else if let (None, [own]) = (object, &idents(name)[..])
                    && let Some(built_in) = SqlType::parse(&folded(own)).filter(can_be_hidden)
                {
                    *name = qualified(("pg_catalog", &built_in.to_string()));
                }
            }
            _ => {}
        }
    }
}

impl<'n, F: FnMut(Object) -> Option<(&'n str, &'n str)>> VisitorMut for Types<'_, F> {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::Cast { data_type, .. } | Expr::TypedString(ast::TypedString { data_type, .. }) = expr {
            self.data_type(data_type);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let TableFactor::Table { alias: Some(alias), .. }
        | TableFactor::Function { alias: Some(alias), .. } = factor
        {
            alias.columns.iter_mut().filter_map(|it| it.data_type.as_mut()).for_each(|ty| self.data_type(ty));
        }
        ControlFlow::Continue(())
    }
}
