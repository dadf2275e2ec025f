//! The operators and functions of `inet` and `cidr`.

use super::values::{binary, unary};
use crate::Function;
use quiver_base::SqlType::{Bool, Cidr, Inet, Int4, Int8, Text};
use quiver_base::{Error, Network, Result, SqlState};

pub(super) fn functions() -> Vec<Function> {
    let test = |name, test: fn(Network, Network) -> bool| {
        binary(name, [&Inet, &Inet, &Bool], move |a: &Network, b: &Network| Ok(test(*a, *b)))
    };
    let map = |name, map: fn(Network) -> Network| unary(name, [&Inet, &Inet], move |a: &Network| Ok(map(*a)));
    vec![
        test(">>=", Network::contains),
        test("<<=", |a, b| b.contains(a)),
        test(">>", |a, b| a.contains(b) && a.prefix < b.prefix),
        test("<<", |a, b| b.contains(a) && b.prefix < a.prefix),
        test("&&", |a, b| a.contains(b) || b.contains(a)),
        test("inet_same_family", |a, b| a.is_v6 == b.is_v6),
        map("inetnot", |a| Network { address: a.address ^ a.all_ones(), ..a }),
        map("broadcast", |a| Network { address: a.address | a.host_mask(), ..a }),
        map("hostmask", |a| Network { address: a.host_mask(), prefix: a.width(), ..a }),
        map("netmask", |a| Network { address: a.host_mask() ^ a.all_ones(), prefix: a.width(), ..a }),
        unary("network", [&Inet, &Cidr], |a: &Network| Ok(a.masked())),
        unary("host", [&Inet, &Text], |a: &Network| Ok(a.host())),
        unary("abbrev", [&Inet, &Text], |a: &Network| Ok(a.text(false))),
        unary("abbrev", [&Cidr, &Text], |a: &Network| Ok(abbreviated(*a))),
        unary("family", [&Inet, &Int4], |a: &Network| Ok(if a.is_v6 { 6_i64 } else { 4 })),
        unary("masklen", [&Inet, &Int4], |a: &Network| Ok(i64::from(a.prefix))),
        binary("set_masklen", [&Inet, &Int4, &Inet], with_prefix),
        binary("set_masklen", [&Cidr, &Int4, &Cidr], |a, length| with_prefix(a, length).map(Network::masked)),
        binary("inet_merge", [&Inet, &Inet, &Cidr], merged),
        binary("&", [&Inet; 3], |a: &Network, b: &Network| combined("AND", a, b, a.address & b.address)),
        binary("|", [&Inet; 3], |a: &Network, b: &Network| combined("OR", a, b, a.address | b.address)),
        binary("+", [&Inet, &Int8, &Inet], |a, offset: &i64| moved(a, i128::from(*offset))),
        binary("+", [&Int8, &Inet, &Inet], |offset: &i64, a| moved(a, i128::from(*offset))),
        binary("-", [&Inet, &Int8, &Inet], |a, offset: &i64| moved(a, -i128::from(*offset))),
        binary("-", [&Inet, &Inet, &Int8], distance),
    ]
}

fn invalid<T>(message: impl Into<String>) -> Result<T> {
    Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message))
}

fn out_of_range() -> Error {
    Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "result is out of range")
}

fn check_sizes(verb: &str, a: &Network, b: &Network) -> Result<()> {
    if a.is_v6 == b.is_v6 { Ok(()) } else { invalid(format!("cannot {verb} inet values of different sizes")) }
}

fn combined(verb: &str, a: &Network, b: &Network, address: u128) -> Result<Network> {
    check_sizes(verb, a, b).map(|()| Network { address, prefix: a.prefix.max(b.prefix), ..*a })
}

fn moved(network: &Network, offset: i128) -> Result<Network> {
    let address = network.address.checked_add_signed(offset).filter(|it| *it <= network.all_ones());
    Ok(Network { address: address.ok_or_else(out_of_range)?, ..*network })
}

fn distance(a: &Network, b: &Network) -> Result<i64> {
    check_sizes("subtract", a, b)?;
    a.address.wrapping_sub(b.address).cast_signed().try_into().map_err(|_| out_of_range())
}

fn with_prefix(network: &Network, length: &i64) -> Result<Network> {
    match u8::try_from(*length) {
        Ok(prefix) if prefix <= network.width() => Ok(Network { prefix, ..*network }),
        _ if *length == -1 => Ok(Network { prefix: network.width(), ..*network }),
        _ => invalid(format!("invalid mask length: {length}")),
    }
}

fn merged(a: &Network, b: &Network) -> Result<Network> {
    if a.is_v6 != b.is_v6 {
        return invalid("cannot merge addresses from different families");
    }
    let shared = (a.address ^ b.address).leading_zeros() as u8 - (128 - a.width());
    Ok(Network { prefix: shared.min(a.prefix).min(b.prefix), ..*a }.masked())
}

/// A network without the parts of its address that lie beyond the mask.
fn abbreviated(network: Network) -> String {
    let prefix = usize::from(network.prefix);
    if !network.is_v6 {
        let octets: Vec<String> =
            network.octets().take(prefix.div_ceil(8).max(1)).map(|it| it.to_string()).collect();
        return format!("{}/{prefix}", octets.join("."));
    }
    if prefix == 128 && matches!(network.address >> 32, 0 | 0xffff) {
        return network.text(true);
    }
    let groups = &std::net::Ipv6Addr::from(network.address).segments()[..prefix.div_ceil(16).max(2)];
    let text = |groups: &[u16]| groups.iter().map(|it| format!("{it:x}")).collect::<Vec<_>>().join(":");
    let zeros = |start: &usize| groups[*start..].iter().take_while(|it| **it == 0).count();
    match (0..groups.len()).rev().max_by_key(zeros).filter(|start| zeros(start) > 0) {
        Some(start) => {
            format!("{}::{}/{prefix}", text(&groups[..start]), text(&groups[start + zeros(&start)..]))
        }
        None => format!("{}/{prefix}", text(groups)),
    }
}
