//! Mutual TLS between nodes. Each side presents a certificate signed by the cluster's authority and valid for its host name.

use crate::pem::{certificates, private_key, refused, version_1_public_key};
use crate::renewed::Renewed;
use quiver_base::{Error, Result, SqlState};
use rustls::RootCertStore;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

/// The paths of a node's certificate, its private key and the cluster's certificate authority.
#[derive(Clone, Debug)]
pub struct TlsConfig {
    /// The node's certificate, as PEM. It must be valid for both server and client authentication.
    pub cert: PathBuf,
    /// The certificate's private key, as PEM.
    pub key: PathBuf,
    /// The authority that signs the nodes' certificates, as PEM.
    pub ca: PathBuf,
}

/// The TLS configuration for connections between nodes.
pub(crate) struct Tls {
    acceptor: TlsAcceptor,
    connector: TlsConnector,
    node_verifier: Arc<WebPkiServerVerifier>,
}

impl Tls {
    /// Loads the files and reloads them whenever they change, because nodes with expired certificates reject each other.
    pub(crate) fn renewed(files: &TlsConfig) -> Result<Renewed<Tls>> {
        let files = files.clone();
        let all = vec![files.cert.clone(), files.key.clone(), files.ca.clone()];
        Renewed::new(all, move || Tls::load(&files))
    }

    /// Reads the files and checks that they belong together.
    fn load(files: &TlsConfig) -> Result<Tls> {
        let setup = |cause: &dyn std::fmt::Display| refused("could not set up TLS between nodes", cause);
        let mut roots = RootCertStore::empty();
        for certificate in certificates(&files.ca)? {
            roots.add(certificate).map_err(|cause| setup(&cause))?;
        }
        let roots = Arc::new(roots);
        let (chain, key) = (certificates(&files.cert)?, private_key(&files.key)?);
        if chain.first().is_some_and(|certificate| version_1_public_key(certificate).is_some()) {
            let what = format!("certificate \"{}\" cannot identify a node", files.cert.display());
            return Err(refused(&what, &"it is an X.509 version 1 certificate, and version 3 is required")
                .with_hint("Issue it with a subjectAltName extension that names the host of --rpc."));
        }
        #[expect(deprecated, reason = "Cargo.toml says why Quiver uses ring")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let node_verifier = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider.clone());
        let node_verifier = node_verifier.build().map_err(|cause| setup(&cause))?;
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone());
        let verifier = verifier.build().map_err(|cause| setup(&cause))?;
        let server = rustls::ServerConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .map_err(|cause| setup(&cause))?
            .with_client_cert_verifier(verifier)
            .with_single_cert(chain.clone(), key.clone_key())
            .map_err(|cause| setup(&cause))?;
        let client = rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|cause| setup(&cause))?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, key)
            .map_err(|cause| setup(&cause))?;
        Ok(Tls {
            acceptor: TlsAcceptor::from(Arc::new(server)),
            connector: TlsConnector::from(Arc::new(client)),
            node_verifier,
        })
    }

    pub(crate) async fn accept(&self, stream: TcpStream) -> Result<TlsStream<TcpStream>> {
        self.acceptor.accept(stream).await.map(TlsStream::from).map_err(|cause| failed("a caller", cause))
    }

    /// Fails with F0000 unless a caller's certificate is that of a node at `host`.
    ///
    /// The handshake accepts every client certificate of the authority. A node also accepts connections, so its certificate must
    /// be valid for a server of that name as well.
    pub(crate) fn require_node(&self, stream: &TlsStream<TcpStream>, host: &str) -> Result<()> {
        let not_a_node = |cause: &dyn std::fmt::Display| {
            refused(&format!("the peer's certificate is not valid for a node at \"{host}\""), cause)
        };
        let name = ServerName::try_from(host).map_err(|cause| not_a_node(&cause))?;
        let chain = stream.get_ref().1.peer_certificates().and_then(<[_]>::split_first);
        let (certificate, intermediates) =
            chain.ok_or_else(|| not_a_node(&"the peer sent no certificate"))?;
        let verified =
            self.node_verifier.verify_server_cert(certificate, intermediates, &name, &[], UnixTime::now());
        verified.map(drop).map_err(|cause| not_a_node(&cause))
    }

    pub(crate) async fn connect(&self, host: &str, stream: TcpStream) -> Result<TlsStream<TcpStream>> {
        let name = ServerName::try_from(host.to_owned()).map_err(|cause| {
            refused(&format!("\"{host}\" is not a valid host name for a certificate"), &cause)
        })?;
        self.connector.connect(name, stream).await.map(TlsStream::from).map_err(|cause| failed(host, cause))
    }
}

fn failed(whom: &str, cause: std::io::Error) -> Error {
    Error::new(
        SqlState::CONNECTION_FAILURE,
        format!("could not establish a TLS connection with {whom}: {cause}"),
    )
}
