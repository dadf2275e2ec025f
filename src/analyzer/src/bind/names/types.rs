//! Names of types: those that everybody has, then those that statements made, along search_path.

use super::relations::{RelationName, find_table, find_view, relation_name};
use datafusion::sql::sqlparser::ast::{ArrayElemTypeDef, DataType, Expr, Ident, visit_expressions_mut};
use quiver_base::{Error, Result, SqlType};
use quiver_cluster::{Database, Domain, UserType};
use quiver_functions::quote_ident;
use quiver_parser::{sql_type, sql_type_or};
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
            match find_type(&self.database, &self.search_path, &name) {
                Some(found) => Some(SqlType::Enum(Box::new(found.ty.clone()))),
                None => Some(find_domain(&self.database, &self.search_path, &name)?.base.clone()),
            }
        })
        .map_err(|error| match self.is_row_type(ty) {
            true => Error::unsupported(format!("the row type {ty}")),
            false => error,
        })
    }

    /// Whether a type is named after a table or a view.
    fn is_row_type(&self, ty: &DataType) -> bool {
        match ty {
            DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)) => self.is_row_type(item),
            DataType::Custom(name, modifiers) if modifiers.is_empty() => {
                relation_name(name, &self.database.name).is_ok_and(|name| {
                    find_table(&self.database, &self.search_path, &name).is_some()
                        || find_view(&self.database, &self.search_path, &name).is_some()
                })
            }
            _ => false,
        }
    }

    /// Gives the types in an expression that statements made the schemas that they are in: a text that is kept means the same under any
    /// search_path.
    pub fn with_schemas(&self, expr: &mut Expr) {
        if self.database.types.is_empty() && self.database.domains.is_empty() {
            return;
        }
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
