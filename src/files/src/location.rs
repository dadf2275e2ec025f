//! Paths and URLs, and the files that their wildcards match.

use crate::Input;
use crate::errors::cannot_open;
use glob::{MatchOptions, Pattern};
use quiver_base::{Error, Result, SqlState, check_interrupts};
use quiver_storage::objects::{ExternalBucket, has_credentials, redact_url};
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The most files that one pattern may match.
const FILES_MAX: usize = 100_000;
/// As in a shell, `*` matches neither a slash nor a hidden file.
const MATCHING: MatchOptions =
    MatchOptions { case_sensitive: true, require_literal_separator: true, require_literal_leading_dot: true };

/// A file, or a pattern in which `*` stands for a part of a name and `**` for any number of directories.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// A path on this machine.
    Local(PathBuf),
    /// An object in a bucket.
    Remote {
        /// The scheme and the bucket, as in `s3://bucket`.
        bucket: String,
        /// The rest of the URL.
        key: String,
    },
}

impl Location {
    /// Reads a path or a URL.
    pub fn parse(text: &str) -> Result<Location> {
        let invalid = |hint: &str| {
            Err(Error::new(SqlState::INVALID_NAME, format!("invalid location \"{}\"", redact_url(text)))
                .with_hint(hint))
        };
        match text.split_once("://") {
            None => Ok(Location::Local(text.into())),
            Some(("file", path)) if path.starts_with('/') => Ok(Location::Local(path.into())),
            Some((scheme @ ("s3" | "s3a" | "gs" | "az"), rest)) => {
                let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
                if has_credentials(text) {
                    return invalid(
                        "A URL cannot have user information or a query. Credentials come from the environment.",
                    );
                }
                if bucket.is_empty() || key.split_terminator('/').any(|part| matches!(part, "" | "." | ".."))
                {
                    return invalid(
                        "A URL needs a bucket, and no part of its key can be empty, \".\" or \"..\".",
                    );
                }
                let scheme = if scheme == "s3a" { "s3" } else { scheme };
                Ok(Location::Remote { bucket: format!("{scheme}://{bucket}"), key: key.to_owned() })
            }
            Some(_) => invalid("Use a path, s3://bucket/key, gs://bucket/key or az://container/key."),
        }
    }

    /// Whether this location is `prefix` or lies below it. Only whole names are compared.
    pub(crate) fn is_within(&self, prefix: &Location) -> bool {
        match (self, prefix) {
            (Location::Local(path), Location::Local(prefix)) => path.starts_with(prefix),
            (Location::Remote { bucket, key }, Location::Remote { bucket: other, key: prefix }) => {
                bucket == other && Path::new(key).starts_with(prefix)
            }
            _ => false,
        }
    }

    /// The files that it matches, sorted by name; 58P01 if there is none. Blocks.
    pub fn find(&self) -> Result<Vec<Input>> {
        let mut found = Vec::new();
        let mut add = |input: Input| {
            found.push(input);
            if found.len() > FILES_MAX {
                let message = format!("\"{self}\" matches more than {FILES_MAX} files");
                return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
            }
            Ok(())
        };
        match self {
            Location::Local(path) if !path.to_string_lossy().contains('*') => add(Input::local(path)?)?,
            Location::Local(path) => {
                for path in
                    glob::glob_with(&escaped(&path.to_string_lossy()), MATCHING).map_err(bad_pattern)?
                {
                    check_interrupts()?;
                    let path = path.map_err(|cause| cannot_open(self, cause.error().kind().into()))?;
                    if !path.is_dir() {
                        add(Input::local(&path)?)?;
                    }
                }
            }
            Location::Remote { bucket: url, key } => {
                let bucket = Arc::new(ExternalBucket::open(url)?);
                match key.split_once('*') {
                    None => add(Input::remote(url, &bucket, bucket.find(key)?))?,
                    Some((prefix, _)) => {
                        let pattern = Pattern::new(&escaped(key)).map_err(bad_pattern)?;
                        bucket.list(prefix, |object| match pattern.matches_with(&object.key, MATCHING) {
                            true => add(Input::remote(url, &bucket, object)),
                            false => Ok(()),
                        })?;
                    }
                }
            }
        }
        if found.is_empty() {
            return Err(Error::new(SqlState::UNDEFINED_FILE, format!("no file matches \"{self}\"")));
        }
        found.sort_by(|a, b| a.name().cmp(b.name()));
        Ok(found)
    }
}

/// A pattern in which only stars are special, because brackets are common in the names of files.
fn escaped(pattern: &str) -> String {
    pattern.split('*').map(Pattern::escape).collect::<Vec<_>>().join("*")
}

fn bad_pattern(cause: glob::PatternError) -> Error {
    Error::new(SqlState::INVALID_NAME, format!("invalid pattern: {}", cause.msg))
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Location::Local(path) => path.display().fmt(f),
            Location::Remote { bucket, key } => write!(f, "{bucket}/{key}"),
        }
    }
}
