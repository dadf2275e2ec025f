//! Appends the server's messages to an output buffer. Most are encoded by pgwire. Those that accompany every statement or row are
//! written in place, because pgwire's types would allocate memory for each tag, column name and row.

use crate::notice::{Notice, Severity};
use arrow::datatypes::{Field, Schema};
use bytes::{Bytes, BytesMut};
use pgwire::messages::Message;
use pgwire::messages::copy::{CopyInResponse, CopyOutResponse};
use pgwire::messages::data::ParameterDescription;
use pgwire::messages::response::{ErrorResponse, NoticeResponse, NotificationResponse};
use pgwire::messages::startup::{
    Authentication, BackendKeyData, NegotiateProtocolVersion, ParameterStatus, SecretKey,
};
use quiver_base::{Error, Result, SqlState, SqlType, bounded_field, without_debug_output};
use quiver_types::oids;

/// The format of COPY data, as announced to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyFormat {
    /// Whether the format is binary rather than text or CSV.
    pub binary: bool,
    /// The number of columns.
    pub columns: usize,
}

/// The metadata key that marks a computed field, whose type modifier is not reported to the client.
pub const COMPUTED: &str = "quiver.computed";

/// The metadata key for the table OID and column number that a field comes from.
pub const ORIGIN: &str = "quiver.origin";

/// Whether the field's type modifier is reported to the client.
pub fn is_told(field: &Field) -> bool {
    !field.metadata().contains_key(COMPUTED)
}

/// The table OID and column number that a field comes from.
pub(crate) fn origin(field: &Field) -> Option<(u32, u16)> {
    let (table, column) = field.metadata().get(ORIGIN)?.split_once(' ')?;
    Some((table.parse().ok()?, column.parse().ok()?))
}

/// Writes a message: its type, its length and the body that `body` appends.
pub fn message(out: &mut Vec<u8>, ty: u8, body: impl FnOnce(&mut Vec<u8>)) {
    out.push(ty);
    let start = out.len();
    out.extend_from_slice(&[0; 4]);
    body(out);
    let length = (out.len() - start) as u32;
    out[start..start + 4].copy_from_slice(&length.to_be_bytes());
}

/// Writes one of pgwire's messages. `Message::encode` is not used, because its size limits are below those of PostgreSQL.
fn put<M: Message>(out: &mut Vec<u8>, value: &M) {
    let mut body = BytesMut::with_capacity(value.message_length());
    value.encode_body(&mut body).expect("only a secret key of a wrong length cannot be encoded");
    let ty = M::message_type().expect("every message of a server has a type");
    message(out, ty, |out| out.extend_from_slice(&body));
}

/// Removes NUL characters, which would terminate the string early.
fn sendable(text: &str) -> String {
    text.replace('\0', "")
}

/// Writes a NUL-terminated string. NUL characters within the text are left out, because they would terminate it early.
fn put_text(out: &mut Vec<u8>, text: &str) {
    out.extend(text.bytes().filter(|byte| *byte != 0));
    out.push(0);
}

/// AuthenticationOk.
pub fn authentication_ok(out: &mut Vec<u8>) {
    put(out, &Authentication::Ok);
}

/// AuthenticationSASL, with the offered mechanisms.
pub fn authentication_sasl(out: &mut Vec<u8>, mechanisms: &[&str]) {
    put(out, &Authentication::SASL(mechanisms.iter().map(|it| sendable(it)).collect()));
}

/// AuthenticationSASLContinue.
pub fn authentication_continue(out: &mut Vec<u8>, data: &str) {
    put(out, &Authentication::SASLContinue(Bytes::copy_from_slice(data.as_bytes())));
}

/// AuthenticationSASLFinal.
pub fn authentication_final(out: &mut Vec<u8>, data: &str) {
    put(out, &Authentication::SASLFinal(Bytes::copy_from_slice(data.as_bytes())));
}

