//! The settings of the process. Each comes from the first source that has it: the command line, the environment (`QUIVER_…`),
//! the configuration file, or the default.

use crate::log_format::LogFormat;
use clap::{Args, ValueEnum};
use quiver_base::{Error, Result, SqlState};
use quiver_cluster::{Durability, NodesConfig, ROW_BYTES_MAX, RpcConfig, TlsConfig, WorkerRole};
use quiver_models::Allowed;
use quiver_sql::{HbaSource, TlsFiles};
use quiver_storage::objects::CACHE_BYTES_MAX;
use serde::{Deserialize, Deserializer};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Settings as given, on the command line or in the file. Absent ones are filled from the next source.
#[derive(Clone, Debug, Default, Args, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct Options {
    /// What this node does; streaming, query and data nodes need --rpc, --join and --object-store [default: replica]
    #[arg(long, env = "QUIVER_ROLE", value_name = "ROLE")]
    role: Option<Role>,
    /// Where the log, the catalog and (by default) segments are kept [default: ./quiver-data]
    #[arg(long, env = "QUIVER_DATA_DIR", value_name = "PATH")]
    data_dir: Option<PathBuf>,
    /// Where PostgreSQL clients connect [default: 127.0.0.1:5433]
    #[arg(long, env = "QUIVER_LISTEN", value_name = "ADDR")]
    listen: Option<SocketAddr>,
    /// Where other nodes of a cluster reach this one, as host:port [default: none can]
    #[arg(long, env = "QUIVER_RPC", value_name = "ADDR")]
    rpc: Option<String>,
    /// Nodes of the cluster that an empty data directory joins, as host:port,…; has no effect on a node that is already a member
    #[arg(long, env = "QUIVER_JOIN", value_name = "ADDR,…", value_delimiter = ',')]
    #[serde(default, deserialize_with = "addresses")]
    join: Option<Vec<String>>,
    /// This node's certificate for other nodes, as PEM; needed beyond loopback
    #[arg(long, env = "QUIVER_RPC_CERT", value_name = "FILE")]
    rpc_cert: Option<PathBuf>,
    /// The private key of --rpc-cert, as PEM
    #[arg(long, env = "QUIVER_RPC_KEY", value_name = "FILE")]
    rpc_key: Option<PathBuf>,
    /// The authority that has signed the certificates of all nodes, as PEM
    #[arg(long, env = "QUIVER_RPC_CA", value_name = "FILE")]
    rpc_ca: Option<PathBuf>,
    /// Where the console, /healthz, /readyz and /metrics are served [default: 127.0.0.1:8433]
    #[arg(long, env = "QUIVER_HTTP", value_name = "ADDR")]
    http: Option<SocketAddr>,
    /// Serves the web console at / of the --http address [default: true]
    #[arg(long, env = "QUIVER_CONSOLE", value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    #[arg(value_parser = clap::builder::BoolishValueParser::new())]
    console: Option<bool>,
    /// Host names under which browsers may open the console, besides IP addresses, localhost and the names in --tls-cert
    #[arg(long, env = "QUIVER_CONSOLE_HOSTS", value_name = "NAME,…", value_delimiter = ',')]
    #[serde(default, deserialize_with = "addresses")]
    console_hosts: Option<Vec<String>>,
    /// Where segments go: file:///path, s3://bucket/prefix, gs://…, az://… [default: inside the data directory]
    #[arg(long, env = "QUIVER_OBJECT_STORE", value_name = "URL", hide_env_values = true)]
    object_store: Option<String>,
    /// Where a commit is stored before it is acknowledged. With bucket, a server can start from its --object-store alone [default: disk]
    #[arg(long, env = "QUIVER_DURABILITY", value_name = "MODE")]
    durability: Option<DurabilityOption>,
    /// Disk space in the data directory for cached copies of a remote store's objects [default: 64GB]
    #[arg(long, env = "QUIVER_CACHE_SIZE", value_name = "SIZE")]
    cache_size: Option<String>,
    /// The destination of backups and the archived log, for point-in-time recovery: a directory, s3://bucket/prefix, gs://…, az://…
    /// [default: the log is not archived]
    #[arg(long, env = "QUIVER_ARCHIVE", value_name = "URL", hide_env_values = true)]
    archive: Option<String>,
    /// For how long every moment stays restorable from the archive, as 7d or 36h. The leader then makes a backup each day, and deletes older
    /// backups and what only they need [default: nothing is deleted]
    #[arg(long, env = "QUIVER_ARCHIVE_RETENTION", value_name = "DURATION")]
    archive_retention: Option<String>,
    /// Directories and bucket prefixes that COPY FROM and read_parquet may read [default: none]
    #[arg(
        long,
        env = "QUIVER_IMPORT_FROM",
        value_name = "URL,…",
        value_delimiter = ',',
        hide_env_values = true
    )]
    #[serde(default, deserialize_with = "addresses")]
    import_from: Option<Vec<String>>,
    /// Directories and bucket prefixes that COPY TO may write [default: none]
    #[arg(
        long,
        env = "QUIVER_EXPORT_TO",
        value_name = "URL,…",
        value_delimiter = ',',
        hide_env_values = true
    )]
    #[serde(default, deserialize_with = "addresses")]
    export_to: Option<Vec<String>>,
    /// Endpoints and directories that models may use, as URL prefixes, absolute paths and the word huggingface [default: none]
    #[arg(long, env = "QUIVER_MODELS_FROM", value_name = "URL,…", value_delimiter = ',')]
    #[serde(default, deserialize_with = "addresses")]
    models_from: Option<Vec<String>>,
    /// Gives a new cluster's databases open access: every role may use, alter and drop every object, as in the releases without
    /// privileges. Has no effect on a cluster that exists [default: false]
    #[arg(long, env = "QUIVER_OPEN_ACCESS", value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    #[arg(value_parser = clap::builder::BoolishValueParser::new())]
    open_access: Option<bool>,
    /// Password of the role `quiver`; needed to listen on an address that is not loopback. Clients on loopback give none, unless --hba asks for it
    #[arg(long, env = "QUIVER_PASSWORD", value_name = "TEXT", hide_env_values = true)]
    password: Option<quiver_base::Secret<String>>,
    /// The server's certificate and those that lead to its authority, as PEM; clients may then ask for TLS
    #[arg(long, env = "QUIVER_TLS_CERT", value_name = "FILE")]
    tls_cert: Option<PathBuf>,
    /// The private key of --tls-cert, as PEM
    #[arg(long, env = "QUIVER_TLS_KEY", value_name = "FILE")]
    tls_key: Option<PathBuf>,
    /// Who may connect from where and how, in the format of pg_hba.conf [default: loopback without a password, others with]
    #[arg(long, env = "QUIVER_HBA", value_name = "FILE")]
    hba: Option<PathBuf>,
    /// The lines of such a file, in the configuration file itself
    #[arg(skip)]
    hba_rules: Option<Vec<String>>,
    /// Settings that every session begins with, as PGOPTIONS has them: "-c tcp_keepalives_idle=60 -c log_min_duration_statement=1s"
    #[arg(long, env = "QUIVER_SESSION_OPTIONS", value_name = "OPTIONS", allow_hyphen_values = true)]
    session_options: Option<String>,
    /// Memory for queries, memtables, index builds and caches, as 8GB, 512MB … [default: 60 % of the machine's]
    #[arg(long, env = "QUIVER_MEMORY_LIMIT", value_name = "SIZE")]
    memory_limit: Option<String>,
    /// Statements use temporary files as they would under this memory limit [default: the memory limit]
    #[arg(long, env = "QUIVER_SPILL_LIMIT", value_name = "SIZE")]
    spill_limit: Option<String>,
    /// Connections served at once [default: 1000]
    #[arg(long, env = "QUIVER_MAX_CONNECTIONS", value_name = "N")]
    max_connections: Option<usize>,
    /// Threads for merges; index builds have half as many of their own [default: the number of cores]
    #[arg(long, env = "QUIVER_BACKGROUND_THREADS", value_name = "N")]
    background_threads: Option<usize>,
    /// Unflushed bytes of one shard past which it is written as a segment; less where rows come slowly and have a vector index [default: 64MB]
    #[arg(long, env = "QUIVER_MEMTABLE_SIZE", value_name = "SIZE")]
    memtable_size: Option<String>,
    /// The size of COPY data or of an INSERT's parameters from which a node that is not the leader uploads the vectors to the object
    /// store itself; "off" sends all rows through the leader [default: 1MB]
    #[arg(long, env = "QUIVER_BYPASS_SIZE", value_name = "SIZE")]
    bypass_size: Option<String>,
    /// The size of a segment's vectors in a remote object store from which an ivfflat search reads parts of them instead of fetching
    /// them into the cache [default: 2GB]
    #[arg(long, env = "QUIVER_COLD_SIZE", value_name = "SIZE")]
    cold_size: Option<String>,
    /// The longest message of a client, a statement with its parameters; a longer one ends the connection with 08P01 [default: 256MB, at most 1GB]
    #[arg(long, env = "QUIVER_MESSAGE_SIZE", value_name = "SIZE")]
    message_size: Option<String>,
    /// The longest row, in the log's encoding; a longer one is refused with 54000 [default: 64MB, at most 1GB]
    #[arg(long, env = "QUIVER_ROW_SIZE", value_name = "SIZE")]
    row_size: Option<String>,
    /// Free disk space reserved for DELETE, DROP, VACUUM, checkpoints and start-up; 0 reserves none [default: 256MB, on a small disk a twentieth]
    #[arg(long, env = "QUIVER_DISK_RESERVE", value_name = "SIZE")]
    disk_reserve: Option<String>,
    /// What to log, as error, warn, info, debug or a tracing filter [default: warn,quiver::cluster=info]
    #[arg(long, env = "QUIVER_LOG", value_name = "FILTER")]
    log: Option<String>,
    /// The format of the log [default: text]
    #[arg(long, env = "QUIVER_LOG_FORMAT", value_name = "FORMAT")]
    log_format: Option<LogFormat>,
    /// A TOML file with these settings, named as here without the dashes in front
    #[arg(long, env = "QUIVER_CONFIG", value_name = "FILE")]
    #[serde(skip)]
    config: Option<PathBuf>,
}

