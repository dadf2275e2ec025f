//! TLS for the commands that connect to a server, with libpq's parameters and its meaning of `sslmode`.

use super::parameters::{Parameters, in_home, invalid};
use super::verifier::Verifier;
use futures::future::BoxFuture;
use quiver_base::{Error, Result};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, SupportedProtocolVersion};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::Socket;
use tokio_postgres::config::SslMode;
use tokio_postgres::tls::{ChannelBinding, MakeTlsConnect, TlsConnect, TlsStream};

/// Where distributions keep the certificates that `sslrootcert=system` means.
const SYSTEM_ROOTS: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// Whether and how connections are encrypted.
pub(super) struct Encryption {
    /// What is tried first, and what is tried if the server refuses that.
    pub(super) attempts: (SslMode, Option<SslMode>),
    /// An error here fails only the attempts that use TLS.
    config: Result<Arc<ClientConfig>>,
}

impl Encryption {
    /// Takes the parameters about TLS.
    pub(super) fn of(parameters: &mut Parameters) -> Result<Encryption> {
        let root = parameters.take("sslrootcert");
        let is_system = root.as_deref() == Some("system");
        let mode = parameters
            .take("sslmode")
            .unwrap_or_else(|| if is_system { "verify-full" } else { "prefer" }.to_owned());
        let attempts = match mode.as_str() {
            "disable" => (SslMode::Disable, None),
            "allow" => (SslMode::Disable, Some(SslMode::Require)),
            "prefer" => (SslMode::Prefer, Some(SslMode::Disable)),
            "require" | "verify-ca" | "verify-full" => (SslMode::Require, None),
            _ => return Err(invalid(format!("invalid sslmode value: \"{mode}\""))),
        };
        if is_system && mode != "verify-full" {
            return Err(invalid(format!(
                "weak sslmode \"{mode}\" may not be used with sslrootcert=system (use \"verify-full\")"
            )));
        }
        if parameters.take("gssencmode").is_some_and(|mode| mode == "require") {
            return Err(Error::unsupported("gssencmode=require"));
        }
        let root = match is_system {
            true => std::env::var_os("SSL_CERT_FILE")
                .map(PathBuf::from)
                .or_else(|| SYSTEM_ROOTS.iter().map(PathBuf::from).find(|file| file.exists())),
            false => root.map(PathBuf::from).or_else(|| in_home(".postgresql/root.crt")),
        };
        let mut file = |key, default| parameters.take(key).map(PathBuf::from).or_else(|| in_home(default));
        let files = Files {
            root: root.unwrap_or_default(),
            revoked: file("sslcrl", ".postgresql/root.crl").unwrap_or_default(),
            certificate: file("sslcert", ".postgresql/postgresql.crt").unwrap_or_default(),
            key: file("sslkey", ".postgresql/postgresql.key").unwrap_or_default(),
        };
        let (versions, sends_name) =
            (versions(parameters)?, parameters.take("sslsni").is_none_or(|it| it != "0"));
        let config = files.config(&mode, &versions).map(|mut config| {
            (config.enable_sni, config.alpn_protocols) = (sends_name, vec![b"postgresql".to_vec()]);
            Arc::new(config)
        });
        Ok(Encryption { attempts, config })
    }

    /// A connector for one attempt.
    pub(super) fn connector(&self) -> Connector {
        Connector { config: self.config.clone(), host: String::new(), is_used: Arc::default() }
    }
}

fn versions(parameters: &mut Parameters) -> Result<Vec<&'static SupportedProtocolVersion>> {
    let mut minor = |key, default| match parameters.take(key) {
        None => Ok(default),
        Some(name) => ["TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"]
            .iter()
            .position(|known| known.eq_ignore_ascii_case(&name))
            .ok_or_else(|| invalid(format!("invalid {key} value: \"{name}\""))),
    };
    let allowed = minor("ssl_min_protocol_version", 2)?..=minor("ssl_max_protocol_version", 3)?;
    let known = [(2, &rustls::version::TLS12), (3, &rustls::version::TLS13)];
    Ok(known.into_iter().filter(|(minor, _)| allowed.contains(minor)).map(|(_, version)| version).collect())
}

