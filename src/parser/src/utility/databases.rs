//! Parses CREATE DATABASE, ALTER DATABASE and DROP DATABASE.

use crate::admin::{AdminCommand, DatabaseOptions, RoleSpec};
use crate::cursor::{Cursor, Kind};
use quiver_base::{Error, Result};

impl Cursor<'_> {
    pub(super) fn create_database(&mut self) -> Result<AdminCommand> {
        Ok(AdminCommand::CreateDatabase { name: self.name()?, options: self.database_options(true)? })
    }

    pub(super) fn alter_database(&mut self) -> Result<AdminCommand> {
        let name = self.name()?;
        if self.take("rename to") {
            return Ok(AdminCommand::RenameDatabase { name, to: self.name()? });
        }
        if self.take("owner to") {
            let options = DatabaseOptions { owner: Some(self.role_spec()?), ..DatabaseOptions::default() };
            return Ok(AdminCommand::AlterDatabase { name, options });
        }
        self.refuse_clauses("ALTER DATABASE", &["set tablespace", "refresh collation version"])?;
        Ok(match self.setting_change()? {
            Some(change) => AdminCommand::AlterDatabaseSetting { name, change },
            None => AdminCommand::AlterDatabase { name, options: self.database_options(false)? },
        })
    }

    /// Options, each with or without `=`. An option that cannot differ between databases is accepted with the value that all
    /// have.
    fn database_options(&mut self, is_new: bool) -> Result<DatabaseOptions> {
        let mut options = DatabaseOptions::default();
        self.take("with");
        while !self.at_end() {
            let start = self.at;
            let name =
                if self.take("connection limit") { "connection_limit".to_owned() } else { self.name()? };
            self.take("=");
            let is_default = self.take("default");
            match name.as_str() {
                "owner" if is_new => {
                    let owner = match self.take_kind(Kind::String) {
                        Some(name) => RoleSpec::Named(name),
                        None if is_default => RoleSpec::Current,
                        None => self.role_spec()?,
                    };
                    self.once(start, &mut options.owner, owner)?;
                }
                "template" if is_new => {
                    let template = if is_default { "template1".to_owned() } else { self.name_or_string()? };
                    self.once(start, &mut options.template, template)?;
                }
                "connection_limit" => {
                    let limit = if is_default { -1 } else { self.integer()? };
                    self.once(start, &mut options.connection_limit, limit)?;
                }
                "allow_connections" => {
                    let allow = is_default || self.boolean(&name)?;
                    self.once(start, &mut options.allow_connections, allow)?;
                }
                "is_template" => {
                    let is_template = !is_default && self.boolean(&name)?;
                    self.once(start, &mut options.is_template, is_template)?;
                }
                "open_access" => {
                    let is_open = !is_default && self.boolean(&name)?;
                    self.once(start, &mut options.open_access, is_open)?;
                }
                _ => {
                    let allowed = allowed_values(&name).filter(|_| is_new || name == "tablespace");
                    let unknown =
                        || self.invalid_at(start, format!("database option \"{name}\" not recognized"));
                    let allowed = allowed.ok_or_else(unknown)?;
                    if !is_default {
                        check_fixed_option(&name, &self.value()?, allowed)?;
                    }
                }
            }
        }
        Ok(options)
    }

    fn boolean(&mut self, option: &str) -> Result<bool> {
        let start = self.at;
        quiver_types::decode::bool_word(&self.value()?)
            .ok_or_else(|| self.invalid_at(start, format!("{option} requires a Boolean value")))
    }

    pub(super) fn drop_database(&mut self) -> Result<AdminCommand> {
        let (if_exists, name) = (self.take("if exists"), self.name()?);
        let force = self.take("with") || self.is("(");
        if force {
            self.parenthesized(|cursor| cursor.expect("force"))?;
        }
        Ok(AdminCommand::DropDatabase { name, if_exists, force })
    }
}

/// The values that describe every database, for an option that PostgreSQL has.
fn allowed_values(option: &str) -> Option<&'static [&'static str]> {
    Some(match option {
        "encoding" => &["utf8", "utf-8", "unicode", "6"],
        "locale" | "lc_collate" | "lc_ctype" => &["c", "c.utf-8", "c.utf8", "posix"],
        "locale_provider" => &["libc"],
        "tablespace" => &["pg_default"],
        "strategy" => &["wal_log", "file_copy"],
        "oid" | "collation_version" | "icu_locale" | "icu_rules" | "builtin_locale" | "location" => &[],
        _ => return None,
    })
}

fn check_fixed_option(name: &str, value: &str, allowed: &[&str]) -> Result<()> {
    if allowed.contains(&value.to_lowercase().as_str()) {
        return Ok(());
    }
    Err(Error::unsupported(format!("{} \"{value}\"", name.to_uppercase()))
        .with_detail("Every database is in UTF8, and sorts text by code point (C.UTF-8)."))
}
