//! OpenPGP messages that are encrypted with a password (RFC 4880), as `pgp_sym_encrypt` and `gpg --symmetric` write them.

use super::ciphers::Direction::{Decrypt, Encrypt};
use super::ciphers::{Aes, BLOCK};
use super::hashes::{self, Hash, SHA1};
use super::pgp_options::{AES128, AES256, Options, illegal};
use super::pgp_packets::{
    self as packets, COMPRESSED, ENCRYPTED, ENCRYPTED_WITH_CHECK, LITERAL, SESSION_KEY,
};
use super::{failure, random_bytes};
use flate2::Compression;
use flate2::read::{DeflateDecoder, DeflateEncoder, ZlibDecoder, ZlibEncoder};
use quiver_base::{Error, MemoryBudget, Reservation, Result, SqlState, check_interrupts};
use std::borrow::Cow;
use std::io::Read;
use std::sync::Arc;

/// The encrypted data begins with a random block, followed by a copy of its last two bytes.
const PREFIX: usize = BLOCK + 2;

/// The header of the packet that ends the data with its SHA-1 hash.
const CHECK_HEADER: [u8; 2] = [0xD3, 20];

/// A short message can expand a thousandfold, so its size does not bound the memory of a call.
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Content {
    Text,
    Bytes,
}

pub(super) fn encrypt(
    content: Content,
    data: &[u8],
    password: &[u8],
    options: Option<&[u8]>,
) -> Result<Vec<u8>> {
    let options = Options::parse(options)?;
    if password.is_empty() {
        return Err(illegal());
    }
    let (key_packet, aes) = write_key(password, &options)?;
    let mut body = random_bytes(BLOCK);
    body.extend_from_within(BLOCK - 2..);
    body.extend(compress(write_literal(content, data, &options), &options)?);
    let data_packet = if options.has_integrity_check {
        body.extend(CHECK_HEADER);
        body.extend(SHA1.digest(&body));
        aes.cfb(Encrypt, &[], &mut body);
        body.insert(0, 1);
        packets::write(ENCRYPTED_WITH_CHECK, &body)
    } else {
        let (prefix, rest) = body.split_at_mut(PREFIX);
        aes.cfb(Encrypt, &[], prefix);
        aes.cfb(Encrypt, &prefix[2..], rest);
        packets::write(ENCRYPTED, &body)
    };
    Ok([key_packet, data_packet].concat())
}

pub(super) fn decrypt(
    content: Content,
    mut message: &[u8],
    password: &[u8],
    options: Option<&[u8]>,
    memory: &Arc<MemoryBudget>,
) -> Result<Vec<u8>> {
    let options = Options::parse(options)?;
    if password.is_empty() {
        return Err(illegal());
    }
    let (mut aes, mut plain) = (None, None);
    while !message.is_empty() {
        match (packets::read(&mut message).ok_or_else(corrupt)?, &aes) {
            ((packets::MARKER, _), _) => {}
            ((packets::SESSION_KEY_FOR_PUBLIC_KEY, _), _) => {
                return Err(Error::unsupported("a message for a public key"));
            }
            ((SESSION_KEY, body), None) => aes = Some(read_key(&body, password)?),
            // PostgreSQL also tries only the first password.
            ((SESSION_KEY, _), Some(_)) => {}
            ((tag @ (ENCRYPTED | ENCRYPTED_WITH_CHECK), body), Some(aes)) if plain.is_none() => {
                plain = Some(decrypt_body(tag, body.into_owned(), aes).ok_or_else(corrupt)?);
            }
            _ => return Err(corrupt()),
        }
    }
    let plain = plain.ok_or_else(corrupt)?;
    match only_packet(&plain[PREFIX..])? {
        (COMPRESSED, body) => {
            let mut reserved = memory.empty();
            read_literal(content, only_packet(&decompress(&body, &mut reserved)?)?, &options)
        }
        packet => read_literal(content, packet, &options),
    }
}

fn corrupt() -> Error {
    failure("Wrong key or corrupt data")
}

