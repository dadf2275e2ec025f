//! Run-time settings (GUCs) of one session: SET, SET LOCAL, RESET and SHOW.

mod carried;
mod kind;
mod login;
mod nested;
mod quotas;
mod style;
mod table;
#[cfg(test)]
mod tests;
mod text_search;
mod transactions;
mod value;
mod without_effect;

pub use carried::CarriedSettings;
pub use kind::{Definition, Effect, Kind};
pub use login::NO_ROLE;
pub use nested::NestedSettings;
pub use quotas::{Holder, QuotaLimits, check_quota};
pub use table::{DEFINITIONS, definition};

use hashbrown::HashMap;
use parking_lot::RwLock;
use quiver_base::{Error, Result, SqlState};
use quiver_types::decode::{InputStyle, bool_word};
use quiver_types::encode::OutputStyle;
use quiver_types::encoding::Encoding;
use quiver_wire::keepalive::{self, Limits};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use style::Style;
use table::RESERVED_PREFIXES;

/// How long a SET lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetScope {
    /// SET: to the end of the session, undone if the transaction rolls back.
    Session,
    /// SET LOCAL: to the end of the transaction.
    Local,
}

/// The settings of a session. Names are case-insensitive; unknown names with a dot are accepted, as in PostgreSQL.
/// A handle: clones share the values.
#[derive(Clone)]
pub struct Settings {
    state: Arc<RwLock<State>>,
}

quiver_base::opaque_debug!(Settings);

#[derive(Debug, Default)]
struct State {
    user: String,
    /// The oid of the role that `user` named at the login.
    login_role: Option<u32>,
    /// Whether these are the settings inside a SECURITY DEFINER function, which may not change its role.
    is_role_fixed: bool,
    /// The catalog that the session's statement sees, and the session's database.
    seen: Option<(Arc<quiver_catalog::Catalog>, quiver_base::DatabaseId)>,
    /// The values that RESET restores in place of the built-in defaults, such as those that the client sent when it connected.
    initial: Values,
    /// The values in effect now.
    current: Values,
    /// The values that will be in effect after COMMIT, which exclude the changes of SET LOCAL.
    lasting: Values,
    /// `current` and `lasting` at the start of the transaction and of each savepoint, outermost first.
    levels: Vec<(Values, Values)>,
    /// `initial`, `current` and `lasting` as the session's other node has them, if it has no levels.
    exchanged: Option<[Values; 3]>,
    /// Rises with every change.
    version: u64,
    /// The settings that every statement needs, parsed once per version.
    read: OnceLock<Read>,
    /// The TCP limits in effect on the client's socket.
    limits: Limits,
    /// The quotas of the role and of the database.
    quotas: [QuotaLimits; 2],
}

/// Settings as statements use them.
#[derive(Clone, Debug)]
struct Read {
    style: Style,
    timeouts: [Option<Duration>; TIMEOUTS.len()],
    switches: [bool; SWITCHES.len()],
    numbers: [i64; NUMBERS.len()],
    words: [String; WORDS.len()],
    search_path: Vec<String>,
    forces_custom_plans: bool,
}

/// Values that differ from the defaults, by lower-case name. Copied when it changes, so that a savepoint costs nothing.
type Values = Arc<HashMap<String, String>>;

/// The timeouts, in milliseconds, that every statement reads.
const TIMEOUTS: [&str; 5] = [
    "statement_timeout",
    "idle_session_timeout",
    "idle_in_transaction_session_timeout",
    "lock_timeout",
    "transaction_timeout",
];
/// The boolean settings that every statement reads.
const SWITCHES: [&str; 9] = [
    "transaction_read_only",
    "default_transaction_read_only",
    "enable_indexscan",
    "enable_hashjoin",
    "enable_mergejoin",
    "quiver.enable_inline_execution",
    "quiver.enable_optional_rules",
    "quiver.enable_plan_cache",
    "quiver.force_parameterization",
];
/// The integer settings that every query reads.
const NUMBERS: [&str; 3] = ["hnsw.ef_search", "ivfflat.probes", "quiver.busy_poll_us"];
/// The settings kept as text that every transaction reads.
const WORDS: [&str; 4] = [
    "quiver.recall_sample_rate",
    "transaction_isolation",
    "default_transaction_isolation",
    "transaction_read_only",
];

/// A snapshot of the settings for text input and output, used to detect a later change.
#[derive(Clone, Copy, Debug)]
pub struct StyleMark(Style);

