//! Shows a stored definition with only the schemas that the session needs, as PostgreSQL does.

use crate::CatalogNames;
use crate::context::CatalogContext;
use crate::context::names;
use crate::context::names::{quote_ident, split_name};
use crate::dependencies::type_of_routine;
use crate::extensions::members::{self, Operand};
use arrow::array::{ArrayRef, StringArray};
use datafusion::sql::sqlparser::ast::{
    self, ArrayElemTypeDef, DataType, Expr, ObjectName, ObjectNamePart, Query, TableFactor, VisitMut,
    VisitorMut,
};
use quiver_parser::{
    NamedConstant, Statement, folded, idents, parse_expression, sql_type, text_of, visit_named_constants,
    visit_relation_constants, visit_typed_constants,
};
use quiver_types::catalog::is_function;
use quiver_types::oids::contains_names;
use quiver_types::{CastStyle, from_text, to_text_array};
use std::borrow::Cow;
use std::ops::ControlFlow;
use std::sync::Arc;

/// A stored expression.
pub(crate) fn expression<'s>(context: &CatalogContext, sql: &'s str) -> Cow<'s, str> {
    let may_have_oids = || sql.contains("'{") && sql.to_ascii_lowercase().contains("reg");
    let tree = (sql.contains('.') || may_have_oids()).then(|| parse_expression(sql).ok()).flatten();
    tree.map_or(Cow::Borrowed(sql), |tree| Cow::Owned(text_of(&shortened(context, tree))))
}

/// The query of a view.
pub(crate) fn query(context: &CatalogContext, sql: &str) -> Option<Box<Query>> {
    let Statement::Plannable(tree) = quiver_parser::parse(sql).ok()?.pop()?.statement else { return None };
    let ast::Statement::Query(query) = *tree else { return None };
    Some(shortened(context, query))
}

/// Writes the names of the objects in constant arrays and rows with a `regclass` or one of its relatives, which are stored with
/// oids. The oid of a dropped object stays, and so do the names that an earlier release has stored.
pub(super) fn name_oids(context: &CatalogContext, tree: &mut impl VisitMut) {
    visit_typed_constants(tree, |written, text| {
        let defined =
            || type_of_routine(&context.database, names::regtype(context, &written.to_string()).ok()??);
        let Some(ty) = &sql_type(written).ok().or_else(defined).filter(contains_names) else { return };
        let mut style = CastStyle::utc();
        let names = CatalogNames { system: Arc::new(context.clone()), is_used: Arc::default() };
        style.output.names = Some(Arc::new(names));
        let stored: ArrayRef = Arc::new(StringArray::from(vec![text.as_str()]));
        if let Ok(named) = from_text(&stored, ty, &style).and_then(|it| to_text_array(&it, ty, &style)) {
            named.value(0).clone_into(text);
        }
    });
}

fn shortened<T: VisitMut>(context: &CatalogContext, mut tree: T) -> T {
    let mut shortener = Shortener { context, with_names: Vec::new() };
    visit_relation_constants(&mut tree, |text| {
        if let Ok([schema, name]) = split_name(text).as_deref()
            && shortener.is_relation_visible(schema, name)
        {
            *text = quote_ident(name);
        }
    });
    visit_named_constants(&mut tree, |constant| match constant {
        NamedConstant::Type(ty) => shortener.data_type(ty),
        NamedConstant::Routine(name, _) => {
            shorten(name, |schema, name| shortener.is_function_visible(schema, name))
        }
    });
    name_oids(context, &mut tree);
    let _ = tree.visit(&mut shortener);
    tree
}

/// Removes the schema from a name if `is_visible` accepts the two.
fn shorten(name: &mut ObjectName, is_visible: impl FnOnce(&str, &str) -> bool) {
    if matches!(&idents(name)[..], [schema, own] if is_visible(&folded(schema), &folded(own))) {
        name.0.remove(0);
    }
}

struct Shortener<'a> {
    context: &'a CatalogContext,
    /// The names of the WITH queries that have been met, which may hide a relation.
    with_names: Vec<String>,
}

impl Shortener<'_> {
    fn is_relation_visible(&self, schema: &str, name: &str) -> bool {
        self.context.database.schema_named(schema).is_some_and(|it| self.context.is_visible(it.id, name))
    }

    /// Whether all functions of a name along the search path are in one schema.
    fn is_function_visible(&self, schema: &str, name: &str) -> bool {
        let database = &self.context.database;
        let found = database.routines.along(&self.context.search_path(), name);
        let schema = database
            .schema_named(schema)
            .map(|it| it.id)
            .filter(|it| *it != quiver_catalog::TEMPORARY_SCHEMA);
        !is_function(name) && !found.is_empty() && found.iter().all(|it| Some(it.schema) == schema)
    }

    /// Whether the search path has a function with the name of a built-in one in a schema that it names before `pg_catalog`.
    fn hides_built_in(&self, name: &str) -> bool {
        let (path, database) = (self.context.settings.search_path(), &self.context.database);
        let before = &path[..path.iter().position(|it| it == "pg_catalog").unwrap_or(0)];
        let schemas: Vec<u32> = before.iter().filter_map(|it| Some(database.schema_named(it)?.id)).collect();
        !database.routines.along(&schemas, name).is_empty()
            && is_function(name)
            && members::of_function(name, Operand::Other).is_none()
    }

    /// Only calls of user-defined functions are stored with a schema, so a name may also have to gain one.
    fn function(&self, name: &mut ObjectName) {
        if matches!(&idents(name)[..], [own] if self.hides_built_in(&folded(own))) {
            name.0.insert(0, ObjectNamePart::Identifier("pg_catalog".into()));
        } else {
            shorten(name, |schema, name| self.is_function_visible(schema, name));
        }
    }

    fn data_type(&self, ty: &mut DataType) {
        let find = |text: String| names::regtype(self.context, &text).ok().flatten();
        match ty {
            DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)) => self.data_type(item),
            DataType::Custom(name, _) => shorten(name, |schema, name| {
                let own = find(format!("{}.{}", quote_ident(schema), quote_ident(name)));
                own.is_some() && own == find(quote_ident(name))
            }),
            _ => {}
        }
    }
}

impl VisitorMut for Shortener<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.with_names
            .extend(query.with.iter().flat_map(|it| &it.cte_tables).map(|it| folded(&it.alias.name)));
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        match factor {
            TableFactor::Table { name, args: None, .. } => shorten(name, |schema, name| {
                self.is_relation_visible(schema, name) && !self.with_names.iter().any(|it| it == name)
            }),
            TableFactor::Table { name, .. } | TableFactor::Function { name, .. } => self.function(name),
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        match expr {
            Expr::Cast { data_type, .. } | Expr::TypedString(ast::TypedString { data_type, .. }) => {
                self.data_type(data_type)
            }
            Expr::Function(call) if call.args != ast::FunctionArguments::None => {
                self.function(&mut call.name)
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}
