//! The arithmetic of `pg_lsn`, and the functions of `pg_snapshot` and `txid_snapshot`.

use super::values::{Items, binary, unary};
use crate::Function;
use quiver_base::SqlType::{self, Bool, Int8, Lsn};
use quiver_base::numeric::{Numeric, Rounding};
use quiver_base::{Error, Result, SqlState, lsn_of_bytes};
use quiver_types::snapshot::Snapshot;

pub(super) fn functions() -> Vec<Function> {
    let (bytes, ids) = (&SqlType::Numeric(None), &SqlType::Array(Box::new(Int8)));
    let distance = |a: &Vec<u8>, b: &Vec<u8>| Ok(number(a).minus(&number(b)));
    let mut all = vec![
        unary("pg_lsn", [bytes, &Lsn], position),
        binary("-", [&Lsn, &Lsn, bytes], distance),
        binary("pg_wal_lsn_diff", [&Lsn, &Lsn, bytes], distance),
        binary("+", [&Lsn, bytes, &Lsn], |a: &Vec<u8>, b: &Numeric| position(&number(a).plus(b))),
        binary("+", [bytes, &Lsn, &Lsn], |a: &Numeric, b: &Vec<u8>| position(&number(b).plus(a))),
        binary("-", [&Lsn, bytes, &Lsn], |a: &Vec<u8>, b: &Numeric| position(&number(a).minus(b))),
    ];
    let names = [
        ["pg_snapshot_xmin", "pg_snapshot_xmax", "pg_snapshot_xip", "pg_visible_in_snapshot"],
        ["txid_snapshot_xmin", "txid_snapshot_xmax", "txid_snapshot_xip", "txid_visible_in_snapshot"],
    ];
    for (ty, [xmin, xmax, active, visible]) in [SqlType::Snapshot, SqlType::TxidSnapshot].iter().zip(names) {
        all.extend([
            unary(xmin, [ty, &Int8], |it: &Vec<u8>| Ok(Snapshot::decode(it)?.xmin)),
            unary(xmax, [ty, &Int8], |it: &Vec<u8>| Ok(Snapshot::decode(it)?.xmax)),
            unary(active, [ty, ids], |it: &Vec<u8>| {
                Ok(Items(Snapshot::decode(it)?.active.into_iter().map(Some).collect()))
            }),
            binary(visible, [&Int8, ty, &Bool], |id: &i64, it: &Vec<u8>| {
                Snapshot::decode(it).map(|it| (0..it.xmax).contains(id) && !it.active.contains(id))
            }),
        ]);
    }
    all
}

fn number(lsn: &[u8]) -> Numeric {
    Numeric::Small(lsn_of_bytes(lsn).into(), 0)
}

fn position(number: &Numeric) -> Result<Vec<u8>> {
    if !number.is_finite() {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("cannot convert {number} to pg_lsn"),
        ));
    }
    let whole =
        number.rounded(0, Rounding::Nearest).to_big().and_then(|(digits, _)| u64::try_from(digits).ok());
    let whole = whole.ok_or_else(|| Error::new(SqlState::INVALID_PARAMETER_VALUE, "pg_lsn out of range"))?;
    Ok(whole.to_be_bytes().to_vec())
}