/// The settings that only superusers may change.
const SUPERUSER_ONLY: [&str; 9] = [
    "quiver.audit_log",
    "quiver.recall_cpu_budget",
    "session_replication_role",
    "temp_file_limit",
    "log_duration",
    "log_min_duration_sample",
    "log_min_duration_statement",
    "log_statement",
    "log_statement_sample_rate",
];

/// Whether only superusers may change a setting.
pub fn is_for_superusers(name: &str) -> bool {
    SUPERUSER_ONLY.iter().any(|only| only.eq_ignore_ascii_case(name))
}

/// The settings that RESET ALL does not change.
const NOT_RESET: &[&str] =
    &["role", "session_authorization", "is_superuser", "transaction_isolation", "transaction_read_only"];

impl Settings {
    /// The settings of a new session of `user`.
    pub fn new(user: &str) -> Settings {
        Settings { state: Arc::new(RwLock::new(State { user: user.to_owned(), ..State::default() })) }
    }

    /// Sets a value that RESET goes back to: from the startup packet or the server's configuration.
    pub fn set_initial(&self, name: &str, value: &str) -> Result<()> {
        // Logging and recheck settings from the server, the role or the database apply to every user, privileged or not.
        let is_of_log = name.get(..4).is_some_and(|prefix| prefix.eq_ignore_ascii_case("log_"));
        let others = ["quiver.audit_log", "quiver.recall_cpu_budget"];
        if !is_of_log && !others.iter().any(|other| name.eq_ignore_ascii_case(other)) {
            self.refuse_unprivileged(name)?;
        }
        self.assign(name, value, SetScope::Session)?;
        let mut state = self.state.write();
        state.initial = state.current.clone();
        Ok(())
    }

    /// Sets a value that no client can set: `is_superuser`, `session_authorization` or `max_connections`.
    pub fn set_fixed(&self, name: &str, value: &str) {
        let mut state = self.state.write();
        state.put(name, value.to_owned(), SetScope::Session);
        state.initial = state.current.clone();
    }

    /// Sets `role`, `session_authorization` or `is_superuser`. The calling statement has already checked permissions.
    pub fn put_identity(&self, name: &str, value: &str, scope: SetScope) {
        self.state.write().put(name, value.to_owned(), scope);
    }

    /// session_user.
    pub fn session_user(&self) -> String {
        self.state.read().session_user().to_owned()
    }

    /// current_user.
    pub fn current_user(&self) -> String {
        self.state.read().current_user().to_owned()
    }

    /// The value as SHOW prints it; 42704 for an unknown name.
    pub fn show(&self, name: &str) -> Result<String> {
        let lower = name.to_ascii_lowercase();
        let lower = if lower == "time zone" { "timezone".to_owned() } else { lower };
        let state = self.state.read();
        if let Some(value) = state.limit(&lower) {
            return Ok(value);
        }
        let quota = quotas::shown_quota(&state.quotas, &lower);
        match (definition(&lower), quota.as_ref().or_else(|| state.current.get(&lower))) {
            (Some(definition), kept) => {
                Ok(value::shown(definition, kept.map_or(definition.default, String::as_str)))
            }
            (None, Some(kept)) => Ok(kept.clone()),
            (None, None) => Err(unrecognized(name)),
        }
    }

    /// Describes a built-in setting for pg_settings: its value, its reset value, and the source of the value. Numbers are in
    /// the base unit.
    pub fn described(&self, definition: &Definition) -> (String, String, &'static str) {
        let lower = definition.name.to_ascii_lowercase();
        let state = self.state.read();
        if let Some(quota) =
            quotas::shown_quota(&state.quotas, &lower).filter(|quota| quota != definition.default)
        {
            let source = if Holder::of_setting(&lower) == Some(Holder::Role) { "user" } else { "database" };
            return (quota.clone(), quota, source);
        }
        let (now, initial) = (state.current.get(&lower), state.initial.get(&lower));
        let source = match (now, initial) {
            (None, None) => "default",
            (now, initial) if now == initial => "client",
            _ => "session",
        };
        let value = |kept: Option<&String>| kept.map_or(definition.default, String::as_str).to_owned();
        (state.limit(&lower).unwrap_or_else(|| value(now)), value(initial), source)
    }

    /// The TCP limits in effect on the client's socket, and those that the settings request.
    pub fn limits(&self) -> (Limits, Limits) {
        let state = self.state.read();
        // Most sessions leave them alone, and change other settings often.
        let wanted = match state.has_any("tcp_") {
            true => keepalive::NAMES.map(|name| state.kept(name).parse().unwrap_or(0)),
            false => [0; 4],
        };
        (state.limits, state.limits.with(wanted))
    }

