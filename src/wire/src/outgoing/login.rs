//! Opens a connection that a connection string describes, with TLS, and logs in with a password, MD5 or SCRAM.

use super::connection::{Outgoing, Socket, lost};
use super::encryption::{Attempt, Encryption};
use super::parameters::{Parameters, invalid};
use crate::frontend::violation;
use bytes::{Buf, BytesMut};
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{
    ChannelBinding, SCRAM_SHA_256, SCRAM_SHA_256_PLUS, ScramSha256,
};
use postgres_protocol::message::frontend;
use quiver_base::{Error, Result, Secret, SqlState};
use rustls::pki_types::ServerName;
use std::os::fd::AsRawFd;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};

const CONNECT_TIMEOUT: u64 = 30;
/// The parameters that go into the startup packet, under libpq's names and the protocol's.
const STARTUP: [(&str, &str); 4] = [
    ("user", "user"),
    ("dbname", "database"),
    ("options", "options"),
    ("application_name", "application_name"),
];
/// The parameters without an effect here. TCP keepalives are always on, and the client encoding is always UTF8.
const WITHOUT_EFFECT: [&str; 7] = [
    "keepalives",
    "keepalives_idle",
    "keepalives_interval",
    "keepalives_count",
    "tcp_user_timeout",
    "client_encoding",
    "load_balance_hosts",
];

/// The servers of a connection string, in the order in which they are tried.
pub struct Target {
    encryption: Encryption,
    hosts: Vec<Host>,
    timeout: Duration,
    /// `channel_binding`: disable, prefer or require.
    binding: String,
    needs_primary: bool,
}

quiver_base::opaque_debug!(Target);

struct Host {
    name: String,
    address: String,
    port: u16,
    startup: Vec<(&'static str, String)>,
    password: Option<Secret<String>>,
}

impl Target {
    /// Checks a connection string. No error repeats any of its values but a host or a port.
    pub fn parse(connection: &str) -> Result<Target> {
        let mut parameters = Parameters::parse(connection)?;
        let encryption = Encryption::of(&mut parameters)?;
        let seconds = parameters.take("connect_timeout").map_or(Ok(CONNECT_TIMEOUT), |it| it.parse());
        let seconds = seconds.map_err(|_| invalid("invalid connect_timeout value"))?;
        let timeout = Duration::from_secs(if seconds == 0 { CONNECT_TIMEOUT } else { seconds.min(3_600) });
        let binding = parameters.take("channel_binding").unwrap_or_else(|| "prefer".to_owned());
        if !["disable", "prefer", "require"].contains(&binding.as_str()) {
            return Err(invalid("invalid channel_binding value"));
        }
        let needs_primary = match parameters.take("target_session_attrs").as_deref() {
            None | Some("any") => false,
            Some("primary" | "read-write") => true,
            Some(_) => return Err(Error::unsupported("this value of target_session_attrs")),
        };
        if !parameters.names_host() {
            parameters.default_to("host", "localhost");
        }
        let hosts = parameters.by_host()?.into_iter().map(Host::of).collect::<Result<_>>()?;
        Ok(Target { encryption, hosts, timeout, binding, needs_primary })
    }

    /// Connects to the first host that accepts the login. `settings` are sent unless the connection string gives them.
    pub async fn connect(&self, settings: &[(&str, &str)]) -> Result<Outgoing> {
        let mut failures = Vec::new();
        for host in &self.hosts {
            let (first, second) = self.encryption.attempts;
            for attempt in std::iter::once(first).chain(second) {
                let opened = tokio::time::timeout(self.timeout, self.open(host, attempt, settings)).await;
                let error = match opened {
                    Ok(Ok(connection)) => return Ok(connection),
                    Ok(Err(error)) => error.message().to_owned(),
                    Err(_) => "timeout expired".to_owned(),
                };
                failures.push(format!(
                    "connection to server at \"{}\", port {} failed: {error}",
                    host.name, host.port
                ));
            }
        }
        failures.dedup();
        Err(Error::new(SqlState::CONNECTION_FAILURE, failures.join("; ")))
    }

    async fn open(&self, host: &Host, attempt: Attempt, settings: &[(&str, &str)]) -> Result<Outgoing> {
        let (socket, end_point) = self.socket(host, attempt).await?;
        let mut connection = Outgoing::new(socket);
        let own = host.startup.iter().map(|(name, value)| (*name, value.as_str()));
        frontend::startup_message(settings.iter().copied().chain(own), &mut connection.output)
            .map_err(lost)?;
        self.authenticate(&mut connection, host, end_point).await?;
        connection.finish().await?;
        if self.needs_primary && connection.query("SELECT WHERE pg_is_in_recovery()").await?.count > 0 {
            return Err(invalid("the server is a standby"));
        }
        Ok(connection)
    }

