//! The operators and functions of `macaddr` and `macaddr8`.

use super::values::{binary, unary};
use crate::Function;
use quiver_base::SqlType::{self, Macaddr, Macaddr8};

/// The leading bytes, which name the manufacturer.
const PREFIX_BYTES: usize = 3;

/// A function that maps each byte, given its position.
fn mapped(name: &'static str, ty: &SqlType, map: fn(usize, u8) -> u8) -> Function {
    unary(name, [ty; 2], move |a: &Vec<u8>| {
        Ok(a.iter().enumerate().map(|(at, byte)| map(at, *byte)).collect::<Vec<u8>>())
    })
}

fn combined(name: &'static str, ty: &SqlType, combine: fn(u8, u8) -> u8) -> Function {
    binary(name, [ty; 3], move |a: &Vec<u8>, b: &Vec<u8>| {
        Ok(a.iter().zip(b).map(|(a, b)| combine(*a, *b)).collect::<Vec<u8>>())
    })
}

pub(super) fn functions() -> Vec<Function> {
    let mut all =
        vec![mapped("macaddr8_set7bit", &Macaddr8, |at, byte| if at == 0 { byte | 2 } else { byte })];
    for (ty, not) in [(Macaddr, "macaddr_not"), (Macaddr8, "macaddr8_not")] {
        all.extend([
            mapped(not, &ty, |_, byte| !byte),
            mapped("trunc", &ty, |at, byte| if at < PREFIX_BYTES { byte } else { 0 }),
            combined("&", &ty, |a, b| a & b),
            combined("|", &ty, |a, b| a | b),
        ]);
    }
    all
}
