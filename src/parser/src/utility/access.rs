//! Parses GRANT, REVOKE, default privileges, REASSIGN OWNED, DROP OWNED and the statements about policies.

use crate::Statement;
use crate::admin::{AdminCommand, GrantOptions, RoleSpec};
use crate::cursor::Cursor;
use crate::ddl::{
    AlterPolicy, CreatePolicy, Ddl, DefaultPrivileges, DropPolicy, Grant, GrantAction, GrantKind,
    GrantObjects, Grantee, PolicyCommand, Privilege, Routine,
};
use datafusion::sql::sqlparser::ast::{DataType, Ident, ObjectName};
use quiver_base::{Error, Result, SqlState};

const KINDS: [(&str, GrantKind); 10] = [
    ("table", GrantKind::Table),
    ("collection", GrantKind::Table),
    ("sequence", GrantKind::Sequence),
    ("database", GrantKind::Database),
    ("schema", GrantKind::Schema),
    ("type", GrantKind::Type),
    ("domain", GrantKind::Domain),
    ("function", GrantKind::Function),
    ("procedure", GrantKind::Procedure),
    ("routine", GrantKind::Routine),
];

const MISSING_KINDS: [&str; 6] =
    ["foreign data wrapper", "foreign server", "language", "large object", "parameter", "tablespace"];

/// The kinds after ON ALL.
const KINDS_IN_SCHEMA: [(&str, GrantKind); 5] = [
    ("tables", GrantKind::Table),
    ("sequences", GrantKind::Sequence),
    ("functions", GrantKind::Function),
    ("procedures", GrantKind::Procedure),
    ("routines", GrantKind::Routine),
];

/// The kinds that have default privileges.
const DEFAULT_KINDS: [(&str, GrantKind); 6] = [
    ("tables", GrantKind::Table),
    ("sequences", GrantKind::Sequence),
    ("functions", GrantKind::Function),
    ("routines", GrantKind::Function),
    ("types", GrantKind::Type),
    ("schemas", GrantKind::Schema),
];

const COMMANDS: [(&str, PolicyCommand); 5] = [
    ("all", PolicyCommand::All),
    ("select", PolicyCommand::Select),
    ("insert", PolicyCommand::Insert),
    ("update", PolicyCommand::Update),
    ("delete", PolicyCommand::Delete),
];

