//! TLS for client connections: loads the server's certificate and key, and computes the certificate's hash for SCRAM channel
//! binding (tls-server-end-point, RFC 5929).

use quiver_base::Result;
use quiver_rpc::Renewed;
use quiver_rpc::pem::{certificates, der_item, private_key, refused, version_1_public_key};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512, Sha512_224, Sha512_256};
use std::path::PathBuf;
use std::sync::Arc;
use tokio_rustls::TlsAcceptor;

/// The paths of the server's certificate and private key.
#[derive(Clone, Debug)]
pub struct TlsFiles {
    /// The certificate chain, as PEM.
    pub cert: PathBuf,
    /// The certificate's private key, as PEM.
    pub key: PathBuf,
}

/// The TLS configuration for client connections.
pub struct Tls {
    pub(crate) acceptor: TlsAcceptor,
    /// Accepts HTTPS connections with the same certificate.
    pub https: TlsAcceptor,
    certificate: Option<CertificateDer<'static>>,
    /// The certificate's hash for channel binding. `None` if no hash is defined for its signature algorithm.
    pub end_point: Option<Vec<u8>>,
}

impl std::fmt::Debug for Tls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tls").field("end_point", &self.end_point.is_some()).finish_non_exhaustive()
    }
}

/// The ALPN protocol name. A client that starts TLS directly must request it, and other clients may.
const PROTOCOL: &[u8] = b"postgresql";

impl Tls {
    /// Loads the files and reloads them whenever they change.
    pub fn renewed(files: &TlsFiles) -> Result<Renewed<Tls>> {
        let files = files.clone();
        Renewed::new(vec![files.cert.clone(), files.key.clone()], move || Tls::load(&files))
    }

    /// Whether the certificate was issued for this host name.
    pub fn is_for(&self, host: &str) -> bool {
        let parsed = self.certificate.as_ref().and_then(|it| ParsedCertificate::try_from(it).ok());
        let both = parsed.zip(ServerName::try_from(host).ok());
        both.is_some_and(|(parsed, name)| rustls::client::verify_server_name(&parsed, &name).is_ok())
    }

    /// Reads both files and checks that they belong together.
    fn load(files: &TlsFiles) -> Result<Tls> {
        let chain = certificates(&files.cert)?;
        let end_point = chain.first().and_then(|certificate| end_point(certificate));
        let certificate = chain.first().cloned();
        let key = private_key(&files.key)?;
        #[expect(deprecated, reason = "Cargo.toml says why Quiver uses ring")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let mismatch = |cause: &dyn std::fmt::Display| {
            let what = format!(
                "certificate \"{}\" and private key \"{}\" cannot be used together",
                files.cert.display(),
                files.key.display()
            );
            refused(&what, cause)
        };
        // rustls cannot parse a version 1 certificate to compare its key. PostgreSQL serves one, and libpq accepts it.
        let certified = match chain.first().and_then(|certificate| version_1_public_key(certificate)) {
            None => CertifiedKey::from_der(chain, key, &provider).map_err(|cause| mismatch(&cause))?,
            Some(public_key) => {
                let key = provider.key_provider.load_private_key(key).map_err(|cause| mismatch(&cause))?;
                if key.public_key().is_some_and(|own| own.as_ref() != public_key) {
                    return Err(mismatch(&"the certificate is for another key"));
                }
                let certificate = files.cert.display();
                tracing::warn!(
                    %certificate,
                    "TLS: some clients reject an X.509 version 1 certificate; reissue it with a \
                     subjectAltName extension, which makes it version 3"
                );
                CertifiedKey::new(chain, key)
            }
        };
        let mut config = rustls::ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|cause| refused("could not set up TLS", &cause))?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(certified)));
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        let https = TlsAcceptor::from(Arc::new(config.clone()));
        config.alpn_protocols = vec![PROTOCOL.to_vec()];
        Ok(Tls { acceptor: TlsAcceptor::from(Arc::new(config)), https, certificate, end_point })
    }
}

