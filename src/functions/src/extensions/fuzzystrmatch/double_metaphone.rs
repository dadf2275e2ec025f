//! Lawrence Philips's Double Metaphone, which gives a word a primary and an alternate code.
//!
//! The codes end up in indexes and columns, so they must equal PostgreSQL's. The ports of Apache Commons Codec differ from it on words such
//! as "pier" and "ichthyology".

use quiver_base::{Result, check_interrupts};

const CODE_LENGTH: usize = 4;

#[derive(Default)]
pub(super) struct Codes {
    pub(super) primary: String,
    pub(super) alternate: String,
}

pub(super) fn double_metaphone(text: &str) -> Result<Codes> {
    let word = text.to_ascii_uppercase();
    let is_slavo_germanic = word.contains(['W', 'K']) || word.contains("CZ");
    let mut place = Place { word: word.as_bytes(), at: 0, is_slavo_germanic };
    place.at = usize::from(place.has(0, "GN|KN|PN|WR|PS"));
    let mut codes = Codes::default();
    while place.at < word.len() && codes.primary.len().min(codes.alternate.len()) < CODE_LENGTH {
        // Silent letters complete no code, so a long text may be read to its end.
        check_interrupts()?;
        let Sound { primary, alternate, letters } = place.sound();
        codes.primary.push_str(primary);
        codes.alternate.push_str(alternate);
        place.at += letters;
    }
    codes.primary.truncate(CODE_LENGTH);
    codes.alternate.truncate(CODE_LENGTH);
    Ok(codes)
}

/// The part that some letters add to each code. `X` stands for "sh", and `0` for "th".
struct Sound {
    primary: &'static str,
    alternate: &'static str,
    letters: usize,
}

fn either(primary: &'static str, alternate: &'static str, letters: usize) -> Sound {
    Sound { primary, alternate, letters }
}

fn both(sound: &'static str, letters: usize) -> Sound {
    either(sound, sound, letters)
}

/// A position in a word in upper case. The word counts as being followed by blanks.
struct Place<'a> {
    word: &'a [u8],
    at: usize,
    is_slavo_germanic: bool,
}

