//! Verifies a server's certificate by libpq's rules. They differ from those of the web in three ways: the host name is checked
//! only on request, a self-signed certificate may be its own root, and a certificate without alternative names is matched by its
//! common name.

use super::parameters::invalid;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct Verifier {
    algorithms: WebPkiSupportedAlgorithms,
    /// `None`: any certificate is accepted, as with `sslmode=require` without a root certificate.
    trust: Option<Trust>,
}

#[derive(Debug)]
struct Trust {
    roots: Vec<CertificateDer<'static>>,
    chains: Arc<WebPkiServerVerifier>,
    checks_host: bool,
}

impl Verifier {
    pub(super) fn accepting_any(provider: &CryptoProvider) -> Verifier {
        Verifier { algorithms: provider.signature_verification_algorithms, trust: None }
    }

    pub(super) fn trusting(
        provider: &Arc<CryptoProvider>,
        roots: Vec<CertificateDer<'static>>,
        revoked: Vec<CertificateRevocationListDer<'static>>,
        checks_host: bool,
    ) -> quiver_base::Result<Verifier> {
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(roots.iter().cloned());
        let chains = WebPkiServerVerifier::builder_with_provider(Arc::new(store), provider.clone())
            .with_crls(revoked)
            .build()
            .map_err(|cause| invalid(format!("could not use the root certificates: {cause}")))?;
        Ok(Verifier {
            trust: Some(Trust { roots, chains, checks_host }),
            ..Verifier::accepting_any(provider)
        })
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        use CertificateError::{NotValidForName, NotValidForNameContext, Other};
        let Some(trust) = &self.trust else { return Ok(ServerCertVerified::assertion()) };
        let is_root = trust.roots.iter().any(|root| root[..] == certificate[..]);
        match trust.chains.verify_server_cert(certificate, intermediates, host, ocsp_response, now) {
            // The name is checked after the chain.
            Ok(_) | Err(Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. })) => {}
            // Web PKI rules reject a CA certificate as a server's certificate, but only after checking its dates.
            Err(Error::InvalidCertificate(Other(_))) if is_root => {}
            Err(error) => return Err(error),
        }
        if trust.checks_host {
            match rustls::client::verify_server_name(&ParsedCertificate::try_from(certificate)?, host) {
                Err(Error::InvalidCertificate(NotValidForNameContext { presented, .. }))
                    if presented.is_empty()
                        && common_name(certificate).is_some_and(|name| matches(name, &host.to_str())) => {}
                checked => checked?,
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Whether a certificate's name matches the host. A leading `*` stands for one label.
fn matches(name: &str, host: &str) -> bool {
    match (name.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, of_host))) => domain.eq_ignore_ascii_case(of_host),
        _ => name.eq_ignore_ascii_case(host),
    }
}

/// The first common name in the subject of an X.509 v3 certificate (RFC 5280).
fn common_name(certificate: &[u8]) -> Option<&str> {
    const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];
    // Version, serial number, signature algorithm, issuer and validity come before the subject.
    let subject = der_items(der_items(der_items(certificate).next()?).next()?).nth(5)?;
    der_items(subject).flat_map(der_items).find_map(|attribute| {
        let mut fields = der_items(attribute);
        let (kind, value) = (fields.next()?, fields.next()?);
        std::str::from_utf8(value).ok().filter(|_| kind == COMMON_NAME)
    })
}

/// The contents of consecutive DER items, up to the first that is malformed.
fn der_items(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (&[_tag, first], rest) = bytes.split_first_chunk()?;
        let (length, rest) = match first {
            0..0x80 => (usize::from(first), rest),
            _ => {
                let (digits, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
                (digits.iter().fold(0, |length, digit| (length << 8) | usize::from(*digit)), rest)
            }
        };
        let (content, rest) = rest.split_at_checked(length)?;
        bytes = rest;
        Some(content)
    })
}