/// ParameterStatus.
pub fn parameter_status(out: &mut Vec<u8>, name: &str, value: &str) {
    put(out, &ParameterStatus::new(sendable(name), sendable(value)));
}

/// NotificationResponse.
pub fn notification(out: &mut Vec<u8>, sender: i32, channel: &str, payload: &str) {
    put(out, &NotificationResponse::new(sender, sendable(channel), sendable(payload)));
}

/// BackendKeyData.
pub fn backend_key(out: &mut Vec<u8>, pid: i32, secret: &[u8]) {
    put(out, &BackendKeyData::new(pid, SecretKey::Bytes(Bytes::copy_from_slice(secret))));
}

/// NegotiateProtocolVersion, with the supported minor version of protocol 3 and the options that were not recognized.
pub fn negotiate_version(out: &mut Vec<u8>, minor: u16, unknown_options: &[String]) {
    let options = unknown_options.iter().map(|it| sendable(it)).collect();
    put(out, &NegotiateProtocolVersion::new(3_i32 << 16 | i32::from(minor), options));
}

/// ReadyForQuery: I, T or E.
pub fn ready(out: &mut Vec<u8>, status: u8) {
    message(out, b'Z', |out| out.push(status));
}

/// CommandComplete.
pub fn command_complete(out: &mut Vec<u8>, tag: &str) {
    message(out, b'C', |out| put_text(out, tag));
}

/// A message without a body: ParseComplete (1), BindComplete (2), CloseComplete (3), NoData (n), PortalSuspended (s),
/// EmptyQueryResponse (I), CopyDone (c).
pub fn bare(out: &mut Vec<u8>, ty: u8) {
    message(out, ty, |_| {});
}

/// CopyData.
pub fn copy_data(out: &mut Vec<u8>, data: &[u8]) {
    message(out, b'd', |out| out.extend_from_slice(data));
}

/// CopyInResponse (G), CopyOutResponse (H).
pub fn copy_response(out: &mut Vec<u8>, ty: u8, format: CopyFormat) {
    let (code, columns) = (i8::from(format.binary), format.columns as i16);
    let codes = vec![i16::from(code); format.columns];
    match ty {
        b'G' => put(out, &CopyInResponse::new(code, columns, codes)),
        _ => put(out, &CopyOutResponse::new(code, columns, codes)),
    }
}

/// ParameterDescription.
pub fn parameter_description(out: &mut Vec<u8>, types: &[SqlType]) {
    put(out, &ParameterDescription::new(types.iter().map(oids::told_oid).collect()));
}

/// RowDescription. `formats` has one format code for each column.
pub fn row_description(out: &mut Vec<u8>, schema: &Schema, formats: &[i16]) -> Result<()> {
    let types = column_types(schema)?;
    message(out, b'T', |out| {
        out.extend_from_slice(&(types.len() as u16).to_be_bytes());
        for ((field, ty), format) in schema.fields().iter().zip(&types).zip(formats) {
            put_text(out, field.name());
            let (table, column) = origin(field).unwrap_or_default();
            out.extend_from_slice(&table.to_be_bytes());
            out.extend_from_slice(&column.to_be_bytes());
            out.extend_from_slice(&sent_oid(ty).to_be_bytes());
            out.extend_from_slice(&sent_len(ty).to_be_bytes());
            let modifier = if is_told(field) { oids::type_modifier(ty) } else { -1 };
            out.extend_from_slice(&modifier.to_be_bytes());
            out.extend_from_slice(&format.to_be_bytes());
        }
    });
    Ok(())
}

/// The SQL types of a result's columns.
pub fn column_types(schema: &Schema) -> Result<Vec<SqlType>> {
    schema
        .fields()
        .iter()
        .map(|field| {
            SqlType::of_field(field)
                .ok_or_else(|| Error::unsupported(format!("a result column of type {}", field.data_type())))
        })
        .collect()
}