    /// Whether any setting with this name prefix differs from its default.
    pub fn has_any(&self, prefix: &str) -> bool {
        self.state.read().has_any(prefix)
    }

    /// Records the limits that have been applied to the client's socket.
    pub fn set_limits(&self, limits: Limits) {
        self.state.write().limits = limits;
    }

    /// Checks and sets. Returns the value as SHOW would print it.
    pub fn set(&self, name: &str, value: &str, scope: SetScope) -> Result<String> {
        self.refuse_unprivileged(name)?;
        self.assign(name, value, scope)
    }

    /// Fails with 42501 if only superusers may change the setting and the session is not a superuser's.
    pub fn refuse_unprivileged(&self, name: &str) -> Result<()> {
        if is_for_superusers(name) && !self.is_on("is_superuser") {
            let message = format!("permission denied to set parameter \"{name}\"");
            return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
        Ok(())
    }

    fn assign(&self, name: &str, value: &str, scope: SetScope) -> Result<String> {
        let kept = self.with_resolved_name(name, self.checked(name, value)?)?;
        self.state.write().put(name, kept, scope);
        self.show(name)
    }

    /// RESET, and SET … TO DEFAULT.
    pub fn reset(&self, name: &str, scope: SetScope) -> Result<()> {
        let lower = name.to_ascii_lowercase();
        if let Some(Definition { effect: Effect::Fixed, name, .. }) = definition(&lower) {
            return Err(cannot_change(name));
        }
        if matches!(lower.as_str(), "role" | "is_superuser" | "session_authorization") {
            self.allow_role_change()?;
        }
        let mut state = self.state.write();
        let known = definition(&lower).is_some() || state.current.contains_key(&lower) || lower.contains('.');
        match (state.initial.get(&lower).cloned(), known) {
            (Some(value), _) => state.put(&lower, value, scope),
            // A custom parameter stays defined after RESET.
            (None, true) if definition(&lower).is_none() => state.put(&lower, String::new(), scope),
            (None, true) => state.remove(&lower, scope),
            (None, false) => return Err(unrecognized(name)),
        }
        Ok(())
    }

    /// RESET ALL.
    pub fn reset_all(&self) {
        let mut state = self.state.write();
        let State { initial, current, lasting, .. } = &mut *state;
        for values in [current, lasting] {
            let mut reset = HashMap::clone(initial);
            for name in NOT_RESET {
                match values.get(*name) {
                    Some(value) => reset.insert((*name).to_owned(), value.clone()),
                    None => reset.remove(*name),
                };
            }
            for name in values.keys().filter(|name| is_custom(name)) {
                reset.entry_ref(name.as_str()).or_default();
            }
            *values = Arc::new(reset);
        }
        state.changed();
    }

    /// Checks a value without setting it, and returns the form in which it would be stored.
    pub fn checked(&self, name: &str, value: &str) -> Result<String> {
        if let Some(holder) = Holder::of_setting(name) {
            return Err(holder.misplaced(name));
        }
        match definition(name) {
            Some(Definition { effect: Effect::Fixed, name, .. }) => Err(cannot_change(name)),
            // SET ROLE and set_config change the role themselves, after checking permissions.
            Some(Definition { name: name @ "role", .. }) => Err(cannot_change(name)),
            Some(Definition { name: "DateStyle", default, .. }) => {
                let state = self.state.read();
                let initial = state.initial.get("datestyle").map_or(*default, String::as_str);
                value::date_style(value, state.kept("datestyle"), initial)
            }
            Some(definition) => value::canonical(definition, value),
            None if matches!(name, "is_superuser" | "session_authorization") => Err(cannot_change(name)),
            None => {
                let prefix = name.split_once('.').map(|(prefix, _)| prefix);
                match prefix {
                    Some(prefix) if RESERVED_PREFIXES.contains(&prefix.to_ascii_lowercase().as_str()) => {
                        Err(Error::new(
                            SqlState::INVALID_NAME,
                            format!("invalid configuration parameter name \"{name}\""),
                        )
                        .with_detail(format!("\"{prefix}\" is a reserved prefix.")))
                    }
                    Some(_) if name.split('.').all(is_identifier) => Ok(value.to_owned()),
                    Some(_) => Err(Error::new(
                        SqlState::INVALID_NAME,
                        format!("invalid configuration parameter name \"{name}\""),
                    )
                    .with_detail(
                        "Custom parameter names must be two or more simple identifiers separated by dots.",
                    )),
                    None => Err(unrecognized(name)),
                }
            }
        }
    }

    /// Name, value as SHOW prints it, and description of every setting, for SHOW ALL and pg_settings.
    pub fn all(&self) -> Vec<(String, String, String)> {
        let mut all: Vec<_> = DEFINITIONS
            .iter()
            .map(|definition| {
                let shown = self.show(definition.name).unwrap_or_default();
                (definition.name.to_owned(), shown, definition.description.to_owned())
            })
            .collect();
        for (name, kept) in self.state.read().current.iter() {
            if definition(name).is_none() {
                all.push((name.clone(), kept.clone(), String::new()));
            }
        }
        all.sort_by_key(|(name, _, _)| name.to_ascii_lowercase());
        all
    }

    /// A counter that increases with every change. While it stays the same, there is nothing to report to the client.
    pub fn version(&self) -> u64 {
        self.state.read().version
    }

    /// The client's character encoding.
    pub fn client_encoding(&self) -> Option<&'static Encoding> {
        self.with("client_encoding", Encoding::named)
    }

