//! GRANT role TO role, and REVOKE. As in PostgreSQL 16, a member has one membership in a role for each grantor.

use super::{denied, name_of, put, role_id, role_named, role_oid};
use crate::privileges::{access, invalid_grant};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{BOOTSTRAP_ROLE, Catalog, CatalogEdit, Membership, PredefinedRole, Role};
use quiver_parser::admin::{GrantOptions, RoleSpec};
use quiver_wire::notice::Notice;
use std::collections::BTreeMap;
use std::sync::Arc;

/// GRANT.
pub(super) async fn grant(
    ctx: &mut StatementContext<'_>,
    roles: &[String],
    to: &[RoleSpec],
    options: GrantOptions,
    granted_by: Option<&RoleSpec>,
) -> Result<&'static str> {
    for role in roles {
        let role = role_id(ctx, role)?;
        if role == PredefinedRole::DATABASE_OWNER {
            let message = "role \"pg_database_owner\" cannot have explicit members";
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        let grantor = grantor(ctx, role, granted_by, "grant")?;
        for member in to {
            let member = name_of(ctx, member);
            add(ctx, role, &member, options, grantor).await?;
        }
    }
    Ok("GRANT ROLE")
}

/// REVOKE.
pub(super) async fn revoke(
    ctx: &mut StatementContext<'_>,
    roles: &[String],
    from: &[RoleSpec],
    options: GrantOptions,
    granted_by: Option<&RoleSpec>,
    cascade: bool,
) -> Result<&'static str> {
    for role in roles {
        let role = role_id(ctx, role)?;
        let grantor = grantor(ctx, role, granted_by, "revoke")?;
        // Releases without privilege checks revoked a membership regardless of its grantor.
        let any_grantor = granted_by.is_none() && ctx.txn.database().open_access;
        for member in from {
            let (catalog, member) = (ctx.txn.catalog(), role_oid(ctx, member)?);
            let mut grants = Grants::of(&catalog, role);
            let of_member = || grants.0.keys().copied().filter(|(holder, _)| *holder == member);
            let found = of_member().find(|(_, by)| *by == grantor).or(of_member().find(|_| any_grantor));
            let Some(key) = found else {
                let [member, role, grantor] = [member, role, grantor].map(|id| shown(&catalog, id));
                let message = format!(
                    "role \"{member}\" has not been granted membership in role \"{role}\" by role \"{grantor}\""
                );
                ctx.notices.push(Notice::warning(SqlState::WARNING, message));
                continue;
            };
            grants.revoke(key, options, cascade)?;
            ctx.txn.edit(grants.edits(&catalog, role)).await?;
        }
    }
    Ok("REVOKE ROLE")
}

fn shown(catalog: &Catalog, role: u32) -> String {
    catalog.role_name(role).unwrap_or_default().to_owned()
}

/// Checks that the current role may grant or revoke `role`, and returns the role in whose name it does so.
fn grantor(ctx: &StatementContext<'_>, role: u32, granted_by: Option<&RoleSpec>, verb: &str) -> Result<u32> {
    let access = access(ctx);
    let (catalog, name) = (access.catalog(), shown(access.catalog(), role));
    let is_superuser = catalog.roles.get(&role).is_some_and(|role| role.superuser);
    if !access.is_superuser() && (is_superuser || !catalog.is_admin_of(access.role(), role)) {
        let detail = match is_superuser {
            true => format!(
                "Only roles with the SUPERUSER attribute may {verb} roles with the SUPERUSER attribute."
            ),
            false => format!("Only roles with the ADMIN option on role \"{name}\" may {verb} this role."),
        };
        return Err(denied(format!("permission denied to {verb} role \"{name}\"")).with_detail(detail));
    }
    let Some(given) = granted_by else {
        // A superuser grants as the bootstrap superuser.
        if access.is_superuser() {
            return Ok(BOOTSTRAP_ROLE);
        }
        let mut reached = catalog.roles_of(access.role(), None, |it| it.inherit);
        reached.extend(catalog.roles_of(access.role(), None, |_| true));
        return Ok(reached.into_iter().find(|it| catalog.holds_admin(*it, role)).unwrap_or(access.role()));
    };
    let grantor = role_oid(ctx, given)?;
    let by = shown(catalog, grantor);
    let detail = if !access.has_privileges_of(grantor) {
        format!("Only roles with privileges of role \"{by}\" may {verb} privileges as this role.")
    } else if verb == "grant" && grantor != BOOTSTRAP_ROLE && !catalog.holds_admin(grantor, role) {
        format!("The grantor must have the ADMIN option on role \"{name}\".")
    } else {
        return Ok(grantor);
    };
    let action = if verb == "grant" { "grant privileges as" } else { "revoke privileges granted by" };
    Err(denied(format!("permission denied to {action} role \"{by}\"")).with_detail(detail))
}