/// The type OID that is reported for a column. A literal of unknown type is reported as text.
fn sent_oid(ty: &SqlType) -> u32 {
    oids::told_oid(if *ty == SqlType::Unknown { &SqlType::Text } else { ty })
}

fn sent_len(ty: &SqlType) -> i16 {
    oids::type_len(if *ty == SqlType::Unknown { &SqlType::Text } else { ty })
}

/// ErrorResponse. A fatal one is the last message of a connection.
pub fn error(out: &mut Vec<u8>, error: &Error, fatal: bool) {
    let severity = if fatal { "FATAL" } else { "ERROR" };
    let mut fields = common_fields(severity, error.state(), error.message(), error.detail(), error.hint());
    let position = error.position().map(|position| position.to_string());
    let rest = [
        (b'P', position.as_deref()),
        (b'W', error.whereabouts()),
        (b's', error.schema()),
        (b't', error.table()),
        (b'c', error.column()),
        (b'd', error.data_type()),
        (b'n', error.constraint()),
        (b'R', error.routine()),
    ];
    fields.extend(rest.into_iter().filter_map(field));
    put(out, &ErrorResponse::new(fields));
}

/// Decodes the body of an ErrorResponse that another node has sent.
pub fn read_error(body: &[u8]) -> Error {
    let fields = body.split(|byte| *byte == 0).filter_map(|field| field.split_first());
    let (mut state, mut message, mut detail, mut hint) = Default::default();
    for (code, text) in fields {
        let text = Some(String::from_utf8_lossy(text).into_owned());
        match code {
            b'C' => state = text,
            b'M' => message = text,
            b'D' => detail = text,
            b'H' => hint = text,
            _ => {}
        }
    }
    let state = state.and_then(|code: String| SqlState::of_code(&code)).unwrap_or(SqlState::INTERNAL_ERROR);
    let error = Error::new(state, message.unwrap_or_default());
    let error = detail.into_iter().fold(error, |error, detail: String| error.with_detail(detail));
    hint.into_iter().fold(error, |error, hint: String| error.with_hint(hint))
}

/// NoticeResponse.
pub fn notice(out: &mut Vec<u8>, notice: &Notice) {
    let severity = match notice.severity {
        Severity::Debug => "DEBUG",
        Severity::Log => "LOG",
        Severity::Notice => "NOTICE",
        Severity::Warning => "WARNING",
        Severity::Info => "INFO",
    };
    let (detail, hint) = (notice.detail.as_deref(), notice.hint.as_deref());
    put(out, &NoticeResponse::new(common_fields(severity, notice.state, &notice.message, detail, hint)));
}

/// The fields that errors and notices share.
fn common_fields(
    severity: &str,
    state: SqlState,
    message: &str,
    detail: Option<&str>,
    hint: Option<&str>,
) -> Vec<(u8, String)> {
    // Internal errors may quote Rust debug output from panics and libraries. Removing it here covers every path.
    let shown = |text: &str| match state {
        SqlState::INTERNAL_ERROR => without_debug_output(text).to_string(),
        _ => text.to_owned(),
    };
    let (message, detail) = (shown(message), detail.map(shown));
    let fields = [
        (b'S', Some(severity)),
        (b'V', Some(severity)),
        (b'C', Some(state.code())),
        (b'M', Some(message.as_str())),
        (b'D', detail.as_deref()),
        (b'H', hint),
    ];
    fields.into_iter().filter_map(field).collect()
}

fn field((code, value): (u8, Option<&str>)) -> Option<(u8, String)> {
    Some((code, sendable(&bounded_field(value?))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_internal_error_is_sent_without_debug_output() {
        let mut out = Vec::new();
        let panic = format!("assertion failed: {:?}", CopyFormat { binary: true, columns: 1 });
        error(&mut out, &Error::internal(&panic).with_detail(&panic), false);
        let sent = read_error(&out[5..]);
        assert_eq!((sent.message(), sent.detail()), ("assertion failed", Some("assertion failed")));
    }
}