/// What a node does.
#[derive(Clone, Copy, Debug, ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Role {
    /// Has the log and serves clients
    Replica,
    /// Serves clients and uploads their large writes, but never votes
    Streaming,
    /// Searches segments for the replicas
    Query,
    /// Merges segments and builds their indexes for the leader
    Data,
}

/// Where a commit is stored before it is acknowledged.
#[derive(Clone, Copy, Debug, ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
enum DurabilityOption {
    /// On the disks of a majority of the replicas
    Disk,
    /// Also in the object store
    Bucket,
}

/// The effective settings, after all sources and defaults have been applied.
#[derive(Clone, Debug)]
pub(crate) struct Config {
    /// The role of a query node or a data node. It is `None` for a replica or a streaming node.
    pub(crate) worker_role: Option<WorkerRole>,
    pub(crate) cache_bytes: u64,
    pub(crate) data_dir: PathBuf,
    pub(crate) listen: SocketAddr,
    pub(crate) http: SocketAddr,
    pub(crate) console: bool,
    pub(crate) console_hosts: Vec<String>,
    pub(crate) nodes: Option<NodesConfig>,
    pub(crate) object_store: Option<String>,
    pub(crate) durability: Durability,
    pub(crate) archive: Option<String>,
    pub(crate) archive_retention: Option<Duration>,
    pub(crate) import_from: Vec<String>,
    pub(crate) export_to: Vec<String>,
    pub(crate) models_from: Allowed,
    pub(crate) open_access: bool,
    pub(crate) password: Option<quiver_base::Secret<String>>,
    pub(crate) tls: Option<TlsFiles>,
    pub(crate) hba: Option<HbaSource>,
    pub(crate) session_options: String,
    pub(crate) memory_limit_bytes: usize,
    pub(crate) spill_limit_bytes: usize,
    pub(crate) max_connections: usize,
    pub(crate) background_threads: usize,
    pub(crate) memtable_bytes: usize,
    pub(crate) cold_bytes: usize,
    pub(crate) message_bytes: usize,
    pub(crate) row_bytes: usize,
    pub(crate) disk_reserve: Option<u64>,
    pub(crate) log: String,
    pub(crate) log_format: LogFormat,
}

