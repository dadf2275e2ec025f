//! GRANT and REVOKE on objects.

use super::names::Names;
use super::shared_objects::{database_named, role_oid};
use super::{access, denied, invalid_grant};
use crate::outcome::Outcome;
use datafusion::sql::sqlparser::ast::ObjectName;
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, DatabaseId, Error, Result, SqlState};
use quiver_catalog::{
    Access, Acl, AclItem, CatalogEdit, ObjectKind, PUBLIC_ROLE, Privileges, Protected, Securable,
};
use quiver_parser::ddl::{Grant, GrantAction, GrantKind, GrantObjects, Grantee};
use quiver_parser::folded;
use quiver_pg_catalog::privileges::{functions_in, system_relations_in};
use quiver_wire::notice::Notice;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The privileges and the grantees of a statement, resolved.
pub(super) struct Request<'a> {
    action: &'a GrantAction,
    grantees: Vec<u32>,
    /// The privileges on the whole object. `None` stands for ALL.
    pub(super) whole: Option<Privileges>,
    /// The privileges on columns, by the column's name.
    pub(super) columns: Vec<(String, Privileges)>,
}

/// The kind of object whose privileges a statement about `kind` may name.
pub(super) fn object_kind(kind: GrantKind) -> ObjectKind {
    match kind {
        GrantKind::Table => ObjectKind::Table,
        GrantKind::Sequence => ObjectKind::Sequence,
        GrantKind::Database => ObjectKind::Database,
        GrantKind::Schema => ObjectKind::Schema,
        GrantKind::Type | GrantKind::Domain => ObjectKind::Type,
        GrantKind::Function | GrantKind::Procedure | GrantKind::Routine | GrantKind::Aggregate => {
            ObjectKind::Function
        }
    }
}

fn refuse_invalid(given: Privileges, valid: Privileges, noun: &str) -> Result<()> {
    match (given - valid).each().next() {
        Some((_, keyword, _)) => Err(invalid_grant(format!("invalid privilege type {keyword} for {noun}"))),
        None => Ok(()),
    }
}

impl<'a> Request<'a> {
    /// Resolves a request. `also` lists privileges that are valid besides those of `kind`.
    pub(super) fn new(
        ctx: &StatementContext<'_>,
        action: &'a GrantAction,
        kind: GrantKind,
        also: Privileges,
    ) -> Result<Request<'a>> {
        let grantees = action.grantees.iter().map(|grantee| match grantee {
            Grantee::Public => Ok(PUBLIC_ROLE),
            Grantee::Role(role) => role_oid(ctx, role),
        });
        let grantees = grantees.collect::<Result<_>>()?;
        let mut request = Request { action, grantees, whole: Some(Privileges::NONE), columns: Vec::new() };
        let noun =
            if kind == GrantKind::Table { "relation".to_owned() } else { format!("{kind:?}").to_lowercase() };
        for privilege in &action.privileges {
            let named = privilege.name.as_deref().map(|name| match Privileges::named(name) {
                None if name == "rule" => Ok(Privileges::NONE),
                known => known.ok_or_else(|| {
                    Error::new(SqlState::SYNTAX_ERROR, format!("unrecognized privilege type \"{name}\""))
                }),
            });
            let named = named.transpose()?;
            if privilege.columns.is_empty() {
                refuse_invalid(named.unwrap_or_default(), object_kind(kind).all_privileges() | also, &noun)?;
                request.whole = request.whole.zip(named).map(|(all, one)| all | one);
            } else if kind == GrantKind::Table {
                let valid = ObjectKind::Column.all_privileges();
                refuse_invalid(named.unwrap_or_default(), valid, "column")?;
                request
                    .columns
                    .extend(privilege.columns.iter().map(|it| (folded(it), named.unwrap_or(valid))));
            } else {
                return Err(invalid_grant("column privileges are only valid for relations"));
            }
        }
        Ok(request)
    }

    /// Grants or revokes `privileges` in an ACL, in the name of `grantor`.
    pub(super) fn apply(
        &self,
        access: &Access,
        acl: &mut Acl,
        owner: u32,
        grantor: u32,
        privileges: Privileges,
    ) -> Result<()> {
        let inherits = |member, role| {
            member == role || (member != PUBLIC_ROLE && access.of(member).has_privileges_of(role))
        };
        let GrantAction { revokes, grant_option, cascade, .. } = *self.action;
        for grantee in self.grantees.iter().copied() {
            let only = |is: bool| if is { privileges } else { Privileges::NONE };
            let item = AclItem {
                grantee,
                grantor,
                privileges: only(!(revokes && grant_option)),
                grantable: only(grant_option),
            };
            match revokes {
                true => acl.revoke(item, owner, cascade, &inherits)?,
                false => acl.grant(item, owner, &inherits)?,
            }
        }
        Ok(())
    }
}

