//! The options of `pgp_sym_encrypt` and `pgp_sym_decrypt`, such as `'cipher-algo=aes256, compress-algo=1'`.

use super::hashes::{self, Hash};
use super::{failure, integer, lowered};
use quiver_base::{Error, Result};

/// The numbers of the ciphers in OpenPGP.
pub(super) const AES128: u8 = 7;
pub(super) const AES256: u8 = 9;

pub(super) struct Options {
    pub(super) cipher: u8,
    /// The cipher of the session key, if it differs from that of the data.
    pub(super) key_cipher: Option<u8>,
    pub(super) has_session_key: bool,
    pub(super) has_integrity_check: bool,
    /// How the key is derived: 0 without a salt, 1 with one, 3 with a salt and repetitions.
    pub(super) s2k_mode: u8,
    /// The least number of bytes that the derivation hashes.
    pub(super) s2k_count: Option<usize>,
    pub(super) s2k_hash: Hash,
    /// 0 for none, 1 for ZIP, 2 for ZLIB.
    pub(super) compression: u8,
    pub(super) compression_level: u32,
    pub(super) converts_crlf: bool,
    pub(super) is_unicode: bool,
}

impl Options {
    pub(super) fn parse(text: Option<&[u8]>) -> Result<Options> {
        let mut options = Options {
            cipher: AES128,
            key_cipher: None,
            has_session_key: false,
            has_integrity_check: true,
            s2k_mode: 3,
            s2k_count: None,
            s2k_hash: hashes::SHA1,
            compression: 0,
            compression_level: 6,
            converts_crlf: false,
            is_unicode: false,
        };
        let text = text.map(lowered).unwrap_or_default();
        for option in text.split_terminator(',') {
            let (name, value) = option.split_once('=').ok_or_else(illegal)?;
            options.set(name.trim(), value.trim())?;
        }
        Ok(options)
    }

    fn set(&mut self, name: &str, value: &str) -> Result<()> {
        match (name, integer(value.as_bytes())) {
            _ if value.is_empty() || value.contains([' ', '=']) => return Err(illegal()),
            ("cipher-algo", _) => self.cipher = cipher(value)?,
            ("s2k-cipher-algo", _) => self.key_cipher = Some(cipher(value)?),
            ("sess-key", flag) => self.has_session_key = flag != 0,
            ("disable-mdc", flag) => self.has_integrity_check = flag == 0,
            ("s2k-mode", mode @ (0 | 1 | 3)) => self.s2k_mode = mode as u8,
            ("s2k-count", count @ 1_024..=65_011_712) if self.s2k_mode == 3 => {
                self.s2k_count = Some(count as usize)
            }
            ("s2k-digest-algo", _) => {
                let hash = hashes::named(value.as_bytes()).ok().filter(|_| value != "sha224");
                self.s2k_hash = hash.ok_or_else(|| failure("Unsupported digest algorithm"))?;
            }
            ("compress-algo", algorithm @ 0..=2) => self.compression = algorithm as u8,
            ("compress-algo", 3) => return Err(failure("Unsupported compression algorithm")),
            ("compress-level", level @ 0..=9) => self.compression_level = level as u32,
            ("convert-crlf", flag) => self.converts_crlf = flag != 0,
            ("unicode-mode", flag) => self.is_unicode = flag != 0,
            _ if name == "debug" || name.starts_with("expect-") => {
                return Err(Error::unsupported(format!("the option {name}")));
            }
            _ => return Err(illegal()),
        }
        Ok(())
    }
}

fn cipher(name: &str) -> Result<u8> {
    match name {
        "aes" | "aes128" => Ok(AES128),
        "aes192" => Ok(AES128 + 1),
        "aes256" => Ok(AES256),
        "bf" | "blowfish" | "3des" | "cast5" => Err(Error::unsupported(format!("the cipher {name}"))),
        _ => Err(failure("Unsupported cipher algorithm")),
    }
}

pub(super) fn illegal() -> Error {
    failure("Illegal argument to function")
}
