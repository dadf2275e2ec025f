//! The functions of the extension `pgcrypto` and their signatures. The submodules have the algorithms.

mod armor;
mod ciphers;
mod hashes;
mod passwords;
mod pgp;
mod pgp_options;
mod pgp_packets;

pub use hashes::md5_hex;

use crate::pieces::COUNTED_BYTES_MIN;
use crate::{Args, Function};
use arrow::array::{Array, ArrayRef, AsArray, BinaryBuilder, StringArray};
use arrow::datatypes::DataType;
use ciphers::Direction::{Decrypt, Encrypt};
use datafusion::logical_expr::Volatility::{Immutable, Volatile};
use pgp::Content::{Bytes, Text};
use quiver_base::{Error, MemoryBudget, Result, SqlState, SqlType, check_interrupts};
use std::sync::Arc;

const RANDOM_BYTES_MAX: i32 = 1_024;

/// The most bytes of the results for a batch of rows.
const BATCH_BYTES_MAX: usize = 1 << 30;

/// Computes the result of a row from the bytes of its arguments. The budget is for results that may be far longer than those.
type Body = fn(&[&[u8]], &Arc<MemoryBudget>) -> Result<Vec<u8>>;

/// The function of a name and the types of its parameters, for arguments of the given types. The caller checks that those fit.
pub fn function(
    name: &str,
    types: &[SqlType],
    memory: &Arc<MemoryBudget>,
) -> Option<(Function, Vec<SqlType>)> {
    let (parameters, result, body) = overload(name, types)?;
    let (returns_text, budget) = (result == SqlType::Text, memory.clone());
    let volatility = if is_random(name) { Volatile } else { Immutable };
    let all_rows = move |args: &Args<'_>| for_each_row(args, body, returns_text, &budget);
    Some((Function::new(name, volatility, result, all_rows).counted_in(memory), parameters))
}

/// Whether the extension has a function of this name.
pub fn has_function(name: &str) -> bool {
    overload(name, &[]).is_some()
}

/// The types of the parameters, the type of the result and the body.
fn overload(name: &str, types: &[SqlType]) -> Option<(Vec<SqlType>, SqlType, Body)> {
    const B: SqlType = SqlType::Bytea;
    const I: SqlType = SqlType::Int4;
    const T: SqlType = SqlType::Text;
    let hashed = || if types.contains(&B) { B } else { T };
    let with_options = |data| if types.len() == 3 { vec![data, T, T] } else { vec![data, T] };
    Some(match name {
        "digest" => (vec![hashed(), T], B, |it, _| Ok(hashes::named(it[1])?.digest(it[0]))),
        "hmac" => (vec![hashed(), hashed(), T], B, |it, _| Ok(hashes::named(it[2])?.hmac(it[0], it[1]))),
        "gen_random_bytes" => (vec![I], B, |it, _| match integer(it[0]) {
            count @ 1..=RANDOM_BYTES_MAX => Ok(random_bytes(count as usize)),
            _ => Err(failure("Length not in range")),
        }),
        "gen_salt" if types.len() == 2 => (vec![T, I], T, |it, _| passwords::salt(it[0], integer(it[1]))),
        "gen_salt" => (vec![T], T, |it, _| passwords::salt(it[0], 0)),
        "crypt" => (vec![T, T], T, |it, _| passwords::hash(it[0], it[1])),
        "encrypt" => (vec![B, B, T], B, |it, _| ciphers::apply(Encrypt, it[0], it[1], &[], it[2])),
        "decrypt" => (vec![B, B, T], B, |it, _| ciphers::apply(Decrypt, it[0], it[1], &[], it[2])),
        "encrypt_iv" => (vec![B, B, B, T], B, |it, _| ciphers::apply(Encrypt, it[0], it[1], it[2], it[3])),
        "decrypt_iv" => (vec![B, B, B, T], B, |it, _| ciphers::apply(Decrypt, it[0], it[1], it[2], it[3])),
        "pgp_sym_encrypt" => {
            (with_options(T), B, |it, _| pgp::encrypt(Text, it[0], it[1], it.get(2).copied()))
        }
        "pgp_sym_decrypt" => {
            (with_options(B), T, |it, memory| pgp::decrypt(Text, it[0], it[1], it.get(2).copied(), memory))
        }
        "pgp_sym_encrypt_bytea" => {
            (with_options(B), B, |it, _| pgp::encrypt(Bytes, it[0], it[1], it.get(2).copied()))
        }
        "pgp_sym_decrypt_bytea" => {
            (with_options(B), B, |it, memory| pgp::decrypt(Bytes, it[0], it[1], it.get(2).copied(), memory))
        }
        "armor" if types.len() != 3 => (vec![B], T, |it, _| Ok(armor::encode(it[0]))),
        "dearmor" => (vec![T], B, |it, _| armor::decode(it[0])),
        _ => return None,
    })
}

/// Whether the function of this name returns another result in each call.
pub fn is_random(name: &str) -> bool {
    matches!(name, "gen_random_bytes" | "gen_salt" | "pgp_sym_encrypt" | "pgp_sym_encrypt_bytea")
}

fn for_each_row(
    args: &Args<'_>,
    body: Body,
    returns_text: bool,
    memory: &Arc<MemoryBudget>,
) -> Result<ArrayRef> {
    let bytes = |at| {
        let array =
            if *args.ty(at) == SqlType::Bytea { args.array(at).clone() } else { Arc::new(args.text(at)?) };
        Ok(arrow::compute::cast(&array, &DataType::Binary)?.as_binary::<i32>().clone())
    };
    let columns = (0..args.count()).map(bytes).collect::<Result<Vec<_>>>()?;
    let mut results = BinaryBuilder::with_capacity(args.rows(), 0);
    let mut values = Vec::with_capacity(columns.len());
    let mut reserved = memory.empty();
    for row in 0..args.rows() {
        check_interrupts()?;
        if columns.iter().any(|it| it.is_null(row)) {
            results.append_null();
            continue;
        }
        values.clear();
        values.extend(columns.iter().map(|it| it.value(row)));
        let result = body(&values, memory)?;
        if returns_text {
            quiver_types::decode::utf8(&result)?;
        }
        let total = results.values_slice().len() + result.len();
        if total > BATCH_BYTES_MAX {
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "requested length too large"));
        }
        if total >= COUNTED_BYTES_MIN {
            reserved.try_grow("results of pgcrypto", total - reserved.bytes())?;
        }
        results.append_value(result);
    }
    Ok(match returns_text {
        true => Arc::new(StringArray::try_from_binary(results.finish())?),
        false => Arc::new(results.finish()),
    })
}

/// Reads the integer at the start of a text, or 0 if there is none, as `pgcrypto` does with the values of options.
fn integer(text: &[u8]) -> i32 {
    let digits = text
        .iter()
        .enumerate()
        .take_while(|(at, it)| it.is_ascii_digit() || (*at == 0 && b"+-".contains(it)));
    String::from_utf8_lossy(&text[..digits.count()]).parse().unwrap_or(0)
}

/// The name of an algorithm in lower case.
fn lowered(name: &[u8]) -> String {
    String::from_utf8_lossy(name).to_ascii_lowercase()
}

/// Bytes from a cryptographic generator that the operating system seeds.
fn random_bytes(count: usize) -> Vec<u8> {
    rand::random_iter().take(count).collect()
}

fn failure(message: &str) -> Error {
    Error::new(SqlState::EXTERNAL_ROUTINE_INVOCATION_EXCEPTION, message)
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message.into())
}
