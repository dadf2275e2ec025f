//! The requests that the console's pages send. Each is a POST with a JSON body.
//!
//! The token travels in the Authorization header. A cookie would also be sent to every other port of the same host.

use super::connection::Query;
use super::logins::{Login, Logins, Purpose};
use super::report::Report;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, Version, header};
use axum::response::IntoResponse;
use axum::routing::post;
use axum::{Extension, Router};
use futures::StreamExt;
use quiver_base::SqlState;
use quiver_sql::{Gateway, Visitor};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

/// The longest body that is read from a visitor who has not logged in.
const LOGIN_BYTES_MAX: usize = 8 << 10;
/// The longest query with its parameters.
const QUERY_BYTES_MAX: usize = 16 << 20;
/// How long a body may take to arrive.
const BODY_WAIT_MAX: Duration = Duration::from_secs(60);
/// Headers that reveal a reverse proxy.
const PROXY_HEADERS: [&str; 6] =
    ["forwarded", "via", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-real-ip"];

#[derive(Clone)]
struct Api {
    gateway: Gateway,
    logins: Arc<Logins>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct QueryRequest {
    connection: Purpose,
    sql: String,
    parameters: Option<Vec<Option<String>>>,
    /// Whether the page believes that the connection has an open transaction.
    #[serde(default)]
    in_transaction: bool,
}

/// The routes below `/console/api`.
pub(super) fn router(gateway: Gateway) -> Router {
    Router::new()
        .route("/console/api/login", post(log_in))
        .route("/console/api/query", post(query))
        .route("/console/api/cancel", post(cancel))
        .route("/console/api/disconnect", post(disconnect))
        .route("/console/api/logout", post(log_out))
        .with_state(Api { gateway, logins: Logins::start() })
}

async fn log_in(
    State(api): State<Api>,
    Extension(visitor): Extension<Visitor>,
    version: Version,
    headers: HeaderMap,
    body: Body,
) -> Result<impl IntoResponse, Report> {
    // No browser speaks HTTP/1.0, but many installations of nginx do, and they add no header unless they are told to.
    let is_proxied =
        version == Version::HTTP_10 || PROXY_HEADERS.iter().any(|name| headers.contains_key(*name));
    let credentials = read_json(body, LOGIN_BYTES_MAX).await?;
    let token = api.logins.add(Login::open(api.gateway, visitor, credentials, is_proxied).await?)?;
    Ok(([(header::CONTENT_TYPE, "application/json")], serde_json::json!({ "token": token }).to_string()))
}

async fn query(
    State(api): State<Api>,
    Extension(visitor): Extension<Visitor>,
    headers: HeaderMap,
    body: Body,
) -> Result<impl IntoResponse, Report> {
    let login = api.logins.find(token(&headers), &visitor)?;
    let request: QueryRequest = read_json(body, QUERY_BYTES_MAX).await?;
    let query = Query::new(&request.sql, request.parameters.as_deref())?;
    let mut chunks = login.run(request.connection, query, request.in_transaction).await?;
    let chunks = futures::stream::poll_fn(move |cx| chunks.poll_recv(cx)).map(Ok::<_, Infallible>);
    Ok(([(header::CONTENT_TYPE, "application/x-ndjson")], Body::from_stream(chunks)))
}

async fn cancel(
    State(api): State<Api>,
    Extension(visitor): Extension<Visitor>,
    headers: HeaderMap,
) -> Result<(), Report> {
    api.logins.find(token(&headers), &visitor)?.cancel().await
}

/// A page sends this when it is closed or reloaded, so that its open transaction holds no locks.
async fn disconnect(
    State(api): State<Api>,
    Extension(visitor): Extension<Visitor>,
    headers: HeaderMap,
) -> Result<(), Report> {
    api.logins.find(token(&headers), &visitor)?.disconnect();
    Ok(())
}

async fn log_out(
    State(api): State<Api>,
    Extension(visitor): Extension<Visitor>,
    headers: HeaderMap,
) -> Result<(), Report> {
    let login = api.logins.find(token(&headers), &visitor)?;
    api.logins.remove(token(&headers));
    login.disconnect();
    Ok(())
}

fn token(headers: &HeaderMap) -> &str {
    let value = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    value.and_then(|value| value.strip_prefix("Bearer ")).unwrap_or_default()
}

async fn read_json<T: DeserializeOwned>(body: Body, bytes_max: usize) -> Result<T, Report> {
    let Ok(Ok(bytes)) = tokio::time::timeout(BODY_WAIT_MAX, axum::body::to_bytes(body, bytes_max)).await
    else {
        let message = format!("the request is incomplete, or longer than {bytes_max} bytes");
        return Err(Report::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    };
    serde_json::from_slice(&bytes)
        .map_err(|cause| Report::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid request: {cause}")))
}
