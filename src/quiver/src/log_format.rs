//! Formats the lines of the log as text or as JSON, with the credentials in URLs hidden.

use clap::ValueEnum;
use quiver_base::redact_store_urls;
use serde::Deserialize;
use serde_json::{Map, Value};
use std::fmt;
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::{Format, Writer};
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// The format of the log.
#[derive(Clone, Copy, Debug, Default, ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum LogFormat {
    /// Lines for people
    #[default]
    Text,
    /// One JSON object on each line
    Json,
}

impl<S, N> FormatEvent<S, N> for LogFormat
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut text = String::new();
        match self {
            LogFormat::Text => {
                let format = Format::default().with_ansi(writer.has_ansi_escapes());
                format.format_event(context, Writer::new(&mut text), event)?;
                writer.write_str(&redact_store_urls(&text))
            }
            LogFormat::Json => {
                SystemTime.format_time(&mut Writer::new(&mut text))?;
                let mut object = JsonObject::default();
                object.insert("timestamp", text);
                object.insert("level", event.metadata().level().as_str());
                object.insert("target", event.metadata().target());
                event.record(&mut object);
                writeln!(writer, "{}", Value::Object(object.0))
            }
        }
    }
}

/// The fields of an event. Each is redacted by itself, because redacting the finished line could remove a quote.
#[derive(Default)]
struct JsonObject(Map<String, Value>);

impl JsonObject {
    fn insert(&mut self, name: &str, value: impl Into<Value>) {
        self.0.insert(name.to_owned(), value.into());
    }
}

impl Visit for JsonObject {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.insert(field.name(), &*redact_store_urls(value));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.insert(field.name(), value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.insert(field.name(), value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.insert(field.name(), value);
    }
}
