//! Privileges as SQL shows them: the ACLs of built-in objects, `aclitem` values, the functions that test privileges, and the
//! views that list them.

mod acl_text;
mod columns;
mod dependencies;
mod inquiry;
mod listing;
mod visibility;

pub(crate) use acl_text::ACL_FUNCTIONS;
pub(crate) use columns::{acl_cell, acl_of, pg_default_acl, pg_init_privs, with_current_acls};
pub(crate) use dependencies::pg_shdepend;
pub(crate) use inquiry::INQUIRY_FUNCTIONS;
pub(crate) use listing::*;
pub(crate) use visibility::Visibility;

use crate::context::fixed_rows::rows_with;
use crate::extensions::functions::{self as of_extensions, Member};
use quiver_base::{Result, TableId};
use quiver_catalog::{
    Access, Acl, AclItem, BOOTSTRAP_ROLE, Database, FIRST_USER_OID, ObjectKind, PG_CATALOG_SCHEMA,
    PUBLIC_ROLE, PredefinedRole, Privileges, Protected, Securable,
};
use quiver_types::catalog::{Choice, chosen_function, fixed};
use std::sync::Arc;

/// The catalog that lists the built-in objects of one kind, and the prefix of its column names.
#[derive(Clone, Copy)]
struct BuiltIn {
    catalog: &'static str,
    prefix: &'static str,
    securable: fn(u32) -> Securable,
}

const RELATIONS: BuiltIn =
    BuiltIn { catalog: "pg_class", prefix: "rel", securable: |oid| Securable::Relation(TableId(oid)) };
const FUNCTIONS: BuiltIn = BuiltIn { catalog: "pg_proc", prefix: "pro", securable: Securable::Function };
const TYPES: BuiltIn = BuiltIn { catalog: "pg_type", prefix: "typ", securable: Securable::Type };

type Row = [Option<String>];

impl BuiltIn {
    /// The value of the column whose name is the prefix followed by `suffix`.
    fn value<'a>(self, row: &'a Row, suffix: &str) -> Option<&'a str> {
        fixed().tables.get(self.catalog)?.value(row, &format!("{}{suffix}", self.prefix))
    }

    fn named(self, name: &str) -> impl Iterator<Item = &'static Vec<Option<String>>> + use<> {
        rows_with(self.catalog, &format!("{}name", self.prefix), name)
    }

    fn find(self, database: &Database, oid: u32) -> Option<Protected> {
        self.protected(database, rows_with(self.catalog, "oid", &oid.to_string()).next()?)
    }

    fn protected(self, database: &Database, row: &Row) -> Option<Protected> {
        let securable = (self.securable)(row.first()?.as_deref()?.parse().ok()?);
        let kind = match securable {
            Securable::Relation(_) if self.value(row, "kind") == Some("v") => ObjectKind::View,
            Securable::Relation(_) => ObjectKind::Table,
            Securable::Function(_) => ObjectKind::Function,
            _ => ObjectKind::Type,
        };
        let stored = database.acls.get(&securable).cloned();
        Some(Protected {
            securable,
            kind,
            name: self.value(row, "name")?.to_owned(),
            schema: self.value(row, "namespace")?.parse().ok(),
            owner: BOOTSTRAP_ROLE,
            acl: stored.or_else(|| self.initial_acl(database, row).map(Arc::new)),
        })
    }

    /// PostgreSQL's ACL. With open access, PUBLIC may also read and call whatever the releases without privileges allowed.
    fn initial_acl(self, database: &Database, row: &Row) -> Option<Acl> {
        let role = |name: &str| Ok(PredefinedRole::named(name).unwrap_or(BOOTSTRAP_ROLE));
        let open = match self.catalog {
            _ if !database.open_access || self.value(row, "name") == Some("pg_reload_conf") => {
                Privileges::NONE
            }
            "pg_class" => Privileges::SELECT,
            "pg_proc" => Privileges::EXECUTE,
            _ => Privileges::NONE,
        };
        let items = self.value(row, "acl")?.trim_matches(['{', '}']).split(',');
        let items = items.filter_map(|item| acl_text::parse_item(item, &role).ok());
        let mut acl = Acl { items: items.collect() };
        acl.add(AclItem::new(PUBLIC_ROLE, BOOTSTRAP_ROLE, open));
        Some(acl)
    }
}