impl Cursor<'_> {
    /// GRANT or REVOKE, of privileges or of membership in roles.
    pub(super) fn grant(&mut self, revokes: bool) -> Result<Statement> {
        if let Some(command) = self.model_usage(revokes)? {
            return Ok(command.into());
        }
        let grant_option = revokes && self.take("grant option for");
        let mut revoked = GrantOptions::default();
        while revokes && self.is_ahead(1, "option for") {
            *self.membership_option(&mut revoked)? = Some(true);
            self.expect("option for")?;
        }
        let privileges = self.privileges()?;
        let is_all = privileges.iter().any(|privilege| privilege.name.is_none());
        if revoked != GrantOptions::default() || !(grant_option || is_all || self.is("on")) {
            return self.membership(revokes, privileges, revoked).map(Into::into);
        }
        self.expect("on")?;
        let (kind, objects) = self.grant_objects()?;
        let mut action = self.grant_action(revokes, privileges, grant_option)?;
        let granted_by = self.clause("granted by", Self::role_spec)?;
        action.cascade = revokes && self.cascade();
        Ok(Ddl::Grant(Grant { action, kind, objects, granted_by }).into())
    }

    fn privileges(&mut self) -> Result<Vec<Privilege>> {
        if self.take("all") {
            self.take("privileges");
            return Ok(vec![Privilege { name: None, columns: self.optional_names()? }]);
        }
        self.list(|cursor| {
            if cursor.is("on") {
                return Err(cursor.syntax_error());
            }
            let name = if cursor.take("alter system") { "alter system".to_owned() } else { cursor.name()? };
            Ok(Privilege { name: Some(name), columns: cursor.optional_names()? })
        })
    }

    fn grant_objects(&mut self) -> Result<(GrantKind, GrantObjects)> {
        if self.take("all") {
            let kind = self.choose(&KINDS_IN_SCHEMA).ok_or_else(|| self.syntax_error())?;
            self.expect("in schema")?;
            return Ok((kind, GrantObjects::InSchemas(self.list(Self::ident)?)));
        }
        // Most of the kinds are unreserved words, which can also name a table.
        let mut kind = GrantKind::Table;
        if !matches!(self.keyword(1), "to" | "from" | "," | ".") {
            if let Some(missing) = self.take_any(&MISSING_KINDS) {
                return Err(Error::unsupported(format!("GRANT or REVOKE ON {}", missing.to_uppercase())));
            }
            kind = self.choose(&KINDS).unwrap_or(kind);
        }
        let objects = match kind {
            GrantKind::Function | GrantKind::Procedure | GrantKind::Routine => {
                GrantObjects::Routines(self.list(Self::routine)?)
            }
            GrantKind::Database | GrantKind::Schema => {
                GrantObjects::Named(self.list(|cursor| Ok(ObjectName::from(vec![cursor.ident()?])))?)
            }
            _ => GrantObjects::Named(self.list(Self::object_name)?),
        };
        Ok((kind, objects))
    }

    pub(super) fn routine(&mut self) -> Result<Routine> {
        let name = self.object_name()?;
        let arguments = match self.take_any(&["( )", "( * )"]).is_some() {
            true => Some(Vec::new()),
            false if self.is("(") => {
                Some(self.parenthesized(Self::routine_argument)?.into_iter().flatten().collect())
            }
            false => None,
        };
        Ok(Routine { name, arguments })
    }

    /// `[mode] [name] type`. Returns `None` for an output argument.
    fn routine_argument(&mut self) -> Result<Option<DataType>> {
        let modes = ["in out", "inout", "in", "out", "variadic"];
        let mut mode = self.take_any(&modes);
        let start = self.at;
        let is_unnamed = self.skip_type().is_ok() && self.is_any(&[",", ")", "%"]);
        self.at = start;
        if !is_unnamed {
            self.ident()?;
            mode = mode.or_else(|| self.take_any(&modes));
        }
        let data_type = self.data_type()?;
        if self.is("% type") {
            return Err(Error::unsupported("%TYPE"));
        }
        Ok((mode != Some("out")).then_some(data_type))
    }

    /// The grantees, and WITH GRANT OPTION.
    fn grant_action(
        &mut self,
        revokes: bool,
        privileges: Vec<Privilege>,
        grant_option: bool,
    ) -> Result<GrantAction> {
        self.expect(if revokes { "from" } else { "to" })?;
        let grantees = self.list(|cursor| {
            cursor.take("group");
            cursor.grantee()
        })?;
        let is_grantable = !revokes && self.clause("with", |cursor| cursor.expect("grant option"))?.is_some();
        Ok(GrantAction {
            revokes,
            privileges,
            grantees,
            grant_option: grant_option || is_grantable,
            cascade: false,
        })
    }

    fn grantee(&mut self) -> Result<Grantee> {
        Ok(match self.role_spec()? {
            RoleSpec::Named(name) if name == "public" => Grantee::Public,
            role => Grantee::Role(role),
        })
    }

    /// The rest of GRANT or REVOKE of roles, whose names were read as privileges.
    fn membership(
        &mut self,
        revokes: bool,
        roles: Vec<Privilege>,
        mut options: GrantOptions,
    ) -> Result<AdminCommand> {
        self.expect(if revokes { "from" } else { "to" })?;
        let members = self.list(Self::role_spec)?;
        if roles.iter().any(|role| !role.columns.is_empty()) {
            let message = "column names cannot be included in GRANT/REVOKE ROLE";
            return Err(Error::new(SqlState::INVALID_GRANT_OPERATION, message));
        }
        let roles = roles.into_iter().filter_map(|role| role.name).collect();
        if !revokes && self.take("with") {
            self.list(|cursor| {
                let option = cursor.membership_option(&mut options)?;
                *option = Some(cursor.expect_any(&["option", "true", "false"])? != "false");
                Ok(())
            })?;
        }
        let granted_by = self.clause("granted by", Self::role_spec)?;
        Ok(match revokes {
            true => AdminCommand::RevokeRoles {
                roles,
                from: members,
                options,
                granted_by,
                cascade: self.cascade(),
            },
            false => AdminCommand::GrantRoles { roles, to: members, options, granted_by },
        })
    }

    /// The field for the option whose name comes next.
    fn membership_option<'o>(&mut self, options: &'o mut GrantOptions) -> Result<&'o mut Option<bool>> {
        let start = self.at;
        match self.name()?.as_str() {
            "admin" => Ok(&mut options.admin),
            "inherit" => Ok(&mut options.inherit),
            "set" => Ok(&mut options.set),
            other => Err(self.invalid_at(start, format!("unrecognized role option \"{other}\""))),
        }
    }

    /// The rest of the statement after ALTER DEFAULT.
    pub(super) fn default_privileges(&mut self) -> Result<Ddl> {
        self.expect("privileges")?;
        let (mut roles, mut schemas) = (Vec::new(), Vec::new());
        loop {
            let start = self.at;
            let is_repeated = match self.take_any(&["for role", "for user", "in schema"]) {
                Some("in schema") => !std::mem::replace(&mut schemas, self.list(Self::ident)?).is_empty(),
                Some(_) => !std::mem::replace(&mut roles, self.list(Self::role_spec)?).is_empty(),
                None => break,
            };
            if is_repeated {
                return Err(self.invalid_at(start, "conflicting or redundant options"));
            }
        }
        let revokes = self.expect_any(&["grant", "revoke"])? == "revoke";
        let grant_option = revokes && self.take("grant option for");
        let privileges = self.privileges()?;
        self.expect("on")?;
        self.refuse_clauses("ALTER DEFAULT PRIVILEGES", &["large objects"])?;
        let kind = self.choose(&DEFAULT_KINDS).ok_or_else(|| self.syntax_error())?;
        let mut action = self.grant_action(revokes, privileges, grant_option)?;
        action.cascade = revokes && self.cascade();
        Ok(Ddl::DefaultPrivileges(DefaultPrivileges { roles, schemas, kind, action }))
    }

    pub(super) fn reassign_owned(&mut self) -> Result<Ddl> {
        self.expect("owned by")?;
        let roles = self.list(Self::role_spec)?;
        self.expect("to")?;
        Ok(Ddl::ReassignOwned { roles, to: self.role_spec()? })
    }

    pub(super) fn drop_owned(&mut self) -> Result<Ddl> {
        self.expect("by")?;
        Ok(Ddl::DropOwned { roles: self.list(Self::role_spec)?, cascade: self.cascade() })
    }

    /// `name ON table`.
    pub(super) fn name_on_table(&mut self) -> Result<(Ident, ObjectName)> {
        let name = self.ident()?;
        self.expect("on")?;
        Ok((name, self.object_name()?))
    }

    pub(super) fn create_policy(&mut self) -> Result<Ddl> {
        let (name, table) = self.name_on_table()?;
        let start = self.at + 1;
        let permissive = match self.clause("as", Self::name)?.as_deref() {
            None | Some("permissive") => true,
            Some("restrictive") => false,
            Some(other) => {
                return Err(self
                    .invalid_at(start, format!("unrecognized row security option \"{other}\""))
                    .with_hint("Only PERMISSIVE or RESTRICTIVE policies are supported currently."));
            }
        };
        let command =
            self.clause("for", |cursor| cursor.choose(&COMMANDS).ok_or_else(|| cursor.syntax_error()))?;
        let roles = self.clause("to", |cursor| cursor.list(Self::grantee))?;
        Ok(Ddl::CreatePolicy(CreatePolicy {
            name,
            table,
            permissive,
            command: command.unwrap_or(PolicyCommand::All),
            roles: roles.unwrap_or_else(|| vec![Grantee::Public]),
            using: self.clause("using", Self::condition)?,
            check: self.clause("with check", Self::condition)?,
        }))
    }

    pub(super) fn alter_policy(&mut self) -> Result<Ddl> {
        self.refuse_clauses("ALTER POLICY", &["if exists"])?;
        let (name, table) = self.name_on_table()?;
        let new_name = self.clause("rename to", Self::ident)?;
        if new_name.is_some() {
            self.expect_end()?;
        }
        Ok(Ddl::AlterPolicy(AlterPolicy {
            name,
            table,
            new_name,
            roles: self.clause("to", |cursor| cursor.list(Self::grantee))?,
            using: self.clause("using", Self::condition)?,
            check: self.clause("with check", Self::condition)?,
        }))
    }

    pub(super) fn drop_policy(&mut self) -> Result<Ddl> {
        let if_exists = self.take("if exists");
        let (name, table) = self.name_on_table()?;
        // Nothing can depend on a policy.
        self.cascade();
        Ok(Ddl::DropPolicy(DropPolicy { name, table, if_exists }))
    }
}
