//! Controls all file access by statements. The role needs a privilege, and the operator must have allowed the location.

use crate::{Input, Location, Output, Scratch};
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{Access, PredefinedRole};
use quiver_cluster::Cluster;
use quiver_storage::objects::stored_key;
use std::path::{Component, PathBuf};
use std::sync::Arc;

/// The files that a role may read, or those that it may write.
pub struct ServerFiles {
    cluster: Arc<Cluster>,
    allowed: Vec<Location>,
    /// The server's own data, which would show every row to a reader and could be destroyed by a writer.
    protected: Vec<Location>,
    flag: &'static str,
}

quiver_base::opaque_debug!(ServerFiles);

/// Checks a directory or a bucket prefix that an operator has given, and makes a path absolute.
pub fn allowed_prefix(text: &str) -> Result<String> {
    if text.contains('*') {
        return Err(Error::new(
            SqlState::CONFIG_FILE_ERROR,
            "expected a directory or a bucket prefix without wildcards",
        ));
    }
    Ok(resolved(Location::parse(text)?).to_string())
}

impl ServerFiles {
    /// 42501 unless the role has the privileges of `pg_read_server_files`.
    pub fn for_reading(cluster: &Arc<Cluster>, access: &Access) -> Result<ServerFiles> {
        require(access, PredefinedRole::READ_SERVER_FILES, "read")?;
        Ok(ServerFiles::new(cluster, &cluster.config().import_from, "--import-from"))
    }

    /// 42501 unless the role has the privileges of `pg_write_server_files`.
    pub fn for_writing(cluster: &Arc<Cluster>, access: &Access) -> Result<ServerFiles> {
        require(access, PredefinedRole::WRITE_SERVER_FILES, "write")?;
        Ok(ServerFiles::new(cluster, &cluster.config().export_to, "--export-to"))
    }

    fn new(cluster: &Arc<Cluster>, allowed: &[String], flag: &'static str) -> ServerFiles {
        let config = cluster.config();
        let location = |text: &String| Location::parse(text).ok().map(resolved);
        let backups = cluster.backups().destinations();
        let stores = config.object_store.iter().chain(&config.archive).chain(&backups).map(|url| {
            match url.split_once("://") {
                // A store ignores the empty parts of its prefix.
                Some((scheme, rest)) if scheme != "file" => {
                    format!(
                        "{scheme}://{}",
                        rest.split('/').filter(|part| !part.is_empty()).collect::<Vec<_>>().join("/")
                    )
                }
                _ => url.clone(),
            }
        });
        let mut protected: Vec<Location> = stores.filter_map(|url| location(&url)).collect();
        let encoded = |place: &Location| match place {
            Location::Remote { bucket, key } => {
                Some(Location::Remote { bucket: bucket.clone(), key: stored_key(key) })
            }
            Location::Local(_) => None,
        };
        protected.extend(protected.iter().filter_map(encoded).collect::<Vec<_>>());
        protected.push(resolved(Location::Local(config.data_dir.clone())));
        ServerFiles {
            cluster: cluster.clone(),
            allowed: allowed.iter().filter_map(location).collect(),
            protected,
            flag,
        }
    }

    /// The files that match a pattern. Blocks.
    pub fn find(&self, pattern: &str) -> Result<Vec<Input>> {
        let files = self.check(pattern)?.find()?;
        // A wildcard may have matched a symbolic link, or a protected directory.
        for file in &files {
            self.check(file.name())?;
        }
        Ok(files)
    }

    /// Begins a file. Blocks.
    pub fn create(&self, name: &str, compression: Option<crate::Compression>) -> Result<Output> {
        Output::create(self.check(name)?, compression, Scratch::of_server(&self.cluster))
    }

    fn check(&self, text: &str) -> Result<Location> {
        let location = Location::parse(text)?;
        if let Location::Local(path) = &location
            && (path.is_relative() || path.components().any(|part| part == Component::ParentDir))
        {
            return Err(Error::new(
                SqlState::INVALID_NAME,
                "a file path on the server must be absolute and must not contain \"..\"",
            )
            .with_hint("For a file on the client, use quiver load, quiver export or psql's \\copy with a FORMAT option."));
        }
        let real = resolved(location.clone());
        let denied = Error::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            format!("permission denied for location \"{text}\""),
        );
        if !self.allowed.iter().any(|prefix| real.is_within(prefix)) {
            return Err(denied
                .with_detail(format!("The server's {} does not include it.", self.flag))
                .with_hint("quiver load, quiver export and psql's \\copy use the client's files instead."));
        }
        if self.protected.iter().any(|prefix| real.is_within(prefix)) {
            return Err(
                denied.with_detail("It belongs to the server's data directory, object store or backups.")
            );
        }
        Ok(real)
    }
}

fn require(access: &Access, role: u32, verb: &str) -> Result<()> {
    if access.is_superuser() || access.has_privileges_of(role) {
        return Ok(());
    }
    Err(Error::new(
        SqlState::INSUFFICIENT_PRIVILEGE,
        format!("permission denied to {verb} a file on the server"),
    )
    .with_detail(format!(
        "Only roles with privileges of the \"pg_{verb}_server_files\" role may {verb} files."
    ))
    .with_hint("Anyone can COPY to stdout or from stdin. psql's \\copy command also works for anyone."))
}

/// A location without symbolic links. The end of a path need not exist.
fn resolved(location: Location) -> Location {
    let Location::Local(path) = location else { return location };
    let path = std::path::absolute(&path).unwrap_or(path);
    Location::Local(path.components().fold(PathBuf::new(), |before, part| {
        let path = before.join(part);
        path.canonicalize().unwrap_or(path)
    }))
}
