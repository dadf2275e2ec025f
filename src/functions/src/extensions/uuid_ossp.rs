//! The functions of the extension `uuid-ossp`, which make the UUIDs of RFC 4122.

use crate::Function;
use arrow::array::{ArrayRef, AsArray, FixedSizeBinaryArray};
use datafusion::logical_expr::Volatility::{self, Immutable, Volatile};
use hmac::digest::Digest;
use quiver_base::{Result, SqlType};
use std::sync::Arc;

/// The namespaces of RFC 4122 differ only in their fourth byte.
const DNS_NAMESPACE: u128 = 0x6ba7_b810_9dad_11d1_80b4_00c0_4fd4_30c8;
/// The intervals of 100 ns from 1582-10-15 to 1970-01-01.
const TICKS_AT_EPOCH: i64 = 0x01b2_1dd2_1381_4000;

/// A function of the extension by its name, with the types of its parameters.
pub fn function(name: &str) -> Option<(Function, Vec<SqlType>)> {
    let namespace = |number: u128| generator(name, Immutable, move || DNS_NAMESPACE + (number << 96));
    Some(match name {
        "uuid_nil" => generator(name, Immutable, || 0),
        "uuid_ns_dns" => namespace(0),
        "uuid_ns_url" => namespace(1),
        "uuid_ns_oid" => namespace(2),
        "uuid_ns_x500" => namespace(4),
        "uuid_generate_v1" | "uuid_generate_v1mc" => generator(name, Volatile, time_based),
        "uuid_generate_v3" => name_based::<md5::Md5>(name, 3),
        "uuid_generate_v4" => generator(name, Volatile, || with_version(rand::random(), 4)),
        "uuid_generate_v5" => name_based::<sha1::Sha1>(name, 5),
        _ => return None,
    })
}

fn generator(
    name: &str,
    volatility: Volatility,
    next: impl Fn() -> u128 + Send + Sync + 'static,
) -> (Function, Vec<SqlType>) {
    (
        Function::new(name, volatility, SqlType::Uuid, move |args| {
            column((0..args.rows()).map(|_| Some(next())))
        }),
        Vec::new(),
    )
}

fn name_based<D: Digest>(name: &str, version: u128) -> (Function, Vec<SqlType>) {
    let function = Function::new(name, Immutable, SqlType::Uuid, move |args| {
        let (namespaces, names) = (args.cast(0, &SqlType::Uuid)?, args.text(1)?);
        column(namespaces.as_fixed_size_binary().iter().zip(&names).map(|(namespace, name)| {
            let hash = D::new().chain_update(namespace?).chain_update(name?).finalize();
            Some(with_version(u128::from_be_bytes(*hash.first_chunk()?), version))
        }))
    });
    (function, vec![SqlType::Uuid, SqlType::Text])
}

/// A UUID of version 1. Its node is a random multicast address, so it does not reveal the server's own.
fn time_based() -> u128 {
    let ticks = (chrono::Utc::now().timestamp_micros() * 10 + TICKS_AT_EPOCH) as u64;
    let time = ticks << 32 | (ticks >> 16 & 0xffff_0000) | ticks >> 48;
    with_version(u128::from(time) << 64 | u128::from(rand::random::<u64>() | 1 << 40), 1)
}

fn with_version(bits: u128, version: u128) -> u128 {
    (bits & !(0xf << 76 | 0b11 << 62)) | version << 76 | 0b10 << 62
}

fn column(uuids: impl Iterator<Item = Option<u128>>) -> Result<ArrayRef> {
    let bytes = uuids.map(|uuid| uuid.map(u128::to_be_bytes));
    Ok(Arc::new(FixedSizeBinaryArray::try_from_sparse_iter_with_size(bytes, 16)?))
}
