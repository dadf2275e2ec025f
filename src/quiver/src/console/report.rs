//! Errors and notices as the browser receives them.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use postgres_protocol::message::backend::ErrorFields;
use quiver_base::{Error, SqlState};
use serde::Serialize;
use std::collections::BTreeMap;
use std::io;
use tokio_postgres::fallible_iterator::FallibleIterator;

/// The fields of an error or a notice, by name.
#[derive(Debug, Serialize)]
pub(super) struct Report(BTreeMap<&'static str, String>);

impl Report {
    /// An error of the console itself.
    pub(super) fn new(state: SqlState, message: impl Into<String>) -> Report {
        Error::new(state, message.into()).into()
    }

    /// Reads an ErrorResponse or a NoticeResponse.
    pub(super) fn read(mut fields: ErrorFields<'_>) -> io::Result<Report> {
        let mut named = BTreeMap::new();
        while let Some(field) = fields.next()? {
            let name = match field.type_() {
                b'S' => "severity",
                b'C' => "code",
                b'M' => "message",
                b'D' => "detail",
                b'H' => "hint",
                b'P' => "position",
                b'W' => "context",
                _ => continue,
            };
            named.insert(name, String::from_utf8_lossy(field.value_bytes()).into_owned());
        }
        Ok(Report(named))
    }

    /// Whether the server closes the connection after this error.
    pub(super) fn is_fatal(&self) -> bool {
        self.0.get("severity").is_some_and(|severity| severity == "FATAL")
    }
}

impl From<Error> for Report {
    fn from(error: Error) -> Report {
        let state = error.state();
        let fields = [
            ("code", Some(state.code())),
            ("message", Some(error.message())),
            ("detail", error.detail()),
            ("hint", error.hint()),
        ];
        Report(fields.into_iter().filter_map(|(name, text)| Some((name, text?.to_owned()))).collect())
    }
}

impl From<io::Error> for Report {
    fn from(cause: io::Error) -> Report {
        Report::new(SqlState::CONNECTION_FAILURE, format!("the connection to the database was lost: {cause}"))
    }
}

impl IntoResponse for Report {
    fn into_response(self) -> Response {
        let status = match self.0.get("code").and_then(|code| code.get(..2)) {
            Some("28") => StatusCode::UNAUTHORIZED,
            Some("42") => StatusCode::FORBIDDEN,
            Some("54") => StatusCode::PAYLOAD_TOO_LARGE,
            Some("55") => StatusCode::CONFLICT,
            Some("08" | "53" | "57" | "58") => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::BAD_REQUEST,
        };
        let body = serde_json::json!({ "error": self }).to_string();
        (status, [(header::CONTENT_TYPE, "application/json")], body).into_response()
    }
}
