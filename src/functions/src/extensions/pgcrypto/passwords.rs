//! `crypt` and `gen_salt`, for bcrypt and MD5-crypt.
//!
//! The rounds of bcrypt are written here and not taken from a library, because a high cost takes days, and a statement must stay cancellable.

use super::{failure, invalid, lowered, random_bytes};
use base64::Engine;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};
use blowfish::Blowfish;
use md5::{Digest, Md5};
use quiver_base::{Error, Result, check_interrupts};
use std::ops::RangeInclusive;

const BCRYPT_BASE64: GeneralPurpose =
    GeneralPurpose::new(&base64::alphabet::BCRYPT, NO_PAD.with_decode_allow_trailing_bits(true));
const BCRYPT_COSTS: RangeInclusive<i32> = 4..=31;
const BCRYPT_DEFAULT_COST: i32 = 6;

const MD5_DIGITS: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
const MD5_ROUNDS: i32 = 1_000;
const MD5_SALT_LENGTH: usize = 8;

/// A random salt that names its algorithm and cost. Zero rounds select the default.
pub(super) fn salt(algorithm: &[u8], rounds: i32) -> Result<Vec<u8>> {
    match lowered(algorithm).as_str() {
        "bf" if rounds == 0 || BCRYPT_COSTS.contains(&rounds) => {
            Ok(bcrypt_setting(if rounds == 0 { BCRYPT_DEFAULT_COST } else { rounds }, &random_bytes(16))
                .into_bytes())
        }
        "md5" if rounds == 0 || rounds == MD5_ROUNDS => {
            let digits = random_bytes(MD5_SALT_LENGTH).into_iter().map(|it| MD5_DIGITS[usize::from(it % 64)]);
            Ok(b"$1$".iter().copied().chain(digits).collect())
        }
        "bf" | "md5" => Err(invalid("gen_salt: Incorrect number of rounds")),
        "des" | "xdes" => Err(unsupported()),
        _ => Err(invalid("gen_salt: Unknown salt algorithm")),
    }
}

/// The hash of a password. The setting is a salt, or an earlier hash, which begins with its salt.
pub(super) fn hash(password: &[u8], setting: &[u8]) -> Result<Vec<u8>> {
    match setting {
        [b'$', b'2', b'a', b'$', rest @ ..] => bcrypt(password, rest),
        [b'$', b'1', b'$', rest @ ..] => md5_crypt(password, rest),
        [b'$', b'2', b'$', ..] => Err(failure("crypt(3) returned NULL")),
        [] | [_] => Err(invalid("invalid salt")),
        _ => Err(unsupported()),
    }
}

fn unsupported() -> Error {
    Error::unsupported("a password hash other than bf (\"$2a$\") or md5 (\"$1$\")")
}

fn bcrypt_setting(cost: i32, salt: &[u8]) -> String {
    format!("$2a${cost:02}${}", BCRYPT_BASE64.encode(salt))
}

fn bcrypt(password: &[u8], setting: &[u8]) -> Result<Vec<u8>> {
    let parse = || {
        let [tens @ b'0'..=b'9', ones @ b'0'..=b'9', b'$', salt @ ..] = setting else { return None };
        let cost = i32::from((tens - b'0') * 10 + (ones - b'0'));
        BCRYPT_COSTS.contains(&cost).then_some((cost, BCRYPT_BASE64.decode(salt.get(..22)?).ok()?))
    };
    let (cost, salt) = parse().ok_or_else(|| invalid("invalid salt"))?;
    let key: Vec<u8> = password.iter().copied().chain([0]).take(72).collect();
    let mut state = Blowfish::bc_init_state();
    state.salted_expand_key(&salt, &key);
    for _ in 0..1u32 << cost {
        check_interrupts()?;
        state.bc_expand_key(&key);
        state.bc_expand_key(&salt);
    }
    let mut hash = Vec::new();
    for block in b"OrpheanBeholderScryDoubt".as_chunks::<8>().0 {
        let block = u64::from_be_bytes(*block);
        let halves = (0..64).fold([(block >> 32) as u32, block as u32], |halves, _| state.bc_encrypt(halves));
        hash.extend(halves.into_iter().flat_map(u32::to_be_bytes));
    }
    // The format leaves out the last byte.
    Ok((bcrypt_setting(cost, &salt) + &BCRYPT_BASE64.encode(&hash[..23])).into_bytes())
}

fn md5_crypt(password: &[u8], setting: &[u8]) -> Result<Vec<u8>> {
    let salt = &setting[..setting.iter().take(MD5_SALT_LENGTH).take_while(|it| **it != b'$').count()];
    let mixed = Md5::digest([password, salt, password].concat());
    let mut first = Md5::new_with_prefix([password, b"$1$", salt].concat());
    for piece in password.chunks(mixed.len()) {
        first.update(&mixed[..piece.len()]);
    }
    for bit in 0..usize::BITS - password.len().leading_zeros() {
        first.update([if (password.len() >> bit) & 1 == 1 { 0 } else { password[0] }]);
    }
    let mut hash = first.finalize();
    for round in 0..MD5_ROUNDS {
        check_interrupts()?;
        let (head, tail) = if round % 2 == 1 { (password, &hash[..]) } else { (&hash[..], password) };
        let mut next = Md5::new_with_prefix(head);
        next.update(if round % 3 == 0 { &[] } else { salt });
        next.update(if round % 7 == 0 { &[] } else { password });
        hash = next.chain_update(tail).finalize();
    }
    let mut text = [b"$1$", salt, b"$"].concat();
    let groups: [&[usize]; 6] = [&[0, 6, 12], &[1, 7, 13], &[2, 8, 14], &[3, 9, 15], &[4, 10, 5], &[11]];
    for group in groups {
        let bits = group.iter().fold(0, |bits, at| (bits << 8) | usize::from(hash[*at]));
        text.extend((0..=group.len()).map(|digit| MD5_DIGITS[(bits >> (6 * digit)) % 64]));
    }
    Ok(text)
}
