//! Everything that depends on a role: REASSIGN OWNED, DROP OWNED, and the list with which DROP ROLE refuses.

use super::shared_objects::{require_may_give_database, role_oid};
use super::{access, denied};
use crate::outcome::Outcome;
use datafusion::sql::sqlparser::ast::{Ident, ObjectName};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState, TextSearchKind};
use quiver_catalog::{
    Access, Acl, BOOTSTRAP_ROLE, CatalogEdit, Composite, Database, Domain, External, ExternalKind,
    ObjectKind, PUBLIC_ROLE, PredefinedRole, Protected, Role, Routine, Schema, SchemaObject, Securable,
    Sequence, Table, TextSearchObject, UserType, View,
};
use quiver_parser::admin::RoleSpec;
use quiver_parser::ddl::{self, Ddl, DropObjects};
use quiver_pg_catalog::privileges::protected;
use std::sync::Arc;

/// The most objects that the DETAIL of DROP ROLE names.
const LISTED_MAX: usize = 100;

/// The objects in a database that one of `roles` owns.
fn owned_by(database: &Database, roles: &[u32]) -> Vec<Protected> {
    let all = database.securables().filter_map(|object| database.protected(object));
    all.filter(|object| roles.contains(&object.owner)).collect()
}

/// The text search objects in a database that one of `roles` owns. They have no ACL, so [`owned_by`] does not list them.
fn text_search_of<'a>(
    database: &'a Database,
    roles: &'a [u32],
) -> impl Iterator<Item = &'a Arc<TextSearchObject>> {
    database.text_search.iter().filter(|object| roles.contains(&object.owner))
}

/// The roles of REASSIGN OWNED or DROP OWNED. `verb` and `kind` are for the errors.
fn old_owners(ctx: &StatementContext<'_>, specs: &[RoleSpec], verb: &str, kind: &str) -> Result<Vec<u32>> {
    let access = access(ctx);
    let roles = specs.iter().map(|role| role_oid(ctx, role)).collect::<Result<Vec<_>>>()?;
    for role in roles.iter().copied() {
        let name = access.catalog().role_name(role).unwrap_or_default();
        if !access.has_privileges_of(role) {
            return Err(denied(format!("permission denied to {verb} objects")).with_detail(format!(
                "Only roles with privileges of role \"{name}\" may {verb} objects owned by it."
            )));
        }
        if role == BOOTSTRAP_ROLE || PredefinedRole::name(role).is_some() {
            let message = format!(
                "cannot {verb} {kind} owned by role {name} because they are required by the database system"
            );
            return Err(Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message));
        }
    }
    Ok(roles)
}

/// Runs REASSIGN OWNED, for the objects of the current database and for the databases themselves.
pub(crate) async fn reassign_owned(
    ctx: &mut StatementContext<'_>,
    from: &[RoleSpec],
    to: &RoleSpec,
) -> Result<Outcome> {
    let (access, owner) = (access(ctx), role_oid(ctx, to)?);
    let roles = old_owners(ctx, from, "reassign", "ownership of objects")?;
    if !access.has_privileges_of(owner) {
        let name = access.catalog().role_name(owner).unwrap_or_default();
        return Err(denied("permission denied to reassign objects").with_detail(format!(
            "Only roles with privileges of role \"{name}\" may reassign objects to it."
        )));
    }
    let database = access.database();
    let mut edits: Vec<_> =
        owned_by(database, &roles).iter().filter_map(|it| given_to(database, it.securable, owner)).collect();
    edits.extend(text_search_of(database, &roles).map(|object| {
        CatalogEdit::PutTextSearch(
            database.id,
            Arc::new(TextSearchObject { owner, ..TextSearchObject::clone(object) }),
        )
    }));
    for object in database.objects.values().filter(|it| roles.contains(&it.owner)) {
        edits.push(CatalogEdit::PutSchemaObject(
            database.id,
            Arc::new(SchemaObject { owner, ..SchemaObject::clone(object) }),
        ));
    }
    for object in database.externals.values().filter(|it| roles.contains(&it.owner)) {
        edits.push(CatalogEdit::PutExternal(
            database.id,
            Arc::new(External { owner, ..External::clone(object) }),
        ));
    }
    for owned in access.catalog().databases.values().filter(|it| roles.contains(&it.owner)) {
        require_may_give_database(ctx, owner)?;
        let mut changed = Database::clone(owned);
        changed.owner = owner;
        edits.push(CatalogEdit::PutDatabase(Arc::new(changed)));
    }
    edit(ctx, edits).await?;
    Ok(Outcome::Done("REASSIGN OWNED".to_owned()))
}

