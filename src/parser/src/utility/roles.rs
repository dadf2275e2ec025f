//! Parses CREATE ROLE, ALTER ROLE and DROP ROLE.

use crate::admin::{AdminCommand, GrantOptions, RoleOptions, RoleSpec};
use crate::cursor::Cursor;
use quiver_base::{Error, Result, Secret, SqlState};

impl Cursor<'_> {
    pub(super) fn role_spec(&mut self) -> Result<RoleSpec> {
        match self.take_any(&["current_user", "current_role", "session_user"]) {
            Some("session_user") => Ok(RoleSpec::Session),
            Some(_) => Ok(RoleSpec::Current),
            None => self.name().map(RoleSpec::Named),
        }
    }

    /// The name of a role, where CURRENT_USER and similar keywords are not allowed.
    fn role_name(&mut self) -> Result<String> {
        let start = self.at;
        if let RoleSpec::Named(name) = self.role_spec()? {
            return Ok(name);
        }
        let message = format!("{} cannot be used as a role name here", self.previous().to_uppercase());
        Err(self.error_at(start, Error::new(SqlState::RESERVED_NAME, message)))
    }

    pub(super) fn create_role(&mut self, is_user: bool) -> Result<AdminCommand> {
        let (name, mut options) = (self.role_name()?, self.role_options()?);
        if is_user && options.login.is_none() {
            options.login = Some(true);
        }
        Ok(AdminCommand::CreateRole { name, options })
    }

    fn role_options(&mut self) -> Result<RoleOptions> {
        let mut options = RoleOptions::default();
        self.take("with");
        while !self.at_end() {
            self.role_option(&mut options)?;
        }
        Ok(options)
    }

    /// Sets an option that may be given once. `start` is the position of its name.
    pub(super) fn once<T>(&self, start: usize, option: &mut Option<T>, value: T) -> Result<()> {
        match option.replace(value) {
            Some(_) => Err(self.invalid_at(start, "conflicting or redundant options")),
            None => Ok(()),
        }
    }

    fn role_option(&mut self, options: &mut RoleOptions) -> Result<()> {
        let start = self.at;
        if self.is("unencrypted password") {
            return Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "UNENCRYPTED PASSWORD is no longer supported",
            )
            .with_hint("Remove UNENCRYPTED to store the password in encrypted form instead."));
        }
        if self.take("encrypted") && !self.is("password") {
            return Err(self.syntax_error());
        }
        let words = [
            "password",
            "connection limit",
            "valid until",
            "in role",
            "in group",
            "role",
            "user",
            "admin",
            "sysid",
        ];
        match self.take_any(&words) {
            Some("password") => {
                let password = if self.take("null") { None } else { Some(Secret::new(self.string()?)) };
                self.once(start, &mut options.password, password)?;
            }
            Some("connection limit") => {
                let limit = self.integer()?;
                self.once(start, &mut options.connection_limit, limit)?;
            }
            Some("valid until") => {
                let until = self.string()?;
                self.once(start, &mut options.valid_until, until)?;
            }
            Some("in role" | "in group") => options.in_roles = self.list(Self::role_spec)?,
            Some("role" | "user") => options.members = self.list(Self::role_spec)?,
            Some("admin") => options.admins = self.list(Self::role_spec)?,
            // PostgreSQL ignores SYSID, too.
            Some(_) => drop(self.number()?),
            None => self.role_flag(options)?,
        }
        Ok(())
    }

    fn role_flag(&mut self, options: &mut RoleOptions) -> Result<()> {
        let (start, word) = (self.at, self.name()?);
        let (flag, value) = word.strip_prefix("no").map_or((word.as_str(), true), |flag| (flag, false));
        let option = match flag {
            "superuser" => &mut options.superuser,
            "inherit" => &mut options.inherit,
            "createrole" => &mut options.create_role,
            "createdb" => &mut options.create_database,
            "login" => &mut options.login,
            "replication" => &mut options.replication,
            "bypassrls" => &mut options.bypass_rls,
            _ => return Err(self.invalid_at(start, format!("unrecognized role option \"{word}\""))),
        };
        self.once(start, option, value)
    }

    pub(super) fn alter_role(&mut self, is_group: bool) -> Result<AdminCommand> {
        if self.is_ahead(1, "rename to") {
            let name = self.role_name()?;
            self.expect("rename to")?;
            return Ok(AdminCommand::RenameRole { name, to: self.role_name()? });
        }
        if is_group {
            return self.alter_group();
        }
        let role = if self.take("all") { None } else { Some(self.role_spec()?) };
        let database = self.clause("in database", Self::name)?;
        if let Some(change) = self.setting_change()? {
            return Ok(AdminCommand::AlterRoleSetting { role, database, change });
        }
        match role {
            Some(role) if database.is_none() => {
                Ok(AdminCommand::AlterRole { role, options: self.role_options()? })
            }
            _ => Err(self.syntax_error()),
        }
    }

    /// `ALTER GROUP name {ADD | DROP} USER names`.
    fn alter_group(&mut self) -> Result<AdminCommand> {
        let (roles, options) = (vec![self.role_name()?], GrantOptions::default());
        let verb = self.expect_any(&["add", "drop"])?;
        self.expect("user")?;
        let members = self.list(Self::role_spec)?;
        Ok(match verb {
            "add" => AdminCommand::GrantRoles { roles, to: members, options, granted_by: None },
            _ => {
                AdminCommand::RevokeRoles { roles, from: members, options, granted_by: None, cascade: false }
            }
        })
    }

    pub(super) fn drop_roles(&mut self) -> Result<AdminCommand> {
        let if_exists = self.take("if exists");
        Ok(AdminCommand::DropRoles { roles: self.list(Self::role_spec)?, if_exists })
    }
}
