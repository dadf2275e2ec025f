//! The settings that are quotas. They are stored with a role or a database, only superusers change them, and a session can only
//! show them.

use super::value::canonical;
use super::{Settings, definition};
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{DefaultSetting, RETENTION_SETTING};

/// The kind of object to which a quota applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Holder {
    /// The role that the session logged in as.
    Role,
    /// The session's database.
    Database,
}

/// The quotas of a role or a database. 0 means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QuotaLimits {
    /// The memory limit in kilobytes.
    pub memory_kb: u32,
    /// The limit on the rate of statements.
    pub statements_per_second: u32,
    /// For how many milliseconds a database retains its past. Here, 0 means that it retains nothing.
    pub retention_ms: u32,
}

impl Holder {
    /// All holders, in the order of the arrays that have one entry per holder.
    pub const ALL: [Holder; 2] = [Holder::Role, Holder::Database];

    /// The holder of the quota with this name; `None` for other settings.
    pub fn of_setting(name: &str) -> Option<Holder> {
        let is_named = |holder: &Holder| {
            [holder.memory_setting(), holder.rate_setting()].iter().any(|it| it.eq_ignore_ascii_case(name))
        };
        Holder::ALL
            .into_iter()
            .find(is_named)
            .or(RETENTION_SETTING.eq_ignore_ascii_case(name).then_some(Holder::Database))
    }

    /// The word for the holder in messages.
    pub fn word(self) -> &'static str {
        match self {
            Holder::Role => "role",
            Holder::Database => "database",
        }
    }

    /// The name of the setting that limits the holder's memory.
    pub fn memory_setting(self) -> &'static str {
        match self {
            Holder::Role => "quiver.role_memory_limit",
            Holder::Database => "quiver.database_memory_limit",
        }
    }

    /// The name of the setting that limits the holder's statements per second.
    pub fn rate_setting(self) -> &'static str {
        match self {
            Holder::Role => "quiver.role_max_statements_per_second",
            Holder::Database => "quiver.database_max_statements_per_second",
        }
    }

    /// The quotas among the stored settings of a role or a database.
    pub fn limits(self, stored: &[DefaultSetting]) -> QuotaLimits {
        let limit = |name: &str| {
            let setting = stored.iter().find(|setting| setting.name == name)?;
            canonical(definition(name)?, &setting.value).ok()?.parse().ok()
        };
        QuotaLimits {
            memory_kb: limit(self.memory_setting()).unwrap_or(0),
            statements_per_second: limit(self.rate_setting()).unwrap_or(0),
            retention_ms: limit(RETENTION_SETTING).unwrap_or(0),
        }
    }

    /// 55P02 for a quota that is set in another way than for its holder.
    pub fn misplaced(self, name: &str) -> Error {
        let statement = format!("ALTER {} name SET", self.word().to_ascii_uppercase());
        Error::new(SqlState::CANT_CHANGE_RUNTIME_PARAM, format!("parameter \"{name}\" cannot be set here"))
            .with_hint(format!("It is a quota, which a superuser sets with {statement}."))
    }
}

/// Checks the value of a quota, and returns it as the catalog stores it. The cluster reads the retention itself, and knows only
/// one unit.
pub fn check_quota(name: &str, value: &str) -> Result<String> {
    let Some(definition) = definition(name) else { return Ok(value.to_owned()) };
    let number = canonical(definition, value)?;
    Ok(if definition.name == RETENTION_SETTING { format!("{number}ms") } else { value.to_owned() })
}

/// The value of a quota for SHOW; `None` for other settings.
pub(super) fn shown_quota(limits: &[QuotaLimits; 2], name: &str) -> Option<String> {
    let holder = Holder::of_setting(name)?;
    let limits = limits[holder as usize];
    let value = match name {
        RETENTION_SETTING => limits.retention_ms,
        _ if name == holder.memory_setting() => limits.memory_kb,
        _ => limits.statements_per_second,
    };
    Some(value.to_string())
}

impl Settings {
    /// Notes the quotas that apply to the session, for SHOW and pg_settings.
    pub fn show_quotas(&self, limits: [QuotaLimits; 2]) {
        self.state.write().quotas = limits;
    }
}