async fn edit(ctx: &mut StatementContext<'_>, edits: Vec<CatalogEdit>) -> Result<()> {
    if edits.is_empty() { Ok(()) } else { ctx.txn.edit(edits).await }
}

/// The edit that gives an object to `owner`.
fn given_to(database: &Database, object: Securable, owner: u32) -> Option<CatalogEdit> {
    let here = database.id;
    match object {
        Securable::Schema(id) => Some(CatalogEdit::PutSchema(
            here,
            Arc::new(Schema { owner, ..Schema::clone(database.schemas.get(&id)?) }),
        )),
        Securable::Relation(id) => Some(match (database.tables.get(&id), database.views.get(&id)) {
            (Some(it), _) => CatalogEdit::PutTable(
                here,
                Arc::new(Table { owner, version: it.version + 1, ..Table::clone(it) }),
            ),
            (_, Some(it)) => CatalogEdit::PutView(here, Arc::new(View { owner, ..View::clone(it) })),
            _ => {
                let sequence = Sequence { owner, ..Sequence::clone(database.sequences.get(&id)?) };
                CatalogEdit::PutSequence(here, Arc::new(sequence))
            }
        }),
        Securable::Type(id) if let Some(it) = database.composites.get(&id) => {
            Some(CatalogEdit::PutComposite(here, Arc::new(Composite { owner, ..Composite::clone(it) })))
        }
        Securable::Type(id) => Some(match database.types.get(&id) {
            Some(it) => CatalogEdit::PutType(here, Arc::new(UserType { owner, ..UserType::clone(it) })),
            None => CatalogEdit::PutDomain(
                here,
                Arc::new(Domain { owner, ..Domain::clone(database.domains.get(&id)?) }),
            ),
        }),
        Securable::Function(id) => Some(CatalogEdit::PutRoutine(
            here,
            Arc::new(Routine { owner, ..Routine::clone(database.routines.get(id)?) }),
        )),
        Securable::Database | Securable::Column(..) | Securable::Defaults { .. } => None,
    }
}

/// The steps of DROP OWNED. Its caller runs the DROP statements, between [`Self::begin`] and [`Self::finish`].
pub(crate) struct DropOwned {
    roles: Vec<u32>,
    /// Whether the roles own more than one object.
    are_several: bool,
}

impl DropOwned {
    /// Checks that the current role may drop the roles' objects, and takes the roles out of policies.
    pub(crate) async fn begin(ctx: &mut StatementContext<'_>, specs: &[RoleSpec]) -> Result<DropOwned> {
        let roles = old_owners(ctx, specs, "drop", "objects")?;
        let database = ctx.txn.database();
        let mut edits = without_policies(&database, &roles);
        // The objects that depend on these routines are dealt with at the end of the statement, when the roles' own ones are gone.
        edits.extend(
            database
                .routines
                .iter()
                .filter(|it| roles.contains(&it.owner))
                .map(|it| CatalogEdit::DropRoutine(database.id, it.oid)),
        );
        let objects = database.objects.values().filter(|it| roles.contains(&it.owner));
        edits.extend(objects.map(|it| CatalogEdit::DropSchemaObject(database.id, it.oid)));
        edit(ctx, edits).await?;
        let database = ctx.txn.database();
        let count = owned_by(&database, &roles).len() + text_search_of(&database, &roles).count();
        Ok(DropOwned { are_several: count > 1, roles })
    }

    /// The statement that drops the next objects, if any are left.
    pub(crate) fn next_statement(&self, database: &Database, cascade: bool) -> Option<Ddl> {
        let (kind, names) = next_to_drop(database, &self.roles)?;
        Some(Ddl::Drop(DropObjects { kind, names, if_exists: true, cascade, concurrently: false }))
    }

    /// Converts the error of one DROP to the error of the whole statement.
    pub(crate) fn refusal(&self, error: Error) -> Error {
        if self.are_several { about_all_objects(error) } else { error }
    }

    /// Revokes the roles' privileges in the current database and on all databases.
    pub(crate) async fn finish(self, ctx: &mut StatementContext<'_>) -> Result<()> {
        let roles = self.roles;
        let access = access(ctx);
        let mut edits = without_grants(&access, &roles)?;
        for object in access.database().externals.values() {
            let mut changed = External::clone(object);
            if let ExternalKind::Model(model) = &mut changed.kind {
                model.users.retain(|role| !roles.contains(role));
            }
            edits.extend(
                (changed != **object)
                    .then(|| CatalogEdit::PutExternal(access.database().id, Arc::new(changed))),
            );
        }
        for member in access.catalog().roles.values() {
            if member.member_of.iter().any(|membership| roles.contains(&membership.grantor)) {
                let mut changed = Role::clone(member);
                changed.member_of.retain(|membership| !roles.contains(&membership.grantor));
                edits.push(CatalogEdit::PutRole(Arc::new(changed)));
            }
        }
        edit(ctx, edits).await
    }
}

