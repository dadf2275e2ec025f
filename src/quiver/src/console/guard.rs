//! Keeps other web sites away from the console. By default a client on loopback needs no password, and a browser on the server's
//! machine is such a client, whichever site has told it to send a request.

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::uri::Authority;
use axum::http::{HeaderValue, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Redirect, Response};
use quiver_sql::{Gateway, Visitor};
use std::net::IpAddr;
use std::sync::Arc;

/// The pages load only their own files, cannot be framed, and cannot turn a string into markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

const HEADERS: [(&str, &str); 6] = [
    ("content-security-policy", POLICY),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cache-control", "no-store"),
];

/// Decides which requests reach the console.
pub(super) struct Guard {
    pub(super) gateway: Gateway,
    /// The value of `--console-hosts`.
    pub(super) hosts: Vec<String>,
}

/// The middleware in front of every route of the console.
pub(super) async fn check(
    State(guard): State<Arc<Guard>>,
    Extension(visitor): Extension<Visitor>,
    request: Request,
    next: Next,
) -> Response {
    let refusal = guard.refusal(&visitor, &request);
    let mut response = match refusal {
        Some(refusal) => refusal,
        None => next.run(request).await,
    };
    for (name, value) in HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

impl Guard {
    fn refusal(&self, visitor: &Visitor, request: &Request) -> Option<Response> {
        let header = |name: &str| request.headers().get(name).map(|value| value.to_str().unwrap_or_default());
        let refuse = |reason: &'static str| Some((StatusCode::FORBIDDEN, reason).into_response());
        let Some(host) = header("host").filter(|host| self.is_own(host)) else {
            return refuse(
                "Quiver's console is not served under this host name. Use the server's IP address, or add the name to --console-hosts.\n",
            );
        };
        let only_reads = [Method::GET, Method::HEAD].contains(request.method());
        if visitor.encryption.is_none() && self.gateway.tls().is_some() {
            return match only_reads {
                true => Some(Redirect::temporary(&format!("https://{host}/")).into_response()),
                false => refuse("This server has a certificate, so its console needs HTTPS.\n"),
            };
        }
        // The static files hold no data, and other sites may link to them.
        if only_reads {
            return None;
        }
        // A proxy may have ended TLS, so an unencrypted request can come from an https origin.
        let is_own_origin = |origin: &str| match origin.split_once("://") {
            Some(("https", rest)) => rest.eq_ignore_ascii_case(host),
            Some(("http", rest)) => rest.eq_ignore_ascii_case(host) && visitor.encryption.is_none(),
            _ => false,
        };
        if !header("origin").is_none_or(is_own_origin)
            || header("sec-fetch-site").is_some_and(|site| site != "same-origin")
        {
            return refuse("The console accepts requests only from its own pages.\n");
        }
        // Another site can send this type only after a CORS preflight, which is never granted.
        if header("content-type").and_then(|value| value.split(';').next()) != Some("application/json") {
            return refuse("The console accepts only requests of the type application/json.\n");
        }
        None
    }

    /// Whether a Host header names this server. Any other name may be one that its owner has pointed here (DNS rebinding).
    fn is_own(&self, host: &str) -> bool {
        let Some(authority) = host.parse::<Authority>().ok().filter(|_| !host.contains('@')) else {
            return false;
        };
        let name = authority.host();
        name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || name.eq_ignore_ascii_case("localhost")
            || self.hosts.iter().any(|own| own.eq_ignore_ascii_case(name))
            || self.gateway.tls().is_some_and(|tls| tls.is_for(name))
    }
}