/// Makes `member` a member of the role with the oid `role`, as granted by `grantor`. The caller has checked that it may.
pub(super) async fn add(
    ctx: &mut StatementContext<'_>,
    role: u32,
    member: &str,
    options: GrantOptions,
    grantor: u32,
) -> Result<()> {
    if PredefinedRole::named(member).is_some() {
        return Err(Error::unsupported("a predefined role as a member of another role"));
    }
    let mut member = role_named(ctx, member)?;
    let catalog = ctx.txn.catalog();
    let role_name = shown(&catalog, role);
    if catalog.is_member(role, member.id) {
        return Err(invalid_grant(format!("role \"{role_name}\" is a member of role \"{}\"", member.name)));
    }
    if options.admin == Some(true) && grantor != BOOTSTRAP_ROLE {
        Grants::of(&catalog, role).refuse_circle(member.id, grantor)?;
    }
    let inherit = member.inherit;
    match member.member_of.iter_mut().find(|grant| grant.role == role && grant.grantor == grantor) {
        Some(grant) => {
            let before = grant.clone();
            grant.admin = options.admin.unwrap_or(grant.admin);
            grant.inherit = options.inherit.unwrap_or(grant.inherit);
            grant.set = options.set.unwrap_or(grant.set);
            if *grant == before {
                let message = format!(
                    "role \"{}\" has already been granted membership in role \"{role_name}\" by role \"{}\"",
                    member.name,
                    shown(&catalog, grantor)
                );
                ctx.notices.push(Notice::new(SqlState::SUCCESSFUL_COMPLETION, message));
                return Ok(());
            }
        }
        None => member.member_of.push(Membership {
            id: ctx.txn.new_oid(),
            role,
            grantor,
            admin: options.admin.unwrap_or(false),
            inherit: options.inherit.unwrap_or(inherit),
            set: options.set.unwrap_or(true),
        }),
    }
    put(ctx, member).await
}

/// All memberships in one role, by member and grantor.
struct Grants(BTreeMap<(u32, u32), Membership>);

impl Grants {
    fn of(catalog: &Catalog, role: u32) -> Grants {
        let all =
            catalog.roles.values().flat_map(|member| member.member_of.iter().map(|grant| (member.id, grant)));
        let of_role = all.filter(|(_, grant)| grant.role == role);
        Grants(of_role.map(|(member, grant)| ((member, grant.grantor), grant.clone())).collect())
    }

    fn has_admin(&self, member: u32) -> bool {
        self.0.range((member, 0)..=(member, u32::MAX)).any(|(_, grant)| grant.admin)
    }

    /// Removes a membership, or only the named options of it. A member that loses its last ADMIN option loses the grants that it made.
    fn revoke(&mut self, key: (u32, u32), options: GrantOptions, cascade: bool) -> Result<()> {
        let mut pending = vec![(key, options)];
        while let Some((key @ (member, _), options)) = pending.pop() {
            let Some(mut grant) = self.0.remove(&key) else { continue };
            let had_admin = grant.admin;
            if options != GrantOptions::default() {
                grant.admin &= options.admin.is_none();
                grant.inherit &= options.inherit.is_none();
                grant.set &= options.set.is_none();
                self.0.insert(key, grant);
            }
            if had_admin && !self.has_admin(member) {
                let dependents = self.0.keys().filter(|(_, grantor)| *grantor == member);
                pending.extend(dependents.map(|key| (*key, GrantOptions::default())));
            }
            if !cascade && !pending.is_empty() {
                return Err(Error::new(
                    SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
                    "dependent privileges exist",
                )
                .with_hint("Use CASCADE to revoke them too."));
            }
        }
        Ok(())
    }

    /// Refuses an ADMIN option that the grantor holds only through the member.
    fn refuse_circle(mut self, member: u32, grantor: u32) -> Result<()> {
        for key in Vec::from_iter(self.0.keys().copied().filter(|(holder, _)| *holder == member)) {
            self.revoke(key, GrantOptions::default(), true)?;
        }
        if member != BOOTSTRAP_ROLE && self.has_admin(grantor) {
            return Ok(());
        }
        Err(invalid_grant("ADMIN option cannot be granted back to your own grantor"))
    }

    /// The edits that leave exactly these memberships in `role`.
    fn edits(&self, catalog: &Catalog, role: u32) -> Vec<CatalogEdit> {
        let changed = catalog.roles.values().filter_map(|member| {
            let kept = |grant: &Membership| match grant.role == role {
                true => self.0.get(&(member.id, grant.grantor)).cloned(),
                false => Some(grant.clone()),
            };
            let member_of: Vec<_> = member.member_of.iter().filter_map(kept).collect();
            (member_of != member.member_of).then(|| Role { member_of, ..Role::clone(member) })
        });
        changed.map(|member| CatalogEdit::PutRole(Arc::new(member))).collect()
    }
}
