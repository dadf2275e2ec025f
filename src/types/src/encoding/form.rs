//! Divides the bytes of an encoding into characters and validates them, by PostgreSQL's rules.

/// A family of encodings with the same byte structure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// UTF-8, the server's encoding.
    Utf8,
    /// Emacs's MULE encoding, which has no conversion to UTF-8.
    Mule,
    /// One byte per character.
    Single,
    /// EUC with single bytes after 0x8e and pairs after 0x8f.
    Euc,
    /// EUC with pairs only, and none after 0x8e and 0x8f.
    EucCn,
    /// EUC with pairs only, and none after 0x8f.
    EucKr,
    /// EUC with planes after 0x8e.
    EucTw,
    ShiftJis,
    /// Any two bytes of which the first is not ASCII.
    Pairs,
    Gb18030,
    Johab,
}

/// The base of GB18030's four-byte codes. They are numbered consecutively from here, because their byte values have gaps.
const FOUR: u32 = 1 << 24;

fn is_euc(byte: u8) -> bool {
    (0xa1..=0xfe).contains(&byte)
}

impl Form {
    /// The length in bytes of the character at the start of `bytes`, according to its leading bytes.
    pub(super) fn length(self, bytes: &[u8]) -> usize {
        let [first, rest @ ..] = bytes else { return 0 };
        match (self, first) {
            (_, 0..=0x7f) | (Form::Utf8 | Form::Mule | Form::Single, _) => 1,
            (Form::Euc | Form::EucCn | Form::EucKr | Form::EucTw | Form::Johab, 0x8f)
            | (Form::EucCn, 0x8e) => 3,
            (Form::EucTw, 0x8e) => 4,
            (Form::ShiftJis, 0xa1..=0xdf) => 1,
            (Form::Gb18030, _) if matches!(rest.first(), Some(b'0'..=b'9')) => 4,
            _ => 2,
        }
    }

    /// The length in bytes of the character that `bytes` begins with, if it is a valid character.
    pub(super) fn check(self, bytes: &[u8]) -> Option<usize> {
        let length = self.length(bytes);
        let character = bytes.get(..length)?;
        let is_valid = match (self, character) {
            (_, [byte]) => *byte != 0,
            (Form::Euc, [0x8e, kana]) => (0xa1..=0xdf).contains(kana),
            (Form::Euc, [0x8f, pair @ ..]) | (Form::Euc | Form::EucCn | Form::EucKr, pair) => {
                pair.iter().all(|byte| is_euc(*byte))
            }
            (Form::EucTw, [0x8e, plane, pair @ ..]) => {
                (0xa1..=0xa7).contains(plane) && pair.iter().all(|byte| is_euc(*byte))
            }
            (Form::EucTw, [0x8f, ..]) => false,
            (Form::EucTw | Form::Johab, [_, pair @ ..]) => pair.iter().all(|byte| is_euc(*byte)),
            (Form::ShiftJis, [lead, trail]) => {
                matches!(lead, 0x81..=0x9f | 0xe0..=0xfc) && matches!(trail, 0x40..=0x7e | 0x80..=0xfc)
            }
            // PostgreSQL reserves this pair to mark invalid text.
            (Form::Pairs, [0x8d, b' ']) => false,
            (Form::Pairs, [_, trail]) => *trail != 0,
            (Form::Gb18030, [lead, trail]) => {
                (0x81..=0xfe).contains(lead) && matches!(trail, 0x40..=0x7e | 0x80..=0xfe)
            }
            (Form::Gb18030, [lead, _, third, last]) => {
                (0x81..=0xfe).contains(lead) && (0x81..=0xfe).contains(third) && last.is_ascii_digit()
            }
            _ => false,
        };
        is_valid.then_some(length)
    }

    /// Converts a character's bytes to the code that the conversion tables use.
    pub(super) fn code(self, character: &[u8]) -> u32 {
        match (self, character) {
            (Form::Gb18030, [a, b, c, d]) => {
                let [a, b, c, d] = [a - 0x81, b - 0x30, c - 0x81, d - 0x30].map(u32::from);
                FOUR + ((a * 10 + b) * 126 + c) * 10 + d
            }
            _ => character.iter().fold(0, |code, byte| code << 8 | u32::from(*byte)),
        }
    }

    /// Writes the bytes of a code from the conversion tables.
    pub(super) fn put(self, code: u32, out: &mut Vec<u8>) {
        let bytes = match (self, code.checked_sub(FOUR)) {
            (Form::Gb18030, Some(place)) => {
                let parts = [place / 12_600, place / 1_260 % 10, place / 10 % 126, place % 10];
                let [a, b, c, d] = parts.map(|part| part as u8);
                [a + 0x81, b + 0x30, c + 0x81, d + 0x30]
            }
            _ => code.to_be_bytes(),
        };
        let zeros = bytes.iter().take_while(|byte| **byte == 0).count();
        out.extend_from_slice(&bytes[zeros..]);
    }
}
