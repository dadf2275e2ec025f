//! Parses the statements about transactions, settings and notifications.

use crate::admin::SettingChange;
use crate::cursor::Cursor;
use crate::session_command::{Discard, SessionCommand, TransactionModes};
use crate::system_time_words;
use crate::{ChannelCommand, Statement};
use quiver_base::Isolation;
use quiver_base::{Error, Result, SqlState};
use quiver_functions::quote_ident;
use quiver_settings::SetScope;
use quiver_types::calendar::posix_offset_s;

impl Cursor<'_> {
    /// BEGIN, or START TRANSACTION if `start` is true.
    pub(super) fn begin(&mut self, start: bool) -> Result<SessionCommand> {
        if start {
            self.expect("transaction")?;
        } else {
            self.take_any(&["transaction", "work"]);
        }
        self.with_modes(|modes| SessionCommand::Begin { modes, start })
    }

    /// The modes of BEGIN or SET TRANSACTION, among which AS OF SYSTEM TIME may be.
    fn with_modes(&mut self, command: impl Fn(TransactionModes) -> SessionCommand) -> Result<SessionCommand> {
        let (modes, start) = (self.transaction_modes(TransactionModes::default())?, self.at);
        let Some(time) = self.clause(system_time_words::CLAUSE, Self::system_time)? else {
            return Ok(command(modes));
        };
        self.take(",");
        let modes = self.transaction_modes(modes)?;
        if modes.read_only == Some(false) {
            return Err(self.invalid_at(start, "AS OF SYSTEM TIME cannot be combined with READ WRITE"));
        }
        Ok(SessionCommand::AsOf {
            command: Box::new(command(TransactionModes { read_only: Some(true), ..modes })),
            time,
        })
    }

    fn transaction_modes(&mut self, mut modes: TransactionModes) -> Result<TransactionModes> {
        while !self.at_end() && !self.is(system_time_words::CLAUSE) {
            match self.expect_any(&["isolation", "read", "not deferrable", "deferrable"])? {
                "isolation" => {
                    self.expect("level")?;
                    let levels = ["serializable", "repeatable read", "read committed", "read uncommitted"];
                    modes.isolation = Some(isolation_named(self.expect_any(&levels)?)?);
                }
                "read" => modes.read_only = Some(self.expect_any(&["only", "write"])? == "only"),
                mode => modes.deferrable = Some(mode == "deferrable"),
            }
            self.take(",");
        }
        Ok(modes)
    }

    /// The rest of COMMIT or ROLLBACK. Returns true for AND CHAIN.
    fn chain(&mut self) -> bool {
        self.take_any(&["transaction", "work"]);
        self.take_any(&["and chain", "and no chain"]) == Some("and chain")
    }

    pub(super) fn commit(&mut self) -> Result<SessionCommand> {
        if let Some(id) = self.clause("prepared", Self::string)? {
            return Ok(SessionCommand::EndPrepared { verb: "COMMIT", id });
        }
        Ok(SessionCommand::Commit { chain: self.chain() })
    }

    pub(super) fn rollback(&mut self) -> Result<SessionCommand> {
        if let Some(id) = self.clause("prepared", Self::string)? {
            return Ok(SessionCommand::EndPrepared { verb: "ROLLBACK", id });
        }
        let chain = self.chain();
        Ok(self
            .clause("to", Self::savepoint_name)?
            .map_or(SessionCommand::Rollback { chain }, SessionCommand::RollbackTo))
    }

    pub(super) fn savepoint_name(&mut self) -> Result<String> {
        if self.remaining() > 1 {
            self.take("savepoint");
        }
        self.name()
    }

    /// Whether the next word is the name of a setting, or the first part of one.
    fn begins_assignment(&self) -> bool {
        matches!(self.keyword(1), "=" | "to" | ".") || self.is_ahead(1, "from current")
    }

    pub(super) fn set(&mut self) -> Result<SessionCommand> {
        let mut scope = SetScope::Session;
        if !self.begins_assignment() && !self.is_any(&["session authorization", "session characteristics"]) {
            scope = self.choose(&[("local", SetScope::Local), ("session", scope)]).unwrap_or(scope);
        }
        if !self.begins_assignment() {
            if self.take("transaction snapshot") {
                return self.string().map(SessionCommand::SetSnapshot);
            } else if self.take("session characteristics") {
                self.expect("as transaction")?;
                return self
                    .transaction_modes(TransactionModes::default())
                    .map(SessionCommand::SetCharacteristics);
            } else if self.take("transaction") {
                return self.with_modes(SessionCommand::SetTransaction);
            } else if self.take("constraints") {
                return self.set_constraints();
            }
        }
        let is_authorization = self.is("session authorization");
        match self.assignment()? {
            SettingChange::Set(name, value) if name == "role" => {
                Ok(SessionCommand::SetRole { name: value, scope })
            }
            SettingChange::Set(_, name) if is_authorization => {
                Ok(SessionCommand::SetAuthorization { name, scope })
            }
            SettingChange::Set(name, value) => Ok(SessionCommand::Set { name, value, scope }),
            _ => Err(Error::unsupported("SET ... FROM CURRENT outside of ALTER ROLE and ALTER DATABASE")),
        }
    }

    fn set_constraints(&mut self) -> Result<SessionCommand> {
        let constraint = |cursor: &mut Self| {
            let mut parts: Vec<String> =
                crate::idents(&cursor.object_name()?).iter().map(crate::folded).collect();
            if parts.len() > 2 {
                return Err(Error::unsupported("a database's name before the name of a constraint"));
            }
            let name = parts.pop().unwrap_or_default();
            Ok((parts.pop(), name))
        };
        let names = if self.take("all") { Vec::new() } else { self.list(constraint)? };
        Ok(SessionCommand::SetConstraints {
            names,
            deferred: self.expect_any(&["deferred", "immediate"])? == "deferred",
        })
    }

    /// SET or RESET in ALTER ROLE and ALTER DATABASE, if one comes next.
    pub(super) fn setting_change(&mut self) -> Result<Option<SettingChange>> {
        if self.take("reset") {
            return Ok(Some(self.setting_or_all()?.map_or(SettingChange::ResetAll, SettingChange::Reset)));
        }
        self.refuse_clauses("ALTER", &["set transaction", "set session characteristics"])?;
        self.clause("set", Self::assignment)
    }

    /// The name of a setting and its new value, in any of the forms that can follow SET.
    fn assignment(&mut self) -> Result<SettingChange> {
        let set = |name: &str, value| Ok(SettingChange::Set(name.to_owned(), value));
        if self.is("role") && !matches!(self.keyword(1), "." | "from") {
            self.at += 1;
            self.take_any(&["=", "to"]);
            let is_none = self.take("none");
            return set("role", if is_none { Some("none".to_owned()) } else { self.setting_values("role")? });
        }
        let forms = ["time zone", "names", "schema", "session authorization", "xml option", "catalog"];
        let form = if self.begins_assignment() { None } else { self.take_any(&forms) };
        let name = match form {
            Some("time zone") => return set("TimeZone", self.time_zone()?),
            Some("names") if self.at_end() => return set("client_encoding", None),
            Some("names") => "client_encoding".to_owned(),
            Some("schema") => "search_path".to_owned(),
            Some("session authorization") => "session_authorization".to_owned(),
            Some("xml option") => "xmloption".to_owned(),
            Some(_) => {
                return Err(Error::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "current database cannot be changed",
                ));
            }
            None => {
                let name = self.dotted_name()?;
                if self.take("from current") {
                    return Ok(SettingChange::FromCurrent(name));
                }
                self.expect_any(&["=", "to"])?;
                name
            }
        };
        set(&name, self.setting_values(&name)?)
    }

    fn dotted_name(&mut self) -> Result<String> {
        Ok(crate::idents(&self.object_name()?).iter().map(crate::folded).collect::<Vec<_>>().join("."))
    }

    /// The values of a setting, joined as they are stored; `None` for DEFAULT.
    fn setting_values(&mut self, name: &str) -> Result<Option<String>> {
        if self.take("default") {
            return Ok(None);
        }
        let mut values = self.list(Self::value)?;
        match name.to_ascii_lowercase().as_str() {
            "search_path" => {
                Ok(Some(values.iter().map(|value| quote_ident(value)).collect::<Vec<_>>().join(", ")))
            }
            "datestyle" | "restrict_nonsystem_relation_kind" => Ok(Some(values.join(", "))),
            _ if values.len() == 1 => Ok(values.pop()),
            _ => Err(Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("SET {name} takes only one argument"),
            )),
        }
    }

    fn time_zone(&mut self) -> Result<Option<String>> {
        if self.take_any(&["default", "local"]).is_some() {
            return Ok(None);
        }
        if !self.take("interval") {
            return self.value().map(Some);
        }
        if self.is("(") {
            self.parenthesized(Self::integer::<u8>)?;
        }
        let (text, start) = (self.value()?, self.at);
        let fields = self.take_any(&["hour to minute", "hour"]);
        self.skip_interval_fields()?;
        if fields.is_none() && self.at > start {
            return Err(self.invalid_at(start, "time zone interval must be HOUR or HOUR TO MINUTE"));
        }
        // A positive interval is east of UTC, as a number of hours is.
        let hours = posix_offset_s(text.trim()).map(|seconds| seconds as f64 / 3_600.0);
        let hours = hours.map(|hours| if fields == Some("hour") { hours.trunc() } else { hours });
        Ok(Some(hours.map_or(text, |hours| hours.to_string())))
    }

    /// The name after SHOW or RESET; `None` for ALL.
    pub(super) fn setting_or_all(&mut self) -> Result<Option<String>> {
        let spellings = [
            ("time zone", "TimeZone"),
            ("transaction isolation level", "transaction_isolation"),
            ("session authorization", "session_authorization"),
        ];
        match self.choose(&spellings) {
            Some(name) => Ok(Some(name.to_owned())),
            None => (!self.take("all")).then(|| self.dotted_name()).transpose(),
        }
    }

    pub(super) fn show(&mut self) -> Result<Statement> {
        if !self.is_ahead(1, ".") && self.take("backups") {
            return self.show_backups().map(Statement::Backup);
        }
        Ok(self.setting_or_all()?.map_or(SessionCommand::ShowAll, SessionCommand::Show).into())
    }

    pub(super) fn discard(&mut self) -> Result<SessionCommand> {
        let kinds = [
            ("all", Discard::All),
            ("plans", Discard::Plans),
            ("sequences", Discard::Sequences),
            ("temp", Discard::Temp),
            ("temporary", Discard::Temp),
        ];
        self.choose(&kinds).map(SessionCommand::Discard).ok_or_else(|| self.syntax_error())
    }

    pub(super) fn unlisten(&mut self) -> Result<ChannelCommand> {
        (!self.take("*")).then(|| self.name()).transpose().map(ChannelCommand::Unlisten)
    }

    pub(super) fn notify(&mut self) -> Result<ChannelCommand> {
        Ok(ChannelCommand::Notify(self.name()?, self.clause(",", Self::string)?.unwrap_or_default()))
    }
}

/// An isolation level by the name that settings use. READ UNCOMMITTED is carried out as READ COMMITTED.
pub fn isolation_named(name: &str) -> Result<(Isolation, &'static str)> {
    match name {
        "serializable" => Ok((Isolation::Serializable, "serializable")),
        "repeatable read" => Ok((Isolation::RepeatableRead, "repeatable read")),
        "read uncommitted" => Ok((Isolation::ReadCommitted, "read uncommitted")),
        _ => Ok((Isolation::ReadCommitted, "read committed")),
    }
}
