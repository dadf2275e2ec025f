//! Roles, with their attributes, memberships and default settings.

use super::{Catalog, Database, PredefinedRole};
use quiver_base::Secret;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Role {
    /// The role's oid; 10 is the bootstrap superuser.
    pub id: u32,
    /// The role's name.
    pub name: String,
    /// May do everything.
    pub superuser: bool,
    /// Has the privileges of the roles it is a member of.
    pub inherit: bool,
    /// May make, change and drop roles.
    pub create_role: bool,
    /// May make databases.
    pub create_database: bool,
    /// May connect.
    pub login: bool,
    /// REPLICATION, which is only stored and displayed, because there is no replication protocol.
    pub replication: bool,
    /// Row security does not apply to it.
    pub bypass_rls: bool,
    /// The maximum number of concurrent sessions, or -1 for no limit.
    pub connection_limit: i32,
    /// PostgreSQL's `SCRAM-SHA-256$…` verifier.
    pub password: Option<Secret<String>>,
    /// When the password expires, in microseconds since 1970. The largest number means never.
    pub valid_until: Option<i64>,
    /// Roles that it is a member of.
    pub member_of: Vec<Membership>,
    /// The default settings of the role's sessions.
    pub settings: Vec<DefaultSetting>,
    /// The text of COMMENT ON ROLE.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
}

/// A role's membership in another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// The membership's oid in pg_auth_members.
    pub id: u32,
    /// The oid of the granted role.
    pub role: u32,
    /// The oid of the role that granted the membership.
    pub grantor: u32,
    /// Whether the member may grant the role to others.
    pub admin: bool,
    /// Whether the member has the role's privileges without SET ROLE.
    pub inherit: bool,
    /// Whether the member may SET ROLE to the role.
    pub set: bool,
}

/// A setting of ALTER ROLE … SET or ALTER DATABASE … SET.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DefaultSetting {
    /// The oid of the database in which the setting applies, or 0 for all databases.
    pub database: u32,
    /// The setting's name, in lower case if it is a known setting.
    pub name: String,
    /// The setting's value.
    pub value: String,
}

impl Role {
    /// A role as `CREATE ROLE name` makes it.
    pub fn new(id: u32, name: impl Into<String>) -> Role {
        Role {
            id,
            name: name.into(),
            superuser: false,
            inherit: true,
            create_role: false,
            create_database: false,
            login: false,
            replication: false,
            bypass_rls: false,
            connection_limit: -1,
            password: None,
            valid_until: None,
            member_of: Vec::new(),
            settings: Vec::new(),
            comment: None,
        }
    }

    /// A superuser that may connect.
    pub(super) fn superuser(id: u32, name: &str) -> Role {
        Role {
            superuser: true,
            create_role: true,
            create_database: true,
            login: true,
            replication: true,
            bypass_rls: true,
            ..Role::new(id, name)
        }
    }
}

impl Catalog {
    /// A role by name.
    pub fn role(&self, name: &str) -> Option<&Role> {
        self.roles.get(self.role_names.get(name)?).map(AsRef::as_ref)
    }

    /// The oid of a stored or a predefined role.
    pub fn role_id(&self, name: &str) -> Option<u32> {
        self.role_names.get(name).copied().or_else(|| PredefinedRole::named(name))
    }

    /// The name of a stored or a predefined role.
    pub fn role_name(&self, role: u32) -> Option<&str> {
        self.roles.get(&role).map(|role| role.name.as_str()).or_else(|| PredefinedRole::name(role))
    }

    /// Whether `member` is `role` or, over any number of steps, a member of it.
    pub fn is_member(&self, member: u32, role: u32) -> bool {
        self.roles_of(member, None, |_| true).contains(&role)
    }

    /// Whether `member` may SET ROLE to `role`, as far as memberships go.
    pub fn can_set_role(&self, member: u32, role: u32) -> bool {
        self.roles_of(member, None, |membership| membership.set).contains(&role)
    }

    /// Whether `member` may grant `role` to others, as far as memberships go.
    pub fn is_admin_of(&self, member: u32, role: u32) -> bool {
        member != role
            && self.roles_of(member, None, |_| true).into_iter().any(|it| self.holds_admin(it, role))
    }

    /// Whether `member` itself has been granted `role` with the ADMIN option.
    pub fn holds_admin(&self, member: u32, role: u32) -> bool {
        let holder = self.roles.get(&member);
        holder.is_some_and(|it| it.member_of.iter().any(|grant| grant.role == role && grant.admin))
    }

    /// `member` and the roles that it reaches over memberships for which `counts` holds, the nearest first. The owner of
    /// `database` is a member of `pg_database_owner`.
    pub fn roles_of(
        &self,
        member: u32,
        database: Option<&Database>,
        counts: impl Fn(&Membership) -> bool,
    ) -> Vec<u32> {
        let (mut found, mut seen, mut at) = (vec![member], BTreeSet::from([member]), 0);
        while let Some(next) = found.get(at).copied() {
            let memberships = self.roles.get(&next).into_iter().flat_map(|role| &role.member_of);
            let granted = memberships.filter(|membership| counts(membership)).map(|grant| grant.role);
            let owns_database = database.is_some_and(|database| database.owner == next);
            let implied = PredefinedRole::memberships(next).iter().copied();
            let all = granted.chain(implied).chain(owns_database.then_some(PredefinedRole::DATABASE_OWNER));
            found.extend(all.filter(|role| seen.insert(*role)));
            at += 1;
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    #[test]
    fn membership_goes_over_steps_and_ends_in_circles() {
        let mut catalog = Catalog::default();
        for (id, of) in [(1, vec![2]), (2, vec![3]), (3, vec![1]), (4, vec![])] {
            let mut role = Role::new(id, format!("r{id}"));
            let grant = |role| Membership {
                id: 0,
                role,
                grantor: 10,
                admin: role == 3,
                inherit: true,
                set: role != 3,
            };
            role.member_of = of.into_iter().map(grant).collect();
            catalog = catalog.with_edits(&[crate::CatalogEdit::PutRole(Arc::new(role))]);
        }
        assert!(catalog.is_member(1, 3) && catalog.is_member(4, 4));
        assert!(!catalog.is_member(1, 4) && !catalog.is_member(4, 1));
        assert!(catalog.can_set_role(1, 2) && !catalog.can_set_role(1, 3));
        assert!(catalog.is_admin_of(1, 3) && !catalog.is_admin_of(4, 3));
        assert_eq!(catalog.role("r4").map(|role| role.id), Some(4));
    }
}
