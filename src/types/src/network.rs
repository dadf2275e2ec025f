//! The text and binary forms of `inet` and `cidr`, and their casts.

use arrow::array::{ArrayRef, AsArray, BinaryArray, StringArray};
use quiver_base::{Error, Network, Result, SqlState, SqlType};
use std::net::Ipv6Addr;
use std::sync::Arc;

// The address families of the binary form.
const IPV4: u8 = 2;
const IPV6: u8 = 3;

const HOST_BITS: &str = "Value has bits set to right of mask.";

/// Reads the text form.
pub(crate) fn parse(ty: &SqlType, text: &str) -> Result<Network> {
    let invalid = |message: String| Error::new(SqlState::INVALID_TEXT_REPRESENTATION, message);
    match read(text, *ty == SqlType::Cidr) {
        None => Err(invalid(format!("invalid input syntax for type {ty}: \"{text}\""))),
        Some(network) if *ty == SqlType::Cidr && network != network.masked() => {
            Err(invalid(format!("invalid cidr value: \"{text}\"")).with_detail(HOST_BITS))
        }
        Some(network) => Ok(network),
    }
}

fn read(text: &str, is_cidr: bool) -> Option<Network> {
    let number = |digits: &str| digits.parse::<u8>().ok().filter(|_| !digits.starts_with('+'));
    let (address, prefix) = match text.split_once('/') {
        Some((address, prefix)) => (address, Some(number(prefix)?)),
        None => (text, None),
    };
    if address.contains(':') {
        return Network::new(&address.parse::<Ipv6Addr>().ok()?.octets(), prefix.unwrap_or(128));
    }
    let mut octets = address.splitn(4, '.').map(number).collect::<Option<Vec<_>>>()?;
    let written = 8 * octets.len() as u8;
    // A cidr without a mask gets that of its address class.
    let prefix = prefix.unwrap_or(match octets[0] {
        _ if !is_cidr => 32,
        224 if written == 8 => 4,
        128..192 => written.max(16),
        192..224 => written.max(24),
        240.. => 32,
        _ => written,
    });
    octets.resize(4, 0);
    Network::new(&octets, prefix).filter(|_| is_cidr || prefix < written + 8)
}

/// Reads the binary form.
pub(crate) fn receive(ty: &SqlType, bytes: &[u8]) -> Result<Network> {
    let invalid = |part: &str| {
        Error::new(SqlState::INVALID_BINARY_REPRESENTATION, format!("invalid {part}external \"{ty}\" value"))
    };
    let network = match bytes {
        [IPV4, prefix, _, length @ 4, octets @ ..] | [IPV6, prefix, _, length @ 16, octets @ ..]
            if octets.len() == usize::from(*length) =>
        {
            Network::new(octets, *prefix).ok_or_else(|| invalid("bits in "))?
        }
        [IPV4 | IPV6, ..] => return Err(invalid("length in ")),
        _ => return Err(invalid("address family in ")),
    };
    if *ty == SqlType::Cidr && network != network.masked() {
        return Err(invalid("").with_detail(HOST_BITS));
    }
    Ok(network)
}

/// Appends the binary form.
pub(crate) fn send(ty: &SqlType, network: Network, out: &mut Vec<u8>) {
    let family = if network.is_v6 { IPV6 } else { IPV4 };
    out.extend([family, network.prefix, u8::from(*ty == SqlType::Cidr), network.width() / 8]);
    out.extend(network.octets());
}

fn each(values: &ArrayRef) -> impl Iterator<Item = Result<Option<Network>>> {
    values.as_binary::<i32>().iter().map(|bytes| bytes.map(Network::decode).transpose())
}

/// The cast from `inet` to `cidr`.
pub(crate) fn to_cidr(values: &ArrayRef) -> Result<ArrayRef> {
    let masked = each(values).map(|it| Ok(it?.map(|network| network.masked().encode())));
    Ok(Arc::new(masked.collect::<Result<BinaryArray>>()?))
}

/// The cast to `text`. Unlike the text form, it always shows the mask.
pub(crate) fn to_text(values: &ArrayRef) -> Result<StringArray> {
    each(values).map(|it| Ok(it?.map(|network| network.text(true)))).collect()
}