/// Hashes the certificate with the hash function of its signature, using SHA-256 in place of MD5 and SHA-1 (RFC 5929). Returns
/// `None` if the signature algorithm names no hash function, as with Ed25519. Clients could not bind to such a certificate, so
/// channel binding is then not offered.
pub fn end_point(certificate: &[u8]) -> Option<Vec<u8>> {
    let (_, certificate_fields, _) = der_item(certificate)?;
    let (_, _, after_body) = der_item(certificate_fields)?;
    let (_, algorithm, _) = der_item(after_body)?;
    Some(match signature_hash(algorithm)? {
        Hash::Md5 | Hash::Sha1 | Hash::Sha256 => Sha256::digest(certificate).to_vec(),
        Hash::Sha224 => Sha224::digest(certificate).to_vec(),
        Hash::Sha384 => Sha384::digest(certificate).to_vec(),
        Hash::Sha512 => Sha512::digest(certificate).to_vec(),
        Hash::Sha512To224 => Sha512_224::digest(certificate).to_vec(),
        Hash::Sha512To256 => Sha512_256::digest(certificate).to_vec(),
    })
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Hash {
    Md5,
    Sha1,
    Sha224,
    Sha256,
    Sha384,
    Sha512,
    Sha512To224,
    Sha512To256,
}

/// The hash function of a signature, given its AlgorithmIdentifier (RFC 5280) without tag and length.
fn signature_hash(algorithm: &[u8]) -> Option<Hash> {
    const RSA: [u8; 8] = [0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01];
    const ECDSA: [u8; 6] = [0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04];
    let (_, oid, parameters) = der_item(algorithm)?;
    if let Some(scheme) = oid.strip_prefix(&RSA) {
        return match scheme {
            [4] => Some(Hash::Md5),
            [5] => Some(Hash::Sha1),
            [10] => pss_hash(parameters),
            [11] => Some(Hash::Sha256),
            [12] => Some(Hash::Sha384),
            [13] => Some(Hash::Sha512),
            [14] => Some(Hash::Sha224),
            [15] => Some(Hash::Sha512To224),
            [16] => Some(Hash::Sha512To256),
            _ => None,
        };
    }
    match oid.strip_prefix(&ECDSA)? {
        [1] => Some(Hash::Sha1),
        [3, 1] => Some(Hash::Sha224),
        [3, 2] => Some(Hash::Sha256),
        [3, 3] => Some(Hash::Sha384),
        [3, 4] => Some(Hash::Sha512),
        _ => None,
    }
}

/// The hash function in the parameters of RSASSA-PSS (RFC 4055). It is the first parameter and defaults to SHA-1.
fn pss_hash(parameters: &[u8]) -> Option<Hash> {
    const HASH_ALGORITHM: u8 = 0xa0;
    const SHA1: [u8; 5] = [0x2b, 0x0e, 0x03, 0x02, 0x1a];
    const SHA2: [u8; 8] = [0x60, 0x86, 0x48, 0x01, 0x65, 0x03, 0x04, 0x02];
    if parameters.is_empty() {
        return Some(Hash::Sha1);
    }
    let (_, parameters, _) = der_item(parameters)?;
    if parameters.first() != Some(&HASH_ALGORITHM) {
        return Some(Hash::Sha1);
    }
    let (_, tagged, _) = der_item(parameters)?;
    let (_, algorithm, _) = der_item(tagged)?;
    let (_, oid, _) = der_item(algorithm)?;
    if oid == SHA1 {
        return Some(Hash::Sha1);
    }
    match oid.strip_prefix(&SHA2)? {
        [1] => Some(Hash::Sha256),
        [2] => Some(Hash::Sha384),
        [3] => Some(Hash::Sha512),
        [4] => Some(Hash::Sha224),
        [5] => Some(Hash::Sha512To224),
        [6] => Some(Hash::Sha512To256),
        _ => None,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;

    fn item(tag: u8, content: &[u8]) -> Vec<u8> {
        [&[tag, content.len() as u8], content].concat()
    }

    /// Builds only the parts of a certificate that `end_point` reads: a body, then a signature algorithm.
    fn certificate(oid: &[u8], parameters: &[u8]) -> Vec<u8> {
        let algorithm = item(0x30, &[&item(6, oid), parameters].concat());
        item(0x30, &[item(0x30, b"body"), algorithm, item(3, b"signature")].concat())
    }

    fn rsa(last: u8, parameters: &[u8]) -> Vec<u8> {
        certificate(&[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01, last], parameters)
    }

    #[test]
    fn the_hash_is_that_of_the_signature() {
        let length = |certificate: Vec<u8>| end_point(&certificate).map(|hash| hash.len());
        let null = item(5, &[]);
        for (last, bytes) in [(4, 32), (5, 32), (11, 32), (12, 48), (13, 64), (14, 28), (15, 28), (16, 32)] {
            assert_eq!(length(rsa(last, &null)), Some(bytes), "{last}");
        }
        let ecdsa = |rest: &[u8]| certificate(&[&[0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04], rest].concat(), &[]);
        for (rest, bytes) in [(&[1][..], 32), (&[3, 1], 28), (&[3, 2], 32), (&[3, 3], 48), (&[3, 4], 64)] {
            assert_eq!(length(ecdsa(rest)), Some(bytes), "{rest:?}");
        }
        assert_eq!(length(certificate(&[0x2b, 0x65, 0x70], &[])), None, "Ed25519 names none");
        assert_eq!(length(rsa(7, &null)), None);
    }

    #[test]
    fn rsa_pss_names_its_hash_among_its_parameters() {
        let hash = |oid: &[u8]| item(0xa0, &item(0x30, &[item(6, oid), item(5, &[])].concat()));
        let sha2 = |last: u8| hash(&[0x60, 0x86, 0x48, 0x01, 0x65, 0x03, 0x04, 0x02, last]);
        let salt = item(0xa2, &item(2, &[32]));
        let length = |first: &[u8]| {
            let parameters = item(0x30, &[first, &salt].concat());
            end_point(&rsa(10, &parameters)).map(|hash| hash.len())
        };
        for (last, bytes) in [(1, 32), (2, 48), (3, 64), (4, 28), (5, 28), (6, 32)] {
            assert_eq!(length(&sha2(last)), Some(bytes), "{last}");
        }
        assert_eq!(length(&sha2(8)), None, "SHA-3");
        // SHA-1, whether explicit or the default, is replaced by SHA-256.
        assert_eq!(length(&hash(&[0x2b, 0x0e, 0x03, 0x02, 0x1a])), Some(32));
        assert_eq!(length(&[]), Some(32));
        assert_eq!(end_point(&rsa(10, &item(0x30, &[]))).unwrap().len(), 32);
        assert_eq!(end_point(&rsa(10, &[])).unwrap().len(), 32);
    }

    #[test]
    fn garbage_has_no_end_point() {
        let whole = rsa(11, &[]);
        for length in 0..whole.len() - 1 {
            assert_eq!(end_point(&whole[..length]), None, "{length}");
        }
        assert_eq!(end_point(&[0x30, 0x89, 1, 1, 1, 1, 1, 1, 1, 1, 1]), None);
    }
}
