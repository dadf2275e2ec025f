//! AES in the modes that `encrypt`, `decrypt` and OpenPGP use.

use super::{failure, invalid, lowered};
use aes::cipher::{BlockCipherDecrypt, BlockCipherEncrypt, KeyInit};
use aes::{Aes128, Aes192, Aes256};
use quiver_base::{Error, Result};

pub(super) const BLOCK: usize = 16;

type Block = [u8; BLOCK];

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Direction {
    Encrypt,
    Decrypt,
}

/// AES with a key.
pub(super) enum Aes {
    Short(Box<Aes128>),
    Medium(Box<Aes192>),
    Long(Box<Aes256>),
}

impl Aes {
    /// A key is filled with zeros to the next size of AES, or cut to the largest one.
    pub(super) fn new(key: &[u8]) -> Aes {
        match key.len() {
            0..=16 => Aes::Short(Box::new(Aes128::new(&fitted::<16>(key).into()))),
            17..=24 => Aes::Medium(Box::new(Aes192::new(&fitted::<24>(key).into()))),
            _ => Aes::Long(Box::new(Aes256::new(&fitted::<32>(key).into()))),
        }
    }

    fn block(&self, direction: Direction, block: Block) -> Block {
        let mut block = aes::Block::from(block);
        match (self, direction) {
            (Aes::Short(aes), Direction::Encrypt) => aes.encrypt_block(&mut block),
            (Aes::Short(aes), Direction::Decrypt) => aes.decrypt_block(&mut block),
            (Aes::Medium(aes), Direction::Encrypt) => aes.encrypt_block(&mut block),
            (Aes::Medium(aes), Direction::Decrypt) => aes.decrypt_block(&mut block),
            (Aes::Long(aes), Direction::Encrypt) => aes.encrypt_block(&mut block),
            (Aes::Long(aes), Direction::Decrypt) => aes.decrypt_block(&mut block),
        }
        block.into()
    }

    /// Encrypts or decrypts in place with cipher feedback, which needs no padding.
    pub(super) fn cfb(&self, direction: Direction, iv: &[u8], data: &mut [u8]) {
        let mut feedback = fitted(iv);
        for piece in data.chunks_mut(BLOCK) {
            let (stream, input) = (self.block(Direction::Encrypt, feedback), fitted(piece));
            let output = xor(input, stream);
            piece.copy_from_slice(&output[..piece.len()]);
            feedback = if direction == Direction::Encrypt { output } else { input };
        }
    }
}

/// Encrypts or decrypts as a specification such as `aes-cbc/pad:pkcs` says.
pub(super) fn apply(
    direction: Direction,
    data: &[u8],
    key: &[u8],
    iv: &[u8],
    specification: &[u8],
) -> Result<Vec<u8>> {
    let (is_chained, is_padded) = parse(&lowered(specification))?;
    let failed = || match direction {
        Direction::Encrypt => failure("encrypt error: Encryption failed"),
        Direction::Decrypt => failure("decrypt error: Decryption failed"),
    };
    let mut data = data.to_vec();
    if is_padded && direction == Direction::Encrypt {
        let padding = BLOCK - data.len() % BLOCK;
        data.resize(data.len() + padding, padding as u8);
    }
    let (blocks, []) = data.as_chunks_mut::<BLOCK>() else { return Err(failed()) };
    let (aes, mut previous) = (Aes::new(key), fitted(iv));
    for block in blocks {
        let input = *block;
        *block = match direction {
            _ if !is_chained => aes.block(direction, input),
            Direction::Encrypt => aes.block(direction, xor(input, previous)),
            Direction::Decrypt => xor(aes.block(direction, input), previous),
        };
        previous = if direction == Direction::Encrypt { *block } else { input };
    }
    if is_padded && direction == Direction::Decrypt {
        let padding = data.last().copied().filter(|it| (1..=BLOCK as u8).contains(it)).ok_or_else(failed)?;
        if data.split_off(data.len() - usize::from(padding)).iter().any(|it| *it != padding) {
            return Err(failed());
        }
    }
    Ok(data)
}

/// Whether a specification chains the blocks, and whether it pads the data.
fn parse(specification: &str) -> Result<(bool, bool)> {
    let cannot_use = |reason| invalid(format!("Cannot use \"{specification}\": {reason}"));
    let mut parts = specification.split('/');
    let cipher = parts.next().unwrap_or_default();
    let mut padding = "pkcs";
    for option in parts.filter(|it| !it.is_empty()) {
        padding = match option.split_once(':') {
            Some(("pad", value)) => value,
            Some(_) => return Err(cannot_use("Unknown option")),
            None => return Err(cannot_use("Badly formatted type")),
        };
    }
    match (cipher.split_once('-').unwrap_or((cipher, "cbc")), padding) {
        (("aes" | "rijndael", mode @ ("cbc" | "ecb")), "pkcs" | "none") => {
            Ok((mode == "cbc", padding == "pkcs"))
        }
        ((name @ ("bf" | "blowfish" | "des" | "3des" | "des3" | "cast5"), _), _) => {
            Err(Error::unsupported(format!("the cipher {name}")))
        }
        _ => Err(cannot_use("No such cipher algorithm")),
    }
}

/// The first bytes, filled with zeros.
fn fitted<const N: usize>(bytes: &[u8]) -> [u8; N] {
    let (mut fitted, length) = ([0; N], bytes.len().min(N));
    fitted[..length].copy_from_slice(&bytes[..length]);
    fitted
}

fn xor(left: Block, right: Block) -> Block {
    (u128::from_ne_bytes(left) ^ u128::from_ne_bytes(right)).to_ne_bytes()
}
