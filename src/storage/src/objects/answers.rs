//! Interprets a failed request to a remote store: chooses the message and the SQLSTATE, and decides whether to retry.

use super::missing;
use quiver_base::{Error, SqlState};

/// An interpreted failure of a request.
pub(super) struct Failed {
    /// The error for the caller, which names the object and the cause.
    pub(super) error: Error,
    /// Whether the failure is transient, so that a retry may succeed.
    pub(super) passes: bool,
}

/// S3 error codes that are transient although they come with an HTTP status that is otherwise permanent.
const PASSING_CODES: [&str; 4] = ["RequestTimeout", "IncompleteBody", "ExpiredToken", "OperationAborted"];
/// Messages of the HTTP client that indicate a wrong configuration, which no retry can fix.
const SETTINGS: [&str; 2] = ["redirect without LOCATION", "URL scheme is not allowed"];

pub(super) fn explain(doing: &str, path: &str, error: object_store::Error) -> Failed {
    use object_store::Error as E;
    let text = error.to_string();
    let never = |(state, why): (SqlState, String)| (state, why, false);
    let (state, why, passes) = match &error {
        E::NotFound { .. } if text.contains("NoSuchUpload") => (
            SqlState::UNDEFINED_FILE,
            "the multipart upload was aborted or completed by another client".to_owned(),
            false,
        ),
        E::NotFound { .. } if doing == "reading" || doing == "deleting" => {
            return Failed { error: missing(path), passes: false };
        }
        E::NotFound { .. } => never(no_bucket()),
        E::PermissionDenied { .. } => never(denied(&text)),
        E::Unauthenticated { .. } => never(unaccepted(&text)),
        E::Generic { .. } => match status_in(&text) {
            Some(404) => never(no_bucket()),
            Some(403) => never(denied(&text)),
            Some(401) => never(unaccepted(&text)),
            Some(501) => (SqlState::FEATURE_NOT_SUPPORTED, text, false),
            Some(408 | 429 | 500..) => (SqlState::IO_ERROR, text, true),
            Some(_) => {
                let passes = PASSING_CODES.iter().any(|code| text.contains(code));
                (SqlState::IO_ERROR, text, passes)
            }
            // One delete of a batch was denied. The response as a whole succeeded, so there is no HTTP status.
            None if text.contains("code: AccessDenied") => never(denied(&text)),
            None => {
                let passes = !SETTINGS.iter().any(|words| text.contains(words));
                (SqlState::IO_ERROR, text, passes)
            }
        },
        E::NotImplemented { .. } | E::NotSupported { .. } | E::InvalidPath { .. } => {
            (SqlState::FEATURE_NOT_SUPPORTED, text, false)
        }
        // For an unconditional write, this means that another write of the same object is in progress.
        E::AlreadyExists { .. } => (SqlState::IO_ERROR, text, true),
        _ => (SqlState::IO_ERROR, text, false),
    };
    let error = Error::new(state, format!("{doing} object \"{path}\": {why}")).with_source(error);
    Failed { error, passes }
}

/// Logs that the server's own store denied access, and returns an error without the endpoint and the key. The client's role is
/// not at fault, so the SQLSTATE is not 42501. Other errors are returned unchanged.
pub(super) fn for_clients(error: Error) -> Error {
    if !matches!(
        error.state(),
        SqlState::INSUFFICIENT_PRIVILEGE | SqlState::INVALID_AUTHORIZATION_SPECIFICATION
    ) {
        return error;
    }
    tracing::error!(
        %error,
        "object store: a request was refused; check the server's credentials and the bucket's policy"
    );
    Error::new(SqlState::IO_ERROR, "the object store refused a request of the server")
        .with_hint("The server log has the details.")
}

fn no_bucket() -> (SqlState, String) {
    (SqlState::UNDEFINED_FILE, "the bucket does not exist".to_owned())
}

fn denied(text: &str) -> (SqlState, String) {
    (SqlState::INSUFFICIENT_PRIVILEGE, format!("permission denied: {text}"))
}

fn unaccepted(text: &str) -> (SqlState, String) {
    let message = format!("the credentials are not accepted: {text}");
    (SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message)
}

/// Extracts the HTTP status from the text of an error. The errors of a listing have no type that would carry it.
fn status_in(text: &str) -> Option<u16> {
    let (_, rest) = text.split_once("status code: ")?;
    rest.get(..3)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_passes_is_told_from_what_does_not() {
        let generic = |text: &str| {
            let error = object_store::Error::Generic { store: "S3", source: text.into() };
            let failed = explain("writing", "a", error);
            (failed.error.state(), failed.passes)
        };
        let status = |status: &str| generic(&format!("Server returned non-2xx status code: {status}"));
        assert_eq!(status("503 Service Unavailable: SlowDown"), (SqlState::IO_ERROR, true));
        assert_eq!(status("429 Too Many Requests"), (SqlState::IO_ERROR, true));
        assert_eq!(status("400 Bad Request: <Code>RequestTimeout</Code>"), (SqlState::IO_ERROR, true));
        assert_eq!(status("400 Bad Request: <Code>EntityTooLarge</Code>"), (SqlState::IO_ERROR, false));
        assert_eq!(status("501 Not Implemented"), (SqlState::FEATURE_NOT_SUPPORTED, false));
        assert_eq!(status("403 Forbidden"), (SqlState::INSUFFICIENT_PRIVILEGE, false));
        assert_eq!(generic("connection refused"), (SqlState::IO_ERROR, true));
        assert_eq!(generic("URL scheme is not allowed"), (SqlState::IO_ERROR, false));
        let of_one = "DeleteObjects request failed for key a: no (code: AccessDenied)";
        assert_eq!(generic(of_one), (SqlState::INSUFFICIENT_PRIVILEGE, false));
    }
}