    /// hnsw.ef_search.
    pub fn ef_search(&self) -> usize {
        self.number("hnsw.ef_search").unsigned_abs() as usize
    }

    /// ivfflat.probes.
    pub fn probes(&self) -> usize {
        self.number("ivfflat.probes").unsigned_abs() as usize
    }

    /// quiver.busy_poll_us.
    pub fn busy_poll(&self) -> Duration {
        Duration::from_micros(self.number("quiver.busy_poll_us").unsigned_abs())
    }

    /// Whether a setting that is a boolean is on.
    #[inline(always)] // so that the name is looked up at compile time
    pub fn is_on(&self, name: &str) -> bool {
        match SWITCHES.iter().position(|switch| *switch == name) {
            Some(place) => self.read(|read| read.switches[place]),
            None => self.with(name, is_on),
        }
    }

    /// Whether a statement may use a plan that was made for an earlier execution.
    pub fn caches_plans(&self) -> bool {
        self.is_on("quiver.enable_plan_cache") && !self.read(|read| read.forces_custom_plans)
    }

    /// Whether statements are forbidden to read or write user-defined views.
    pub fn restricts_views(&self) -> bool {
        let kinds = self.with("restrict_nonsystem_relation_kind", value::split_identifiers);
        kinds.unwrap_or_default().iter().any(|kind| kind.eq_ignore_ascii_case("view"))
    }

    /// A setting that is a whole number, in its base unit.
    #[inline(always)] // so that the name is looked up at compile time
    pub fn number(&self, name: &str) -> i64 {
        match NUMBERS.iter().position(|number| *number == name) {
            Some(place) => self.read(|read| read.numbers[place]),
            None => self.with(name, whole_number),
        }
    }

    /// A setting in milliseconds; 0 means none.
    #[inline(always)] // so that the name is looked up at compile time
    pub fn timeout(&self, name: &str) -> Option<Duration> {
        match TIMEOUTS.iter().position(|timeout| *timeout == name) {
            Some(place) => self.read(|read| read.timeouts[place]),
            None => self.with(name, milliseconds),
        }
    }

    /// The search path, in order, with `"$user"` replaced and without the implicit pg_catalog. It may name schemas that do not
    /// exist.
    pub fn search_path(&self) -> Vec<String> {
        self.read(|read| read.search_path.clone())
    }

    /// Whether the search path equals `path`.
    pub fn has_search_path(&self, path: &[String]) -> bool {
        self.read(|read| read.search_path == path)
    }

    /// How text from this session is read; `now_us` is the transaction's start.
    pub fn input_style(&self, now_us: i64) -> InputStyle {
        self.read(|read| read.style.input(now_us))
    }

    /// How values are printed for this session, except for names behind oids.
    pub fn output_style(&self) -> OutputStyle {
        self.read(|read| read.style.output())
    }

    /// Takes a snapshot of the settings for text input and output.
    pub fn style_mark(&self) -> StyleMark {
        StyleMark(self.read(|read| read.style))
    }

    /// Whether the settings for text input and output are unchanged since `mark` was taken.
    pub fn has_style(&self, mark: &StyleMark) -> bool {
        self.read(|read| read.style == mark.0)
    }

