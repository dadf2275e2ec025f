//! Finds the objects that statements about privileges name. A qualified name needs USAGE on its schema.

use super::invalid_grant;
use datafusion::sql::sqlparser::ast::{ArrayElemTypeDef, DataType, ObjectName};
use quiver_analyzer::bind::{RelationName, TypeNames, find_composite, find_domain, find_type, relation_name};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, INFORMATION_SCHEMA, IndexId, Result, SqlState, TableId, TextSearchKind};
use quiver_catalog::{
    Access, PG_CATALOG_SCHEMA, PUBLIC_SCHEMA, Privileges, Protected, Securable, TEMPORARY_SCHEMA,
    TEMPORARY_SCHEMA_NAME,
};
use quiver_parser::ddl::Routine;
use quiver_pg_catalog::extension_functions;
use quiver_pg_catalog::privileges::{functions_named, protected, system_relation, type_named};
use quiver_types::oids::told_oid;

/// Resolves names for the current role.
pub(super) struct Names<'a> {
    pub(super) access: &'a Access,
    search_path: Vec<String>,
}

/// A table, view, sequence or index.
pub(super) struct Relation {
    /// The relation itself, or the table of an index.
    pub(super) object: Protected,
    /// The name, if the relation is an index.
    pub(super) index: Option<String>,
}

