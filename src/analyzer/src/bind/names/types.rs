//! Resolves type names: built-in types first, then user-defined types along the search path.

use super::relations::{RelationName, relation_name};
use datafusion::sql::sqlparser::ast::{
    ArrayElemTypeDef, DataType, Function, FunctionArguments, ObjectNamePart,
};
use quiver_base::{Error, RecordType, Result, SqlType};
use quiver_catalog::{Composite, Database, Domain, UserType};
use quiver_parser::{is_always_built_in, sql_type_or};
use quiver_pg_catalog::dependencies::Object;
use quiver_pg_catalog::dependencies::relation_within;
use quiver_pg_catalog::live_columns;
use quiver_types::oids;
use std::sync::Arc;

/// Finds types by their names in a statement.
#[derive(Clone, Debug)]
pub struct TypeNames {
    database: Arc<Database>,
    search_path: Vec<String>,
}

impl TypeNames {
    /// Creates a resolver for a session's database and search path.
    pub fn new(database: Arc<Database>, search_path: Vec<String>) -> TypeNames {
        TypeNames { database, search_path }
    }

    /// The type that a name in a statement stands for; 42704 if there is none.
    pub fn sql_type(&self, ty: &DataType) -> Result<SqlType> {
        if let DataType::Array(_) = ty
            && let Some(domain) = self.domain(item_type(ty)).filter(|it| it.base.is_array())
        {
            return Err(Error::unsupported(format!("an array of the array domain {}", domain.name)));
        }
        let found = sql_type_or(ty, &|name| {
            let name = relation_name(name, &self.database.name).ok()?;
            let (database, path) = (&*self.database, &self.search_path);
            find_type(database, path, &name)
                .and_then(|it| database.user_type(it.ty.oid))
                .or_else(|| Some(find_domain(database, path, &name)?.base.clone()))
                .or_else(|| added_type(database, path, &name))
                .or_else(|| Some(SqlType::Record(Box::new(row_type(database, path, &name)?))))
        })?;
        let has_two_brackets = matches!(ty, DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)) if matches!(**item, DataType::Array(_)));
        Ok(found.with_any_dimensions().filter(|_| has_two_brackets).unwrap_or(found))
    }

    /// The type of a column, an attribute or a domain.
    pub fn stored_type(&self, written: &DataType) -> Result<SqlType> {
        let ty = self.sql_type(written)?;
        let built_in = || TypeNames::new(self.database.clone(), Vec::new()).sql_type(written).ok();
        match ty.leaf() {
            // A table named `money` does not keep a column from having the built-in type.
            _ if relation_within(&self.database, &ty).is_some()
                && let Some(ty) = built_in().filter(|it| it.leaf().is_specialized()) =>
            {
                Ok(ty)
            }
            SqlType::Record(row) if row.fields.is_empty() => {
                Err(Error::unsupported("a column of a composite type without attributes"))
            }
            _ => Ok(ty),
        }
    }

    /// The user-defined type or the relation that the name of a type stands for.
    pub(in crate::bind) fn object(database: &Database, path: &[String], ty: &DataType) -> Option<Object> {
        let DataType::Custom(name, _) = ty else { return None };
        let name = relation_name(name, &database.name).ok().filter(|_| !is_always_built_in(ty))?;
        let oid = (find_type(database, path, &name).map(|it| it.ty.oid))
            .or_else(|| Some(find_domain(database, path, &name)?.oid))
            .or_else(|| {
                row_type(database, path, &name).filter(|_| added_type(database, path, &name).is_none())?.oid
            })?;
        Object::of_type(database, oid)
    }

    /// The name of a type for a stored definition. A built-in type that a later table or type could hide gets its schema.
    pub fn stable_name(ty: &SqlType) -> String {
        if can_be_hidden(ty.leaf()) { format!("pg_catalog.{ty}") } else { ty.to_string() }
    }

    /// Adds its schema to the name of such a built-in type.
    pub fn keep_visible(&self, written: &mut DataType) {
        let is_hidable =
            self.domain(written).is_none() && self.sql_type(written).is_ok_and(|ty| can_be_hidden(&ty));
        match written {
            DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)) => self.keep_visible(item),
            DataType::Custom(name, _) if is_hidable && name.0.len() == 1 => {
                name.0.insert(0, ObjectNamePart::Identifier("pg_catalog".into()))
            }
            _ => {}
        }
    }

    /// A composite type by name.
    pub fn composite(&self, name: &RelationName) -> Option<Arc<Composite>> {
        self.database.composites.get(&row_type(&self.database, &self.search_path, name)?.oid?).cloned()
    }

    /// The oid of a type that is a domain or an array of a domain.
    pub fn declared_domain(&self, ty: &DataType) -> Option<u32> {
        Some(self.domain(item_type(ty))?.oid + u32::from(matches!(ty, DataType::Array(_))))
    }

    /// The collation of such a type.
    pub fn collation(&self, ty: &DataType) -> Option<String> {
        self.domain(item_type(ty))?.collation.clone()
    }

    /// The domain that a name in a statement stands for.
    pub fn domain(&self, ty: &DataType) -> Option<Arc<Domain>> {
        let DataType::Custom(name, _) = ty else { return None };
        if self.database.domains.is_empty() || is_always_built_in(ty) {
            return None;
        }
        let name = relation_name(name, &self.database.name).ok()?;
        find_domain(&self.database, &self.search_path, &name).cloned()
    }
}