/// The packet from which a reader derives the key, and the cipher for the data.
fn write_key(password: &[u8], options: &Options) -> Result<(Vec<u8>, Aes)> {
    let key_cipher = options.key_cipher.filter(|_| options.has_session_key).unwrap_or(options.cipher);
    let salt = random_bytes(if options.s2k_mode == 0 { 0 } else { 8 });
    let count = (options.s2k_mode == 3).then(|| match options.s2k_count {
        Some(wanted) => (0..=u8::MAX).find(|it| hashed_bytes(*it) >= wanted).unwrap_or(u8::MAX),
        None => rand::random_range(96..128),
    });
    let mut body = vec![4, key_cipher, options.s2k_mode, options.s2k_hash.number];
    body.extend(salt.iter().copied().chain(count));
    let mut key = derive_key(password, &salt, count, options.s2k_hash, key_bytes(key_cipher))?;
    if options.has_session_key {
        let session_key = random_bytes(key_bytes(options.cipher));
        let mut sealed = [&[options.cipher], &session_key[..]].concat();
        Aes::new(&key).cfb(Encrypt, &[], &mut sealed);
        body.extend(sealed);
        key = session_key;
    }
    Ok((packets::write(SESSION_KEY, &body), Aes::new(&key)))
}

fn read_key(body: &[u8], password: &[u8]) -> Result<Aes> {
    let [4, cipher, mode, hash, rest @ ..] = body else { return Err(corrupt()) };
    let (salt, count, sealed) = match (mode, rest.split_at_checked(8)) {
        (0, _) => (&rest[..0], None, rest),
        (1, Some((salt, sealed))) => (salt, None, sealed),
        (3, Some((salt, [count, sealed @ ..]))) => (salt, Some(*count), sealed),
        _ => return Err(corrupt()),
    };
    let hash = hashes::numbered(*hash).ok_or_else(|| failure("Unsupported digest algorithm"))?;
    if !(AES128..=AES256).contains(cipher) {
        return Err(Error::unsupported("a message with another cipher than AES"));
    }
    let aes = Aes::new(&derive_key(password, salt, count, hash, key_bytes(*cipher))?);
    let mut session_key = sealed.to_vec();
    aes.cfb(Decrypt, &[], &mut session_key);
    match &session_key[..] {
        [] => Ok(aes),
        [cipher @ AES128..=AES256, key @ ..] if key.len() == key_bytes(*cipher) => Ok(Aes::new(key)),
        _ => Err(corrupt()),
    }
}

fn key_bytes(cipher: u8) -> usize {
    16 + 8 * usize::from(cipher - AES128)
}

/// Decodes the count of a key derivation.
fn hashed_bytes(count: u8) -> usize {
    usize::from(16 + count % 16) << (count / 16 + 6)
}

fn derive_key(password: &[u8], salt: &[u8], count: Option<u8>, hash: Hash, length: usize) -> Result<Vec<u8>> {
    let unit = [salt, password].concat();
    let total = count.map_or(0, hashed_bytes).max(unit.len());
    // Hash functions are several times as fast on long inputs.
    let units = unit.repeat(total.min(4_096).div_ceil(unit.len()));
    let (mut key, mut zeros) = (Vec::new(), Vec::new());
    while key.len() < length {
        let mut state = (hash.start)();
        state.update(&zeros);
        for done in (0..total).step_by(units.len()) {
            check_interrupts()?;
            state.update(&units[..units.len().min(total - done)]);
        }
        key.extend(state.finalize());
        zeros.push(0);
    }
    key.truncate(length);
    Ok(key)
}