impl Config {
    /// Merges the sources of settings and validates the result.
    pub(crate) fn load(given: Options) -> Result<Config> {
        let file = match &given.config {
            Some(path) => read_file(path)?,
            None => Options::default(),
        };
        let size = |name: &str, given: Option<String>, file: Option<String>| -> Result<Option<usize>> {
            given.or(file).map(|text| parse_size(name, &text)).transpose()
        };
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let rpc_tls =
            [given.rpc_cert.or(file.rpc_cert), given.rpc_key.or(file.rpc_key), given.rpc_ca.or(file.rpc_ca)];
        let role = given.role.or(file.role);
        let is_streaming = matches!(role, Some(Role::Streaming));
        let bypass_bytes_min = match given.bypass_size.or(file.bypass_size).as_deref() {
            Some("off") => None,
            text => Some(parse_size("bypass-size", text.unwrap_or("1MB"))?),
        };
        let config = Config {
            worker_role: match role {
                None | Some(Role::Replica | Role::Streaming) => None,
                Some(Role::Query) => Some(WorkerRole::Query),
                Some(Role::Data) => Some(WorkerRole::Data),
            },
            cache_bytes: size("cache-size", given.cache_size, file.cache_size)?
                .map_or(CACHE_BYTES_MAX, |bytes| bytes as u64),
            data_dir: given.data_dir.or(file.data_dir).unwrap_or_else(|| "quiver-data".into()),
            listen: given.listen.or(file.listen).unwrap_or(SocketAddr::from(([127, 0, 0, 1], 5433))),
            http: given.http.or(file.http).unwrap_or(SocketAddr::from(([127, 0, 0, 1], 8433))),
            console: given.console.or(file.console).unwrap_or(true),
            console_hosts: given.console_hosts.or(file.console_hosts).unwrap_or_default(),
            nodes: nodes(given.rpc.or(file.rpc), given.join.or(file.join), rpc_tls)?
                .map(|(rpc, join)| NodesConfig { rpc, join, is_streaming, bypass_bytes_min }),
            object_store: given.object_store.or(file.object_store),
            durability: match given.durability.or(file.durability) {
                None | Some(DurabilityOption::Disk) => Durability::Disk,
                Some(DurabilityOption::Bucket) => Durability::Bucket,
            },
            archive: given.archive.or(file.archive),
            archive_retention: given
                .archive_retention
                .or(file.archive_retention)
                .map(|text| parse_duration("archive-retention", &text))
                .transpose()?,
            import_from: locations("import-from", given.import_from.or(file.import_from))?,
            export_to: locations("export-to", given.export_to.or(file.export_to))?,
            models_from: Allowed::parse(&given.models_from.or(file.models_from).unwrap_or_default())?,
            open_access: given.open_access.or(file.open_access).unwrap_or(false),
            password: given.password.or(file.password),
            tls: tls_files(given.tls_cert.or(file.tls_cert), given.tls_key.or(file.tls_key))?,
            hba: match given.hba {
                Some(path) => Some(HbaSource::File(path)),
                None => hba_of_file(file.hba, file.hba_rules)?,
            },
            session_options: given.session_options.or(file.session_options).unwrap_or_default(),
            memory_limit_bytes: match size("memory-limit", given.memory_limit, file.memory_limit)? {
                Some(bytes) => bytes,
                None => machine_memory_bytes() / 10 * 6,
            },
            spill_limit_bytes: size("spill-limit", given.spill_limit, file.spill_limit)?
                .unwrap_or(usize::MAX),
            max_connections: given.max_connections.or(file.max_connections).unwrap_or(1000),
            background_threads: given.background_threads.or(file.background_threads).unwrap_or(cores),
            memtable_bytes: size("memtable-size", given.memtable_size, file.memtable_size)?
                .unwrap_or(64 << 20),
            cold_bytes: size("cold-size", given.cold_size, file.cold_size)?.unwrap_or(2 << 30),
            message_bytes: size("message-size", given.message_size, file.message_size)?.unwrap_or(256 << 20),
            row_bytes: size("row-size", given.row_size, file.row_size)?.unwrap_or(ROW_BYTES_MAX),
            disk_reserve: size("disk-reserve", given.disk_reserve, file.disk_reserve)?
                .map(|bytes| bytes as u64),
            log: given.log.or(file.log).unwrap_or_else(|| "warn,quiver::cluster=info".into()),
            log_format: given.log_format.or(file.log_format).unwrap_or_default(),
        };
        config.validate()?;
        if is_streaming {
            config.check_streaming()?;
        }
        Ok(config)
    }