impl<'a> Names<'a> {
    pub(super) fn new(ctx: &StatementContext<'_>, access: &'a Access) -> Names<'a> {
        Names { access, search_path: ctx.settings.search_path() }
    }

    /// Splits a name into schema and object, without checking the schema.
    pub(super) fn split(&self, name: &ObjectName) -> Result<RelationName> {
        let RelationName { schema, name } = relation_name(name, &self.access.database().name)?;
        Ok(RelationName { schema, name: quiver_parser::cut(&name).to_owned() })
    }

    /// The schemas in which a name is looked up, in order.
    pub(super) fn schemas(&self, name: &RelationName) -> Vec<u32> {
        let path = if name.schema.is_some() { name.schema.as_slice() } else { &self.search_path };
        path.iter().filter_map(|name| self.access.database().schema_named(name)).map(|it| it.id).collect()
    }

    /// The schema in which an object of this name is created.
    pub(super) fn creation_schema(&self, name: &RelationName) -> Option<u32> {
        let is_implicit =
            name.schema.is_none() && self.search_path.iter().any(|it| it == TEMPORARY_SCHEMA_NAME);
        self.schemas(name).into_iter().find(|id| !is_implicit || *id != TEMPORARY_SCHEMA)
    }

    /// Splits the name of an existing object, and requires USAGE on its schema if it has one.
    pub(super) fn usable(&self, name: &ObjectName) -> Result<RelationName> {
        let name = self.split(name)?;
        if let Some(schema) = name.schema.as_ref().and_then(|it| self.access.database().schema_named(it)) {
            self.access.require(Securable::Schema(schema.id), Privileges::USAGE)?;
        }
        Ok(name)
    }

    /// Looks up a schema by name, or fails with 3F000.
    pub(super) fn schema(&self, name: &str) -> Result<Protected> {
        let database = self.access.database();
        let found = database.schema_named(name).and_then(|it| database.protected(Securable::Schema(it.id)));
        found.ok_or_else(|| {
            Error::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{name}\" does not exist"))
        })
    }

    /// The relations of the database that have this name, in the order of the search path.
    pub(super) fn relations(&self, name: &ObjectName) -> Result<Vec<Relation>> {
        let (name, database) = (self.usable(name)?, self.access.database());
        let found = self.schemas(&name).into_iter().filter_map(|schema| {
            let oid = database.relation_named(schema, &name.name)?;
            let table = database.index(IndexId(oid)).map(|(table, _)| table.id);
            let object = database.protected(Securable::Relation(table.unwrap_or(TableId(oid))))?;
            Some(Relation { object, index: table.map(|_| name.name.clone()) })
        });
        Ok(found.collect())
    }

    /// The table, view, sequence or system relation that GRANT names.
    pub(super) fn granted_relation(&self, given: &ObjectName) -> Result<Protected> {
        let name = self.usable(given)?;
        let schema = name.schema.as_deref().map(|it| self.schema(it)).transpose()?;
        let system = schema.map_or(Some(PG_CATALOG_SCHEMA), |_| self.schemas(&name).pop());
        if let Some(found) = system.and_then(|it| system_relation(self.access.database(), it, &name.name)) {
            return Ok(found);
        }
        match self.relations(given)?.into_iter().next() {
            Some(Relation { object, index: None }) => Ok(object),
            Some(_) => Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is an index", name.name))),
            None => Err(Error::new(SqlState::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist"))),
        }
    }

    /// The enum type, the domain and the composite type that have this name.
    pub(super) fn types(&self, name: &ObjectName) -> Result<Vec<Protected>> {
        let (name, database) = (self.usable(name)?, self.access.database());
        let of_enum = find_type(database, &self.search_path, &name).map(|it| it.ty.oid);
        let of_domain = find_domain(database, &self.search_path, &name).map(|it| it.oid);
        let composite = TypeNames::new(database.clone(), self.search_path.clone()).composite(&name);
        Ok(of_enum
            .into_iter()
            .chain(of_domain)
            .chain(composite.map(|it| it.oid))
            .filter_map(|it| database.protected(Securable::Type(it)))
            .collect())
    }

    /// The composite type whose attributes a statement changes. As in PostgreSQL, its name is looked up among the relations.
    pub(super) fn composite(&self, name: &ObjectName) -> Result<Option<Protected>> {
        let (name, database) = (self.usable(name)?, self.access.database());
        let found = find_composite(database, &self.search_path, &name);
        Ok(found.and_then(|it| database.protected(Securable::Type(it.oid))))
    }

    /// The oid of the text search configuration or dictionary that has this name.
    pub(super) fn text_search(&self, kind: TextSearchKind, name: &ObjectName) -> Result<Option<u32>> {
        let RelationName { schema, name } = self.usable(name)?;
        Ok(self.access.database().find_text_search(kind, &self.search_path, schema.as_deref(), &name))
    }

    /// Names a type as errors do: schema-qualified unless its schema is on the search path.
    pub(super) fn qualified(&self, ty: Protected) -> Protected {
        let schema = ty.schema.and_then(|id| self.access.database().schemas.get(&id));
        match schema.filter(|it| it.id != PG_CATALOG_SCHEMA && !self.search_path.contains(&it.name)) {
            Some(schema) => Protected { name: format!("{}.{}", schema.name, ty.name), ..ty },
            None => ty,
        }
    }

    /// The type that GRANT names, which may be a built-in one.
    pub(super) fn granted_type(&self, given: &ObjectName) -> Result<Protected> {
        if let Some(found) = self.types(given)?.into_iter().next() {
            return Ok(found);
        }
        let (name, database) = (self.split(given)?, self.access.database());
        name.schema.iter().try_for_each(|schema| self.schema(schema).map(drop))?;
        let built_in = type_named(database, &name.name);
        match built_in {
            Some(_) if name.name.starts_with('_') => {
                Err(invalid_grant("cannot set privileges of array types")
                    .with_hint("Set the privileges of the element type instead."))
            }
            Some(found) => Ok(found),
            None if self.relations(given)?.is_empty() => {
                Err(Error::new(SqlState::UNDEFINED_OBJECT, format!("type \"{name}\" does not exist")))
            }
            None => Err(Error::unsupported("a privilege on the row type of a relation")),
        }
    }

    /// The function of an extension that GRANT names, if it names one.
    pub(super) fn extension_function(&self, routine: &Routine) -> Result<Option<Protected>> {
        let name = self.usable(&routine.name)?;
        let arguments: Option<Vec<_>> =
            routine.arguments.as_ref().map(|all| all.iter().map(|ty| self.argument_type(ty).ok()).collect());
        let database = self.access.database();
        only_function(
            extension_functions::granted(database, &self.schemas(&name), &name.name, arguments.as_deref()),
            &name,
        )
    }

    /// The function of PostgreSQL or pgvector that GRANT names.
    pub(super) fn function(&self, routine: &Routine) -> Result<Protected> {
        let (name, database) = (self.usable(&routine.name)?, self.access.database());
        let schema = name.schema.as_deref().map(|it| self.schema(it)).transpose()?.map(|it| it.securable);
        let arguments: Option<Vec<u32>> = routine
            .arguments
            .as_ref()
            .map(|all| all.iter().map(|ty| self.argument_type(ty)).collect())
            .transpose()?;
        let mut found = functions_named(database, &name.name, arguments.as_deref());
        // The functions of pgvector are listed in `public`. Like its types, they are found under the schema that a dump has installed it in.
        let schema = schema.map(|schema| match schema {
            Securable::Schema(id @ (PG_CATALOG_SCHEMA | INFORMATION_SCHEMA)) => id,
            _ => PUBLIC_SCHEMA,
        });
        found.retain(|function| schema.is_none() || function.schema == schema);
        only_function(found, &name)?.ok_or_else(|| {
            let message = match &routine.arguments {
                Some(all) => {
                    let all: Vec<String> = all.iter().map(|ty| ty.to_string().to_lowercase()).collect();
                    format!("function {name}({}) does not exist", all.join(", "))
                }
                None => format!("could not find a function named \"{name}\""),
            };
            Error::new(SqlState::UNDEFINED_FUNCTION, message)
        })
    }

    fn argument_type(&self, ty: &DataType) -> Result<u32> {
        match TypeNames::new(self.access.database().clone(), self.search_path.clone()).sql_type(ty) {
            Ok(ty) => Ok(told_oid(&ty)),
            Err(error) => self.listed_type(ty, "").ok_or(error),
        }
    }

    /// The oid of a type that pg_type lists although no value can have it here, such as `cstring`. `prefix` precedes its name there.
    fn listed_type(&self, ty: &DataType, prefix: &str) -> Option<u32> {
        match ty {
            DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)) => self.listed_type(item, "_"),
            DataType::Custom(name, _) => {
                let name = format!("{prefix}{}", self.split(name).ok()?.name);
                match type_named(self.access.database(), &name)?.securable {
                    Securable::Type(oid) => Some(oid),
                    _ => None,
                }
            }
            _ => None,
        }
    }

    /// Raises 42501 unless the role has USAGE on the type with this oid, which every role has by default.
    pub(super) fn require_type(&self, oid: u32) -> Result<()> {
        let (access, key) = (self.access, Securable::Type(oid));
        match access.database().acls.contains_key(&key).then(|| protected(access.database(), key)).flatten() {
            Some(ty) if !access.privileges(&ty).contains(Privileges::USAGE) => {
                Err(self.qualified(ty).denied())
            }
            _ => Ok(()),
        }
    }
}

fn only_function(mut found: Vec<Protected>, name: &RelationName) -> Result<Option<Protected>> {
    if found.len() > 1 {
        return Err(Error::new(
            SqlState::AMBIGUOUS_FUNCTION,
            format!("function name \"{name}\" is not unique"),
        )
        .with_hint("Specify the argument list to select the function unambiguously."));
    }
    Ok(found.pop())
}