/// Runs GRANT or REVOKE.
pub(crate) async fn grant(ctx: &mut StatementContext<'_>, statement: &Grant) -> Result<Outcome> {
    let access = access(ctx);
    if let Some(grantor) = &statement.granted_by
        && role_oid(ctx, grantor)? != access.role()
    {
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "grantor must be current user"));
    }
    let objects = objects(ctx, &Names::new(ctx, &access), statement)?;
    // ON TABLE may name sequences, too.
    let also = if statement.kind == GrantKind::Table { Privileges::USAGE } else { Privileges::NONE };
    let request = Request::new(ctx, &statement.action, statement.kind, also)?;
    let mut changes = Changes { access: &access, request, acls: BTreeMap::new(), notices: ctx.notices };
    for (database, object) in objects {
        changes.object(database, object)?;
    }
    let edits = changes.acls.into_iter().map(|((database, object), acl)| {
        let is_unset = matches!(object, Securable::Column(..)) && acl.items.is_empty();
        CatalogEdit::PutAcl(database, object, (!is_unset).then(|| Arc::new(acl)))
    });
    let edits: Vec<_> = edits.collect();
    if !edits.is_empty() {
        ctx.txn.edit(edits).await?;
    }
    Ok(Outcome::Done(if statement.action.revokes { "REVOKE" } else { "GRANT" }.to_owned()))
}

fn wrong_kind(name: &str, noun: &str) -> Error {
    Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{name}\" is not a {noun}"))
}

/// The objects of a statement, each with its database.
fn objects(
    ctx: &StatementContext<'_>,
    names: &Names<'_>,
    statement: &Grant,
) -> Result<Vec<(DatabaseId, Protected)>> {
    let (kind, here) = (statement.kind, ctx.session.database_id);
    let mut found = Vec::new();
    match &statement.objects {
        GrantObjects::Named(all) if kind == GrantKind::Database => {
            for name in all {
                let database = database_named(ctx, &names.split(name)?.name)?;
                found.extend(database.protected(Securable::Database).map(|it| (database.id, it)));
            }
        }
        GrantObjects::Named(all) => {
            for name in all {
                found.push((here, named(names, kind, name)?));
            }
        }
        GrantObjects::Routines(all) => {
            for routine in all {
                if let Some(own) = super::find_routine(ctx, kind, routine)? {
                    found.extend(
                        names.access.database().protected(Securable::Function(own.oid)).map(|it| (here, it)),
                    );
                    continue;
                }
                let function = match names.function(routine) {
                    Ok(function) => function,
                    Err(error) => names.extension_function(routine)?.ok_or(error)?,
                };
                if kind == GrantKind::Procedure {
                    return Err(wrong_kind(&function.name, "procedure"));
                }
                found.push((here, function));
            }
        }
        GrantObjects::InSchemas(all) => {
            for name in all {
                found.extend(in_schema(names, kind, &folded(name))?.into_iter().map(|it| (here, it)));
            }
        }
    }
    Ok(found)
}

