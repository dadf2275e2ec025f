//! The views of information_schema that list privileges and roles.

use super::{FUNCTIONS, TYPES};
use crate::context::CatalogContext;
use crate::context::rows::{Cell, Rows};
use quiver_base::{ColumnId, TableId};
use quiver_catalog::{
    Access, Acl, ObjectKind, PUBLIC_ROLE, PredefinedRole, Privileges, Protected, Securable,
};
use quiver_types::catalog::fixed;

/// Lists grants as the current role sees them. `WITH_PUBLIC` is false for the `role_…_grants` views, which leave out grants to
/// PUBLIC that the role has not made itself.
struct Grants<'a, const WITH_PUBLIC: bool> {
    context: &'a CatalogContext,
    access: Access,
}

fn yes_or_no(is: bool) -> Cell {
    if is { "YES" } else { "NO" }.into()
}

impl<'a, const WITH_PUBLIC: bool> Grants<'a, WITH_PUBLIC> {
    fn new(context: &'a CatalogContext) -> Self {
        Grants { context, access: context.access() }
    }

    /// Adds a row for each privilege of `acl` that is among `shown`. `identity` holds the columns that name the object.
    fn push(&self, rows: &mut Rows<'_>, owner: u32, acl: &Acl, shown: Privileges, identity: &[(&str, Cell)]) {
        let is_enabled = |role| role != PUBLIC_ROLE && self.access.has_privileges_of(role);
        for item in &acl.items {
            let is_public = item.grantee == PUBLIC_ROLE;
            if !(is_enabled(item.grantor) || is_enabled(item.grantee) || (is_public && WITH_PUBLIC)) {
                continue;
            }
            let grantee = if is_public { "PUBLIC".to_owned() } else { self.context.role_name(item.grantee) };
            let is_owner = !is_public && self.access.of(item.grantee).has_privileges_of(owner);
            for (privilege, keyword, _) in (item.privileges & shown).each() {
                let grant = [
                    ("grantor", self.context.role_name(item.grantor).into()),
                    ("grantee", grantee.as_str().into()),
                    ("privilege_type", keyword.into()),
                    ("is_grantable", yes_or_no(is_owner || item.grantable.contains(privilege))),
                ];
                let hierarchy = ("with_hierarchy", yes_or_no(privilege == Privileges::SELECT));
                let hierarchy = shown.contains(Privileges::TRUNCATE).then_some(hierarchy);
                rows.push_all(identity.iter().cloned().chain(grant).chain(hierarchy));
            }
        }
    }

    /// The object's database, schema and name, under the given column names.
    fn identity(&self, object: &Protected, columns: [&'static str; 3]) -> Vec<(&'static str, Cell)> {
        let schema = self.context.schema_name(object.schema.unwrap_or_default());
        let values = [self.context.database.name.as_str().into(), schema.into(), object.name.as_str().into()];
        columns.into_iter().zip(values).collect()
    }

    /// The selected tables and views with their live columns. The SQL standard has no materialized views.
    fn relations(&self, rows: &Rows<'_>) -> Vec<(TableId, Vec<(ColumnId, &'a str)>)> {
        let tables = rows.selection().tables(self.context).into_iter().filter(|it| !it.is_materialized());
        let tables = tables.map(|table| {
            let columns = table.columns.iter().filter(|column| !column.dropped);
            (table.id, columns.map(|column| (column.id, column.name.as_str())).collect())
        });
        let views = rows.selection().views(self.context).into_iter().map(|view| {
            (
                view.id,
                view.columns.iter().zip(1..).map(|((name, _), id)| (ColumnId(id), name.as_str())).collect(),
            )
        });
        tables.chain(views).collect()
    }
}

const TABLE_COLUMNS: [&str; 3] = ["table_catalog", "table_schema", "table_name"];

/// table_privileges and role_table_grants.
pub(crate) fn table_privileges<const WITH_PUBLIC: bool>(context: &CatalogContext, rows: &mut Rows<'_>) {
    let grants = Grants::<WITH_PUBLIC>::new(context);
    for (id, _) in grants.relations(rows) {
        let Some(it) = context.database.protected(Securable::Relation(id)) else { continue };
        let identity = grants.identity(&it, TABLE_COLUMNS);
        grants.push(rows, it.owner, &it.effective_acl(), it.kind.all_privileges(), &identity);
    }
}

/// column_privileges and role_column_grants. A privilege on a relation is listed for each of its columns.
pub(crate) fn column_privileges<const WITH_PUBLIC: bool>(context: &CatalogContext, rows: &mut Rows<'_>) {
    let grants = Grants::<WITH_PUBLIC>::new(context);
    for (id, columns) in grants.relations(rows) {
        let Some(it) = context.database.protected(Securable::Relation(id)) else { continue };
        for (column, name) in columns {
            let mut acl = Acl::clone(&it.effective_acl());
            let own = context.database.acls.get(&Securable::Column(id, column));
            own.iter().flat_map(|own| &own.items).for_each(|item| acl.add(*item));
            let mut identity = grants.identity(&it, TABLE_COLUMNS);
            identity.push(("column_name", name.into()));
            grants.push(rows, it.owner, &acl, ObjectKind::Column.all_privileges(), &identity);
        }
    }
}

