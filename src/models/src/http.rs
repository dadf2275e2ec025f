//! Sends requests to allowed endpoints, and repeats those that fail for a while.

use crate::allowed::{Allowed, refused};
use crate::definition::Provider;
use crate::{Definition, POLL, failed};
use bytes::Bytes;
use quiver_base::{Error, Result, SqlState, check_interrupts};
use reqwest::header::{CONTENT_TYPE, LOCATION, RETRY_AFTER};
use reqwest::{Client, Method, Response, StatusCode};
use rustls::{ClientConfig, RootCertStore};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a provider may be silent. A hub gets longer, because a mirror may fetch a whole file before it answers.
const SILENCE_MAX: Duration = Duration::from_secs(120);
const HUB_SILENCE_MAX: Duration = Duration::from_secs(300);
/// How long a request is repeated after errors of the server or the network, and after status 429.
const PATIENCE: Duration = Duration::from_secs(5);
const RATE_LIMIT_PATIENCE: Duration = Duration::from_secs(120);
const FIRST_PAUSE: Duration = Duration::from_millis(200);
const REDIRECTS_MAX: usize = 5;
const ERROR_BYTES_MAX: u64 = 64 << 10;

pub(crate) struct Http {
    pub(crate) allowed: Allowed,
    /// It is made for the first request. It has a thread of its own, because callers block theirs.
    client: OnceLock<Result<(Runtime, Client)>>,
}

impl Drop for Http {
    fn drop(&mut self) {
        // A runtime must not be dropped in the usual way by a worker of another one.
        if let Some(Ok((runtime, _))) = self.client.take() {
            runtime.shutdown_background();
        }
    }
}

/// Trusts the certificates of the system. reqwest's own configuration fails on a system without any, even for plain HTTP.
fn tls_config() -> Result<ClientConfig> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    #[expect(deprecated, reason = "Cargo.toml says why Quiver uses ring")]
    let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|cause| Error::internal(format!("could not set up TLS: {cause}")))?;
    Ok(builder.with_root_certificates(roots).with_no_client_auth())
}

/// A response whose body has not been read.
pub(crate) struct Answer {
    pub(crate) status: StatusCode,
    /// Hugging Face's name for the version of a file. It comes with the first response, which may be a redirect.
    pub(crate) commit: Option<String>,
    response: Response,
}

impl Http {
    pub(crate) fn new(allowed: Allowed) -> Http {
        Http { allowed, client: OnceLock::new() }
    }

    /// Sends a request until it gets a status other than 408, 429 or 5xx. `body` is JSON.
    pub(crate) fn send(
        &self,
        model: &Definition,
        method: &Method,
        url: &str,
        body: Option<Bytes>,
    ) -> Result<Answer> {
        let (begun, mut pause) = (Instant::now(), FIRST_PAUSE);
        loop {
            let (error, asked, patience) = match self.follow(model, method, url, body.as_ref()) {
                Ok(answer)
                    if answer.status.is_server_error() || [408, 429].contains(&answer.status.as_u16()) =>
                {
                    let (status, header) = (answer.status, answer.response.headers().get(RETRY_AFTER));
                    let seconds = header.and_then(|it| it.to_str().ok()?.parse().ok());
                    let asked = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
                    if status.as_u16() == 429 && self.lacks_credit(model, answer) {
                        return Err(failed(model, "the account has exceeded its quota")
                            .with_hint("Check the plan and the billing details at the provider."));
                    }
                    let patience = if status.as_u16() == 429 { RATE_LIMIT_PATIENCE } else { PATIENCE };
                    (unavailable(model, &format_args!("it answered with status {status}")), asked, patience)
                }
                Err(error) if error.state() == SqlState::IO_ERROR => (error, None, PATIENCE),
                answered => return answered,
            };
            let until = begun.elapsed().saturating_add(asked.unwrap_or_default().max(pause));
            if until > patience {
                return Err(error);
            }
            while begun.elapsed() < until {
                check_interrupts()?;
                std::thread::sleep(POLL);
            }
            pause *= 2;
        }
    }

    /// OpenAI also answers with status 429 when an account has no credit, and no pause helps then.
    fn lacks_credit(&self, model: &Definition, answer: Answer) -> bool {
        let mut body = Vec::new();
        let read = self.read(model, answer, ERROR_BYTES_MAX, |bytes| {
            body.extend_from_slice(bytes);
            Ok(())
        });
        read.is_ok() && String::from_utf8_lossy(&body).contains("\"insufficient_quota\"")
    }

