//! Recognises hosts, URLs, e-mail addresses and file paths.

use super::{Found, Parser, Pending};
use crate::characters::is_space;
use crate::token::TokenType;

/// The results of earlier scans, which keep the parser from reading the same stretch once for each token in it.
#[derive(Default)]
pub(super) struct Memory {
    /// No host or e-mail address begins before this offset.
    no_address_before: usize,
    /// No path continues after a slash before this offset.
    no_path_before: usize,
}

/// Runs of ASCII letters and digits with one `.`, `-` or `_` between them.
struct Labels {
    end: usize,
    /// The end of the last label that can be a top-level domain, with its port if it has one.
    host_end: Option<usize>,
}

/// The last characters that the scan of a path has read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Path {
    Name,
    NameDot,
    Slash,
    Tilde,
    LeadingDot,
    SlashDot,
    TwoDots,
}

impl Parser<'_> {
    /// The labels that begin with the letter or digit at `start`.
    fn labels(&self, start: usize) -> Labels {
        let (mut at, mut after_dot, mut host_end) = (start, false, None);
        loop {
            let letters_end = self.skip_bytes(at, |byte| byte.is_ascii_alphabetic());
            let end = self.skip_bytes(letters_end, |byte| byte.is_ascii_alphanumeric());
            if after_dot && end == letters_end && end - at >= 2 {
                let port_end = if self.byte(end) == b':' { self.digits(end + 1) } else { None };
                host_end = port_end.or(Some(end));
            }
            if !matches!(self.byte(end), b'.' | b'-' | b'_') || !self.byte(end + 1).is_ascii_alphanumeric() {
                return Labels { end, host_end };
            }
            (at, after_dot) = (end + 1, self.byte(end) == b'.');
        }
    }

    /// The host, URL or e-mail address that begins with the letter or digit at `start`.
    pub(super) fn address(&mut self, start: usize) -> Option<Found> {
        if start < self.addresses.no_address_before {
            return None;
        }
        let labels = self.labels(start);
        if let Some(found) = self.email(labels.end) {
            return Some(found);
        }
        let Some(end) = labels.host_end else {
            self.addresses.no_address_before = labels.end;
            return None;
        };
        if self.byte(end) == b'/' && is_in_url(self.byte(end + 1)) {
            let path_end = self.skip_bytes(end, is_in_url);
            self.pending = Pending::Host { end, path_end };
            return Some((TokenType::Url, path_end));
        }
        Some((TokenType::Host, end))
    }

    /// The e-mail address whose local part ends at `at_sign`.
    pub(super) fn email(&self, at_sign: usize) -> Option<Found> {
        let start = at_sign + 1;
        if self.byte(at_sign) != b'@'
            || !self.byte(start).is_ascii_alphanumeric()
            || self.digits(start).is_some_and(|end| self.exponent(end).is_some())
        {
            return None;
        }
        Some((TokenType::Email, self.labels(start).host_end?))
    }

    /// The path that begins with the `~`, `/` or `.` at `start`.
    pub(super) fn file(&mut self, start: usize) -> Option<Found> {
        let state = match self.byte(start) {
            b'~' => Path::Tilde,
            b'/' => Path::Slash,
            _ => Path::LeadingDot,
        };
        self.path(start + 1, state)
    }

    /// The path whose first name ends with the `/` or `.` at `separator`.
    pub(super) fn file_after_name(&mut self, separator: usize) -> Option<Found> {
        self.path(separator + 1, if self.byte(separator) == b'/' { Path::Slash } else { Path::NameDot })
    }

    fn path(&mut self, mut at: usize, mut state: Path) -> Option<Found> {
        let mut end = None;
        loop {
            let c = self.char(at);
            match state {
                Path::Name => end = Some(at),
                Path::TwoDots if at == self.text.len() || c == '/' || is_space(c) => end = Some(at),
                Path::Slash if at < self.addresses.no_path_before => break,
                _ => {}
            }
            state = match (state, c) {
                (Path::LeadingDot | Path::SlashDot, '.') => Path::TwoDots,
                (Path::Name | Path::Tilde | Path::LeadingDot | Path::SlashDot | Path::TwoDots, '/') => {
                    Path::Slash
                }
                (Path::LeadingDot | Path::TwoDots, _) => break,
                (_, 'a'..='z' | 'A'..='Z' | '0'..='9' | '_') | (Path::Name, '-') => Path::Name,
                (Path::Name, '.') => Path::NameDot,
                (Path::Slash, '.') => Path::SlashDot,
                (Path::Slash, '~') => Path::Tilde,
                _ => break,
            };
            at += 1;
        }
        self.addresses.no_path_before = self.addresses.no_path_before.max(at);
        Some((TokenType::File, end?))
    }
}

/// Whether RFC 3986 allows a byte in a URL.
fn is_in_url(byte: u8) -> bool {
    byte.is_ascii_graphic() && !matches!(byte, b'"' | b'<' | b'>' | b'\\' | b'^' | b'`' | b'{' | b'|' | b'}')
}