fn named(names: &Names<'_>, kind: GrantKind, name: &ObjectName) -> Result<Protected> {
    let found = match object_kind(kind) {
        ObjectKind::Schema => names.schema(&names.split(name)?.name)?,
        ObjectKind::Type => names.granted_type(name)?,
        _ => names.granted_relation(name)?,
    };
    let is_domain =
        matches!(found.securable, Securable::Type(id) if names.access.database().domains.contains_key(&id));
    match kind {
        GrantKind::Sequence if found.kind != ObjectKind::Sequence => Err(wrong_kind(&found.name, "sequence")),
        GrantKind::Domain if !is_domain => Err(wrong_kind(&found.name, "domain")),
        _ => Ok(found),
    }
}

/// The objects of `ALL … IN SCHEMA`.
fn in_schema(names: &Names<'_>, kind: GrantKind, schema: &str) -> Result<Vec<Protected>> {
    let (schema, database) = (names.schema(schema)?.securable, names.access.database());
    names.access.require(schema, Privileges::USAGE)?;
    let Securable::Schema(id) = schema else { return Ok(Vec::new()) };
    let own =
        database.securables().filter_map(|it| database.protected(it)).filter(|it| it.schema == Some(id));
    Ok(match kind {
        GrantKind::Table => {
            let own = own.filter(|it| matches!(it.kind, ObjectKind::Table | ObjectKind::View));
            own.chain(system_relations_in(database, id)).collect()
        }
        GrantKind::Sequence => own.filter(|it| it.kind == ObjectKind::Sequence).collect(),
        GrantKind::Function | GrantKind::Procedure | GrantKind::Routine | GrantKind::Aggregate => {
            let is_meant =
                |oid| database.routines.get(oid).is_some_and(|it| super::routines::is_of_kind(it, kind));
            let built_in = functions_in(database, id).into_iter().filter(|_| kind != GrantKind::Procedure);
            own.filter(|it| matches!(it.securable, Securable::Function(oid) if is_meant(oid)))
                .chain(built_in)
                .collect()
        }
        _ => Vec::new(),
    })
}

/// The ACLs that a statement has changed so far.
struct Changes<'a> {
    access: &'a Access,
    request: Request<'a>,
    acls: BTreeMap<(DatabaseId, Securable), Acl>,
    notices: &'a mut Vec<Notice>,
}

