//! The hashes and random bytes of the extension `pgcrypto`.

use crate::{Args, Function};
use arrow::array::{Array, ArrayRef, AsArray, BinaryArray};
use arrow::datatypes::DataType;
use datafusion::logical_expr::Volatility::{Immutable, Volatile};
use hmac::digest::Digest;
use hmac::digest::core_api::BlockSizeUser;
use hmac::{Mac, SimpleHmac};
use quiver_base::{Error, Result, SqlState, SqlType};
use std::sync::Arc;

const RANDOM_BYTES_MAX: i64 = 1_024;

/// `digest(data, algorithm)` or `hmac(data, key, algorithm)`, over text or bytea.
pub fn hash(name: &str) -> Function {
    Function::new(name, Immutable, SqlType::Bytea, hashes)
}

/// `gen_random_bytes(count)`, from a cryptographic generator that the operating system seeds.
pub fn random_bytes() -> Function {
    let bytes = |count: i64| match count {
        1..=RANDOM_BYTES_MAX => Ok(rand::random_iter().take(count as usize).collect::<Vec<u8>>()),
        _ => Err(Error::new(SqlState::EXTERNAL_ROUTINE_INVOCATION_EXCEPTION, "Length not in range")),
    };
    Function::new("gen_random_bytes", Volatile, SqlType::Bytea, move |args| {
        Ok(Arc::new(
            args.int8(0)?
                .iter()
                .map(|count| count.map(bytes).transpose())
                .collect::<Result<BinaryArray>>()?,
        ))
    })
}

fn hashes(args: &Args<'_>) -> Result<ArrayRef> {
    let bytes =
        |at| arrow::compute::cast(args.array(at), &DataType::Binary).map(|it| it.as_binary::<i32>().clone());
    let (data, keys) = (bytes(0)?, (args.count() == 3).then(|| bytes(1)).transpose()?);
    let algorithms = args.text(args.count() - 1)?;
    let hash = |row: usize| {
        if (0..args.count()).any(|at| args.array(at).is_null(row)) {
            return Ok(None);
        }
        let compute = match algorithms.value(row).to_ascii_lowercase().replace("sha-", "sha").as_str() {
            "md5" => computed::<md5::Md5>,
            "sha1" => computed::<sha1::Sha1>,
            "sha224" => computed::<sha2::Sha224>,
            "sha256" => computed::<sha2::Sha256>,
            "sha384" => computed::<sha2::Sha384>,
            "sha512" => computed::<sha2::Sha512>,
            other => {
                let message = format!("Cannot use \"{other}\": No such hash algorithm");
                return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
            }
        };
        Ok(Some(compute(data.value(row), keys.as_ref().map(|keys| keys.value(row)))))
    };
    Ok(Arc::new((0..args.rows()).map(hash).collect::<Result<BinaryArray>>()?))
}

fn computed<D: Digest + BlockSizeUser>(data: &[u8], key: Option<&[u8]>) -> Vec<u8> {
    let Some(key) = key else { return D::digest(data).to_vec() };
    let mac = SimpleHmac::<D>::new_from_slice(key).expect("HMAC takes a key of any length");
    mac.chain_update(data).finalize().into_bytes().to_vec()
}

/// Computes `md5(text)` for a single value.
pub fn md5_hex(text: &str) -> String {
    format!("{:x}", md5::Md5::digest(text))
}