impl Place<'_> {
    /// Whether one of the `choices`, which bars separate, stands at an index of the word.
    fn has_at(&self, index: Option<usize>, choices: &str) -> bool {
        let Some(index) = index else { return false };
        let letter = |at: usize| self.word.get(index + at).copied().unwrap_or(b' ');
        choices.split('|').any(|choice| choice.bytes().enumerate().all(|(at, it)| it == letter(at)))
    }

    /// Whether one of the `choices` stands at an offset from this position.
    fn has(&self, offset: isize, choices: &str) -> bool {
        self.has_at(self.at.checked_add_signed(offset), choices)
    }

    fn begins(&self, choices: &str) -> bool {
        self.has_at(Some(0), choices)
    }

    fn ends(&self, choices: &str) -> bool {
        choices.split('|').any(|choice| self.word.ends_with(choice.as_bytes()))
    }

    fn is_vowel(&self, offset: isize) -> bool {
        self.has(offset, "A|E|I|O|U|Y")
    }

    /// The number of letters after this position.
    fn remaining(&self) -> usize {
        self.word.len() - self.at - 1
    }

    fn is_germanic(&self) -> bool {
        self.begins("VAN |VON |SCH")
    }

    /// The number of letters of a sound that also uses the next letter if that is one of the `choices`.
    fn with_next(&self, choices: &str) -> usize {
        1 + usize::from(self.has(1, choices))
    }

    fn sound(&self) -> Sound {
        match self.word[self.at] {
            b'A' | b'E' | b'I' | b'O' | b'U' | b'Y' if self.at == 0 => both("A", 1),
            b'B' => both("P", self.with_next("B")),
            b'C' if self.has(1, "H") => self.ch(),
            b'C' => self.c(),
            b'D' if self.has(1, "GI|GE|GY") => both("J", 3),
            b'D' if self.has(1, "G") => both("TK", 2),
            b'D' => both("T", self.with_next("T|D")),
            b'F' => both("F", self.with_next("F")),
            b'G' if self.has(1, "H") => self.gh(),
            b'G' => self.g(),
            b'H' if (self.at == 0 || self.is_vowel(-1)) && self.is_vowel(1) => both("H", 2),
            b'J' => self.j(),
            b'K' => both("K", self.with_next("K")),
            b'L' if self.has(1, "L") && self.is_spanish_ll() => either("L", "", 2),
            b'L' => both("L", self.with_next("L")),
            b'M' if self.has(-1, "UMB") && (self.remaining() == 1 || self.has(2, "ER")) => both("M", 2),
            b'M' => both("M", self.with_next("M")),
            b'N' => both("N", self.with_next("N")),
            b'P' if self.has(1, "H") => both("F", 2),
            b'P' => both("P", self.with_next("P|B")),
            b'Q' => both("K", self.with_next("Q")),
            b'R' if self.is_french_r() => either("", "R", 1),
            b'R' => both("R", self.with_next("R")),
            b'S' => self.s(),
            b'T' => self.t(),
            b'V' => both("F", self.with_next("V")),
            b'W' => self.w(),
            b'X' if self.at == 0 => both("S", 1),
            b'X' if self.remaining() == 0 && self.has(-2, "AU|OU") => both("", 1),
            b'X' => both("KS", self.with_next("C|X")),
            b'Z' => self.z(),
            // PostgreSQL takes these bytes for the Ç and Ñ of Latin-1, even where they begin a character of UTF-8.
            0xC7 => both("S", 1),
            0xD1 => both("N", 1),
            _ => both("", 1),
        }
    }

    fn c(&self) -> Sound {
        if self.at == 0 && self.has(0, "CAESAR") {
            both("S", 2)
        } else if self.has(0, "CZ") && !self.has(-2, "WICZ") {
            either("S", "X", 2)
        } else if self.has(1, "CIA") {
            both("X", 3)
        } else if self.has(0, "CC") && !(self.at == 1 && self.begins("M")) {
            match self.has(2, "I|E|H") && !self.has(2, "HU") {
                true if self.at == 1 && self.begins("A") || self.has(-1, "UCCEE|UCCES") => both("KS", 3),
                true => both("X", 3),
                false => both("K", 2),
            }
        } else if self.has(1, "K|G|Q") {
            both("K", 2)
        } else if self.has(1, "IO|IE|IA") {
            either("S", "X", 2)
        } else if self.has(1, "I|E|Y") {
            both("S", 2)
        } else if self.has(1, " C| Q| G") {
            both("K", 3)
        } else {
            both("K", if self.has(1, "CE|CI") { 1 } else { self.with_next("C") })
        }
    }

    fn ch(&self) -> Sound {
        let is_german_ach = self.at > 1
            && !self.is_vowel(-2)
            && self.has(-1, "A")
            && (!self.has(2, "I|E") || self.has(-2, "BACHER|MACHER"));
        let is_greek = self.at == 0 && self.has(2, "ARAC|ARIS|OR|YM|IA|EM") && !self.begins("CHORE")
            || self.has(-2, "ORCHES|ARCHIT|ORCHID");
        let is_before_consonant = self.has(2, "T|S")
            || (self.at == 0 || self.has(-1, "A|O|U|E")) && self.has(2, "L|R|N|M|B|H|F|V|W| ");
        if is_german_ach || self.has(0, "CHIA") {
            both("K", 2)
        } else if self.at > 0 && self.has(0, "CHAE") {
            either("K", "X", 2)
        } else if is_greek || is_before_consonant || self.is_germanic() || self.at > 0 && self.begins("MC") {
            both("K", 2)
        } else {
            either("X", if self.at > 0 { "K" } else { "X" }, 2)
        }
    }

    fn g(&self) -> Sound {
        let is_native = !self.is_slavo_germanic;
        if self.has(1, "N") {
            match is_native {
                true if self.at == 1 && self.is_vowel(-1) => either("KN", "N", 2),
                true if !self.has(2, "EY") => either("N", "KN", 2),
                _ => both("KN", 2),
            }
        } else if self.has(1, "LI") && is_native {
            either("KL", "L", 2)
        } else if self.at == 0 && self.has(1, "Y|ES|EP|EB|EL|EY|IB|IL|IN|IE|EI|ER")
            || self.has(1, "ER|Y") && !self.begins("DANGER|RANGER|MANGER") && !self.has(-1, "E|I|RGY|OGY")
        {
            either("K", "J", 2)
        } else if !self.has(1, "E|I|Y") && !self.has(-1, "AGGI|OGGI") {
            both("K", self.with_next("G"))
        } else if self.is_germanic() || self.has(1, "ET") {
            both("K", 2)
        } else {
            either("J", if self.has(1, "IER ") { "J" } else { "K" }, 2)
        }
    }

    fn gh(&self) -> Sound {
        let sound = match self.at {
            0 if self.has(2, "I") => "J",
            _ if !self.is_vowel(-1) => "K",
            // The letters are silent in "hugh", "bough" and "broughton".
            _ if self.has(-2, "B|H|D") || self.has(-3, "B|H|D") || self.has(-4, "B|H") => "",
            _ if self.has(-1, "U") && self.has(-3, "C|G|L|R|T") => "F",
            _ if self.has(-1, "I") => "",
            _ => "K",
        };
        both(sound, 2)
    }

    fn j(&self) -> Sound {
        let letters = self.with_next("J");
        if self.begins("SAN ") || self.at == 0 && self.has(0, "JOSE ") {
            both("H", 1)
        } else if self.has(0, "JOSE") {
            either("J", "H", 1)
        } else if self.at == 0 {
            either("J", "A", letters)
        } else if self.is_vowel(-1) && !self.is_slavo_germanic && self.has(1, "A|O") {
            either("J", "H", letters)
        } else if self.remaining() == 0 {
            either("J", "", letters)
        } else if self.has(1, "L|T|K|S|N|M|B|Z") || self.has(-1, "S|K|L") {
            both("", letters)
        } else {
            both("J", letters)
        }
    }

    /// Whether this is the "ll" of a word such as "cabrillo" or "gallegos".
    fn is_spanish_ll(&self) -> bool {
        self.remaining() == 2 && self.has(-1, "ILLO|ILLA|ALLE")
            || self.ends("AS|OS|A|O") && self.has(-1, "ALLE")
    }

    /// Whether this is the final "r" of a word such as "rogier".
    fn is_french_r(&self) -> bool {
        self.remaining() == 0 && !self.is_slavo_germanic && self.has(-2, "IE") && !self.has(-4, "ME|MA")
    }

    fn s(&self) -> Sound {
        if self.has(-1, "ISL|YSL") {
            both("", 1)
        } else if self.at == 0 && self.has(0, "SUGAR") {
            either("X", "S", 1)
        } else if self.has(1, "H") {
            both(if self.has(2, "EIM|OEK|OLM|OLZ") { "S" } else { "X" }, 2)
        } else if self.has(1, "IO|IA") {
            either("S", if self.is_slavo_germanic { "S" } else { "X" }, 3)
        } else if self.at == 0 && self.has(1, "M|N|L|W") || self.has(1, "Z") {
            either("S", "X", self.with_next("Z"))
        } else if self.has(1, "CHER|CHEN") {
            either("X", "SK", 3)
        } else if self.has(1, "CHOO|CHUY|CHED|CHEM") {
            both("SK", 3)
        } else if self.has(1, "CH") {
            either("X", if self.at == 0 && !self.is_vowel(3) && !self.has(3, "W") { "S" } else { "X" }, 3)
        } else if self.has(1, "C") {
            both(if self.has(2, "I|E|Y") { "S" } else { "SK" }, 3)
        } else if self.remaining() == 0 && self.has(-2, "AI|OI") {
            either("", "S", 1)
        } else {
            both("S", self.with_next("S"))
        }
    }

    fn t(&self) -> Sound {
        if self.has(1, "ION|IA|CH") {
            both("X", 3)
        } else if self.has(1, "H|TH") {
            either(if self.has(2, "OM|AM") || self.is_germanic() { "T" } else { "0" }, "T", 2)
        } else {
            both("T", self.with_next("T|D"))
        }
    }

    fn w(&self) -> Sound {
        let is_polish_ending = self.has(-1, "EWSKI|EWSKY|OWSKI|OWSKY");
        if self.has(1, "R") {
            both("R", 2)
        } else if self.at == 0 && self.has(0, "WICZ|WITZ") {
            either("ATS", "FFX", 4)
        } else if self.at == 0 && self.is_vowel(1) {
            either("A", "F", 1)
        } else if self.at == 0 && self.has(1, "H") {
            both("A", 1)
        } else if self.remaining() == 0 && self.is_vowel(-1) || is_polish_ending || self.begins("SCH") {
            either("", "F", 1)
        } else if self.has(0, "WICZ|WITZ") {
            either("TS", "FX", 4)
        } else {
            both("", 1)
        }
    }

    fn z(&self) -> Sound {
        if self.has(1, "H") {
            both("J", 2)
        } else if self.has(1, "ZO|ZI|ZA") || self.is_slavo_germanic && self.at > 0 && !self.has(-1, "T") {
            either("S", "TS", self.with_next("Z"))
        } else {
            both("S", self.with_next("Z"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::double_metaphone;
    use quiver_base::{SqlState, interruptible};
    use std::sync::Arc;
    use std::sync::atomic::AtomicBool;

    #[test]
    fn a_canceled_statement_stops_at_silent_letters() {
        let codes = interruptible(Some(Arc::new(AtomicBool::new(true))), || double_metaphone("aaaa"));
        assert_eq!(codes.err().map(|error| error.state()), Some(SqlState::QUERY_CANCELED));
    }
}