/// As in libpq, a file that does not exist counts as not given.
struct Files {
    root: PathBuf,
    revoked: PathBuf,
    certificate: PathBuf,
    key: PathBuf,
}

impl Files {
    fn config(&self, mode: &str, versions: &[&'static SupportedProtocolVersion]) -> Result<ClientConfig> {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let verifier = if self.root.exists() {
            let revoked = if self.revoked.exists() {
                read_pem(&self.revoked, "certificate revocation list")?
            } else {
                Vec::new()
            };
            Verifier::trusting(
                &provider,
                read_pem(&self.root, "root certificate")?,
                revoked,
                mode == "verify-full",
            )?
        } else if mode.starts_with("verify") {
            return Err(invalid(format!(
                "root certificate file \"{}\" does not exist: provide it, use sslrootcert=system, or change sslmode",
                self.root.display()
            )));
        } else {
            Verifier::accepting_any(&provider)
        };
        let builder = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(versions)
            .map_err(|cause| invalid(format!("invalid range of TLS versions: {cause}")))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        if !self.certificate.exists() {
            return Ok(builder.with_no_client_auth());
        }
        let chain: Vec<CertificateDer<'static>> = read_pem(&self.certificate, "certificate")?;
        builder.with_client_auth_cert(chain, private_key(&self.key)?).map_err(|cause| {
            invalid(format!(
                "could not use certificate file \"{}\" with its private key: {cause}",
                self.certificate.display()
            ))
        })
    }
}

fn read_pem<T: PemObject>(path: &Path, what: &str) -> Result<Vec<T>> {
    let failed = |cause: &dyn std::fmt::Display| {
        invalid(format!("could not read {what} file \"{}\": {cause}", path.display()))
    };
    let items = T::pem_file_iter(path).and_then(Iterator::collect::<std::result::Result<Vec<T>, _>>);
    match items.map_err(|cause| failed(&cause))? {
        items if items.is_empty() => {
            Err(failed(&format_args!("it contains no unencrypted {what} in PEM format")))
        }
        items => Ok(items),
    }
}

fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>> {
    // A key that root owns may be shared with a group.
    let is_exposed =
        path.metadata().is_ok_and(|file| file.mode() & if file.uid() == 0 { 0o037 } else { 0o077 } != 0);
    if is_exposed {
        return Err(invalid(format!(
            "private key file \"{}\" has group or world access; permissions should be u=rw (0600) or less",
            path.display()
        )));
    }
    Ok(read_pem(path, "private key")?.swap_remove(0))
}

/// Makes the handshake once the server has agreed to TLS.
#[derive(Clone)]
pub(super) struct Connector {
    config: Result<Arc<ClientConfig>>,
    host: String,
    is_used: Arc<AtomicBool>,
}

impl Connector {
    /// Whether the attempt got as far as a handshake.
    pub(super) fn is_used(&self) -> bool {
        self.is_used.load(Ordering::Relaxed)
    }
}

impl MakeTlsConnect<Socket> for Connector {
    type Stream = Encrypted;
    type TlsConnect = Connector;
    type Error = io::Error;

    fn make_tls_connect(&mut self, host: &str) -> io::Result<Connector> {
        Ok(Connector { host: host.to_owned(), ..self.clone() })
    }
}

impl TlsConnect<Socket> for Connector {
    type Stream = Encrypted;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Encrypted>>;

    fn connect(self, socket: Socket) -> Self::Future {
        self.is_used.store(true, Ordering::Relaxed);
        Box::pin(async move {
            let config = self.config.map_err(|error| io::Error::other(error.message().to_owned()))?;
            let name = ServerName::try_from(self.host).map_err(io::Error::other)?;
            tokio_rustls::TlsConnector::from(config).connect(name, socket).await.map(Encrypted)
        })
    }
}

/// A connection behind its handshake.
pub(super) struct Encrypted(tokio_rustls::client::TlsStream<Socket>);

impl TlsStream for Encrypted {
    fn channel_binding(&self) -> ChannelBinding {
        let certificate = self.0.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let hash = certificate.and_then(|certificate| quiver_sql::tls_end_point(certificate));
        hash.map_or_else(ChannelBinding::none, ChannelBinding::tls_server_end_point)
    }
}

impl AsyncRead for Encrypted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Encrypted {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