/// The prefix and the packets inside an encrypted packet, or `None` if a check fails.
fn decrypt_body(tag: u8, mut body: Vec<u8>, aes: &Aes) -> Option<Vec<u8>> {
    if tag == ENCRYPTED {
        let (prefix, rest) = body.split_at_mut_checked(PREFIX)?;
        aes.cfb(Decrypt, &prefix[2..], rest);
        aes.cfb(Decrypt, &[], prefix);
    } else {
        body.first().filter(|version| **version == 1)?;
        body.remove(0);
        aes.cfb(Decrypt, &[], &mut body);
        let expected = body.split_off(body.len().checked_sub(usize::from(CHECK_HEADER[1]))?);
        if SHA1.digest(&body) != expected {
            return None;
        }
        body.truncate(body.strip_suffix(&CHECK_HEADER)?.len());
    }
    (body.get(BLOCK..PREFIX)? == &body[BLOCK - 2..BLOCK]).then_some(body)
}

fn only_packet(mut bytes: &[u8]) -> Result<(u8, Cow<'_, [u8]>)> {
    packets::read(&mut bytes).filter(|_| bytes.is_empty()).ok_or_else(corrupt)
}

fn write_literal(content: Content, data: &[u8], options: &Options) -> Vec<u8> {
    let format = match content {
        Content::Bytes => b'b',
        Content::Text if options.is_unicode => b'u',
        Content::Text => b't',
    };
    // The file has no name and no date.
    let mut body = vec![format, 0, 0, 0, 0, 0];
    if content == Content::Text && options.converts_crlf {
        body.extend(data.split(|it| *it == b'\n').collect::<Vec<_>>().join(&b"\r\n"[..]));
    } else {
        body.extend_from_slice(data);
    }
    packets::write(LITERAL, &body)
}

fn read_literal(content: Content, (tag, body): (u8, Cow<'_, [u8]>), options: &Options) -> Result<Vec<u8>> {
    let (LITERAL, [format, name_length, rest @ ..]) = (tag, &body[..]) else { return Err(corrupt()) };
    let data = rest.get(usize::from(*name_length) + 4..).ok_or_else(corrupt)?;
    match content {
        Content::Text if !b"tu".contains(format) => Err(failure("Not text data")),
        Content::Text if options.converts_crlf => {
            Ok((0..data.len()).filter(|at| !data[*at..].starts_with(b"\r\n")).map(|at| data[at]).collect())
        }
        _ => Ok(data.to_vec()),
    }
}

fn compress(packet: Vec<u8>, options: &Options) -> Result<Vec<u8>> {
    let level = Compression::new(options.compression_level);
    let mut body = vec![options.compression];
    match options.compression {
        _ if options.compression_level == 0 => return Ok(packet),
        1 => read_all(DeflateEncoder::new(&packet[..], level), &mut body, |_| Ok(()))?,
        2 => read_all(ZlibEncoder::new(&packet[..], level), &mut body, |_| Ok(()))?,
        _ => return Ok(packet),
    }
    Ok(packets::write(COMPRESSED, &body))
}

fn decompress(body: &[u8], reserved: &mut Reservation) -> Result<Vec<u8>> {
    let mut packet = Vec::new();
    let admit = |length: usize| {
        if length > DECOMPRESSED_BYTES_MAX {
            let limit = DECOMPRESSED_BYTES_MAX >> 20;
            let message = format!("a decompressed message exceeds the limit of {limit} MB");
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        // The data is copied out of its packet.
        reserved.try_grow("a decompressed message", 2 * length - reserved.bytes())
    };
    match body {
        [0, stored @ ..] => packet.extend_from_slice(stored),
        [1, stream @ ..] => read_all(DeflateDecoder::new(stream), &mut packet, admit)?,
        [2, stream @ ..] => read_all(ZlibDecoder::new(stream), &mut packet, admit)?,
        [3, ..] => return Err(failure("Unsupported compression algorithm")),
        _ => return Err(corrupt()),
    }
    Ok(packet)
}

/// Reads a megabyte at a time, and passes the length so far to `admit`.
fn read_all(
    mut reader: impl Read,
    output: &mut Vec<u8>,
    mut admit: impl FnMut(usize) -> Result<()>,
) -> Result<()> {
    while reader.by_ref().take(1 << 20).read_to_end(output).map_err(|_| corrupt())? > 0 {
        check_interrupts()?;
        admit(output.len())?;
    }
    Ok(())
}
