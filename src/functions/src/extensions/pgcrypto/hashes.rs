//! The hash functions of `digest`, `hmac` and the derivation of OpenPGP keys.

use super::{invalid, lowered};
use hmac::digest::block_api::BlockSizeUser;
use hmac::digest::{Digest, DynDigest};
use hmac::{KeyInit, Mac, SimpleHmac};
use quiver_base::Result;

/// A hash function.
#[derive(Clone, Copy)]
pub(super) struct Hash {
    name: &'static str,
    /// Its number in OpenPGP.
    pub(super) number: u8,
    pub(super) start: fn() -> Box<dyn DynDigest>,
    compute: fn(&[u8], Option<&[u8]>) -> Vec<u8>,
}

pub(super) const SHA1: Hash = Hash::of::<sha1::Sha1>("sha1", 2);

const ALL: [Hash; 6] = [
    Hash::of::<md5::Md5>("md5", 1),
    SHA1,
    Hash::of::<sha2::Sha256>("sha256", 8),
    Hash::of::<sha2::Sha384>("sha384", 9),
    Hash::of::<sha2::Sha512>("sha512", 10),
    Hash::of::<sha2::Sha224>("sha224", 11),
];

impl Hash {
    const fn of<D: Digest + DynDigest + BlockSizeUser + 'static>(name: &'static str, number: u8) -> Hash {
        Hash { name, number, start: || Box::new(D::new()), compute: computed::<D> }
    }

    pub(super) fn digest(&self, data: &[u8]) -> Vec<u8> {
        (self.compute)(data, None)
    }

    pub(super) fn hmac(&self, data: &[u8], key: &[u8]) -> Vec<u8> {
        (self.compute)(data, Some(key))
    }
}

pub(super) fn named(written: &[u8]) -> Result<Hash> {
    let name = lowered(written).replace("sha-", "sha");
    let found = ALL.into_iter().find(|it| it.name == name);
    found.ok_or_else(|| invalid(format!("Cannot use \"{name}\": No such hash algorithm")))
}

pub(super) fn numbered(number: u8) -> Option<Hash> {
    ALL.into_iter().find(|it| it.number == number)
}

fn computed<D: Digest + BlockSizeUser>(data: &[u8], key: Option<&[u8]>) -> Vec<u8> {
    let Some(key) = key else { return D::digest(data).to_vec() };
    let mac = SimpleHmac::<D>::new_from_slice(key).expect("HMAC takes a key of any length");
    mac.chain_update(data).finalize().into_bytes().to_vec()
}

/// Computes `md5(text)` for a single value.
pub fn md5_hex(text: &str) -> String {
    format!("{:032x}", u128::from_be_bytes(md5::Md5::digest(text).into()))
}
