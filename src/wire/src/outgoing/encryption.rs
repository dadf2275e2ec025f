//! TLS for connections to a server, with libpq's parameters and its meaning of `sslmode`.

use super::parameters::{Parameters, in_home, invalid};
use super::verifier::Verifier;
use quiver_base::{Error, Result};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, SupportedProtocolVersion};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Where distributions keep the certificates that `sslrootcert=system` means.
const SYSTEM_ROOTS: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// How one attempt to connect is encrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attempt {
    /// Without encryption.
    Plain,
    /// With TLS if the server supports it.
    TlsIfOffered,
    /// With TLS.
    Tls,
}

/// Whether and how connections are encrypted.
#[derive(Debug)]
pub struct Encryption {
    /// The first attempt, and the fallback if the server refuses it.
    pub attempts: (Attempt, Option<Attempt>),
    /// The TLS configuration. An error here fails only the attempts that use TLS.
    pub config: Result<Arc<ClientConfig>>,
}

impl Encryption {
    /// Consumes the TLS-related parameters.
    pub fn of(parameters: &mut Parameters) -> Result<Encryption> {
        let root = parameters.take("sslrootcert");
        let is_system = root.as_deref() == Some("system");
        let mode = parameters
            .take("sslmode")
            .unwrap_or_else(|| if is_system { "verify-full" } else { "prefer" }.to_owned());
        let attempts = match mode.as_str() {
            "disable" => (Attempt::Plain, None),
            "allow" => (Attempt::Plain, Some(Attempt::Tls)),
            "prefer" => (Attempt::TlsIfOffered, Some(Attempt::Plain)),
            "require" | "verify-ca" | "verify-full" => (Attempt::Tls, None),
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
        #[expect(deprecated, reason = "Cargo.toml says why Quiver uses ring")]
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