/// The name of a type without its brackets.
fn item_type(ty: &DataType) -> &DataType {
    if let DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)) = ty { item_type(item) } else { ty }
}

/// The user-defined range type or multirange type that a call constructs. A built-in function hides a constructor, and so does a
/// routine of the type's schema that has as many parameters as the call has arguments.
pub(in crate::bind) fn constructed_type(
    database: &Database,
    path: &[String],
    call: &Function,
) -> Option<u32> {
    // Range types have the lowest oids.
    database.types.get_min()?.1.range.as_ref()?;
    let FunctionArguments::List(list) = &call.args else { return None };
    let name = relation_name(&call.name, &database.name).ok()?;
    let found = find_type(database, path, &name).filter(|it| it.range.is_some())?;
    let mut routines = database.routines.named(&name.name);
    let is_hidden = name.schema.is_none() && quiver_types::catalog::is_function(&name.name)
        || routines.any(|it| it.schema == found.schema && it.inputs().count() == list.args.len());
    (!is_hidden).then_some(found.ty.oid)
}

/// A built-in type that earlier releases lacked. A database may have a domain in its place, which therefore takes precedence.
fn added_type(database: &Database, path: &[String], name: &RelationName) -> Option<SqlType> {
    let ty = SqlType::parse(&name.name)?;
    let exists = match ty {
        // The extension may have moved since a definition was stored, so the schema is not checked.
        SqlType::Citext | SqlType::Hstore => database.extensions.contains_key(&name.name),
        SqlType::Inet | SqlType::Cidr | SqlType::Range(_) | SqlType::Tid => {
            name.schema.as_ref().is_none_or(|it| it == "pg_catalog")
        }
        _ if can_be_hidden(&ty) => match &name.schema {
            Some(schema) => schema == "pg_catalog",
            None => schema_of_type(database, path, name).is_none(),
        },
        _ => false,
    };
    exists.then_some(ty)
}

/// The built-in types that came after composite types. `path` or `line` may well name one of those, or the rows of a table.
pub(in crate::bind) fn can_be_hidden(ty: &SqlType) -> bool {
    ty.is_specialized()
        && !matches!(ty, SqlType::Inet | SqlType::Cidr | SqlType::Range(_))
        && ty.defined_range().is_none()
}

/// A composite type or the row type of a relation.
fn row_type(database: &Database, path: &[String], name: &RelationName) -> Option<RecordType> {
    let schema = schema_of_type(database, path, name)?;
    let (id, fields) = if let Some(table) = database.table_named(schema, &name.name) {
        (table.id, live_columns(table).iter().map(|it| (it.name.clone(), it.ty.clone())).collect())
    } else if let Some(view) = database.view_named(schema, &name.name) {
        (view.id, view.columns.clone())
    } else {
        return database.composite_named(schema, &name.name).map(|it| it.row.clone());
    };
    Some(RecordType { oid: Some(oids::row_type(id.0)), fields })
}

/// An enum, range or multirange type by name, along the search path.
pub fn find_type<'a>(
    database: &'a Database,
    path: &[String],
    name: &RelationName,
) -> Option<&'a Arc<UserType>> {
    let schema = schema_of_type(database, path, name)?;
    database.types.values().find(|ty| ty.schema == schema && ty.name == name.name)
}

/// A domain by name, along the search path.
pub fn find_domain<'a>(
    database: &'a Database,
    path: &[String],
    name: &RelationName,
) -> Option<&'a Arc<Domain>> {
    let schema = schema_of_type(database, path, name)?;
    database.domains.values().find(|domain| domain.schema == schema && domain.name == name.name)
}

/// The first schema that has a type of any kind with the name. It hides the types of later schemas.
fn schema_of_type(database: &Database, path: &[String], name: &RelationName) -> Option<u32> {
    let path = path.iter().filter(|_| name.schema.is_none());
    let mut schemas = name.schema.iter().chain(path).filter_map(|it| Some(database.schema_named(it)?.id));
    let name = name.name.as_str();
    schemas.find(|&schema| {
        database.types.values().any(|it| it.schema == schema && it.name == name)
            || database.domains.values().any(|it| it.schema == schema && it.name == name)
            || database.composite_named(schema, name).is_some()
            || database.table_named(schema, name).is_some()
            || database.view_named(schema, name).is_some()
    })
}