    fn validate(&self) -> Result<()> {
        let at_least = |name: &str, value: usize, least: usize| match value < least {
            true => Err(config_error(format!("{name} must be at least {least}"))),
            false => Ok(()),
        };
        if self.archive_retention.is_some() && self.archive.is_none() {
            return Err(config_error("archive-retention requires archive to be set"));
        }
        if self.durability == Durability::Bucket && self.object_store.is_none() {
            return Err(config_error("durability \"bucket\" requires object-store to be set"));
        }
        if let Some(host) = self.console_hosts.iter().find(|host| host.contains([':', '/', '*', ' '])) {
            let message = format!("console-hosts takes names without a scheme, port or wildcard: \"{host}\"");
            return Err(config_error(message));
        }
        at_least("memory-limit", self.memory_limit_bytes, 64 << 20)?;
        at_least("spill-limit", self.spill_limit_bytes, 1 << 10)?;
        at_least("memtable-size", self.memtable_bytes, 64 << 10)?;
        let bypass_bytes = self.nodes.as_ref().and_then(|nodes| nodes.bypass_bytes_min);
        bypass_bytes.map_or(Ok(()), |bytes| {
            at_least("bypass-size", bytes, 64 << 10)?;
            if bytes > 64 << 20 { Err(config_error("bypass-size must be at most 64MB")) } else { Ok(()) }
        })?;
        at_least("cache-size", self.cache_bytes as usize, 1 << 20)?;
        at_least("max-connections", self.max_connections, 1)?;
        // One gigabyte is also the maximum size of a value in PostgreSQL.
        let up_to_gigabyte = |name: &str, value: usize| match value > 1 << 30 {
            true => Err(config_error(format!("{name} must be at most {}", 1 << 30))),
            false => at_least(name, value, 1 << 20),
        };
        up_to_gigabyte("message-size", self.message_bytes)?;
        up_to_gigabyte("row-size", self.row_bytes)?;
        at_least("background-threads", self.background_threads, 1)
    }

