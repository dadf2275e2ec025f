//! Tracks message boundaries in a server's relayed output, which arrives in chunks of any length.

/// Longer ParameterStatus messages are not inspected.
const STATUS_BYTES_MAX: usize = 1_024;
/// A message's type and length.
const HEAD_BYTES: usize = 5;

/// A relay's position in the message stream.
#[derive(Debug, Default)]
pub(super) struct Answers {
    /// The bytes received so far of the current message's header.
    head: Vec<u8>,
    /// Bytes of the message that are still to come.
    left: usize,
    /// The type of the last message.
    last: u8,
    /// The bytes received so far of a ParameterStatus message.
    status: Vec<u8>,
}

impl Answers {
    /// Consumes more bytes, and calls `on_status` with the body of each ParameterStatus.
    pub(super) fn follow(&mut self, mut bytes: &[u8], mut on_status: impl FnMut(&[u8])) {
        while !bytes.is_empty() {
            if self.left == 0 {
                let (head, rest) = bytes.split_at(bytes.len().min(HEAD_BYTES - self.head.len()));
                self.head.extend_from_slice(head);
                bytes = rest;
                let [ty, a, b, c, d] = self.head[..] else { return };
                self.left = (u32::from_be_bytes([a, b, c, d]) as usize).saturating_sub(HEAD_BYTES - 1);
                let is_too_long = ty == b'S' && self.left > STATUS_BYTES_MAX;
                self.last = if is_too_long { 0 } else { ty };
                self.head.clear();
            }
            let (body, rest) = bytes.split_at(bytes.len().min(self.left));
            self.left -= body.len();
            bytes = rest;
            if self.last == b'S' {
                self.status.extend_from_slice(body);
                if self.left == 0 {
                    on_status(&self.status);
                    self.status.clear();
                }
            }
        }
    }

    /// Whether the stream so far ends with a complete ReadyForQuery.
    pub(super) fn end_ready(&self) -> bool {
        self.last == b'Z' && self.left == 0 && self.head.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_followed_in_pieces_of_any_length() {
        let stream = b"S\0\0\0\x08a\0b\0D\0\0\0\x0aZ\0\0\0\x05In\0\0\0\x04S\0\0\0\x08c\0d\0Z\0\0\0\x05I";
        for piece in 1..=stream.len() {
            let (mut answers, mut heard) = (Answers::default(), Vec::new());
            for (at, bytes) in stream.chunks(piece).enumerate() {
                answers.follow(bytes, |status| heard.push(status.to_vec()));
                assert_eq!(answers.end_ready(), (at + 1) * piece >= stream.len(), "{piece}");
            }
            assert_eq!(heard, [b"a\0b\0", b"c\0d\0"]);
        }
    }
}