    fn read<R>(&self, look: impl FnOnce(&Read) -> R) -> R {
        let state = self.state.read();
        look(state.read.get_or_init(|| Read::of(&state)))
    }

    /// Calls `look` with the stored value of a built-in setting. The name must be in lower case.
    #[inline(always)] // so that the name is looked up at compile time
    pub fn with<R>(&self, name: &str, look: impl FnOnce(&str) -> R) -> R {
        match WORDS.iter().position(|word| *word == name) {
            Some(place) => self.read(|read| look(&read.words[place])),
            None => look(self.state.read().kept(name)),
        }
    }
}

fn is_on(kept: &str) -> bool {
    bool_word(kept).unwrap_or(false)
}

fn whole_number(kept: &str) -> i64 {
    kept.parse().unwrap_or(0)
}

fn milliseconds(kept: &str) -> Option<Duration> {
    kept.parse().ok().filter(|ms| *ms > 0).map(Duration::from_millis)
}

impl Read {
    fn of(state: &State) -> Read {
        let names = value::split_identifiers(state.kept("search_path")).unwrap_or_default();
        let schema = |name: String| if name == "$user" { state.current_user().to_owned() } else { name };
        Read {
            style: Style::of(|name| state.kept(name)),
            search_path: state.usable_schemas(names.into_iter().map(schema).collect()),
            timeouts: TIMEOUTS.map(|name| milliseconds(state.kept(name))),
            switches: SWITCHES.map(|name| is_on(state.kept(name))),
            numbers: NUMBERS.map(|name| whole_number(state.kept(name))),
            forces_custom_plans: state.kept("plan_cache_mode") == "force_custom_plan",
            words: WORDS.map(|name| state.kept(name).to_owned()),
        }
    }
}

impl State {
    fn has_any(&self, prefix: &str) -> bool {
        self.current.keys().any(|name| name.starts_with(prefix))
    }

    /// A setting that SHOW reads from the client's socket.
    fn limit(&self, name: &str) -> Option<String> {
        let place = keepalive::NAMES.iter().position(|limit| *limit == name)?;
        Some(self.limits.0[place].to_string())
    }

    /// The stored value of a built-in setting. The name must be in lower case.
    fn kept(&self, name: &str) -> &str {
        match self.current.get(name) {
            Some(kept) => kept,
            None => definition(name).map_or("", |definition| definition.default),
        }
    }

    fn changed(&mut self) {
        self.version += 1;
        self.read = OnceLock::new();
    }

    fn session_user(&self) -> &str {
        self.current.get("session_authorization").unwrap_or(&self.user)
    }

    fn current_user(&self) -> &str {
        let role = self.current.get("role").filter(|role| *role != "none");
        role.map_or_else(|| self.session_user(), String::as_str)
    }

    fn put(&mut self, name: &str, kept: String, scope: SetScope) {
        let lower = name.to_ascii_lowercase();
        if !self.current.contains_key(&lower) && is_custom(&lower) {
            // A custom parameter stays known when its first value is undone.
            let saved = self.levels.iter_mut().flat_map(|(current, lasting)| [current, lasting]);
            for values in saved.chain([&mut self.lasting]) {
                Arc::make_mut(values).entry_ref(lower.as_str()).or_default();
            }
        }
        if scope == SetScope::Session {
            Arc::make_mut(&mut self.lasting).insert(lower.clone(), kept.clone());
        }
        Arc::make_mut(&mut self.current).insert(lower, kept);
        self.changed();
    }

    fn remove(&mut self, lower: &str, scope: SetScope) {
        if scope == SetScope::Session {
            Arc::make_mut(&mut self.lasting).remove(lower);
        }
        Arc::make_mut(&mut self.current).remove(lower);
        self.changed();
    }
}

/// Whether a part of a setting's name could be written without quotes.
fn is_identifier(part: &str) -> bool {
    let is_first = |c: char| c.is_ascii_alphabetic() || c == '_' || !c.is_ascii();
    part.starts_with(is_first) && part.chars().all(|c| is_first(c) || c.is_ascii_digit() || c == '$')
}

fn is_custom(name: &str) -> bool {
    name.contains('.') && definition(name).is_none()
}

fn unrecognized(name: &str) -> Error {
    Error::new(SqlState::UNDEFINED_OBJECT, format!("unrecognized configuration parameter \"{name}\""))
}

fn cannot_change(name: &str) -> Error {
    Error::new(SqlState::CANT_CHANGE_RUNTIME_PARAM, format!("parameter \"{name}\" cannot be changed"))
}
