//! Loads certificates and private keys from PEM files. As in PostgreSQL, a key that other users can read is refused.

use quiver_base::{Error, Result, SqlState};
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::path::Path;

/// Loads a certificate chain. Fails with F0000 if the file contains no certificate.
pub fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let what = || format!("could not load certificate file \"{}\"", path.display());
    let chain: std::result::Result<Vec<_>, pem::Error> =
        CertificateDer::pem_file_iter(path).and_then(Iterator::collect);
    match chain {
        Ok(chain) if chain.is_empty() => Err(refused(&what(), &"the file contains no certificate")),
        Ok(chain) => Ok(chain),
        Err(cause) => Err(refused(&what(), &cause)),
    }
}

/// Loads a private key. Fails with F0000 if other users have access to the file.
pub fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>> {
    let what = || format!("could not load private key file \"{}\"", path.display());
    let metadata = std::fs::metadata(path).map_err(|cause| refused(&what(), &cause))?;
    refuse_readable_by_others(path, &metadata)?;
    PrivateKeyDer::from_pem_file(path).map_err(|cause| refused(&what(), &cause))
}

/// Returns the SubjectPublicKeyInfo of an X.509 version 1 certificate, and `None` for any other.
pub fn version_1_public_key(certificate: &[u8]) -> Option<&[u8]> {
    const INTEGER: u8 = 2;
    let (_, certificate_fields, _) = der_item(certificate)?;
    let (_, fields, _) = der_item(certificate_fields)?;
    // Later versions begin with their version number, and version 1 with its serial number.
    let (INTEGER, _, mut rest) = der_item(fields)? else { return None };
    for _field in ["signature", "issuer", "validity", "subject"] {
        (_, _, rest) = der_item(rest)?;
    }
    let (_, _, after_key) = der_item(rest)?;
    Some(&rest[..rest.len() - after_key.len()])
}

/// Splits off the first item of a DER encoding. Returns its tag, its content and the bytes after it.
pub fn der_item(bytes: &[u8]) -> Option<(u8, &[u8], &[u8])> {
    let (&tag, rest) = bytes.split_first()?;
    let (&first, rest) = rest.split_first()?;
    let (length, rest) = if first < 0x80 {
        (usize::from(first), rest)
    } else {
        let (digits, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
        if digits.len() > 4 {
            return None;
        }
        (digits.iter().fold(0, |length, digit| length << 8 | usize::from(*digit)), rest)
    };
    let (content, after) = rest.split_at_checked(length)?;
    Some((tag, content, after))
}

/// Builds the F0000 error for files that TLS cannot be set up with.
pub fn refused(what: &str, cause: &dyn std::fmt::Display) -> Error {
    Error::new(SqlState::CONFIG_FILE_ERROR, format!("{what}: {cause}"))
}

/// Checks a key file's permissions as PostgreSQL does: only the owner may have access, except that a key owned by root may be
/// readable by its group.
#[cfg(unix)]
fn refuse_readable_by_others(path: &Path, metadata: &std::fs::Metadata) -> Result<()> {
    use std::os::unix::fs::MetadataExt;
    let forbidden = if metadata.uid() == 0 { 0o027 } else { 0o077 };
    if metadata.mode() & forbidden == 0 {
        return Ok(());
    }
    let message = format!("private key file \"{}\" has group or world access", path.display());
    Err(Error::new(SqlState::CONFIG_FILE_ERROR, message)
        .with_hint("Set its permissions to u=rw (0600), or to u=rw,g=r (0640) if it belongs to root."))
}

#[cfg(not(unix))]
fn refuse_readable_by_others(_: &Path, _: &std::fs::Metadata) -> Result<()> {
    Ok(())
}
