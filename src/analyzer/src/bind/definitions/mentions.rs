//! Finds the names in a definition that can be resolved without a scope: those of types and collations, and those of any object
//! in a string constant.

use super::printer::{implicit_names, named, qualified};
use crate::bind::names::relations::relation_name;
use crate::bind::names::types::{TypeNames, can_be_hidden, constructed_type};
use datafusion::sql::sqlparser::ast::{
    self, ArrayElemTypeDef, DataType, Expr, Select, SelectItem, TableFactor, VisitMut, VisitorMut,
};
use quiver_base::{SqlType, TableId, split_name};
use quiver_catalog::Database;
use quiver_functions::quote_ident;
use quiver_parser::{
    NamedConstant, folded, idents, visit_named_constants, visit_relation_constants, visit_text_search_names,
};
use quiver_pg_catalog::dependencies::{Object, type_of_routine};
use quiver_pg_catalog::schema_objects::collation_named;
use quiver_types::catalog::is_function;
use quiver_types::oids::told_oid;
use std::collections::BTreeSet;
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
    let mut types = Types { database, path, respell, is_in_constant: true, output_names: Vec::new() };
    visit_named_constants(tree, |constant| match constant {
        NamedConstant::Type(ty) => types.data_type(ty),
        NamedConstant::Routine(name, arguments) => {
            let object = routine(database, path, name, arguments);
            object.and_then(|object| types.new_name(object)).into_iter().for_each(|new| *name = new);
        }
    });
    let _ = tree.visit(&mut Types { is_in_constant: false, ..types });
}

/// The names of all functions and types in a definition, without their schemas.
pub(super) fn function_and_type_names(tree: &Expr) -> Vec<String> {
    struct Names(BTreeSet<String>);
    impl ast::Visitor for Names {
        type Break = ();

        fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
            self.0.extend(match expr {
                Expr::Function(call) => idents(&call.name).last().map(folded),
                Expr::BinaryOp { op: ast::BinaryOperator::PGCustomBinaryOperator(name), .. } => {
                    name.last().cloned()
                }
                Expr::Substring { .. } => Some(quiver_parser::column_name(expr)),
                Expr::Cast { data_type, .. } | Expr::TypedString(ast::TypedString { data_type, .. }) => {
                    type_name(data_type)
                }
                _ => None,
            });
            ControlFlow::Continue(())
        }

        fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
            if let TableFactor::Table { name, args: Some(_), .. } | TableFactor::Function { name, .. } =
                factor
            {
                self.0.extend(idents(name).last().map(folded));
            }
            ControlFlow::Continue(())
        }
    }
    let mut names = Names(BTreeSet::new());
    let _ = ast::Visit::visit(tree, &mut names);
    names.0.into_iter().collect()
}

/// The name of a type or of its elements, unless it is a keyword of the grammar.
fn type_name(ty: &DataType) -> Option<String> {
    match ty {
        DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)) => type_name(item),
        DataType::Custom(name, _) => idents(name).last().map(folded),
        _ => None,
    }
}

/// The user-defined routine that a `regproc` or `regprocedure` constant names, unless a built-in one may be meant.
fn routine(
    database: &Database,
    path: &[String],
    name: &ast::ObjectName,
    arguments: Option<&[DataType]>,
) -> Option<Object> {
    let name = relation_name(name, &database.name).ok()?;
    let schemas = if name.schema.is_some() { name.schema.as_slice() } else { path };
    let schemas: Vec<u32> = schemas.iter().filter_map(|it| Some(database.schema_named(it)?.id)).collect();
    let found = database.routines.along(&schemas, &name.name);
    let is_type = |(ty, oid): (&DataType, u32)| {
        let mut item = ty;
        while let DataType::Array(ArrayElemTypeDef::SquareBracket(inner, _)) = item {
            item = inner;
        }
        match TypeNames::object(database, path, item) {
            Some(object) => {
                let is_array = matches!(type_of_routine(database, oid), Some(SqlType::Array(_)));
                Object::of_type(database, oid) == Some(object) && is_array == (item != ty)
            }
            None => quiver_parser::sql_type(ty).is_ok_and(|ty| told_oid(&ty) == oid),
        }
    };
    let found = match (arguments, found.as_slice()) {
        (Some(written), _) => found.iter().find(|it| {
            let types = it.input_types();
            types.len() == written.len() && written.iter().zip(types).all(is_type)
        })?,
        (None, [only]) if name.schema.is_some() || !is_function(&name.name) => only,
        (None, _) => return None,
    };
    Some(Object::Routine(found.oid))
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
    /// The analyser looks the names in constants up along the session's path, so they always get their schemas.
    is_in_constant: bool,
    /// For each SELECT that is being visited, the former names of its items that have no alias. A cast may name one after its
    /// type.
    output_names: Vec<Vec<Option<String>>>,
}

impl<'n, F: FnMut(Object) -> Option<(&'n str, &'n str)>> Types<'_, F> {
    fn new_name(&mut self, object: Object) -> Option<ast::ObjectName> {
        let current = || object.name(self.database).filter(|_| self.is_in_constant).map(qualified);
        (self.respell)(object).map(qualified).or_else(current)
    }

    fn data_type(&mut self, ty: &mut DataType) {
        let object = TypeNames::object(self.database, self.path, ty);
        match ty {
            DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)) => self.data_type(item),
            DataType::Custom(name, _) => {
                if let Some(new) = object.and_then(|object| self.new_name(object)) {
                    *name = new;
                } else if let (None, [own], false) = (object, &idents(name)[..], self.is_in_constant)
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

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        self.output_names.push(implicit_names(&select.projection));
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        for (item, name) in select.projection.iter_mut().zip(self.output_names.pop().unwrap_or_default()) {
            if let (SelectItem::UnnamedExpr(expr), Some(name)) = (&*item, name) {
                *item = named(expr.clone(), &name);
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::Collate { collation, .. } = expr
            && let Some(object) =
                collation_named(self.database, self.path, collation).map(|it| Object::InSchema(it.oid()))
            && let Some(current) = object.name(self.database)
        {
            *collation = self.new_name(object).unwrap_or_else(|| qualified(current));
        }
        if let Expr::Cast { data_type, .. } | Expr::TypedString(ast::TypedString { data_type, .. }) = expr {
            self.data_type(data_type);
        }
        if let Expr::Function(call) = expr
            && let Some(oid) = constructed_type(self.database, self.path, call)
            && let Some(new) = self.new_name(Object::Type(oid))
        {
            call.name = new;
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
