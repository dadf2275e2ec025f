//! Converts text between the server's UTF-8 and the encodings of clients and files, which have PostgreSQL's names and numbers.

mod form;
mod table;

use form::Form;
use quiver_base::{Error, Result, SqlState};
use std::borrow::Cow;
use std::sync::OnceLock;
use table::Table;

/// A character set.
#[derive(Debug)]
pub struct Encoding {
    /// As `pg_char_to_encoding` gives it.
    pub number: i32,
    /// As SHOW prints it.
    pub name: &'static str,
    form: Form,
    /// Alternative names, reduced to their letters and digits.
    aliases: &'static [&'static str],
    table: OnceLock<Table>,
}

const fn encoding(number: i32, name: &'static str, form: Form, aliases: &'static [&'static str]) -> Encoding {
    Encoding { number, name, form, aliases, table: OnceLock::new() }
}

/// In the order of their numbers.
static ENCODINGS: [Encoding; 42] = [
    encoding(0, "SQL_ASCII", Form::Utf8, &[]),
    encoding(1, "EUC_JP", Form::Euc, &[]),
    encoding(2, "EUC_CN", Form::EucCn, &[]),
    encoding(3, "EUC_KR", Form::EucKr, &[]),
    encoding(4, "EUC_TW", Form::EucTw, &[]),
    encoding(5, "EUC_JIS_2004", Form::Euc, &[]),
    encoding(6, "UTF8", Form::Utf8, &["unicode"]),
    encoding(7, "MULE_INTERNAL", Form::Mule, &[]),
    encoding(8, "LATIN1", Form::Single, &["iso88591"]),
    encoding(9, "LATIN2", Form::Single, &["iso88592"]),
    encoding(10, "LATIN3", Form::Single, &["iso88593"]),
    encoding(11, "LATIN4", Form::Single, &["iso88594"]),
    encoding(12, "LATIN5", Form::Single, &["iso88599"]),
    encoding(13, "LATIN6", Form::Single, &["iso885910"]),
    encoding(14, "LATIN7", Form::Single, &["iso885913"]),
    encoding(15, "LATIN8", Form::Single, &["iso885914"]),
    encoding(16, "LATIN9", Form::Single, &["iso885915"]),
    encoding(17, "LATIN10", Form::Single, &["iso885916"]),
    encoding(18, "WIN1256", Form::Single, &["windows1256"]),
    encoding(19, "WIN1258", Form::Single, &["windows1258", "abc", "tcvn", "tcvn5712", "vscii"]),
    encoding(20, "WIN866", Form::Single, &["windows866", "alt"]),
    encoding(21, "WIN874", Form::Single, &["windows874"]),
    encoding(22, "KOI8R", Form::Single, &["koi8"]),
    encoding(23, "WIN1251", Form::Single, &["windows1251", "win"]),
    encoding(24, "WIN1252", Form::Single, &["windows1252"]),
    encoding(25, "ISO_8859_5", Form::Single, &[]),
    encoding(26, "ISO_8859_6", Form::Single, &[]),
    encoding(27, "ISO_8859_7", Form::Single, &[]),
    encoding(28, "ISO_8859_8", Form::Single, &[]),
    encoding(29, "WIN1250", Form::Single, &["windows1250"]),
    encoding(30, "WIN1253", Form::Single, &["windows1253"]),
    encoding(31, "WIN1254", Form::Single, &["windows1254"]),
    encoding(32, "WIN1255", Form::Single, &["windows1255"]),
    encoding(33, "WIN1257", Form::Single, &["windows1257"]),
    encoding(34, "KOI8U", Form::Single, &[]),
    encoding(35, "SJIS", Form::ShiftJis, &["shiftjis", "mskanji", "win932", "windows932"]),
    encoding(36, "BIG5", Form::Pairs, &["win950", "windows950"]),
    encoding(37, "GBK", Form::Pairs, &["win936", "windows936"]),
    encoding(38, "UHC", Form::Pairs, &["win949", "windows949"]),
    encoding(39, "GB18030", Form::Gb18030, &[]),
    encoding(40, "JOHAB", Form::Johab, &[]),
    encoding(41, "SHIFT_JIS_2004", Form::ShiftJis, &[]),
];

/// The maximum number of a character's bytes that an error message shows.
const SHOWN_MAX: usize = 8;

impl Encoding {
    /// Finds an encoding by any of its names, ignoring case and all characters other than letters and digits.
    pub fn named(name: &str) -> Option<&'static Encoding> {
        if let Some(encoding) = ENCODINGS.iter().find(|it| it.name == name) {
            return Some(encoding);
        }
        let plain = |name: &str| -> String {
            name.chars().filter(char::is_ascii_alphanumeric).map(|c| c.to_ascii_lowercase()).collect()
        };
        let wanted = plain(name);
        ENCODINGS.iter().find(|it| plain(it.name) == wanted || it.aliases.contains(&wanted.as_str()))
    }

    /// Finds an encoding by its number.
    pub fn numbered(number: i32) -> Option<&'static Encoding> {
        ENCODINGS.get(usize::try_from(number).ok()?)
    }

    /// Whether this encoding can be converted to and from UTF-8.
    pub fn is_known(&self) -> bool {
        self.form != Form::Mule
    }

    /// Whether bytes within its multibyte characters can be ASCII. PostgreSQL allows such encodings for clients only.
    pub fn is_client_only(&self) -> bool {
        matches!(self.form, Form::ShiftJis | Form::Pairs | Form::Gb18030 | Form::Johab)
    }

    /// Whether text in this encoding needs conversion to and from the server's UTF-8.
    pub fn is_foreign(&self) -> bool {
        self.form != Form::Utf8
    }

    /// Decodes bytes. Fails with 22021 for an invalid byte sequence, and with 22P05 for a character that Unicode lacks.
    pub fn decode<'a>(&self, bytes: &'a [u8]) -> Result<Cow<'a, str>> {
        if !self.is_foreign() {
            return crate::decode::utf8(bytes).map(Cow::Borrowed);
        }
        if let Some(text) =
            std::str::from_utf8(bytes).ok().filter(|text| text.is_ascii() && !text.contains('\0'))
        {
            return Ok(Cow::Borrowed(text));
        }
        let table = self.table();
        let mut text = String::with_capacity(bytes.len() * 2);
        let mut rest = bytes;
        while let Some(first) = rest.first() {
            let length = self.form.check(rest).ok_or_else(|| self.invalid(rest))?;
            let (character, after) = rest.split_at(length);
            match length {
                1 if first.is_ascii() => text.push(char::from(*first)),
                _ => match table.decode(self.form.code(character)) {
                    Some(characters) => text.extend(characters),
                    None => {
                        // As in PostgreSQL, an invalid byte sequence takes precedence, even if it comes later.
                        let mut rest = after;
                        while !rest.is_empty() {
                            let length = self.form.check(rest).ok_or_else(|| self.invalid(rest))?;
                            rest = &rest[length..];
                        }
                        return Err(no_equivalent(character, self.name, "UTF8"));
                    }
                },
            }
            rest = after;
        }
        Ok(Cow::Owned(text))
    }

    /// Encodes text. Fails with 22P05 for a character that the encoding lacks.
    pub fn encode<'a>(&self, text: &'a str) -> Result<Cow<'a, [u8]>> {
        self.encode_or(text, |character| {
            let mut bytes = [0; 4];
            Err(no_equivalent(character.encode_utf8(&mut bytes).as_bytes(), "UTF8", self.name))
        })
    }

    /// Encodes text with question marks for characters that the encoding lacks: for messages that must be sent anyway.
    pub fn encode_lossy<'a>(&self, text: &'a str) -> Cow<'a, [u8]> {
        self.encode_or(text, |_| Ok(b'?')).unwrap_or_default()
    }

    fn encode_or<'a>(&self, text: &'a str, lacking: impl Fn(char) -> Result<u8>) -> Result<Cow<'a, [u8]>> {
        if !self.is_foreign() || text.is_ascii() {
            return Ok(Cow::Borrowed(text.as_bytes()));
        }
        let table = self.table();
        let mut bytes = Vec::with_capacity(text.len());
        let mut characters = text.chars().peekable();
        while let Some(character) = characters.next() {
            if character.is_ascii() {
                bytes.push(character as u8);
                continue;
            }
            let pair = characters.peek().and_then(|next| table.encode_pair(character, *next));
            if pair.is_some() {
                characters.next();
            }
            match pair.or_else(|| table.encode(character)) {
                Some(code) => self.form.put(code, &mut bytes),
                None => bytes.push(lacking(character)?),
            }
        }
        Ok(Cow::Owned(bytes))
    }

    /// The length of the prefix that holds complete characters. The few remaining bytes must wait for more input.
    pub fn whole(&self, bytes: &[u8]) -> usize {
        if self.form == Form::Single || !self.is_foreign() {
            return bytes.len();
        }
        let mut at = 0;
        while at < bytes.len() {
            let length = match bytes[at] {
                byte if byte.is_ascii() => 1,
                _ => self.form.length(&bytes[at..]),
            };
            // The second byte decides about the length in GB18030.
            if at + length > bytes.len() || self.form == Form::Gb18030 && length == 2 && at + 1 == bytes.len()
            {
                return at;
            }
            at += length;
        }
        at
    }

    fn table(&self) -> &Table {
        self.table.get_or_init(|| Table::of(self.name))
    }

    fn invalid(&self, bytes: &[u8]) -> Error {
        let length = self.form.length(bytes).min(bytes.len()).min(SHOWN_MAX);
        let message =
            format!("invalid byte sequence for encoding \"{}\": {}", self.name, shown(&bytes[..length]));
        Error::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, message)
    }
}