/// Looks up an object of the database, or a built-in relation, function or type.
pub fn protected(database: &Database, object: Securable) -> Option<Protected> {
    database.protected(object).or_else(|| match object {
        Securable::Relation(TableId(oid)) if oid < FIRST_USER_OID => RELATIONS.find(database, oid),
        Securable::Function(oid) if let Some(member) = Member::of(oid) => member.protected(database),
        Securable::Function(oid) => FUNCTIONS.find(database, oid),
        Securable::Type(oid) => TYPES.find(database, oid),
        _ => None,
    })
}

/// The system relation with this name in the schema with this oid.
pub fn system_relation(database: &Database, schema: u32, name: &str) -> Option<Protected> {
    let mut named = RELATIONS.named(name).filter_map(|row| RELATIONS.protected(database, row));
    named.find(|relation| relation.schema == Some(schema))
}

/// The system relations of a schema.
pub fn system_relations_in(database: &Database, schema: u32) -> Vec<Protected> {
    let rows = rows_with("pg_class", "relnamespace", &schema.to_string());
    rows.filter_map(|row| RELATIONS.protected(database, row)).collect()
}

/// The built-in type with this name in pg_type.
pub fn type_named(database: &Database, name: &str) -> Option<Protected> {
    TYPES.protected(database, TYPES.named(name).next()?)
}

/// The functions with this name. With `arguments`, only the function whose input arguments have exactly these types.
pub fn functions_named(database: &Database, name: &str, arguments: Option<&[u32]>) -> Vec<Protected> {
    let wanted = arguments.map(|types| types.iter().map(u32::to_string).collect::<Vec<_>>().join(" "));
    let fits = |row: &&Vec<_>| wanted.is_none() || FUNCTIONS.value(row, "argtypes") == wanted.as_deref();
    FUNCTIONS.named(name).filter(fits).filter_map(|row| FUNCTIONS.protected(database, row)).collect()
}

/// The functions of a schema.
pub fn functions_in(database: &Database, schema: u32) -> Vec<Protected> {
    let rows = rows_with("pg_proc", "pronamespace", &schema.to_string());
    rows.filter_map(|row| FUNCTIONS.protected(database, row))
        .chain(of_extensions::in_schema(database, schema))
        .collect()
}

/// Raises 42501 unless the role has `wanted` on the system relation with this name. A name that is no system relation passes.
pub fn require_system_relation(access: &Access, schema: u32, name: &str, wanted: Privileges) -> Result<()> {
    // PostgreSQL lets everybody read all columns of pg_subscription but one, which is NULL for them here.
    if access.is_superuser() || name == "pg_subscription" {
        return Ok(());
    }
    match system_relation(access.database(), schema, name) {
        Some(relation) if !access.privileges(&relation).contains(wanted) => Err(relation.denied()),
        _ => Ok(()),
    }
}

/// Raises 42501 unless the role may execute the function that `name` means for arguments of these types. Where the types do not
/// single out one function, the role needs EXECUTE on all that are left, apart from pgvector's overloads of a name in pg_catalog.
/// A name that pg_proc does not list passes.
pub fn require_function(access: &Access, name: &str, arguments: Option<&[u32]>) -> Result<()> {
    if access.is_superuser() {
        return Ok(());
    }
    let database = access.database();
    let is_denied = |function: &Protected| !access.privileges(function).contains(Privileges::EXECUTE);
    let all = functions_named(database, name, None);
    if !all.iter().any(is_denied) {
        return Ok(());
    }
    let chosen = match arguments.and_then(|types| chosen_function(name, types)) {
        Some(Choice::One(signature)) => functions_named(database, name, Some(&signature.args)),
        _ => Vec::new(),
    };
    let is_of_catalog = |function: &Protected| function.schema == Some(PG_CATALOG_SCHEMA);
    let candidates = match chosen.is_empty() {
        true if all.iter().any(is_of_catalog) => all.into_iter().filter(is_of_catalog).collect(),
        true => all,
        false => chosen,
    };
    candidates.iter().find(|it| is_denied(it)).map_or(Ok(()), |function| Err(function.denied()))
}

/// Raises 42501 unless the role may take the next value of a sequence.
pub fn require_sequence_value(access: &Access, sequence: TableId) -> Result<()> {
    access.require_any(Securable::Relation(sequence), Privileges::USAGE | Privileges::UPDATE)
}
