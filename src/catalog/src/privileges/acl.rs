//! An access control list, and what GRANT, REVOKE and a change of owner do to it.

use super::{ObjectKind, Privileges};
use quiver_base::{Error, Result, SqlState};
use serde::{Deserialize, Serialize};

/// The grantee that stands for every role.
pub const PUBLIC_ROLE: u32 = 0;

/// The privileges that one role has granted to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AclItem {
    /// The oid of the role that holds the privileges, or [`PUBLIC_ROLE`].
    pub grantee: u32,
    /// The oid of the role that granted them.
    pub grantor: u32,
    /// The privileges.
    pub privileges: Privileges,
    /// Those that the grantee may grant to others.
    pub grantable: Privileges,
}

impl AclItem {
    /// An item without grant options.
    pub fn new(grantee: u32, grantor: u32, privileges: Privileges) -> AclItem {
        AclItem { grantee, grantor, privileges, grantable: Privileges::NONE }
    }
}

/// An access control list. It has at most one item for each pair of a grantee and a grantor.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acl {
    /// The items, in the order in which they were first granted.
    pub items: Vec<AclItem>,
}

impl Acl {
    /// PostgreSQL's default for an object of this kind, as `acldefault` returns it.
    pub fn default_for(kind: ObjectKind, owner: u32) -> Acl {
        let mut acl = Acl::default();
        if kind != ObjectKind::Column {
            acl.add(AclItem::new(PUBLIC_ROLE, owner, kind.public_privileges()));
            acl.add(AclItem::new(owner, owner, kind.all_privileges()));
        }
        acl
    }

    /// Adds the privileges and grant options of `item`.
    pub fn add(&mut self, item: AclItem) {
        match self.items.iter_mut().find(|it| (it.grantee, it.grantor) == (item.grantee, item.grantor)) {
            Some(present) => {
                present.privileges |= item.privileges;
                present.grantable |= item.grantable;
            }
            None if item.privileges.is_empty() => {}
            None => self.items.push(item),
        }
    }

    /// Adds `item` as GRANT does. `inherits(a, b)` says whether role `a` has the privileges of role `b`.
    pub fn grant(&mut self, item: AclItem, owner: u32, inherits: &dyn Fn(u32, u32) -> bool) -> Result<()> {
        if !item.grantable.is_empty() {
            if item.grantee == PUBLIC_ROLE {
                let message = "grant options can only be granted to roles";
                return Err(Error::new(SqlState::INVALID_GRANT_OPERATION, message));
            }
            self.refuse_circle(item, owner, inherits)?;
        }
        self.add(item);
        Ok(())
    }

    /// Removes the privileges and grant options of `item` as REVOKE does. Grants that rest on a lost grant option are removed too
    /// if `cascade` is set, and raise 2BP01 otherwise.
    pub fn revoke(
        &mut self,
        item: AclItem,
        owner: u32,
        cascade: bool,
        inherits: &dyn Fn(u32, u32) -> bool,
    ) -> Result<()> {
        let mut pending = vec![item];
        while let Some(item) = pending.pop() {
            let lost = self.remove(item) - self.grantable_by(item.grantee, owner, inherits);
            let dependents =
                self.items.iter().filter(|it| it.grantor == item.grantee && it.privileges.intersects(lost));
            pending.extend(dependents.map(|it| AclItem { privileges: lost, grantable: lost, ..*it }));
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

    /// Returns the grant options that were removed.
    fn remove(&mut self, item: AclItem) -> Privileges {
        let found = self.items.iter().position(|it| (it.grantee, it.grantor) == (item.grantee, item.grantor));
        let Some(at) = found else { return Privileges::NONE };
        let present = &mut self.items[at];
        let lost = present.grantable & (item.grantable | item.privileges);
        present.privileges = present.privileges - item.privileges;
        present.grantable = present.grantable - lost;
        if present.privileges.is_empty() {
            self.items.remove(at);
        }
        lost
    }

    /// The privileges that `role` may grant. The owner may grant all.
    fn grantable_by(&self, role: u32, owner: u32, inherits: &dyn Fn(u32, u32) -> bool) -> Privileges {
        if inherits(role, owner) {
            return self.items.iter().fold(Privileges::NONE, |all, it| all | it.privileges);
        }
        let own = self.items.iter().filter(|it| !it.grantable.is_empty() && inherits(role, it.grantee));
        own.fold(Privileges::NONE, |all, it| all | it.grantable)
    }

    /// Refuses a grant option that the grantor holds only through the grantee, because no REVOKE could then remove it.
    fn refuse_circle(&self, item: AclItem, owner: u32, inherits: &dyn Fn(u32, u32) -> bool) -> Result<()> {
        if inherits(item.grantor, owner) {
            return Ok(());
        }
        let mut without = self.clone();
        for held in self.items.iter().filter(|it| it.grantee == item.grantee && !it.grantable.is_empty()) {
            without.revoke(*held, owner, true, inherits)?;
        }
        if without.grantable_by(item.grantor, owner, inherits).contains(item.grantable) {
            return Ok(());
        }
        let message = "grant options cannot be granted back to your own grantor";
        Err(Error::new(SqlState::INVALID_GRANT_OPERATION, message))
    }

    /// The list after the object has passed from one owner to another.
    #[must_use]
    pub fn with_new_owner(&self, old: u32, new: u32) -> Acl {
        let replaced = |role| if role == old { new } else { role };
        let mut acl = Acl::default();
        for item in &self.items {
            acl.add(AclItem { grantee: replaced(item.grantee), grantor: replaced(item.grantor), ..*item });
        }
        acl
    }

    /// The list in PostgreSQL's canonical order, in which equal lists compare equal.
    #[must_use]
    pub fn sorted(mut self) -> Acl {
        self.items.sort_unstable();
        self
    }

    /// The oids of the roles that the list names, with repetitions.
    pub fn roles(&self) -> impl Iterator<Item = u32> {
        self.items.iter().flat_map(|it| [it.grantee, it.grantor]).filter(|role| *role != PUBLIC_ROLE)
    }

    /// The privileges of PUBLIC.
    pub fn public_privileges(&self) -> Privileges {
        let public = self.items.iter().filter(|it| it.grantee == PUBLIC_ROLE);
        public.fold(Privileges::NONE, |all, it| all | it.privileges)
    }
}