    fn check_streaming(&self) -> Result<()> {
        let nodes = self.nodes.as_ref().filter(|nodes| !nodes.join.is_empty() && self.object_store.is_some());
        let nodes = nodes.ok_or_else(|| {
            config_error("role \"streaming\" requires rpc, join and object-store to be set")
        })?;
        // A new cluster is bootstrapped by the node at the first address.
        if nodes.join[0] == nodes.rpc.address {
            return Err(config_error("the first address of join must be a replica, not this streaming node"));
        }
        Ok(())
    }
}

fn locations(name: &str, given: Option<Vec<String>>) -> Result<Vec<String>> {
    let given = given.into_iter().flatten().filter(|text| !text.is_empty());
    given.map(|text| quiver_files::allowed_prefix(&text).map_err(|error| error.context(name))).collect()
}

fn tls_files(cert: Option<PathBuf>, key: Option<PathBuf>) -> Result<Option<TlsFiles>> {
    match (cert, key) {
        (Some(cert), Some(key)) => Ok(Some(TlsFiles { cert, key })),
        (None, None) => Ok(None),
        (Some(_), None) => Err(config_error("tls-cert requires tls-key to be set")),
        (None, Some(_)) => Err(config_error("tls-key requires tls-cert to be set")),
    }
}

/// Deserializes a list, or a comma-separated string as on the command line.
fn addresses<'a, D: Deserializer<'a>>(from: D) -> std::result::Result<Option<Vec<String>>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Addresses {
        Text(String),
        List(Vec<String>),
    }
    Ok(Some(match Addresses::deserialize(from)? {
        Addresses::Text(text) => text.split(',').map(|address| address.trim().to_owned()).collect(),
        Addresses::List(list) => list,
    }))
}