impl Changes<'_> {
    fn object(&mut self, database: DatabaseId, object: Protected) -> Result<()> {
        let valid = object.kind.all_privileges();
        let given = self.request.whole.unwrap_or(valid);
        if object.kind == ObjectKind::Sequence && !valid.contains(given) {
            let message =
                format!("sequence \"{}\" only supports USAGE, SELECT, and UPDATE privileges", object.name);
            self.notices.push(Notice::warning(SqlState::INVALID_GRANT_OPERATION, message));
        } else {
            refuse_invalid(given, valid, "table")?;
        }
        let wanted = given & valid;
        let key = (database, object.securable);
        let old = self.acls.get(&key).cloned().unwrap_or_else(|| Acl::clone(&object.effective_acl()));
        if !wanted.is_empty() {
            let label = format!("\"{}\"", object.name);
            let (grantor, allowed) = self
                .restrict(&object, &old, wanted, self.request.whole.is_none(), &label)
                .ok_or_else(|| object.denied())?;
            let mut acl = old.clone();
            self.request.apply(self.access, &mut acl, object.owner, grantor, allowed)?;
            self.acls.insert(key, acl);
        }
        for (column, (name, wanted)) in self.columns(&object, wanted)? {
            let stored = self.access.database().acls.get(&column).map(|acl| Acl::clone(acl));
            let mut acl = self.acls.remove(&(database, column)).or(stored).unwrap_or_default();
            // A grant option on the relation counts for its columns.
            let mut merged = old.clone();
            acl.items.iter().for_each(|item| merged.add(*item));
            let label = format!("column \"{name}\" of relation \"{}\"", object.name);
            let as_column = Protected { kind: ObjectKind::Column, ..object.clone() };
            let is_all = wanted == ObjectKind::Column.all_privileges();
            let (grantor, allowed) = self
                .restrict(&as_column, &merged, wanted, is_all, &label)
                .ok_or_else(|| denied(format!("permission denied for {label}")))?;
            self.request.apply(self.access, &mut acl, object.owner, grantor, allowed)?;
            self.acls.insert((database, column), acl);
        }
        Ok(())
    }

    /// The columns that the statement is about, with their names and privileges. A REVOKE on a relation also applies to its columns.
    fn columns(
        &self,
        object: &Protected,
        whole: Privileges,
    ) -> Result<BTreeMap<Securable, (String, Privileges)>> {
        let mut found = BTreeMap::new();
        let Securable::Relation(id) = object.securable else { return Ok(found) };
        let database = self.access.database();
        let all: Vec<(ColumnId, &String)> = match (database.tables.get(&id), database.views.get(&id)) {
            (Some(table), _) => {
                table.columns.iter().filter(|it| !it.dropped).map(|it| (it.id, &it.name)).collect()
            }
            (_, Some(view)) => {
                view.columns.iter().zip(1..).map(|((name, _), at)| (ColumnId(at), name)).collect()
            }
            _ if self.request.columns.is_empty() => Vec::new(),
            _ => return Err(Error::unsupported("a column privilege on a sequence or a system relation")),
        };
        let mut add = |column: ColumnId, name: &String, privileges| {
            found.entry(Securable::Column(id, column)).or_insert((name.clone(), Privileges::NONE)).1 |=
                privileges;
        };
        let implied = whole & ObjectKind::Column.all_privileges();
        for (column, name) in all.iter().filter(|_| self.request.action.revokes && !implied.is_empty()) {
            if database.acls.contains_key(&Securable::Column(id, *column)) {
                add(*column, name, implied);
            }
        }
        for (name, privileges) in &self.request.columns {
            let (column, _) = all.iter().find(|(_, known)| *known == name).ok_or_else(|| {
                let message = format!("column \"{name}\" of relation \"{}\" does not exist", object.name);
                Error::new(SqlState::UNDEFINED_COLUMN, message)
            })?;
            add(*column, name, *privileges);
        }
        Ok(found)
    }

    /// Chooses the grantor and the part of `wanted` that it may grant, and warns about the rest. Returns `None` if the current role has no
    /// privilege at all on the object.
    fn restrict(
        &mut self,
        object: &Protected,
        acl: &Acl,
        wanted: Privileges,
        is_all: bool,
        label: &str,
    ) -> Option<(u32, Privileges)> {
        let (grantor, allowed) = best_grantor(self.access, acl, object.owner, wanted);
        if allowed.is_empty() {
            let current = Protected { acl: Some(Arc::new(acl.clone())), ..object.clone() };
            if !self.access.privileges(&current).intersects(object.kind.all_privileges()) {
                return None;
            }
        }
        if allowed.is_empty() || (allowed != wanted && !is_all) {
            let amount = if allowed.is_empty() { "no" } else { "not all" };
            let (state, outcome) = match self.request.action.revokes {
                true => (SqlState::PRIVILEGE_NOT_REVOKED, "could be revoked"),
                false => (SqlState::PRIVILEGE_NOT_GRANTED, "were granted"),
            };
            self.notices.push(Notice::warning(state, format!("{amount} privileges {outcome} for {label}")));
        }
        Some((grantor, allowed))
    }
}

/// Among the roles whose privileges the current role has, the nearest that may grant the most of `wanted`, and the part that it may
/// grant. A superuser acts as the owner.
fn best_grantor(access: &Access, acl: &Acl, owner: u32, wanted: Privileges) -> (u32, Privileges) {
    if access.is_superuser() {
        return (owner, wanted);
    }
    let mut best = (access.role(), Privileges::NONE);
    for role in access.catalog().roles_of(access.role(), Some(access.database()), |it| it.inherit) {
        let own = acl.items.iter().filter(|item| item.grantee == role);
        let grantable = if role == owner {
            wanted
        } else {
            own.fold(Privileges::NONE, |all, it| all | it.grantable) & wanted
        };
        if grantable.each().count() > best.1.each().count() {
            best = (role, grantable);
        }
    }
    best
}
