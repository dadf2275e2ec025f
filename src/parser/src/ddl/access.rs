//! The syntax trees of privileges and of row-level security.

use crate::admin::RoleSpec;
use datafusion::sql::sqlparser::ast::{DataType, Expr, Ident, ObjectName};

/// GRANT or REVOKE on objects.
#[derive(Clone, Debug)]
pub struct Grant {
    /// The privileges and the grantees.
    pub action: GrantAction,
    /// The kind of the objects.
    pub kind: GrantKind,
    /// The objects after ON.
    pub objects: GrantObjects,
    /// GRANTED BY.
    pub granted_by: Option<RoleSpec>,
}

/// The part that GRANT and REVOKE share with ALTER DEFAULT PRIVILEGES.
#[derive(Clone, Debug)]
pub struct GrantAction {
    /// True for REVOKE, and false for GRANT.
    pub revokes: bool,
    /// The privileges, of which there is at least one.
    pub privileges: Vec<Privilege>,
    /// The roles after TO or FROM.
    pub grantees: Vec<Grantee>,
    /// WITH GRANT OPTION, or REVOKE GRANT OPTION FOR.
    pub grant_option: bool,
    /// CASCADE of a REVOKE.
    pub cascade: bool,
}

/// One privilege of a GRANT or REVOKE.
#[derive(Clone, Debug)]
pub struct Privilege {
    /// The name in lower case, which the parser does not check; `None` for ALL PRIVILEGES.
    pub name: Option<String>,
    /// The columns in parentheses. Without any, the privilege is on the whole object.
    pub columns: Vec<Ident>,
}

/// A role that receives a privilege, or to which a policy applies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Grantee {
    /// PUBLIC.
    Public,
    /// One role.
    Role(RoleSpec),
}

/// The kind of the objects of a GRANT or REVOKE. `Table` also stands for a statement that names no kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // PostgreSQL's words
pub enum GrantKind {
    Table,
    Sequence,
    Database,
    Schema,
    Type,
    Domain,
    Function,
    Procedure,
    Routine,
    Aggregate,
}

/// The objects of a GRANT or REVOKE.
#[derive(Clone, Debug)]
pub enum GrantObjects {
    /// Objects by name. The name of a database or a schema has one part.
    Named(Vec<ObjectName>),
    /// Functions, procedures or routines.
    Routines(Vec<Routine>),
    /// `ALL … IN SCHEMA`.
    InSchemas(Vec<Ident>),
}

/// A function as a statement names it.
#[derive(Clone, Debug)]
pub struct Routine {
    /// The function's name.
    pub name: ObjectName,
    /// The types of the input arguments; `None` if no parentheses follow the name.
    pub arguments: Option<Vec<DataType>>,
}

/// ALTER DEFAULT PRIVILEGES.
#[derive(Clone, Debug)]
pub struct DefaultPrivileges {
    /// FOR ROLE. Without any, the statement is about the current role.
    pub roles: Vec<RoleSpec>,
    /// IN SCHEMA. Without any, the statement is about all schemas.
    pub schemas: Vec<Ident>,
    /// `Table`, `Sequence`, `Function` (for ROUTINES, too), `Type` or `Schema`.
    pub kind: GrantKind,
    /// The privileges and the grantees.
    pub action: GrantAction,
}

/// CREATE POLICY.
#[derive(Clone, Debug)]
pub struct CreatePolicy {
    /// The policy's name.
    pub name: Ident,
    /// The table after ON.
    pub table: ObjectName,
    /// False for AS RESTRICTIVE.
    pub permissive: bool,
    /// The command after FOR.
    pub command: PolicyCommand,
    /// The roles after TO, or PUBLIC if the statement names none.
    pub roles: Vec<Grantee>,
    /// USING.
    pub using: Option<Expr>,
    /// WITH CHECK.
    pub check: Option<Expr>,
}

/// The statements to which a policy applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // PostgreSQL's words
pub enum PolicyCommand {
    All,
    Select,
    Insert,
    Update,
    Delete,
}

/// ALTER POLICY. A clause that is `None` leaves that part of the policy as it is.
#[derive(Clone, Debug)]
pub struct AlterPolicy {
    /// The policy's name.
    pub name: Ident,
    /// The table after ON.
    pub table: ObjectName,
    /// RENAME TO, which excludes the other clauses.
    pub new_name: Option<Ident>,
    /// TO.
    pub roles: Option<Vec<Grantee>>,
    /// USING.
    pub using: Option<Expr>,
    /// WITH CHECK.
    pub check: Option<Expr>,
}

/// DROP POLICY.
#[derive(Clone, Debug)]
pub struct DropPolicy {
    /// The policy's name.
    pub name: Ident,
    /// The table after ON.
    pub table: ObjectName,
    /// IF EXISTS.
    pub if_exists: bool,
}

/// The word or words before ROW LEVEL SECURITY in ALTER TABLE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // PostgreSQL's words
pub enum RowSecurity {
    Enable,
    Disable,
    Force,
    NoForce,
}