fn nodes(
    rpc: Option<String>,
    join: Option<Vec<String>>,
    tls: [Option<PathBuf>; 3],
) -> Result<Option<(RpcConfig, Vec<String>)>> {
    let tls = match tls {
        [Some(cert), Some(key), Some(ca)] => Some(TlsConfig { cert, key, ca }),
        [None, None, None] => None,
        _ => return Err(config_error("rpc-cert, rpc-key and rpc-ca must be set together")),
    };
    let is_given = join.is_some();
    let join: Vec<String> = join.unwrap_or_default().into_iter().filter(|it| !it.is_empty()).collect();
    if is_given && join.is_empty() {
        // With no node to join, this node would start a separate cluster.
        return Err(config_error("join must list at least one node address"));
    }
    match rpc {
        Some(address) => Ok(Some((RpcConfig { address, tls }, join))),
        None if join.is_empty() && tls.is_none() => Ok(None),
        None => Err(config_error(
            "rpc must be set with join or the rpc certificates, so that other nodes can reach this node",
        )),
    }
}

fn hba_of_file(path: Option<PathBuf>, lines: Option<Vec<String>>) -> Result<Option<HbaSource>> {
    match (path, lines) {
        (Some(_), Some(_)) => Err(config_error("set either hba or hba-rules, not both")),
        (path, lines) => Ok(path.map(HbaSource::File).or(lines.map(HbaSource::Lines))),
    }
}

fn config_error(message: impl Into<String>) -> Error {
    Error::new(SqlState::CONFIG_FILE_ERROR, message)
}

fn read_file(path: &Path) -> Result<Options> {
    let text = std::fs::read_to_string(path).map_err(|cause| Error::io(path.display(), cause))?;
    toml::from_str(&text).map_err(|cause| config_error(format!("{}: {}", path.display(), cause.message())))
}

/// Parses a size such as `8GB`, `512MB`, `64kB` or a plain number of bytes. The units are powers of 1,024, as in PostgreSQL.
fn parse_size(name: &str, text: &str) -> Result<usize> {
    let text = text.trim();
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic() || c == ' ');
    let shift = match text[digits.len()..].trim().to_ascii_lowercase().as_str() {
        "" | "b" => 0,
        "k" | "kb" | "kib" => 10,
        "m" | "mb" | "mib" => 20,
        "g" | "gb" | "gib" => 30,
        "t" | "tb" | "tib" => 40,
        unit => {
            return Err(config_error(format!("invalid unit \"{unit}\" in {name}"))
                .with_hint("Valid units are B, kB, MB, GB and TB."));
        }
    };
    let count: usize =
        digits.parse().map_err(|_| config_error(format!("invalid size \"{text}\" for {name}")))?;
    count.checked_mul(1 << shift).ok_or_else(|| config_error(format!("{name} is too large: {text}")))
}

