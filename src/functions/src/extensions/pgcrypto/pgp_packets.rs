//! The framing of OpenPGP packets (RFC 4880, section 4).

use std::borrow::Cow;

pub(super) const SESSION_KEY_FOR_PUBLIC_KEY: u8 = 1;
pub(super) const SESSION_KEY: u8 = 3;
pub(super) const COMPRESSED: u8 = 8;
pub(super) const ENCRYPTED: u8 = 9;
pub(super) const MARKER: u8 = 10;
pub(super) const LITERAL: u8 = 11;
pub(super) const ENCRYPTED_WITH_CHECK: u8 = 18;

/// A long body is written in parts of this power of two, because PostgreSQL rejects a part of more than 16 MB.
const PART_BITS: u8 = 14;

pub(super) fn write(tag: u8, body: &[u8]) -> Vec<u8> {
    let mut packet = Vec::with_capacity(body.len() + (body.len() >> PART_BITS) + 6);
    packet.push(0xC0 | tag);
    let (parts, last) = body.as_chunks::<{ 1 << PART_BITS }>();
    for part in parts {
        packet.push(0xE0 | PART_BITS);
        packet.extend_from_slice(part);
    }
    match last.len() as u32 {
        length @ 0..192 => packet.push(length as u8),
        length @ 192..8384 => packet.extend((length as u16 - 192 + 0xC000).to_be_bytes()),
        length => packet.extend([0xFF].into_iter().chain(length.to_be_bytes())),
    }
    packet.extend_from_slice(last);
    packet
}

/// Takes the next packet from the input and returns its tag and body, or `None` if it is malformed.
pub(super) fn read<'a>(input: &mut &'a [u8]) -> Option<(u8, Cow<'a, [u8]>)> {
    let header = *input.split_off_first()?;
    match header >> 6 {
        0b10 => {
            let length = if header % 4 == 3 { input.len() } else { number(input, 1 << (header % 4))? };
            Some(((header >> 2) % 16, Cow::Borrowed(input.split_off(..length)?)))
        }
        0b11 => {
            let mut earlier = Vec::new();
            let length = loop {
                match number(input, 1)? {
                    first @ 0..192 => break first,
                    first @ 192..224 => break ((first - 192) << 8) + number(input, 1)? + 192,
                    first @ 224..255 => earlier.extend_from_slice(input.split_off(..1 << (first - 224))?),
                    _ => break number(input, 4)?,
                }
            };
            let last = input.split_off(..length)?;
            if earlier.is_empty() {
                return Some((header % 64, Cow::Borrowed(last)));
            }
            earlier.extend_from_slice(last);
            Some((header % 64, Cow::Owned(earlier)))
        }
        _ => None,
    }
}

fn number(input: &mut &[u8], bytes: usize) -> Option<usize> {
    Some(input.split_off(..bytes)?.iter().fold(0, |number, byte| (number << 8) | usize::from(*byte)))
}
