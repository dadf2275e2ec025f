//! Names of types: those that everybody has, then those that statements made, along search_path.

use super::relations::{RelationName, relation_name};
use datafusion::sql::sqlparser::ast::{ArrayElemTypeDef, DataType, Expr, Ident, visit_expressions_mut};
use quiver_base::{Error, RecordType, Result, SqlType};
use quiver_catalog::live_columns;
use quiver_cluster::{Composite, Database, Domain, UserType, row_within};
use quiver_functions::quote_ident;
use quiver_parser::{sql_type, sql_type_or};
use quiver_types::oids;
use std::ops::ControlFlow;
use std::sync::Arc;

/// Finds types by what a statement calls them.
#[derive(Clone, Debug)]
pub struct TypeNames {
    database: Arc<Database>,
    search_path: Vec<String>,
}

impl TypeNames {
    /// Of a session.
    pub fn new(database: Arc<Database>, search_path: Vec<String>) -> TypeNames {
        TypeNames { database, search_path }
    }

    /// The type that a name in a statement stands for; 42704 if there is none.
    pub fn sql_type(&self, ty: &DataType) -> Result<SqlType> {
        if let DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)) = ty
            && self.domain(item).is_some()
        {
            return Err(Error::unsupported(format!("an array of the domain {item}")));
        }
        sql_type_or(ty, &|name| {
            let name = relation_name(name, &self.database.name).ok()?;
            let (database, path) = (&*self.database, &self.search_path);
            find_type(database, path, &name)
                .map(|it| SqlType::Enum(Box::new(it.ty.clone())))
                .or_else(|| Some(find_domain(database, path, &name)?.base.clone()))
                .or_else(|| self.added_type(&name))
                .or_else(|| Some(SqlType::Record(Box::new(self.row_type(&name)?.1))))
        })
    }

    /// The type of a column or an attribute. Its values are stored, so it cannot follow the changes of a table's columns.
    pub fn stored_type(&self, written: &DataType) -> Result<SqlType> {
        let ty = self.sql_type(written)?;
        match row_within(&ty).map(|oid| self.database.composites.get(&oid)) {
            Some(None) => Err(Error::unsupported(format!("a column of the row type {written}"))
                .with_hint("Create a composite type with CREATE TYPE.")),
            Some(Some(found)) if found.row.fields.is_empty() => {
                Err(Error::unsupported("a column of a composite type without attributes"))
            }
            _ => Ok(ty),
        }
    }

    /// A built-in type that earlier releases lacked. A database may have a domain in its place, which therefore takes precedence.
    fn added_type(&self, name: &RelationName) -> Option<SqlType> {
        let ty = SqlType::parse(&name.name)?;
        let exists = match ty {
            // The extension may have moved since a definition was stored, so the schema is not checked.
            SqlType::Citext => self.database.extensions.contains_key("citext"),
            SqlType::Inet | SqlType::Cidr | SqlType::Range(_) | SqlType::Tid => {
                name.schema.as_ref().is_none_or(|it| it == "pg_catalog")
            }
            _ => false,
        };
        exists.then_some(ty)
    }

    /// A composite type or the row type of a relation, and the oid of its schema.
    fn row_type(&self, name: &RelationName) -> Option<(u32, RecordType)> {
        let database = &self.database;
        schemas(database, &self.search_path, name).find_map(|schema| {
            let (id, fields) = if let Some(table) = database.table_named(schema, &name.name) {
                (table.id, live_columns(table).iter().map(|it| (it.name.clone(), it.ty.clone())).collect())
            } else if let Some(view) = database.view_named(schema, &name.name) {
                (view.id, view.columns.clone())
            } else {
                return database.composite_named(schema, &name.name).map(|it| (schema, it.row.clone()));
            };
            Some((schema, RecordType { oid: Some(oids::row_type(id.0)), fields }))
        })
    }

    /// Gives the types in an expression that statements made the schemas that they are in: a text that is kept means the same under any
    /// search_path.
    pub fn with_schemas(&self, expr: &mut Expr) {
        let _ = visit_expressions_mut(expr, |expr| {
            if let Expr::Cast { data_type, .. } = expr {
                self.give_schema(data_type);
            }
            ControlFlow::<()>::Continue(())
        });
    }

    fn give_schema(&self, ty: &mut DataType) {
        match ty {
            DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)) => self.give_schema(item),
            DataType::Custom(..) if sql_type(ty).is_ok() => {}
            DataType::Custom(name, _) => {
                let Ok(said) = relation_name(name, &self.database.name) else { return };
                let found =
                    find_type(&self.database, &self.search_path, &said).map(|it| (it.schema, &it.name));
                let found = found.or_else(|| {
                    find_domain(&self.database, &self.search_path, &said).map(|it| (it.schema, &it.name))
                });
                let of_rows = || self.row_type(&said).filter(|_| self.added_type(&said).is_none());
                let found = found.or_else(|| Some((of_rows()?.0, &said.name)));
                if let Some((schema, own)) = found
                    && let Some(schema) = self.database.schemas.get(&schema)
                {
                    let ident = |part: &String| match quote_ident(part) == *part {
                        true => Ident::new(part),
                        false => Ident::with_quote('"', part),
                    };
                    *name = vec![ident(&schema.name), ident(own)].into();
                }
            }
            _ => {}
        }
    }

    /// A composite type by name.
    pub fn composite(&self, name: &RelationName) -> Option<Arc<Composite>> {
        self.database.composites.get(&self.row_type(name)?.1.oid?).cloned()
    }

    /// The domain that a name in a statement stands for.
    pub fn domain(&self, ty: &DataType) -> Option<Arc<Domain>> {
        let DataType::Custom(name, _) = ty else { return None };
        if self.database.domains.is_empty() || sql_type(ty).is_ok() {
            return None;
        }
        let name = relation_name(name, &self.database.name).ok()?;
        find_domain(&self.database, &self.search_path, &name).cloned()
    }
}

/// A type that a statement made, by name, along the search path.
pub fn find_type<'a>(
    database: &'a Database,
    path: &[String],
    name: &RelationName,
) -> Option<&'a Arc<UserType>> {
    let in_schema = |schema: &String| {
        let id = database.schema_named(schema)?.id;
        database.types.values().find(|ty| ty.schema == id && ty.name == name.name)
    };
    match &name.schema {
        _ if database.types.is_empty() => None,
        Some(schema) => in_schema(schema),
        None => path.iter().find_map(in_schema),
    }
}

/// A domain by name, along the search path.
pub fn find_domain<'a>(
    database: &'a Database,
    path: &[String],
    name: &RelationName,
) -> Option<&'a Arc<Domain>> {
    let in_schema = |schema: &String| {
        let id = database.schema_named(schema)?.id;
        database.domains.values().find(|domain| domain.schema == id && domain.name == name.name)
    };
    match &name.schema {
        _ if database.domains.is_empty() => None,
        Some(schema) => in_schema(schema),
        None => path.iter().find_map(in_schema),
    }
}

/// The oids of the schemas in which a name is looked up.
fn schemas<'a>(database: &Database, path: &'a [String], name: &'a RelationName) -> impl Iterator<Item = u32> {
    let path = path.iter().filter(|_| name.schema.is_none());
    name.schema.iter().chain(path).filter_map(|schema| Some(database.schema_named(schema)?.id))
}
