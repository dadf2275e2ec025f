//! Privileges, as PostgreSQL 16 defines them: the access control lists (ACLs) of a database's objects, and the checks against
//! them.
//!
//! A database stores its ACLs beside its objects, so a GRANT neither rewrites a table's definition nor waits for its writers. An
//! object without a stored ACL has the default of its kind. In a database with open access, that default also grants everything
//! to PUBLIC. See docs/internals/privileges.md.

mod access;
mod acl;
mod consequences;
mod defaults;
mod objects;
mod set;
#[cfg(test)]
mod tests;

pub use access::Access;
pub use acl::{Acl, AclItem, PUBLIC_ROLE};
pub use objects::{ObjectKind, Protected, Securable};
pub use set::Privileges;