fn no_equivalent(bytes: &[u8], from: &str, to: &str) -> Error {
    let message = format!(
        "character with byte sequence {} in encoding \"{from}\" has no equivalent in encoding \"{to}\"",
        shown(bytes)
    );
    Error::new(SqlState::UNTRANSLATABLE_CHARACTER, message)
}

fn shown(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("0x{byte:02x}")).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;

    fn named(name: &str) -> &'static Encoding {
        Encoding::named(name).unwrap()
    }

    #[test]
    fn names_are_postgresqls() {
        for (number, encoding) in ENCODINGS.iter().enumerate() {
            assert_eq!(encoding.number as usize, number);
            assert_eq!(named(encoding.name).number, encoding.number);
        }
        for (name, number) in [("iso-8859-1", 8), ("Windows 1252", 24), ("shift_jis", 35), ("unicode", 6)] {
            assert_eq!(named(name).number, number, "{name}");
        }
        assert!(Encoding::named("cp1252").is_none());
    }

    #[test]
    fn text_comes_back_from_every_encoding() {
        for (name, text, bytes) in [
            ("LATIN1", "é", &b"\xe9"[..]),
            ("LATIN9", "€", b"\xa4"),
            ("WIN1252", "€ “a”", b"\x80 \x93a\x94"),
            ("WIN1251", "Привет", b"\xcf\xf0\xe8\xe2\xe5\xf2"),
            ("SJIS", "表a", b"\x95\x5ca"),
            ("EUC_JP", "表ｱ", b"\xc9\xbd\x8e\xb1"),
            ("EUC_KR", "한", b"\xc7\xd1"),
            ("UHC", "뷁", b"\x94\xee"),
            ("BIG5", "功", b"\xa5\x5c"),
            ("GBK", "镕", b"\xe9\x46"),
            ("GB18030", "😀é", b"\x94\x39\xfc\x36\xa8\xa6"),
            ("SHIFT_JIS_2004", "か゚か", b"\x82\xf5\x82\xa9"),
            ("EUC_JIS_2004", "か゚か", b"\xa4\xf7\xa4\xab"),
            ("SQL_ASCII", "é", "é".as_bytes()),
        ] {
            assert_eq!(named(name).encode(text).unwrap().as_ref(), bytes, "{name}");
            assert_eq!(named(name).decode(bytes).unwrap(), text, "{name}");
        }
    }

    #[test]
    fn errors_have_postgresqls_words() {
        for (name, bytes, message) in [
            (
                "WIN1252",
                &b"a\x81"[..],
                "character with byte sequence 0x81 in encoding \"WIN1252\" has no equivalent in encoding \"UTF8\"",
            ),
            ("SJIS", b"\x81\x20", "invalid byte sequence for encoding \"SJIS\": 0x81 0x20"),
            ("SJIS", b"\x81", "invalid byte sequence for encoding \"SJIS\": 0x81"),
            ("EUC_JP", b"\xff\x41", "invalid byte sequence for encoding \"EUC_JP\": 0xff 0x41"),
            ("EUC_JP", b"\xa6\xb9\x94", "invalid byte sequence for encoding \"EUC_JP\": 0x94"),
            ("LATIN1", b"a\0", "invalid byte sequence for encoding \"LATIN1\": 0x00"),
        ] {
            assert_eq!(named(name).decode(bytes).unwrap_err().message(), message);
        }
        let error = named("LATIN1").encode("a€").unwrap_err();
        assert_eq!(error.state().code(), "22P05");
        assert_eq!(
            error.message(),
            "character with byte sequence 0xe2 0x82 0xac in encoding \"UTF8\" has no equivalent in encoding \"LATIN1\""
        );
        assert_eq!(named("LATIN1").encode_lossy("é€").as_ref(), b"\xe9?");
    }

    #[test]
    fn half_a_character_waits() {
        assert_eq!(named("SJIS").whole(b"a\x95"), 1);
        assert_eq!(named("SJIS").whole(b"a\x95\x5c"), 3);
        for end in 1..4 {
            assert_eq!(named("GB18030").whole(&b"\x94\x39\xfc\x36"[..end]), 0, "{end}");
        }
        assert_eq!(named("LATIN1").whole(b"a\x95"), 2);
    }
}
