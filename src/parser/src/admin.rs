//! The syntax trees of statements about roles, databases, models and subscriptions.

mod external;

pub use external::{Embedding, ModelCommand, Options, SubscriptionCommand};

use quiver_base::Secret;

/// A statement about roles, databases, models or subscriptions.
#[derive(Clone, Debug)]
#[allow(missing_docs)] // the fields are named after the clauses
pub enum AdminCommand {
    /// CREATE ROLE, USER, GROUP.
    CreateRole { name: String, options: RoleOptions },
    /// ALTER ROLE name options.
    AlterRole { role: RoleSpec, options: RoleOptions },
    /// ALTER ROLE name RENAME TO name.
    RenameRole { name: String, to: String },
    /// ALTER ROLE {name | ALL} `[IN DATABASE name]` SET or RESET.
    AlterRoleSetting { role: Option<RoleSpec>, database: Option<String>, change: SettingChange },
    /// DROP ROLE.
    DropRoles { roles: Vec<RoleSpec>, if_exists: bool },
    /// GRANT role TO role.
    GrantRoles { roles: Vec<String>, to: Vec<RoleSpec>, options: GrantOptions, granted_by: Option<RoleSpec> },
    /// REVOKE role FROM role. If options are given, only those options are revoked.
    RevokeRoles {
        roles: Vec<String>,
        from: Vec<RoleSpec>,
        options: GrantOptions,
        granted_by: Option<RoleSpec>,
        cascade: bool,
    },
    /// CREATE DATABASE.
    CreateDatabase { name: String, options: DatabaseOptions },
    /// ALTER DATABASE name options.
    AlterDatabase { name: String, options: DatabaseOptions },
    /// ALTER DATABASE name RENAME TO name.
    RenameDatabase { name: String, to: String },
    /// ALTER DATABASE name SET or RESET.
    AlterDatabaseSetting { name: String, change: SettingChange },
    /// DROP DATABASE.
    DropDatabase { name: String, if_exists: bool, force: bool },
    /// A statement about the model with this name.
    Model(String, ModelCommand),
    /// A statement about the subscription with this name.
    Subscription(String, SubscriptionCommand),
}

/// A role as statements name it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RoleSpec {
    /// By name.
    Named(String),
    /// CURRENT_USER, CURRENT_ROLE.
    Current,
    /// SESSION_USER.
    Session,
}

/// The options of CREATE ROLE and ALTER ROLE. `None` means that an option was not given.
#[derive(Clone, Debug, Default)]
pub struct RoleOptions {
    /// `[NO]SUPERUSER`.
    pub superuser: Option<bool>,
    /// `[NO]INHERIT`.
    pub inherit: Option<bool>,
    /// `[NO]CREATEROLE`.
    pub create_role: Option<bool>,
    /// `[NO]CREATEDB`.
    pub create_database: Option<bool>,
    /// `[NO]LOGIN`.
    pub login: Option<bool>,
    /// `[NO]REPLICATION`.
    pub replication: Option<bool>,
    /// `[NO]BYPASSRLS`.
    pub bypass_rls: Option<bool>,
    /// CONNECTION LIMIT.
    pub connection_limit: Option<i64>,
    /// PASSWORD; `Some(None)`: NULL.
    pub password: Option<Option<Secret<String>>>,
    /// VALID UNTIL.
    pub valid_until: Option<String>,
    /// IN ROLE: the roles of which this role becomes a member.
    pub in_roles: Vec<RoleSpec>,
    /// ROLE: the roles that become members of this role.
    pub members: Vec<RoleSpec>,
    /// ADMIN: the roles that become members and may grant this role to others.
    pub admins: Vec<RoleSpec>,
}

/// The options of GRANT role. `None` means that an option was not given.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GrantOptions {
    /// ADMIN.
    pub admin: Option<bool>,
    /// INHERIT.
    pub inherit: Option<bool>,
    /// SET.
    pub set: Option<bool>,
}

/// The options of CREATE DATABASE and ALTER DATABASE. `None` means that an option was not given.
#[derive(Clone, Debug, Default)]
pub struct DatabaseOptions {
    /// TEMPLATE.
    pub template: Option<String>,
    /// OWNER.
    pub owner: Option<RoleSpec>,
    /// CONNECTION LIMIT.
    pub connection_limit: Option<i64>,
    /// ALLOW_CONNECTIONS.
    pub allow_connections: Option<bool>,
    /// IS_TEMPLATE.
    pub is_template: Option<bool>,
    /// OPEN_ACCESS, which PostgreSQL does not have.
    pub open_access: Option<bool>,
}

/// SET or RESET of a stored setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SettingChange {
    /// SET name TO value; `None`: DEFAULT, which is RESET.
    Set(String, Option<String>),
    /// SET name FROM CURRENT.
    FromCurrent(String),
    /// RESET name.
    Reset(String),
    /// RESET ALL.
    ResetAll,
}
