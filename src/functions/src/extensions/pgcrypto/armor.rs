//! The ASCII armor of OpenPGP messages (RFC 4880, section 6).

use super::failure;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quiver_base::Result;

/// The bytes of a line of 76 characters.
const LINE_BYTES: usize = 57;

pub(super) fn encode(data: &[u8]) -> Vec<u8> {
    let mut text = String::from("-----BEGIN PGP MESSAGE-----\n\n");
    for line in data.chunks(LINE_BYTES) {
        STANDARD.encode_string(line, &mut text);
        text.push('\n');
    }
    (text + &format!("={}\n-----END PGP MESSAGE-----\n", checksum(data))).into_bytes()
}

/// Reads the first armored block of a text, and skips its headers.
pub(super) fn decode(text: &[u8]) -> Result<Vec<u8>> {
    let read = || {
        let lines = str::from_utf8(text).ok()?.lines().skip_while(|it| !it.starts_with("-----BEGIN"));
        let mut lines = lines.skip_while(|it| !it.is_empty());
        let mut encoded = String::new();
        let expected = loop {
            let line = lines.next()?.trim();
            match line.strip_prefix('=') {
                Some(expected) => break expected,
                None => encoded.extend(line.split_ascii_whitespace()),
            }
        };
        lines.find(|it| it.starts_with("-----END"))?;
        STANDARD.decode(encoded).ok().filter(|data| checksum(data) == expected)
    };
    read().ok_or_else(|| failure("Corrupt ascii-armor"))
}

/// The CRC-24 of the data, in Base64.
fn checksum(data: &[u8]) -> String {
    let shift = |crc: u32, _| (crc << 1) ^ if crc & 0x80_0000 == 0 { 0 } else { 0x186_4CFB };
    let crc = data.iter().fold(0xB7_04CE, |crc, byte| (0..8).fold(crc ^ (u32::from(*byte) << 16), shift));
    STANDARD.encode(&crc.to_be_bytes()[1..])
}
