//! Paths and URLs, and the files that their wildcards match.

use crate::errors::cannot_open;
use crate::{Format, Input};
use glob::{MatchOptions, Pattern};
use quiver_base::{Error, Result, SqlState, check_interrupts};
use quiver_storage::objects::{ExternalBucket, Listed, has_credentials, redact_url};
use std::collections::HashSet;
use std::fmt;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

/// The most files that one pattern may match.
const FILES_MAX: usize = 100_000;
/// As in a shell, `*` matches neither a slash nor a hidden file.
const MATCHING: MatchOptions =
    MatchOptions { case_sensitive: true, require_literal_separator: true, require_literal_leading_dot: true };

/// A file, a directory, or a pattern in which `*` stands for a part of a name and `**` for any number of directories.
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

    /// Returns the files that this location matches, or the data files below it if it is a directory, sorted by name. Fails with
    /// 58P01 if there are none. This method blocks.
    pub fn find(&self) -> Result<Vec<Input>> {
        let mut found = match self {
            Location::Local(path) if path.to_string_lossy().contains('*') => self.matching_paths(path)?,
            Location::Local(path) if path.is_dir() => {
                // The matches are named without a leading `./`.
                let parts = path.components().filter(|part| *part != Component::CurDir);
                let directory: PathBuf = parts.collect();
                data_files(self.matching_paths(&directory.join("**/*"))?, &directory.to_string_lossy())?
            }
            Location::Local(path) => vec![Input::local(path)?],
            Location::Remote { bucket: url, key } => {
                let bucket = Arc::new(ExternalBucket::open(url)?);
                let below = || {
                    let directory =
                        if key.is_empty() || key.ends_with('/') { key.clone() } else { format!("{key}/") };
                    data_files(
                        self.matching_objects(url, &bucket, &format!("{directory}**/*"))?,
                        &self.to_string(),
                    )
                };
                match key {
                    _ if key.contains('*') => self.matching_objects(url, &bucket, key)?,
                    _ if key.is_empty() || key.ends_with('/') => below()?,
                    _ => match bucket.find(key) {
                        Err(missing) if missing.state() == SqlState::UNDEFINED_FILE => match below() {
                            // The credentials may allow reading but not listing.
                            Err(error) if error.state() == SqlState::INSUFFICIENT_PRIVILEGE => {
                                return Err(missing);
                            }
                            Ok(files) if files.is_empty() => return Err(missing),
                            files => files?,
                        },
                        object => vec![Input::remote(url, &bucket, object?)],
                    },
                }
            }
        };
        if found.is_empty() {
            return Err(Error::new(SqlState::UNDEFINED_FILE, format!("no file matches \"{self}\"")));
        }
        found.sort_by(|a, b| a.name().cmp(b.name()));
        Ok(found)
    }

    fn matching_paths(&self, pattern: &Path) -> Result<Vec<Input>> {
        let mut found = Vec::new();
        for path in glob::glob_with(&escaped(&pattern.to_string_lossy()), MATCHING).map_err(bad_pattern)? {
            check_interrupts()?;
            let path = path.map_err(|cause| cannot_open(self, cause.error().kind().into()))?;
            if !path.is_dir() {
                found.push(Input::local(&path)?);
                self.check_count(found.len())?;
            }
        }
        Ok(found)
    }

    fn matching_objects(&self, url: &str, bucket: &Arc<ExternalBucket>, keys: &str) -> Result<Vec<Input>> {
        let (pattern, mut objects) = (Pattern::new(&escaped(keys)).map_err(bad_pattern)?, Vec::new());
        bucket.list(keys.split('*').next().unwrap_or_default(), |listed| match listed {
            Listed::Object(object) if pattern.matches_with(&object.key, MATCHING) => {
                objects.push(object);
                self.check_count(objects.len())
            }
            Listed::Unreadable(key) if !key.ends_with('/') && pattern.matches_with(&key, MATCHING) => {
                let message =
                    format!("the key \"{}\" matches \"{self}\", but cannot be read", key.escape_debug());
                Err(Error::new(SqlState::INVALID_NAME, message).with_hint(
                    "Rename the object, so that no part of its key is empty or has a control character.",
                ))
            }
            _ => Ok(()),
        })?;
        let directories: HashSet<&str> =
            objects.iter().flat_map(|it| it.key.match_indices('/').map(|(at, _)| &it.key[..at])).collect();
        let mut found = Vec::new();
        for object in &objects {
            // Consoles and file system drivers mark a directory with an empty object, whose key may end in a slash that listings
            // drop.
            let is_marker = object.bytes == 0
                && (directories.contains(object.key.as_str())
                    || bucket
                        .find(&object.key)
                        .is_err_and(|error| error.state() == SqlState::UNDEFINED_FILE));
            found.extend((!is_marker).then(|| Input::remote(url, bucket, object.clone())));
        }
        Ok(found)
    }

    fn check_count(&self, files: usize) -> Result<()> {
        if files > FILES_MAX {
            let message = format!("\"{self}\" matches more than {FILES_MAX} files");
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        Ok(())
    }
}

/// Leaves out what writers put beside their data, such as `_SUCCESS`. Any other file that is not known to hold data is refused.
fn data_files(files: Vec<Input>, directory: &str) -> Result<Vec<Input>> {
    let mut kept = Vec::new();
    for file in files {
        let inside = file.name().strip_prefix(directory).unwrap_or(file.name());
        let refusal = |problem: &str, hint: &str| {
            Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" {problem}", file.name()))
                .with_hint(hint))
        };
        if inside.split('/').any(|part| part == "_delta_log") || inside.ends_with(".metadata.json") {
            let hint = "Its directory may hold deleted rows. Export the table to Parquet files first.";
            return refusal("belongs to a Delta Lake or Iceberg table", hint);
        }
        let name = inside.rsplit('/').next().unwrap_or(inside);
        let is_npy = Format::of_path(name) == Some(Format::Npy);
        let is_hidden = inside
            .split('/')
            .any(|part| part.starts_with('_') && !part.contains('=') && !(is_npy && part == name));
        if is_hidden
            || ["README", "LICENSE"].iter().any(|it| name.starts_with(it))
            || name.ends_with("_$folder$")
        {
            continue;
        }
        if name.contains('.') && Format::of_path(name).is_none() {
            let hint = "Name the files with a pattern, such as directory/**/*.parquet.";
            return refusal("does not have the extension of a data file", hint);
        }
        kept.push(file);
    }
    Ok(kept)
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
