//! The Daitch-Mokotoff Soundex, which gives a name a code of six digits for each way to pronounce it.

use quiver_base::{Result, check_interrupts};
use std::collections::HashMap;
use std::sync::LazyLock;

const CODE_LENGTH: usize = 6;

/// The digits of a sound at the start of a name, before a vowel, and elsewhere.
type Digits = [&'static str; 3];

const Y: Digits = ["1", "", ""];
const K: Digits = ["5"; 3];
const TS: Digits = ["4"; 3];

/// The coding chart of Randy Daitch and Gary Mokotoff: spellings, and the sounds that they may stand for.
const CHART: &[(&str, &[Digits])] = &[
    ("A E I O U", &[["0", "", ""]]),
    ("AI AJ AY EI EJ EY OI OJ OY UE UI UJ UY", &[["0", "1", ""]]),
    ("AU", &[["0", "7", ""]]),
    ("EU", &[["1", "1", ""]]),
    ("IA IE IO IU Y", &[Y]),
    ("J", &[Y, TS]),
    ("Ą Ę", &[["", "", "6"], [""; 3]]),
    ("B F FB P PF PH V W", &[["7"; 3]]),
    ("C CH", &[K, TS]),
    ("CK", &[K, ["45"; 3]]),
    ("CHS KS X", &[["5", "54", "54"]]),
    ("G K KH Q", &[K]),
    ("H", &[["5", "5", ""]]),
    ("D DT T TH", &[["3"; 3]]),
    ("Ţ", &[["3"; 3], TS]),
    ("L", &[["8"; 3]]),
    ("M N", &[["6"; 3]]),
    ("MN NM", &[["66"; 3]]),
    ("R", &[["9"; 3]]),
    ("RS RZ", &[["94"; 3], TS]),
    ("CS CSZ CZ CZS DRS DRZ DS DSH DSZ DZ DZH DZS S SCH SH SZ Z ZH ZS ZSCH ZSH", &[TS]),
    ("TC TCH TRS TRZ TS TSCH TSH TSZ TTCH TTS TTSCH TTSZ TTZ TZ TZS", &[TS]),
    (
        "SC SCHTCH SCHTSCH SCHTSH SHCH SHTCH SHTSH STCH STRS STRZ STSCH STSH SZCS SZCZ ZDZ ZDZH ZHDZH",
        &[["2", "4", "4"]],
    ),
    ("SCHD SCHT SD SHD SHT ST SZD SZT ZD ZHD", &[["2", "43", "43"]]),
];

/// The most letters of a spelling in the chart.
const SPELLING_LENGTH_MAX: usize = 7;

/// One pronunciation of the letters that have been read.
#[derive(Default, PartialEq)]
struct Reading {
    code: String,
    /// The last digit of the last sound. A sound that begins with the same digit does not repeat it.
    last_digit: Option<char>,
    /// Whether the last sound was coded as standing before a vowel. Only J may be both a vowel and a consonant.
    expects_vowel: Option<bool>,
}

/// The codes of a name, which are none if it has no letters.
pub(super) fn daitch_mokotoff(name: &str) -> Result<Vec<String>> {
    let letters: Vec<char> = name.chars().filter_map(letter).collect();
    let mut spellings = spellings(&letters).peekable();
    let (mut codes, mut readings) =
        (Vec::new(), Vec::from_iter(spellings.peek().map(|_| Reading::default())));
    let mut is_first = true;
    while let Some(sounds) = spellings.next().filter(|_| !readings.is_empty()) {
        // Letters without a sound complete no code, so a long text may be read to its end.
        check_interrupts()?;
        let next = spellings.peek().copied().unwrap_or(&[K]);
        for reading in std::mem::take(&mut readings) {
            let fits = |sound: &&Digits| reading.expects_vowel.is_none_or(|it| it == is_vowel(sound));
            for sound in sounds.iter().filter(fits) {
                for is_before_vowel in next.iter().map(is_vowel) {
                    let longer = match is_first {
                        true => reading.with(sound[0], None),
                        false => {
                            reading.with(sound[if is_before_vowel { 1 } else { 2 }], Some(is_before_vowel))
                        }
                    };
                    match longer.code.len() {
                        CODE_LENGTH => add_new(&mut codes, longer.code),
                        _ => add_new(&mut readings, longer),
                    }
                }
            }
        }
        is_first = false;
    }
    readings.into_iter().for_each(|it| add_new(&mut codes, format!("{:0<CODE_LENGTH$}", it.code)));
    Ok(codes)
}

impl Reading {
    fn with(&self, digits: &str, expects_vowel: Option<bool>) -> Reading {
        let new = self.last_digit.and_then(|last| digits.strip_prefix(last)).unwrap_or(digits);
        let code = self.code.chars().chain(new.chars()).take(CODE_LENGTH).collect();
        Reading { code, last_digit: digits.chars().last(), expects_vowel }
    }
}

fn add_new<T: PartialEq>(list: &mut Vec<T>, item: T) {
    if !list.contains(&item) {
        list.push(item);
    }
}

fn is_vowel(sound: &Digits) -> bool {
    matches!(sound[0], "0" | "1")
}

/// Splits letters into the longest spellings of the chart, and gives the sounds of each.
fn spellings(mut letters: &[char]) -> impl Iterator<Item = &'static [Digits]> {
    static SOUNDS: LazyLock<HashMap<Vec<char>, &[Digits]>> = LazyLock::new(|| {
        let rows =
            CHART.iter().flat_map(|(all, sounds)| all.split(' ').map(|it| (it.chars().collect(), *sounds)));
        rows.collect()
    });
    std::iter::from_fn(move || {
        let mut lengths = (1..=letters.len().min(SPELLING_LENGTH_MAX)).rev();
        let (length, sounds) = lengths.find_map(|length| Some((length, *SOUNDS.get(&letters[..length])?)))?;
        letters = &letters[length..];
        Some(sounds)
    })
}

/// The letter of the chart for a character. Latin-1 letters lose their accents, and other characters are skipped.
fn letter(character: char) -> Option<char> {
    const FROM_A_GRAVE: &[u8; 64] = b"AAAAAAECEEEEIIIIDNOOOOO OUUUUYDSAAAAAAECEEEEIIIIDNOOOOO OUUUUYDY";
    match character {
        'Ą' | 'ą' => Some('Ą'),
        'Ę' | 'ę' => Some('Ę'),
        'Ţ' | 'ţ' | 'Ț' | 'ț' => Some('Ţ'),
        'À'..='ÿ' => letter(char::from(FROM_A_GRAVE[character as usize - 'À' as usize])),
        _ => character.is_ascii_alphabetic().then(|| character.to_ascii_uppercase()),
    }
}
