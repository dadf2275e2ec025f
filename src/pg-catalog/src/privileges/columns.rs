//! The `aclitem[]` columns of the system catalogs, and the catalogs of default and initial privileges.

use super::acl_text::item_texts;
use super::{BuiltIn, FUNCTIONS, RELATIONS, TYPES};
use crate::context::CatalogContext;
use crate::context::rows::{Cell, Rows};
use arrow::array::{ArrayRef, RecordBatch};
use quiver_base::{INFORMATION_SCHEMA, Result};
use quiver_catalog::{Acl, Database, ObjectKind, PG_CATALOG_SCHEMA, PUBLIC_SCHEMA, Securable};
use quiver_types::catalog::{FixedColumn, fixed};
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

/// An ACL as the value of a column.
pub(crate) fn acl_of(context: &CatalogContext, acl: Option<&Acl>) -> Cell {
    acl.map(|acl| item_texts(&context.catalog, acl)).into()
}

/// The ACL of an object of the session's database, under the name of its column.
pub(crate) fn acl_cell(
    context: &CatalogContext,
    rows: &Rows<'_>,
    column: &'static str,
    object: Securable,
) -> (&'static str, Cell) {
    rows.if_wanted(column, || {
        acl_of(context, context.database.protected(object).and_then(|it| it.acl).as_deref())
    })
}

/// One column of the fixed rows of a relation. If it holds the ACLs of built-in objects, it shows those that are in force.
pub(crate) fn with_current_acls(
    context: &CatalogContext,
    relation: &str,
    columns: &[FixedColumn],
    fixed_rows: &RecordBatch,
    column: usize,
) -> Result<ArrayRef> {
    let database = &context.database;
    let holds_acls = |kind: &BuiltIn| {
        kind.catalog == relation && columns[column].name.strip_prefix(kind.prefix) == Some("acl")
    };
    let kind = [RELATIONS, FUNCTIONS, TYPES].into_iter().find(holds_acls);
    let Some((kind, table)) = kind.zip(fixed().tables.get(relation)) else {
        return Ok(fixed_rows.column(column).clone());
    };
    let position = table.position(&columns[column].name);
    let mut rows = Rows::new(&columns[column..=column]);
    for row in &table.rows {
        let oid = row.first().and_then(|oid| oid.as_deref()?.parse().ok());
        let stored = oid.and_then(|oid| database.acls.get(&(kind.securable)(oid)));
        let initial = position.and_then(|at| row[at].as_ref()).and_then(|_| kind.initial_acl(database, row));
        let acl = stored.map(AsRef::as_ref).or(initial.as_ref());
        rows.push([(columns[column].name.as_str(), acl_of(context, acl))]);
    }
    Ok(rows.finish()?.column(0).clone())
}

/// pg_init_privs: the ACLs that built-in objects begin with. pg_dump writes only the differences from these.
pub(crate) fn pg_init_privs(context: &CatalogContext, rows: &mut Rows<'_>) {
    let mut push = |class: u32, oid: Option<u32>, acl: &Acl| {
        rows.push([
            ("objoid", oid.into()),
            ("classoid", class.into()),
            ("privtype", "i".into()),
            ("initprivs", acl_of(context, Some(acl))),
        ]);
    };
    for (kind, class) in [(RELATIONS, 1259), (FUNCTIONS, 1255)] {
        for row in fixed().tables.get(kind.catalog).iter().flat_map(|table| &table.rows) {
            if let Some(acl) = kind.initial_acl(&context.database, row) {
                push(class, row.first().and_then(|oid| oid.as_deref()?.parse().ok()), &acl);
            }
        }
    }
    for (member, routine) in crate::extension_functions::listed(&context.database) {
        member.initial_acl().inspect(|acl| push(1255, Some(routine.oid), acl));
    }
    let Database { id, owner, group, .. } = *context.database;
    let new = Database::new(id, "", owner, group).with_open_access(false);
    for schema in [PG_CATALOG_SCHEMA, PUBLIC_SCHEMA, INFORMATION_SCHEMA] {
        if let Some(found) = new.protected(Securable::Schema(schema)) {
            push(2615, Some(schema), &found.effective_acl());
        }
    }
    let Some(columns) = fixed().tables.get("pg_attribute") else { return };
    for row in &columns.rows {
        let Some(acl) = columns.value(row, "attacl") else { continue };
        let number = |name| columns.value(row, name).and_then(|it| it.parse::<u32>().ok());
        rows.push([
            ("objoid", number("attrelid").into()),
            ("classoid", 1259.into()),
            ("objsubid", number("attnum").into()),
            ("privtype", "i".into()),
            ("initprivs", Vec::from_iter(acl.trim_matches(['{', '}']).split(',').map(str::to_owned)).into()),
        ]);
    }
}

/// Default privileges are stored without an oid, so each entry gets one from its key, above those that objects have.
pub(super) fn default_acl_oid(role: u32, schema: u32, kind: ObjectKind) -> u32 {
    let mut hasher = DefaultHasher::new();
    (role, schema, kind).hash(&mut hasher);
    hasher.finish() as u32 | 1 << 31
}

/// pg_default_acl. With open access, every role has default privileges for tables, sequences and schemas.
pub(crate) fn pg_default_acl(context: &CatalogContext, rows: &mut Rows<'_>) {
    let database = &context.database;
    let stored = database.acls.keys().filter_map(|key| match *key {
        Securable::Defaults { role, schema, kind } => Some((role, schema, kind)),
        _ => None,
    });
    let mut keys: BTreeSet<_> = stored.collect();
    for role in context.catalog.roles.keys().filter(|_| database.open_access) {
        keys.extend(
            [ObjectKind::Table, ObjectKind::Sequence, ObjectKind::Schema].map(|kind| (*role, 0, kind)),
        );
    }
    for (role, schema, kind) in keys {
        let acl = database.defaults(role, schema, kind);
        if schema == 0 && acl == Acl::default_for(kind, role).sorted() {
            continue;
        }
        let letter = match kind {
            ObjectKind::Sequence => "S",
            ObjectKind::Function => "f",
            ObjectKind::Type => "T",
            ObjectKind::Schema => "n",
            _ => "r",
        };
        rows.push([
            ("oid", default_acl_oid(role, schema, kind).into()),
            ("defaclrole", role.into()),
            ("defaclnamespace", schema.into()),
            ("defaclobjtype", letter.into()),
            ("defaclacl", acl_of(context, Some(&acl))),
        ]);
    }
}