    /// Returns the socket, with the hash of the server's certificate if it is encrypted.
    async fn socket(&self, host: &Host, attempt: Attempt) -> Result<(Box<dyn Socket>, Option<Vec<u8>>)> {
        if host.address.starts_with('/') {
            let socket = UnixStream::connect(format!("{}/.s.PGSQL.{}", host.address, host.port)).await;
            return Ok((Box::new(socket.map_err(lost)?), None));
        }
        let mut socket = TcpStream::connect((host.address.as_str(), host.port)).await.map_err(lost)?;
        socket.set_nodelay(true).map_err(lost)?;
        crate::keepalive::enable(socket.as_raw_fd());
        if attempt == Attempt::Plain {
            return Ok((Box::new(socket), None));
        }
        let mut request = BytesMut::new();
        frontend::ssl_request(&mut request);
        socket.write_all(&request).await.map_err(lost)?;
        match (socket.read_u8().await.map_err(lost)?, attempt) {
            (b'S', _) => {}
            (b'N', Attempt::TlsIfOffered) => return Ok((Box::new(socket), None)),
            _ => return Err(invalid("the server does not support TLS")),
        }
        let name = ServerName::try_from(host.name.clone()).map_err(|_| invalid("invalid host name"))?;
        let connector = tokio_rustls::TlsConnector::from(self.encryption.config.clone()?);
        let socket = connector.connect(name, socket).await.map_err(lost)?;
        let certificate = socket.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let end_point = certificate.and_then(|certificate| crate::tls::end_point(certificate));
        Ok((Box::new(socket), end_point))
    }

    async fn authenticate(
        &self,
        connection: &mut Outgoing,
        host: &Host,
        end_point: Option<Vec<u8>>,
    ) -> Result<()> {
        let password = || {
            host.password
                .as_ref()
                .map(|it| it.expose().as_bytes())
                .ok_or_else(|| invalid("no password supplied"))
        };
        let (mut scram, mut is_bound) = (None::<ScramSha256>, false);
        loop {
            connection.flush().await?;
            let (kind, mut body) = connection.receive().await?;
            let request = body.try_get_u32().ok().filter(|_| kind == b'R');
            if self.binding == "require" && matches!(request, Some(0 | 3 | 5)) && !is_bound {
                return Err(invalid("channel binding is required, but the server does not use it"));
            }
            let out = &mut connection.output;
            match (request, scram.as_mut()) {
                (Some(0), None) => return Ok(()),
                (Some(3), None) => frontend::password_message(password()?, out),
                (Some(5), None) if let Ok(salt) = body[..].try_into() => {
                    let user =
                        host.startup.iter().find(|(name, _)| *name == "user").map_or("", |(_, user)| user);
                    frontend::password_message(md5_hash(user.as_bytes(), password()?, salt).as_bytes(), out)
                }
                (Some(10), None) => {
                    let offers_binding =
                        body.split(|byte| *byte == 0).any(|it| it == SCRAM_SHA_256_PLUS.as_bytes());
                    let (mechanism, binding) = match end_point.clone().filter(|_| self.binding != "disable") {
                        Some(hash) if offers_binding => {
                            (SCRAM_SHA_256_PLUS, ChannelBinding::tls_server_end_point(hash))
                        }
                        Some(_) => (SCRAM_SHA_256, ChannelBinding::unrequested()),
                        None => (SCRAM_SHA_256, ChannelBinding::unsupported()),
                    };
                    is_bound = mechanism == SCRAM_SHA_256_PLUS;
                    frontend::sasl_initial_response(
                        mechanism,
                        scram.insert(ScramSha256::new(password()?, binding)).message(),
                        out,
                    )
                }
                (Some(11), Some(scram)) => {
                    scram.update(&body).and_then(|()| frontend::sasl_response(scram.message(), out))
                }
                (Some(12), Some(exchange)) => exchange.finish(&body).map(|()| scram = None),
                _ => {
                    return Err(violation(
                        "the server asks for an authentication method that is not supported",
                    ));
                }
            }
            .map_err(lost)?;
        }
    }
}

impl Host {
    fn of(mut parameters: Parameters) -> Result<Host> {
        let name = parameters.take("host").unwrap_or_default();
        let port = parameters
            .take("port")
            .and_then(|it| it.parse().ok())
            .ok_or_else(|| invalid("invalid port number"))?;
        let address = parameters.take("hostaddr").unwrap_or_else(|| name.clone());
        parameters.default_to("user", &std::env::var("USER").unwrap_or_else(|_| "postgres".to_owned()));
        let startup = STARTUP.iter().filter_map(|(own, sent)| Some((*sent, parameters.take(own)?))).collect();
        let password = parameters.take("password").map(Secret::new);
        WITHOUT_EFFECT.iter().for_each(|key| drop(parameters.take(key)));
        match parameters.keys().next() {
            Some(key) => Err(invalid(format!("invalid connection option \"{key}\""))),
            None => Ok(Host { name, address, port, startup, password }),
        }
    }
}
