//! Connects to a running server, for the commands that act as its client.

mod tls;

use clap::Args;
use quiver_base::{Error, Result, SqlState};
use quiver_wire::outgoing::{Attempt, Encryption, Parameters};
use std::error::Error as _;
use std::time::Duration;
use tls::{Connector, ssl_mode};
use tokio_postgres::{AsyncMessage, Client, Config, SimpleQueryMessage};

/// The default of `connect_timeout`, in seconds.
const CONNECT_TIMEOUT: &str = "10";

/// Which server to ask.
#[derive(Clone, Debug, Args)]
pub(crate) struct Address {
    /// The server, as a libpq connection string or URI; PGHOST, PGSSLMODE and the other PG* variables fill in the rest
    /// [default: host=127.0.0.1 port=5433 user=quiver dbname=quiver]
    #[arg(value_name = "CONNECTION")]
    server: Option<String>,
}

/// The server of a command whose positional arguments are files.
#[derive(Clone, Debug, Args)]
pub(crate) struct ServerFlag {
    /// The server, as a libpq connection string or URI; PGHOST, PGSSLMODE and the other PG* variables fill in the rest
    /// [default: host=127.0.0.1 port=5433 user=quiver dbname=quiver]
    #[arg(long, value_name = "CONNECTION")]
    server: Option<String>,
}

impl ServerFlag {
    pub(crate) async fn connect(&self) -> Result<Client> {
        connect(&Address { server: self.server.clone() }).await
    }
}

/// Quotes a name as an SQL identifier.
pub(crate) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// A table's name, given as in SQL, in a form that is safe to put into a statement.
pub(crate) fn table_name(given: &str) -> Result<String> {
    let parts = quiver_base::split_name(given)?;
    Ok(parts.iter().map(|part| quoted(part)).collect::<Vec<_>>().join("."))
}

/// Runs a client command to completion on a single-threaded runtime.
pub(crate) fn block_on<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|cause| Error::io("cannot start threads", cause))?;
    runtime.block_on(work)
}

/// Connects to the first host that accepts the connection. The error names the failure of each.
pub(crate) async fn connect(address: &Address) -> Result<Client> {
    let mut parameters = Parameters::read(address.server.as_deref().unwrap_or_default())?;
    let encryption = Encryption::of(&mut parameters)?;
    parameters.default_to("connect_timeout", CONNECT_TIMEOUT);
    let mut failures = Vec::new();
    for host in parameters.by_host()? {
        let mut config: Config = host.to_connection_string().parse().map_err(|cause| failed(&cause))?;
        let ((first, second), connector) = (encryption.attempts, Connector::new(&encryption));
        match connect_once(config.ssl_mode(ssl_mode(first)), connector.clone()).await {
            Ok(client) => return Ok(client),
            Err((error, is_refused)) => {
                failures.push(error);
                // A second attempt helps only if it differs from the first in whether it is encrypted.
                let differs = if first == Attempt::Plain { is_refused } else { connector.is_used() };
                let Some(second) = second.filter(|_| differs) else { continue };
                match connect_once(config.ssl_mode(ssl_mode(second)), connector).await {
                    Ok(client) => return Ok(client),
                    Err((error, _)) => failures.push(error),
                }
            }
        }
    }
    let mut messages: Vec<&str> = failures.iter().map(Error::message).collect();
    messages.dedup();
    match &failures[..] {
        [only, ..] if messages.len() == 1 => Err(only.clone()),
        _ => Err(Error::new(SqlState::CONNECTION_FAILURE, messages.join("\n"))),
    }
}

/// Makes one connection attempt. An error is paired with a flag that says whether the server sent it.
async fn connect_once(config: &Config, connector: Connector) -> std::result::Result<Client, (Error, bool)> {
    // The driver's own timeout does not cover the handshakes.
    let timeout = config.get_connect_timeout().copied().unwrap_or(Duration::MAX);
    let Ok(connected) = tokio::time::timeout(timeout, Box::pin(config.connect(connector))).await else {
        return Err((
            Error::new(SqlState::CONNECTION_FAILURE, "request to the server failed: timeout expired"),
            false,
        ));
    };
    let (client, mut connection) =
        connected.map_err(|cause| (failed(&cause), cause.as_db_error().is_some()))?;
    tokio::spawn(async move {
        while let Some(Ok(message)) = std::future::poll_fn(|cx| connection.poll_message(cx)).await {
            if let AsyncMessage::Notice(notice) = message {
                eprintln!("{}: {}", notice.severity(), notice.message());
            }
        }
    });
    Ok(client)
}

/// Runs a query. Returns the column names followed by the rows as text, or an empty list if the result has no rows.
pub(crate) async fn query(client: &Client, sql: &str) -> Result<Vec<Vec<String>>> {
    let mut rows = Vec::new();
    for message in client.simple_query(sql).await.map_err(|cause| failed(&cause))? {
        if let SimpleQueryMessage::Row(row) = message {
            if rows.is_empty() {
                rows.push(row.columns().iter().map(|column| column.name().to_owned()).collect());
            }
            rows.push((0..row.len()).map(|at| row.get(at).unwrap_or("-").to_owned()).collect());
        }
    }
    Ok(rows)
}

pub(crate) fn failed(cause: &tokio_postgres::Error) -> Error {
    let Some(error) = cause.as_db_error() else {
        let reason = cause.source().map(|reason| format!(": {reason}")).unwrap_or_default();
        return Error::new(
            SqlState::CONNECTION_FAILURE,
            format!("request to the server failed: {cause}{reason}"),
        );
    };
    let told = Error::new(SqlState::CONNECTION_FAILURE, error.message().to_owned());
    let told = error.detail().into_iter().fold(told, |told, detail| told.with_detail(detail.to_owned()));
    error.hint().into_iter().fold(told, |told, hint| told.with_hint(hint.to_owned()))
}

/// Formats rows as a text table with aligned columns.
pub(crate) fn table(rows: &[Vec<String>]) -> String {
    let columns = rows.first().map_or(0, Vec::len);
    let width = |at: usize| rows.iter().map(|row| row[at].chars().count()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..columns).map(width).collect();
    let line = |row: &Vec<String>| {
        let cells: Vec<String> =
            row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}")).collect();
        format!("{}\n", cells.join("  ").trim_end())
    };
    rows.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_stand_below_each_other() {
        let rows = [["id", "role"], ["1", "leader"], ["12", "voter"]];
        let rows: Vec<Vec<String>> = rows.iter().map(|row| row.map(str::to_owned).to_vec()).collect();
        assert_eq!(table(&rows), "id  role\n1   leader\n12  voter\n");
    }
}
