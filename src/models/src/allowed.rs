//! The endpoints and directories that the operator has allowed for models. Every request and every redirect is checked against them.

use quiver_base::{Error, Result, SqlState};
use reqwest::Url;
use std::path::{Path, PathBuf};

/// What the word `huggingface` stands for. The hub redirects downloads to its other hosts.
const HUGGING_FACE: [&str; 3] = ["https://huggingface.co", "https://*.huggingface.co", "https://*.hf.co"];

/// The value of `--models-from`.
#[derive(Clone, Debug, Default)]
pub struct Allowed {
    urls: Vec<Url>,
    directories: Vec<PathBuf>,
}

impl Allowed {
    /// Reads URL prefixes, absolute directories and the word `huggingface`. A host that begins with `*.` stands for its subdomains.
    pub fn parse(entries: &[String]) -> Result<Allowed> {
        let mut allowed = Allowed::default();
        for entry in entries.iter().filter(|entry| !entry.is_empty()) {
            let path = entry.strip_prefix("file://").unwrap_or(entry);
            match entry.as_str() {
                "huggingface" => allowed.urls.extend(HUGGING_FACE.iter().filter_map(|it| plain_url(it))),
                _ if path.starts_with('/') => allowed.directories.push(path.into()),
                _ => allowed.urls.push(plain_url(entry).ok_or_else(|| {
                    let message = "models-from takes URLs without a user or a query, absolute paths, and \"huggingface\"";
                    Error::new(SqlState::CONFIG_FILE_ERROR, message)
                })?),
            }
        }
        Ok(allowed)
    }

    /// Parses a URL that is to be requested; 42501 unless it is allowed.
    pub(crate) fn url(&self, text: &str) -> Result<Url> {
        let url = plain_url(text).ok_or_else(|| {
            let message = "the endpoint of a model must be an http or https URL without a user or a query";
            Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
        })?;
        if self.contains(&url) { Ok(url) } else { Err(refused(&url)) }
    }

    pub(crate) fn contains(&self, url: &Url) -> bool {
        let (host, path) = (url.host_str().unwrap_or_default(), url.path());
        // A server may decode these before it resolves dot segments.
        let hides_separator = ["%2f", "%5c", ";"].iter().any(|it| path.to_ascii_lowercase().contains(it));
        self.urls.iter().any(|prefix| {
            let (own_host, own_path) =
                (prefix.host_str().unwrap_or_default(), prefix.path().trim_end_matches('/'));
            let is_below =
                path.strip_prefix(own_path).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
            (prefix.scheme(), prefix.port_or_known_default()) == (url.scheme(), url.port_or_known_default())
                && own_host
                    .strip_prefix('*')
                    .map_or(own_host == host, |end| end.starts_with('.') && host.ends_with(end))
                && (own_path.is_empty() || is_below && !hides_separator)
        })
    }

    /// Resolves the directory of a model; 42501 unless it lies in an allowed one.
    pub(crate) fn directory(&self, path: &Path) -> Result<PathBuf> {
        let resolved = path.canonicalize();
        let is_inside = |root: &PathBuf| match (&resolved, root.canonicalize()) {
            (Ok(resolved), Ok(root)) => resolved.starts_with(root),
            _ => path.starts_with(root) && path.components().all(|it| it.as_os_str() != ".."),
        };
        if !self.directories.iter().any(is_inside) {
            let message = format!("the server may not load models from \"{}\"", path.display());
            let hint = "The operator can add the directory to --models-from.";
            return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message).with_hint(hint));
        }
        resolved.map_err(|cause| Error::io(path.display(), cause))
    }
}

fn plain_url(text: &str) -> Option<Url> {
    let is_plain = |url: &Url| {
        matches!(url.scheme(), "http" | "https")
            && url.username().is_empty()
            && [url.password(), url.query(), url.fragment()] == [None; 3]
    };
    Url::parse(text).ok().filter(is_plain)
}

/// The error names only the origin, because the rest of a redirect may hold a signature.
pub(crate) fn refused(url: &Url) -> Error {
    let origin = url.origin().ascii_serialization();
    let entry = if HUGGING_FACE[0] == origin { "huggingface" } else { &origin };
    Error::new(
        SqlState::INSUFFICIENT_PRIVILEGE,
        format!("the server may not contact this endpoint of {origin}"),
    )
    .with_hint(format!("The operator can allow it with --models-from {entry}."))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // tests
    use super::*;

    #[test]
    fn a_prefix_allows_only_what_lies_below_it() {
        let allowed =
            Allowed::parse(&["https://a.example/v1".to_owned(), "http://*.b.example:81".to_owned()]).unwrap();
        for url in ["https://a.example/v1", "https://A.example:443/v1/embed", "http://x.y.b.example:81/any"] {
            assert!(allowed.url(url).is_ok(), "{url}");
        }
        for url in [
            "http://a.example/v1",
            "https://a.example/v10",
            "https://a.example/v1/../admin",
            "https://a.example/v1/..%2Fadmin",
            "https://a.example.c.example/v1",
            "https://a.example@c.example/v1",
            "http://xb.example:81/",
            "http://x.b.example/",
        ] {
            assert!(allowed.url(url).is_err(), "{url}");
        }
    }
}
