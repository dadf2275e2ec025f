//! The list of all settings with their names, kinds, defaults and effects. `SHOW ALL`, pg_settings and the documentation use it.

use super::kind::{Definition, INT_MAX, Kind, Special, fixed, ignored, int, kb, ms, seconds, told, works};
use super::without_effect::WITHOUT_EFFECT;
use hashbrown::HashMap;
use std::sync::LazyLock;

pub(crate) const MESSAGE_LEVELS: &[&str] =
    &["debug5", "debug4", "debug3", "debug2", "debug1", "log", "notice", "warning", "error"];
const SHARE: Kind = Kind::Real { min: 0.0, max: 1.0 };
const CPU_SHARE: Kind = Kind::Real { min: 0.001, max: 1.0 };
const ISOLATION_LEVELS: &[&str] = &["serializable", "repeatable read", "read committed", "read uncommitted"];

/// `server_version`: the version of PostgreSQL whose catalogs and protocol Quiver implements.
pub(crate) const SERVER_VERSION: &str = "16.14";

/// All settings.
pub static DEFINITIONS: LazyLock<Vec<Definition>> = LazyLock::new(|| [WITH_EFFECT, WITHOUT_EFFECT].concat());

/// The settings that change or report something, by name.
const WITH_EFFECT: &[Definition] = &[
    told(works(
        "application_name",
        Kind::Text,
        "",
        "Sets the application name to be reported in statistics and logs.",
    )),
    fixed("autovacuum", "on", "Shows that deleted rows are removed in the background."),
    works(
        "backslash_quote",
        Kind::Enum(&["safe_encoding", "on", "off"]),
        "safe_encoding",
        "Sets whether \"\\'\" is allowed in string literals.",
    ),
    fixed("block_size", "8192", "Shows the size of a disk block."),
    works("bytea_output", Kind::Enum(&["escape", "hex"]), "hex", "Sets the output format for bytea."),
    works("check_function_bodies", Kind::Bool, "on", "Check routine bodies during CREATE FUNCTION."),
    works(
        "client_connection_check_interval",
        ms(0),
        "0",
        "Sets the time interval between checks for disconnection while running queries; here it is noticed at once.",
    ),
    told(works(
        "client_encoding",
        Kind::Special(Special::ClientEncoding),
        "UTF8",
        "Sets the client's character set encoding.",
    )),
    works(
        "client_min_messages",
        Kind::Enum(MESSAGE_LEVELS),
        "notice",
        "Sets the message levels that are sent to the client.",
    ),
    told(works(
        "DateStyle",
        Kind::Special(Special::DateStyle),
        "ISO, MDY",
        "Sets the display format for date and time values.",
    )),
    works(
        "default_text_search_config",
        Kind::Text,
        "pg_catalog.english",
        "Sets default text search configuration.",
    ),
    works(
        "default_transaction_deferrable",
        Kind::Bool,
        "off",
        "Sets the default deferrable status of new transactions.",
    ),
    works(
        "default_transaction_isolation",
        Kind::Enum(ISOLATION_LEVELS),
        "read committed",
        "Sets the transaction isolation level of each new transaction.",
    ),
    told(works(
        "default_transaction_read_only",
        Kind::Bool,
        "off",
        "Sets the default read-only status of new transactions.",
    )),
    works("enable_hashjoin", Kind::Bool, "on", "Enables the planner's use of hash join plans."),
    works(
        "enable_indexscan",
        Kind::Bool,
        "on",
        "Enables the planner's use of index-scan plans; off makes vector searches exact.",
    ),
    works("enable_mergejoin", Kind::Bool, "on", "Enables the planner's use of merge join plans."),
    works(
        "extra_float_digits",
        int(-15, 3),
        "1",
        "Sets the number of digits displayed for floating-point values.",
    ),
    works("hnsw.ef_search", int(1, 1_000), "40", "Sets the size of the dynamic candidate list for search."),
    works(
        "idle_in_transaction_session_timeout",
        ms(0),
        "0",
        "Sets the maximum allowed idle time between queries, when in a transaction.",
    ),
    works(
        "idle_session_timeout",
        ms(0),
        "0",
        "Sets the maximum allowed idle time between queries, when not in a transaction.",
    ),
    told(fixed("in_hot_standby", "off", "Shows whether hot standby is currently active.")),
    told(fixed("integer_datetimes", "on", "Shows whether datetimes are integer based.")),
    told(works(
        "IntervalStyle",
        Kind::Enum(&["postgres", "postgres_verbose", "sql_standard", "iso_8601"]),
        "postgres",
        "Sets the display format for interval values.",
    )),
    works("ivfflat.probes", int(1, 32_768), "1", "Sets the number of probes."),
    fixed("lc_collate", "C", "Shows the collation order locale."),
    fixed("lc_ctype", "C.UTF-8", "Shows the character classification and case conversion locale."),
    works("lock_timeout", ms(0), "0", "Sets the maximum allowed duration of any wait for a lock."),
    works("log_duration", Kind::Bool, "off", "Logs the duration of each completed SQL statement."),
    works(
        "log_min_duration_sample",
        ms(-1),
        "-1",
        "Sets the minimum execution time above which a sample of statements will be logged.",
    ),
    works(
        "log_min_duration_statement",
        ms(-1),
        "-1",
        "Sets the minimum execution time above which all statements will be logged.",
    ),
    works(
        "log_statement",
        Kind::Enum(&["none", "ddl", "mod", "all"]),
        "none",
        "Sets the type of statements logged.",
    ),
    works(
        "log_statement_sample_rate",
        Kind::Real { min: 0.0, max: 1.0 },
        "1",
        "Fraction of statements exceeding \"log_min_duration_sample\" to be logged.",
    ),
    fixed("max_connections", "100", "Sets the maximum number of concurrent connections."),
    fixed("max_identifier_length", "63", "Shows the maximum identifier length."),
    fixed("max_index_keys", "32", "Shows the maximum number of index keys."),
    fixed(
        "max_prepared_transactions",
        "0",
        "Sets the maximum number of simultaneously prepared transactions.",
    ),
    fixed(
        "max_replication_slots",
        "0",
        "Sets the maximum number of simultaneously defined replication slots.",
    ),
    fixed("max_wal_senders", "0", "Sets the maximum number of simultaneously running WAL sender processes."),
    fixed(
        "pg_stat_statements.max",
        "5000",
        "Sets the maximum number of statements tracked by pg_stat_statements.",
    ),
    fixed("pg_stat_statements.save", "off", "Save pg_stat_statements statistics across server shutdowns."),
    works(
        "pg_stat_statements.track",
        Kind::Enum(&["none", "top", "all"]),
        "top",
        "Selects which statements are tracked by pg_stat_statements.",
    ),
    fixed(
        "pg_stat_statements.track_planning",
        "off",
        "Selects whether planning duration is tracked by pg_stat_statements.",
    ),
    works(
        "pg_stat_statements.track_utility",
        Kind::Bool,
        "on",
        "Selects whether utility commands are tracked by pg_stat_statements.",
    ),
    works("pg_trgm.similarity_threshold", SHARE, "0.3", "Sets the threshold used by the % operator."),
    works(
        "pg_trgm.strict_word_similarity_threshold",
        SHARE,
        "0.5",
        "Sets the threshold used by the <<% operator.",
    ),
    works("pg_trgm.word_similarity_threshold", SHARE, "0.6", "Sets the threshold used by the <% operator."),
    works(
        "plan_cache_mode",
        Kind::Enum(&["auto", "force_generic_plan", "force_custom_plan"]),
        "auto",
        "Controls the planner's selection of custom or generic plan.",
    ),
    works(
        "quiver.consistency",
        Kind::Enum(&["strong", "session", "bounded", "eventual"]),
        "strong",
        "Sets how new what is read on a node that follows is.",
    ),
    works(
        "quiver.enable_inline_execution",
        Kind::Bool,
        "on",
        "Enables the execution of short plans on the connection's thread, without streams.",
    ),
    works(
        "quiver.enable_optional_rules",
        Kind::Bool,
        "on",
        "Enables the planner's rules that only make a plan faster.",
    ),
    works(
        "quiver.enable_plan_cache",
        Kind::Bool,
        "on",
        "Enables the reuse of a statement's plan by later executions.",
    ),
    works(
        "quiver.force_parameterization",
        Kind::Bool,
        "off",
        "Makes parameters of the constants of a statement before they have been seen to vary.",
    ),
    works("quiver.history_retention", ms(0), "0", "Sets how far back AS OF SYSTEM TIME can read a database."),
    works(
        "quiver.max_staleness",
        ms(0),
        "5000",
        "Sets how old what is read there may be at the level bounded.",
    ),
    works(
        "quiver.spread_scans",
        Kind::Enum(&["auto", "on", "off"]),
        "auto",
        "Sets which joins, aggregates and sorts are spread over query nodes; auto: those over large tables.",
    ),
    works(
        "quiver.spread_searches",
        Kind::Enum(&["auto", "on", "off"]),
        "auto",
        "Sets which vector searches are spread over query nodes; auto: those of tables that exceed the memory limit.",
    ),
    works(
        "quiver.session_token",
        Kind::Special(Special::SessionToken),
        "",
        "Shows what the session has seen; another one that sets it sees no less.",
    ),
    works("quiver.recall_cpu_budget", CPU_SHARE, "0.02", "Share of one CPU that rechecks may use."),
    works("quiver.recall_sample_rate", SHARE, "0", "Share of vector searches whose recall is rechecked."),
    works("quiver.audit_log", Kind::Bool, "off", "Logs logins, refusals, DDL and changes of privileges."),
    works(
        "quiver.busy_poll_us",
        int(0, 1_000),
        "100",
        "Sets for how many microseconds a session that answers short statements, and alone gets messages, asks its socket for the next before it sleeps.",
    ),
    works(
        "quiver.role_memory_limit",
        kb(0),
        "0",
        "Sets the memory that the sessions of a role may use on each node.",
    ),
    works(
        "quiver.role_max_statements_per_second",
        int(0, INT_MAX),
        "0",
        "Sets how many statements the sessions of a role may run in a second on each node.",
    ),
    works(
        "quiver.database_memory_limit",
        kb(0),
        "0",
        "Sets the memory that the sessions of a database may use on each node.",
    ),
    works(
        "quiver.database_max_statements_per_second",
        int(0, INT_MAX),
        "0",
        "Sets how many statements the sessions of a database may run in a second on each node.",
    ),
    works(
        "restrict_nonsystem_relation_kind",
        Kind::Special(Special::RelationKinds),
        "",
        "Prohibits access to non-system relations of specified kinds.",
    ),
    works("role", Kind::Text, "none", "Sets the current role."),
    works("row_security", Kind::Bool, "on", "Enable row security."),
    told(fixed("scram_iterations", "4096", "Sets the iteration count for SCRAM secret generation.")),
    works(
        "search_path",
        Kind::Special(Special::SearchPath),
        "\"$user\", public",
        "Sets the schema search order for names that are not schema-qualified.",
    ),
    told(fixed("server_encoding", "UTF8", "Shows the server (database) character set encoding.")),
    told(fixed("server_version", SERVER_VERSION, "Shows the server version.")),
    fixed("server_version_num", "160014", "Shows the server version as an integer."),
    works(
        "session_replication_role",
        Kind::Enum(&["origin", "replica", "local"]),
        "origin",
        "Sets the session's behavior for triggers and rewrite rules.",
    ),
    fixed("shared_preload_libraries", "pg_stat_statements", "Lists shared libraries to preload into server."),
    fixed("ssl", "off", "Enables SSL connections."),
    told(ignored(
        "standard_conforming_strings",
        Kind::Enum(&["on"]),
        "on",
        "Causes '...' strings to treat backslashes literally.",
    )),
    works("statement_timeout", ms(0), "0", "Sets the maximum allowed duration of any statement."),
    fixed(
        "superuser_reserved_connections",
        "0",
        "Sets the number of connection slots reserved for superusers.",
    ),
    works("tcp_keepalives_count", int(0, INT_MAX), "0", "Maximum number of TCP keepalive retransmits."),
    works("tcp_keepalives_idle", seconds(), "0", "Time between issuing TCP keepalives."),
    works("tcp_keepalives_interval", seconds(), "0", "Time between TCP keepalive retransmits."),
    works("tcp_user_timeout", ms(0), "0", "TCP user timeout."),
    works(
        "temp_file_limit",
        kb(-1),
        "-1",
        "Limits the total size of all temporary files used by each process.",
    ),
    told(works(
        "TimeZone",
        Kind::Special(Special::TimeZone),
        "UTC",
        "Sets the time zone for displaying and interpreting time stamps.",
    )),
    fixed("track_activities", "on", "Collects information about executing commands."),
    fixed("track_commit_timestamp", "off", "Collects transaction commit time."),
    fixed("track_counts", "on", "Collects statistics on database activity."),
    fixed("track_functions", "none", "Collects function-level statistics on database activity."),
    works(
        "transaction_deferrable",
        Kind::Bool,
        "off",
        "Whether to defer a read-only serializable transaction until it can be executed with no possible serialization failures.",
    ),
    works(
        "transaction_isolation",
        Kind::Enum(ISOLATION_LEVELS),
        "read committed",
        "Sets the current transaction's isolation level.",
    ),
    works("transaction_read_only", Kind::Bool, "off", "Sets the current transaction's read-only status."),
    works(
        "transaction_timeout",
        ms(0),
        "0",
        "Sets the maximum allowed duration of any transaction within a session (not a prepared transaction).",
    ),
    fixed("wal_level", "replica", "Sets the level of information written to the WAL."),
];

/// Prefixes that an extension has reserved: an unknown name under one is an error.
pub(crate) const RESERVED_PREFIXES: &[&str] = &["hnsw", "ivfflat", "quiver"];

/// A setting by name, in any case.
pub fn definition(name: &str) -> Option<&'static Definition> {
    static ALL: LazyLock<HashMap<String, &'static Definition>> = LazyLock::new(|| {
        let mut all: HashMap<_, _> =
            DEFINITIONS.iter().map(|definition| (definition.name.to_ascii_lowercase(), definition)).collect();
        for (alias, name) in [("time zone", "timezone"), ("debug_parallel_query", "force_parallel_mode")] {
            if let Some(definition) = all.get(name).copied() {
                all.insert(alias.to_owned(), definition);
            }
        }
        all
    });
    // Nearly all callers pass the name in lower case.
    ALL.get(name).or_else(|| ALL.get(&name.to_ascii_lowercase())).copied()
}