/// Words the refusal to drop one object as that of the whole statement.
fn about_all_objects(error: Error) -> Error {
    if error.state() != SqlState::DEPENDENT_OBJECTS_STILL_EXIST {
        return error;
    }
    Error::new(error.state(), "cannot drop desired object(s) because other objects depend on them")
        .with_detail(error.detail().unwrap_or(error.message()).to_owned())
        .with_hint("Use DROP ... CASCADE to drop the dependent objects too.")
}

/// The next objects of one kind to drop. The order lets an object go before those that it depends on, so that only the objects of other
/// roles need CASCADE.
fn next_to_drop(database: &Database, roles: &[u32]) -> Option<(ddl::ObjectKind, Vec<ObjectName>)> {
    use ddl::ObjectKind as Kind;
    let owned = owned_by(database, roles);
    let own_views = database.views.values().filter(|view| roles.contains(&view.owner));
    let read: Vec<_> = own_views.flat_map(|view| &view.reads).map(|id| Securable::Relation(*id)).collect();
    let kind_of = |object: &Protected| match (object.kind, object.securable) {
        (ObjectKind::View, view) => (!read.contains(&view)).then_some(Kind::View),
        (_, view @ Securable::Relation(id)) if database.views.contains_key(&id) => {
            (!read.contains(&view)).then_some(Kind::MaterializedView)
        }
        (ObjectKind::Table, _) => Some(Kind::Table),
        (ObjectKind::Sequence, _) => Some(Kind::Sequence),
        (_, Securable::Type(id)) => {
            Some(if database.domains.contains_key(&id) { Kind::Domain } else { Kind::Type })
        }
        _ => Some(Kind::Schema),
    };
    let name = |schema: Option<u32>, name: &String| {
        let schema = schema.and_then(|id| database.schemas.get(&id)).map(|schema| &schema.name);
        let parts = schema.into_iter().chain([name]).map(|part| Ident::with_quote('"', part));
        ObjectName::from(parts.collect::<Vec<_>>())
    };
    let order = [
        Kind::View,
        Kind::MaterializedView,
        Kind::Table,
        Kind::Sequence,
        Kind::Domain,
        Kind::Type,
        Kind::TextSearch(TextSearchKind::Configuration),
        Kind::TextSearch(TextSearchKind::Dictionary),
        Kind::Schema,
    ];
    order.into_iter().find_map(|kind| {
        let protected =
            owned.iter().filter(|it| kind_of(it) == Some(kind)).map(|it| name(it.schema, &it.name));
        let of_text_search = text_search_of(database, roles).filter(|it| Kind::TextSearch(it.kind()) == kind);
        let names: Vec<_> =
            protected.chain(of_text_search.map(|it| name(Some(it.schema), &it.name))).collect();
        (!names.is_empty()).then_some((kind, names))
    })
}

/// Removes roles from the policies that apply to them, and drops the policies that then apply to nobody. The policies of the roles' own
/// tables go too, because they may read objects that are dropped before the tables.
fn without_policies(database: &Database, roles: &[u32]) -> Vec<CatalogEdit> {
    let changed =
        database.tables.values().filter(|it| !it.row_security.policies.is_empty()).filter_map(|table| {
            let mut changed = Table { version: table.version + 1, ..Table::clone(table) };
            changed.row_security.policies.retain_mut(|policy| {
                policy.roles.retain(|role| !roles.contains(role));
                !policy.roles.is_empty() && !roles.contains(&table.owner)
            });
            (changed.row_security != table.row_security)
                .then(|| CatalogEdit::PutTable(database.id, Arc::new(changed)))
        });
    changed.collect()
}