/// usage_privileges and role_usage_grants, of sequences and domains.
pub(crate) fn usage_privileges<const WITH_PUBLIC: bool>(context: &CatalogContext, rows: &mut Rows<'_>) {
    let (grants, database) = (Grants::<WITH_PUBLIC>::new(context), &context.database);
    let domains = database.domains.keys().map(|id| (Securable::Type(*id), "DOMAIN"));
    let sequences = database.sequences.keys().map(|id| (Securable::Relation(*id), "SEQUENCE"));
    for (object, kind) in domains.chain(sequences) {
        // PostgreSQL's view takes a table's default ACL for a sequence, which has no USAGE.
        let is_listed = |it: &Protected| it.kind != ObjectKind::Sequence || it.acl.is_some();
        let Some(it) = database.protected(object).filter(is_listed) else { continue };
        let mut identity = grants.identity(&it, ["object_catalog", "object_schema", "object_name"]);
        identity.push(("object_type", kind.into()));
        grants.push(rows, it.owner, &it.effective_acl(), Privileges::USAGE, &identity);
    }
}

/// udt_privileges and role_udt_grants, which PostgreSQL has for composite types only. Here those are the row types of relations.
pub(crate) fn udt_privileges<const WITH_PUBLIC: bool>(context: &CatalogContext, rows: &mut Rows<'_>) {
    let (grants, database) = (Grants::<WITH_PUBLIC>::new(context), &context.database);
    let built_in = fixed().tables.get("pg_type").into_iter().flat_map(|table| &table.rows);
    let built_in = built_in.filter(|row| TYPES.value(row, "type") == Some("c"));
    let own = database.tables.keys().chain(database.views.keys());
    let own = own.filter_map(|id| database.protected(Securable::Relation(*id)));
    for it in built_in.filter_map(|row| TYPES.protected(database, row)).chain(own) {
        let mut identity = grants.identity(&it, ["udt_catalog", "udt_schema", "udt_name"]);
        identity.push(("privilege_type", "TYPE USAGE".into()));
        grants.push(
            rows,
            it.owner,
            &Acl::default_for(ObjectKind::Type, it.owner),
            Privileges::USAGE,
            &identity,
        );
    }
}

/// routine_privileges and role_routine_grants.
pub(crate) fn routine_privileges<const WITH_PUBLIC: bool>(context: &CatalogContext, rows: &mut Rows<'_>) {
    let grants = Grants::<WITH_PUBLIC>::new(context);
    let all = fixed().tables.get("pg_proc").into_iter().flat_map(|table| &table.rows);
    let database = &context.database;
    let of_extensions =
        crate::extension_functions::listed(database).filter_map(|(it, _)| it.protected(database));
    let own = database.routines.iter().filter_map(|it| database.protected(Securable::Function(it.oid)));
    for it in all.filter_map(|row| FUNCTIONS.protected(database, row)).chain(of_extensions).chain(own) {
        let Securable::Function(oid) = it.securable else { continue };
        let specific = Protected { name: format!("{}_{oid}", it.name), ..it.clone() };
        let mut identity = grants.identity(&it, ["routine_catalog", "routine_schema", "routine_name"]);
        identity.extend(grants.identity(&specific, ["specific_catalog", "specific_schema", "specific_name"]));
        grants.push(rows, it.owner, &it.effective_acl(), Privileges::EXECUTE, &identity);
    }
}

/// enabled_roles: the roles whose privileges the current role has.
pub(crate) fn enabled_roles(context: &CatalogContext, rows: &mut Rows<'_>) {
    let access = context.access();
    let all = context.catalog.roles.keys().copied().chain(PredefinedRole::all());
    for role in all.filter(|role| access.has_privileges_of(*role)) {
        rows.push([("role_name", context.role_name(role).into())]);
    }
}

/// applicable_roles, and administrable_role_authorizations if `ADMIN_ONLY`: the memberships of the enabled roles.
pub(crate) fn applicable_roles<const ADMIN_ONLY: bool>(context: &CatalogContext, rows: &mut Rows<'_>) {
    let access = context.access();
    let granted = context.catalog.roles.values().flat_map(|member| {
        member.member_of.iter().map(|membership| (member.id, membership.role, membership.admin))
    });
    let predefined = PredefinedRole::all().flat_map(|member| {
        PredefinedRole::memberships(member).iter().map(move |role| (member, *role, false))
    });
    let of_database = (context.database.owner, PredefinedRole::DATABASE_OWNER, false);
    for (member, role, admin) in granted.chain(predefined).chain([of_database]) {
        if access.has_privileges_of(member) && (admin || !ADMIN_ONLY) {
            rows.push([
                ("grantee", context.role_name(member).into()),
                ("role_name", context.role_name(role).into()),
                ("is_grantable", yes_or_no(admin)),
            ]);
        }
    }
}