    /// Sends one request, and follows its redirects to allowed endpoints. Only the first origin gets the key.
    fn follow(&self, model: &Definition, method: &Method, url: &str, body: Option<&Bytes>) -> Result<Answer> {
        let (mut url, mut commit) = (self.allowed.url(url)?, None);
        let origin = url.origin();
        for _ in 0..=REDIRECTS_MAX {
            let mut request = self.client()?.1.request(method.clone(), url.clone());
            if let Some(key) = model.key.as_ref().filter(|_| url.origin() == origin) {
                request = request.bearer_auth(key.expose());
            }
            if let Some(body) = body {
                request = request.header(CONTENT_TYPE, "application/json").body(body.clone());
            }
            let response =
                self.wait(model, async move { request.send().await })?.map_err(|it| network(model, it))?;
            let header = |name: &str| Some(response.headers().get(name)?.to_str().ok()?.to_owned());
            commit = commit.or_else(|| header("x-repo-commit"));
            let status = response.status();
            let Some(location) = header(LOCATION.as_str()).filter(|_| status.is_redirection()) else {
                return Ok(Answer { status, commit, response });
            };
            url = url.join(&location).map_err(|_| failed(model, "it sent an invalid redirect"))?;
            if !self.allowed.contains(&url) {
                return Err(
                    refused(&url).with_detail("The endpoint of the model has redirected the request there.")
                );
            }
        }
        Err(failed(model, "it sent too many redirects"))
    }

    /// Hands the body of a response to `take`, up to a number of bytes.
    pub(crate) fn read(
        &self,
        model: &Definition,
        answer: Answer,
        bytes_max: u64,
        mut take: impl FnMut(&[u8]) -> Result<()>,
    ) -> Result<()> {
        let (mut response, mut bytes) = (answer.response, 0);
        loop {
            let chunk;
            (chunk, response) = self.wait(model, async move { (response.chunk().await, response) })?;
            let Some(chunk) = chunk.map_err(|cause| network(model, cause))? else { return Ok(()) };
            bytes += chunk.len() as u64;
            if bytes > bytes_max {
                return Err(failed(model, format!("it sent more than {bytes_max} bytes")));
            }
            take(&chunk)?;
        }
    }

    fn client(&self) -> Result<&(Runtime, Client)> {
        let make = || {
            let builder =
                Client::builder().connect_timeout(CONNECT_TIMEOUT).tls_backend_preconfigured(tls_config()?);
            let builder = builder.redirect(reqwest::redirect::Policy::none());
            let client = builder.user_agent(concat!("quiver/", env!("CARGO_PKG_VERSION"))).build();
            let client =
                client.map_err(|cause| Error::internal(format!("could not set up HTTP: {cause}")))?;
            let mut runtime = tokio::runtime::Builder::new_multi_thread();
            let runtime = runtime.worker_threads(1).thread_name("models").enable_all().build();
            Ok((runtime.map_err(|cause| Error::io("could not start a thread", cause))?, client))
        };
        self.client.get_or_init(make).as_ref().map_err(Error::clone)
    }

    fn wait<T: Send + 'static>(
        &self,
        model: &Definition,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T> {
        let (sender, result) = sync_channel(1);
        let limit = if model.provider == Provider::Local { HUB_SILENCE_MAX } else { SILENCE_MAX };
        let begun = Instant::now();
        let task = self.client()?.0.spawn(async move { drop(sender.send(work.await)) });
        loop {
            check_interrupts().inspect_err(|_| task.abort())?;
            match result.recv_timeout(POLL) {
                Ok(result) => return Ok(result),
                Err(RecvTimeoutError::Timeout) if begun.elapsed() < limit => {}
                Err(RecvTimeoutError::Timeout) => {
                    task.abort();
                    return Err(unavailable(model, &format_args!("it was silent for {limit:?}")));
                }
                Err(RecvTimeoutError::Disconnected) => {
                    return Err(Error::internal("a request to a model panicked"));
                }
            }
        }
    }
}

fn network(model: &Definition, error: reqwest::Error) -> Error {
    let error = error.without_url();
    let causes = std::iter::successors(Some(&error as &dyn std::error::Error), |it| it.source());
    unavailable(model, &causes.last().map(ToString::to_string).unwrap_or_default())
}

fn unavailable(model: &Definition, why: &dyn std::fmt::Display) -> Error {
    Error::new(SqlState::IO_ERROR, format!("model \"{}\" is not available: {why}", model.name))
}
