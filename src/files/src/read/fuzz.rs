//! Gives the readers of CSV, JSON Lines and NumPy random files. Valid ones must return their values, and damaged ones must not
//! panic. `QUIVER_FUZZ_ROUNDS` multiplies the number of files.
#![allow(clippy::unwrap_used)] // tests

use crate::{Format, Guess, Input, ReadOptions, Reader, Rows, Scratch, convert_column};
use arrow::array::AsArray;
use quiver_base::{Error, MemoryBudget, Result, SqlType};
use quiver_types::CastStyle;
use std::hash::{DefaultHasher, Hasher};

/// Pieces of text that mean something to one of the readers, divided by `~`.
const TOKENS: &str = "\"~\"\"~,~;~\t~|~\n~\r\n~\r~ ~[~]~{~}~(~)~:~'~\\~\\u~\\ud800~null~NaN~-~.~e~0~1~a~é~😀~\u{feff}~\u{a0}~sep=~True~\
                      1e999~4294967296~18446744073709551615~[1,2]~{\"a\":[]}~2024-02-30~>f8~|u1~<f2";

struct Dice(DefaultHasher);

impl Dice {
    fn below(&mut self, end: usize) -> usize {
        self.0.write_u8(0);
        self.0.finish() as usize % end
    }

    fn token(&mut self) -> &'static str {
        let tokens: Vec<_> = TOKENS.split('~').collect();
        tokens[self.below(tokens.len())]
    }

    fn damaged(&mut self, sample: &[u8]) -> Vec<u8> {
        let mut bytes = sample.to_vec();
        for _ in 0..=self.below(4) {
            let new = match self.below(6) {
                0 => vec![self.below(256) as u8],
                1 => Vec::new(),
                2 => sample.iter().copied().skip(self.below(sample.len())).take(self.below(40)).collect(),
                _ => self.token().into(),
            };
            let start = self.below(bytes.len() + 1);
            let length = [0, 0, 1, 7, new.len(), new.len(), new.len(), bytes.len()][self.below(8)];
            bytes.splice(start..bytes.len().min(start + length), new);
        }
        bytes
    }
}

fn rounds() -> usize {
    20 * std::env::var("QUIVER_FUZZ_ROUNDS").map_or(10, |rounds| rounds.parse().unwrap())
}

fn read(bytes: &[u8], options: &ReadOptions) -> Result<Vec<Rows>> {
    let input = Input::spool("sample", bytes, &Scratch::default())?;
    let mut reader = Reader::open(&input, options, &MemoryBudget::new(64 << 20))?;
    std::iter::from_fn(|| reader.next_rows().transpose()).collect()
}

/// The errors of converting each column to the type that a new table would get, and to some others.
fn conversion_errors(rows: &Rows) -> Vec<Error> {
    let mut errors = Vec::new();
    for (column, field) in rows.batch.schema_ref().fields().iter().enumerate() {
        let mut guess = Guess::default();
        guess.see_field(field);
        if guess.needs_values(field) {
            errors.extend(guess.see_values(field, rows.batch.column(column)).err());
        }
        let texts = SqlType::Array(Box::new(SqlType::Text));
        for ty in [guess.choose(field.name()), SqlType::Vector(Some(2)), SqlType::Jsonb, SqlType::Date, texts]
        {
            errors.extend(convert_column(rows, column, &ty, &CastStyle::utc()).err());
        }
    }
    errors
}

fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn npy(dtype: &str, is_fortran: &str) -> Vec<u8> {
    let header =
        format!("{{'descr': '{dtype}', 'fortran_order': {is_fortran}, 'shape': (2, 2), }}{:24}\n", "");
    [b"\x93NUMPY\x01\x00", &[header.len() as u8, 0][..], header.as_bytes(), &[0x3f; 16]].concat()
}

#[test]
fn damaged_files_are_read_or_refused_without_a_panic() {
    let csv = "id,body,embedding,at\n1,Zoë,\"[1,2.5]\",2024-01-02T03:04:05Z\n2,\"a \"\"b\"\"\n\",[3. 4.],\n";
    let json =
        r#"{"id": 1.5, "body": "\u00e9\"é", "embedding": [1, 2e0], "at": "2024-01-02", "m": {"a": [null]}}"#;
    let samples = [
        (Format::Csv, csv.into()),
        (Format::Csv, utf16(csv)),
        (Format::Csv, "sep=;\r\nTitle;\r\n\r\na; b\r\n1.0; {1,2}\r\n;\r\n".into()),
        (Format::JsonLines, format!("{json}\n{json}\n").into()),
        (Format::JsonLines, format!("[{json},\n{{\"tags\": [\"a\"], \"id\": NaN}}]").into()),
        (Format::Npy, npy("<f4", "False")),
        (Format::Npy, npy(">i4", "True")),
    ];
    let mut dice = Dice(DefaultHasher::new());
    for (format, sample) in samples {
        let mut options = ReadOptions { format: Some(format), ..ReadOptions::default() };
        assert!(!read(&sample, &options).unwrap().is_empty());
        for _ in 0..rounds() {
            options.encoding = ["WIN1252", "SJIS"].get(dice.below(8)).map(ToString::to_string);
            options.skip = Some(dice.below(16) as u64).filter(|lines| *lines < 3);
            let bytes = dice.damaged(&sample);
            let errors = read(&bytes, &options)
                .map_or_else(|error| vec![error], |all| all.iter().flat_map(conversion_errors).collect());
            for error in errors {
                // A panic that was caught has this message.
                let is_bug =
                    error.message().contains("cannot be decoded") || error.state().code().starts_with("XX");
                assert!(!is_bug, "{error}: {}", bytes.escape_ascii());
            }
        }
    }
}

#[test]
fn any_text_is_read_as_it_was_written() {
    let mut dice = Dice(DefaultHasher::new());
    for _ in 0..rounds() {
        let (delimiter, end) = ([',', ';', '\t', '|'][dice.below(4)], ["\n", "\r\n", "\r"][dice.below(3)]);
        let mut values: Vec<Option<String>> = (0..=dice.below(6))
            .map(|_| (dice.below(6) > 0).then(|| (0..dice.below(6)).map(|_| dice.token()).collect()))
            .collect();
        if dice.below(50) == 0 {
            // The other values then lie around the end of a piece.
            values.insert(0, Some("x".repeat(crate::input::PIECE_BYTES - dice.below(60))));
        }
        let (mut csv, mut json) = (format!("id{delimiter}body{end}"), String::new());
        for (id, value) in values.iter().enumerate() {
            let field = match value {
                Some(text) if text.is_empty() || text.contains([delimiter, '"', '\r', '\n']) => {
                    format!("\"{}\"", text.replace('"', "\"\""))
                }
                other => other.clone().unwrap_or_default(),
            };
            csv.extend([format!("{id}{delimiter}{field}{end}")]);
            json.extend([format!("{{\"id\":{id},\"body\":{}}}{end}", serde_json::json!(value))]);
        }
        for text in [csv, json] {
            let bytes = if dice.below(3) == 0 { utf16(&text) } else { text.clone().into() };
            let all =
                read(&bytes, &ReadOptions::default()).unwrap_or_else(|error| panic!("{error}: {text:?}"));
            let found = convert_column(&all[0], 1, &SqlType::Text, &CastStyle::utc()).unwrap();
            assert!(found.as_string::<i32>().iter().eq(values.iter().map(Option::as_deref)), "{text:?}");
        }
    }
}