/// `7d`, `36h`, `90min` or `30s`, with PostgreSQL's units. The unit is required, because a wrong guess would delete backups.
fn parse_duration(name: &str, text: &str) -> Result<Duration> {
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic() || c == ' ');
    let unit = [("s", 1), ("min", 60), ("h", 3_600), ("d", 86_400)]
        .into_iter()
        .find(|(unit, _)| *unit == text[digits.len()..].trim());
    let seconds = unit.and_then(|(_, seconds)| digits.trim().parse::<u64>().ok()?.checked_mul(seconds));
    seconds.filter(|seconds| *seconds > 0).map(Duration::from_secs).ok_or_else(|| {
        config_error(format!("invalid duration \"{text}\" for {name}"))
            .with_hint("Give a positive whole number with one of the units s, min, h and d.")
    })
}

/// The machine's memory, or the container's if it has a lower limit.
fn machine_memory_bytes() -> usize {
    let machine = std::fs::read_to_string("/proc/meminfo").ok().and_then(|text| {
        let line = text.lines().find(|line| line.starts_with("MemTotal:"))?;
        line.split_ascii_whitespace().nth(1)?.parse::<usize>().ok().map(|kib| kib << 10)
    });
    let container = std::fs::read_to_string("/sys/fs/cgroup/memory.max")
        .ok()
        .and_then(|text| text.trim().parse::<usize>().ok());
    machine.unwrap_or(4 << 30).min(container.unwrap_or(usize::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_units_of_1024() {
        assert_eq!(parse_size("x", "8GB").expect("valid"), 8 << 30);
        assert_eq!(parse_size("x", " 64 kB ").expect("valid"), 64 << 10);
        assert_eq!(parse_size("x", "123").expect("valid"), 123);
        for bad in ["", "GB", "1 XB", "-1", "99999999999TB", "1.5GB"] {
            assert_eq!(parse_size("x", bad).expect_err(bad).state(), SqlState::CONFIG_FILE_ERROR);
        }
    }

    #[test]
    fn durations_need_a_unit() {
        assert_eq!(parse_duration("x", "7d").expect("valid"), Duration::from_secs(7 * 86_400));
        assert_eq!(parse_duration("x", "90 min").expect("valid"), Duration::from_secs(5_400));
        for bad in ["", "7", "0d", "1m", "-1h", "1.5d", "999999999999999999d"] {
            assert_eq!(parse_duration("x", bad).expect_err(bad).state(), SqlState::CONFIG_FILE_ERROR);
        }
    }

    #[test]
    fn the_command_line_wins_over_the_file_and_unknown_keys_are_refused() {
        let dir = tempfile::tempdir().expect("temp dir");
        let path = dir.path().join("quiver.toml");
        std::fs::write(&path, "listen = \"127.0.0.1:1\"\nmemtable-size = \"1MB\"\n").expect("written");
        let given = Options {
            config: Some(path.clone()),
            listen: Some("127.0.0.1:2".parse().expect("address")),
            ..Options::default()
        };
        let config = Config::load(given).expect("valid");
        assert_eq!(config.listen.port(), 2);
        assert_eq!(config.memtable_bytes, 1 << 20);
        std::fs::write(&path, "rpc = \"a:1\"\njoin = \"b:1, c:1\"\n").expect("written");
        let given = Options { config: Some(path.clone()), ..Options::default() };
        let nodes = Config::load(given).expect("valid").nodes.expect("given");
        assert_eq!(nodes.join, ["b:1", "c:1"]);
        std::fs::write(&path, "lissen = 1\n").expect("written");
        let given = Options { config: Some(path), ..Options::default() };
        let error = Config::load(given).expect_err("unknown key");
        assert!(error.message().contains("lissen"), "{error}");
    }
}
