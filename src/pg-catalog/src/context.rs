//! The context from which system relations and catalog functions are computed.

pub(crate) mod call;
pub(crate) mod fixed_rows;
pub(crate) mod names;
pub(crate) mod oids;
pub(crate) mod rows;
pub(crate) mod selection;
pub(crate) mod templates;
pub(crate) mod type_names;
pub(crate) mod vector_schema;

use crate::dependencies::Site;
use quiver_backends::SessionInfo;
use quiver_catalog::{Access, Catalog, Database, Schema, Table};
use quiver_cluster::Cluster;
use quiver_functions::quote_ident;
use quiver_settings::Settings;
use std::sync::Arc;

/// The analyser, which alone knows what the names of a definition stand for.
pub trait Resolver: std::fmt::Debug + Send + Sync {
    /// The objects that a stored definition needs, or `None` if an earlier release has left it without some of them.
    fn resolution(
        &self,
        context: &CatalogContext,
        site: &Site,
        sql: &str,
    ) -> Option<quiver_catalog::Resolution>;
}

/// One statement's view of the catalog, and its session.
#[derive(Clone, Debug)]
pub struct CatalogContext {
    /// The replica, for numbers about tables. A query or data node has none.
    pub cluster: Option<Arc<Cluster>>,
    /// The catalog with the transaction's own DDL.
    pub catalog: Arc<Catalog>,
    /// The session's database in that catalog.
    pub database: Arc<Database>,
    /// The session's settings.
    pub settings: Settings,
    /// The session that runs the statement.
    pub session: Arc<SessionInfo>,
    /// Finds the objects that definitions need.
    pub resolver: Arc<dyn Resolver>,
}

impl CatalogContext {
    /// The replica. A query or data node binds only index expressions, whose immutable functions never ask for it.
    pub fn cluster(&self) -> &Arc<Cluster> {
        self.cluster.as_ref().expect("only a replica runs functions that are not immutable")
    }

    /// The privileges of the session's current role, which may have changed since the statement was bound.
    pub(super) fn access(&self) -> Access {
        self.access_of(self.settings.current_role(&self.catalog))
    }

    /// The privileges of a role.
    pub(super) fn access_of(&self, role: u32) -> Access {
        Access::new(self.catalog.clone(), self.database.clone(), role)
    }

    /// The schema with this oid.
    pub(super) fn schema(&self, oid: u32) -> Option<&Arc<Schema>> {
        self.database.schemas.get(&oid)
    }

    /// A schema's name, as information_schema shows it.
    pub(super) fn schema_name(&self, oid: u32) -> String {
        self.schema(oid).map_or_else(String::new, |schema| schema.name.clone())
    }

    /// A role's name, or `unknown (OID=n)` if the role does not exist, as in `pg_get_userbyid`.
    pub(super) fn role_name(&self, oid: u32) -> String {
        self.catalog.role_name(oid).map_or_else(|| format!("unknown (OID={oid})"), str::to_owned)
    }

    /// The oids of the schemas in which unqualified names are looked up. `pg_catalog` implicitly comes first.
    pub(super) fn search_path(&self) -> Vec<u32> {
        let mut path = vec![quiver_types::catalog::PG_CATALOG];
        for name in self.settings.search_path() {
            let found = self.database.schema_named(&name);
            path.extend(found.map(|schema| schema.id).filter(|oid| !path.contains(oid)));
        }
        path
    }

    /// Whether an unqualified name would find a relation of this schema first.
    pub(super) fn is_visible(&self, schema: u32, name: &str) -> bool {
        for candidate in self.search_path() {
            if candidate == schema {
                return true;
            }
            if names::relation_in(self, candidate, name).is_some() {
                return false;
            }
        }
        false
    }

    /// Whether an unqualified name would find a user-defined type or a row type of this schema first.
    pub(super) fn is_type_visible(&self, schema: u32, name: &str) -> bool {
        let has_type = |candidate: u32| {
            candidate != quiver_types::catalog::PG_CATALOG
                && (type_names::relation_named(self, candidate, name).is_some()
                    || type_names::enum_type_named(self, candidate, name).is_some())
        };
        !quiver_parser::is_type_of_postgresql(name)
            && self.search_path().into_iter().find(|it| *it == schema || has_type(*it)) == Some(schema)
    }

    /// A relation's name, qualified with its schema unless the search path finds it.
    pub(super) fn shown_relation(&self, schema: u32, name: &str) -> String {
        match self.is_visible(schema, name) {
            true => quote_ident(name),
            false => format!("{}.{}", quote_ident(&self.schema_name(schema)), quote_ident(name)),
        }
    }

    /// Every table of the database.
    pub(super) fn tables(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.database.tables.values()
    }
}
