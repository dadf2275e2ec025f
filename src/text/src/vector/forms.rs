//! Converts vectors from and to PostgreSQL's text and binary forms, and from arrays.

use super::{POSITION_MAX, POSITIONS_MAX, Position, Vector, Weight, Writer, too_long};
use crate::bytes::{Bytes, invalid_binary};
use crate::characters::is_space;
use crate::quoting::{LEXEME_BYTES_MAX, Reader, VALUE_BYTES_MAX, write_quoted};
use quiver_base::{Error, InterruptPace, Result, SqlState};
use std::fmt::{self, Write};

impl Vector<'_> {
    /// Appends the carrier of a vector in text form.
    pub fn parse(text: &str, out: &mut Vec<u8>) -> Result<()> {
        let mut reader = Reader::new("tsvector", text);
        let (mut entries, mut bytes, mut pace) = (Vec::new(), 0, InterruptPace::default());
        while reader.skip_space().is_some() {
            pace.step()?;
            let lexeme = reader.lexeme(|_| false)?;
            let positions = if reader.accept(':') { read_positions(&mut reader)? } else { Vec::new() };
            check_length(&lexeme)?;
            if bytes > VALUE_BYTES_MAX {
                return Err(too_long(bytes));
            }
            bytes += lexeme.len();
            entries.push((lexeme, positions));
        }
        write_unsorted(entries, out)
    }

    /// Appends the carrier of a vector in binary form.
    pub fn receive(binary: &[u8], out: &mut Vec<u8>) -> Result<()> {
        let mut input = Bytes(binary);
        let count = input.u32()?;
        if count as usize > VALUE_BYTES_MAX {
            return Err(invalid_binary("invalid size of tsvector"));
        }
        let mut entries = Vec::new();
        for _ in 0..count {
            let lexeme = input.string()?;
            if lexeme.is_empty() || lexeme.len() > LEXEME_BYTES_MAX {
                return Err(invalid_binary("invalid tsvector: lexeme is empty or too long"));
            }
            let count = usize::from(input.u16()?);
            if count > POSITIONS_MAX {
                return Err(invalid_binary("unexpected number of tsvector positions"));
            }
            let positions = (0..count).map(|_| Ok(Position(input.u16()?.rotate_left(2))));
            let positions = positions.collect::<Result<Vec<_>>>()?;
            if !positions.is_sorted_by(|a, b| a.number() < b.number()) {
                return Err(invalid_binary("position information is misordered"));
            }
            entries.push((lexeme, positions));
        }
        input.finish()?;
        write_unsorted(entries, out)
    }

    /// Appends the binary form.
    pub fn send(self, out: &mut Vec<u8>) {
        out.extend_from_slice(&(self.len() as u32).to_be_bytes());
        for entry in self.entries() {
            out.extend_from_slice(entry.bytes());
            out.push(0);
            out.extend_from_slice(&(entry.positions().len() as u16).to_be_bytes());
            out.extend(entry.positions().flat_map(|position| position.0.rotate_right(2).to_be_bytes()));
        }
    }

    /// Appends the carrier of a vector with these lexemes and no positions.
    pub fn from_lexemes<'l>(lexemes: impl IntoIterator<Item = &'l str>, out: &mut Vec<u8>) -> Result<()> {
        let mut entries = Vec::new();
        for lexeme in lexemes {
            if lexeme.is_empty() {
                let message = "lexeme array may not contain empty strings";
                return Err(Error::new(SqlState::ZERO_LENGTH_CHARACTER_STRING, message));
            }
            check_length(lexeme)?;
            entries.push((lexeme, Vec::new()));
        }
        write_unsorted(entries, out)
    }
}

impl fmt::Display for Vector<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, entry) in self.entries().enumerate() {
            if index > 0 {
                f.write_char(' ')?;
            }
            write_quoted(entry.lexeme(), f)?;
            for (index, position) in entry.positions().enumerate() {
                write!(f, "{}{}", if index == 0 { ':' } else { ',' }, position.number())?;
                if position.weight() != Weight::D {
                    f.write_char(position.weight().letter())?;
                }
            }
        }
        Ok(())
    }
}

fn check_length(lexeme: &str) -> Result<()> {
    if lexeme.len() > LEXEME_BYTES_MAX {
        let message = format!("word is too long ({} bytes, max {LEXEME_BYTES_MAX} bytes)", lexeme.len());
        return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(())
}

/// Reads the list after a colon.
fn read_positions(reader: &mut Reader<'_>) -> Result<Vec<Position>> {
    let mut positions = Vec::new();
    loop {
        let number = match reader.take_while(|c| c.is_ascii_digit()) {
            "" => return Err(reader.syntax_error()),
            digits => digits.parse().unwrap_or(usize::MAX),
        };
        if number == 0 {
            return Err(reader.error("wrong position info in tsvector"));
        }
        let mut weight = Weight::D;
        for byte in reader.take_while(|c| c != ',' && !is_space(c)).bytes() {
            match Weight::from_letter(if byte == b'*' { b'A' } else { byte }) {
                Some(given) if weight == Weight::D => weight = given,
                // PostgreSQL ignores digits after a weight.
                None if byte.is_ascii_digit() => {}
                _ => return Err(reader.syntax_error()),
            }
        }
        positions.push(Position::new(number, weight));
        if !reader.accept(',') {
            return Ok(positions);
        }
    }
}

/// Sorts entries and merges their duplicates. A repeated position keeps its highest weight.
fn write_unsorted<L: AsRef<str>>(mut entries: Vec<(L, Vec<Position>)>, out: &mut Vec<u8>) -> Result<()> {
    entries.sort_by(|a, b| a.0.as_ref().cmp(b.0.as_ref()));
    let mut writer = Writer::new(out);
    let (mut all, mut merged) = (Vec::<Position>::new(), Vec::<Position>::new());
    for group in entries.chunk_by(|a, b| a.0.as_ref() == b.0.as_ref()) {
        all.extend(group.iter().flat_map(|(_, positions)| positions));
        all.sort_by_key(|position| position.number());
        for position in all.drain(..) {
            match merged.last_mut() {
                Some(last) if last.number() == position.number() => *last = position.max(*last),
                _ => merged.push(position),
            }
            // PostgreSQL stops at a limit without looking for a higher weight of that position.
            if merged.len() == POSITIONS_MAX || merged.len() > 1 && position.number() == POSITION_MAX {
                break;
            }
        }
        writer.push(group[0].0.as_ref().as_bytes(), merged.drain(..));
    }
    writer.finish()
}