/// Revokes the privileges of `roles`, with the grants that depend on them, and removes their default privileges.
fn without_grants(access: &Access, roles: &[u32]) -> Result<Vec<CatalogEdit>> {
    let inherits = |member, role| member != PUBLIC_ROLE && access.of(member).has_privileges_of(role);
    let mut edits = Vec::new();
    for database in access.catalog().databases.values() {
        let is_here = database.id == access.database().id;
        for (key, stored) in database.acls.iter().filter(|(key, _)| is_here || **key == Securable::Database) {
            let (owner, initial) = match *key {
                Securable::Defaults { role, .. } if roles.contains(&role) => {
                    edits.push(CatalogEdit::PutAcl(database.id, *key, None));
                    continue;
                }
                Securable::Defaults { role, schema, kind } => {
                    (role, Some(database.initial_defaults(role, schema, kind)))
                }
                Securable::Column(..) => (owner_of(database, *key), Some(Acl::default())),
                object => (owner_of(database, object), None),
            };
            let mut acl = Acl::clone(stored);
            for item in stored.items.iter().filter(|it| it.grantee != owner && roles.contains(&it.grantee)) {
                acl.revoke(*item, owner, true, &inherits)?;
            }
            acl.items.retain(|item| item.grantor == owner || !roles.contains(&item.grantor));
            if acl != **stored {
                let changed = Some(acl).filter(|acl| initial.as_ref() != Some(acl));
                edits.push(CatalogEdit::PutAcl(database.id, *key, changed.map(Arc::new)));
            }
        }
    }
    Ok(edits)
}

fn owner_of(database: &Database, object: Securable) -> u32 {
    protected(database, object).map_or(BOOTSTRAP_ROLE, |it| it.owner)
}

/// The lines that say why a role cannot be dropped. The objects in other databases are only counted.
pub(crate) fn dependents_of_role(access: &Access, role: u32) -> Vec<String> {
    let (mut lines, mut elsewhere) = (Vec::new(), Vec::new());
    for database in access.catalog().databases.values() {
        if database.owner == role {
            lines.push(format!("owner of database {}", database.name));
        } else if database.acls.get(&Securable::Database).is_some_and(|acl| acl.roles().any(|it| it == role))
        {
            lines.push(format!("privileges for database {}", database.name));
        }
        let inside = dependents_in(access, database, role);
        match inside.len() {
            _ if database.id == access.database().id => lines.extend(inside),
            0 => {}
            1 => elsewhere.push(format!("1 object in database {}", database.name)),
            count => elsewhere.push(format!("{count} objects in database {}", database.name)),
        }
    }
    for member in access.catalog().roles.values().filter(|member| member.id != role) {
        // Memberships in the role go with it.
        for granted in member.member_of.iter().filter(|it| it.grantor == role && it.role != role) {
            let of = access.catalog().role_name(granted.role).unwrap_or_default();
            lines.push(format!("privileges for membership of role {} in role {of}", member.name));
        }
    }
    if lines.len() > LISTED_MAX {
        let more = lines.split_off(LISTED_MAX).len();
        lines.push(format!("and {more} other objects"));
    }
    lines.extend(elsewhere);
    lines
}

fn dependents_in(access: &Access, database: &Database, role: u32) -> Vec<String> {
    let describe = |it: &Protected| match it.kind {
        ObjectKind::Column => format!("a column of relation {}", it.name),
        kind => format!("{} {}", kind.noun(), it.name),
    };
    let mut lines: Vec<_> =
        owned_by(database, &[role]).iter().map(|it| format!("owner of {}", describe(it))).collect();
    lines.extend(
        text_search_of(database, &[role]).map(|it| format!("owner of {} {}", it.kind().noun(), it.name)),
    );
    let objects = database.objects.values().filter(|it| it.owner == role);
    lines.extend(objects.map(|it| format!("owner of {} {}", it.kind().noun(), it.name)));
    for object in database.externals.values() {
        if object.owner == role {
            lines.push(format!("owner of {} {}", object.noun(), object.name));
        } else if object.model().is_some_and(|model| model.users.contains(&role)) {
            lines.push(format!("privileges for model {}", object.name));
        }
    }
    for (key, acl) in &database.acls {
        let is_named = acl.roles().any(|it| it == role);
        match *key {
            Securable::Defaults { role: creator, kind, .. } if is_named || creator == role => {
                let relation = if creator == role { "owner of" } else { "privileges for" };
                let noun = if kind == ObjectKind::Table { "relation" } else { kind.noun() };
                let creator = access.catalog().role_name(creator).unwrap_or_default();
                lines.push(format!(
                    "{relation} default privileges on new {noun}s belonging to role {creator}"
                ));
            }
            object if is_named && object != Securable::Database => {
                let others = protected(database, object).filter(|it| it.owner != role);
                lines.extend(others.map(|it| format!("privileges for {}", describe(&it))));
            }
            _ => {}
        }
    }
    for table in database.tables.values() {
        let policies = table.row_security.policies.iter().filter(|policy| policy.roles.contains(&role));
        lines.extend(
            policies.map(|policy| format!("target of policy {} on table {}", policy.name, table.name)),
        );
    }
    lines
}
