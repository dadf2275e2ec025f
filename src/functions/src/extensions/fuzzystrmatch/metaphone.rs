//! Lawrence Philips's Metaphone, in the variant whose codes PostgreSQL returns.

/// The code of a text, cut after `length` characters. Only ASCII letters count.
pub(super) fn metaphone(text: &str, length: usize) -> String {
    let word = text.to_ascii_uppercase().into_bytes();
    let start = word.iter().position(u8::is_ascii_alphabetic).unwrap_or(word.len());
    let (first, used) = initial_sound(&word[start..]);
    let (mut code, mut at) = (String::from(first), start + used);
    while at < word.len() && code.len() < length {
        let (sound, used) = sound(&word[..at], &word[at..]);
        code.push_str(sound);
        at += used;
    }
    code.truncate(length);
    code
}

/// The sound of the letters that have rules of their own at the start of a word, and the number of those letters.
fn initial_sound(word: &[u8]) -> (&'static str, usize) {
    match word {
        [b'A', b'E', ..] => ("E", 2),
        [b'G' | b'K' | b'P', b'N', ..] => ("N", 2),
        [b'W', b'R', ..] => ("R", 2),
        [b'W', b'H', ..] => ("H", 2),
        [b'W', b'A' | b'E' | b'I' | b'O' | b'U', ..] => ("W", 2),
        [b'X', ..] => ("S", 1),
        [b'A', ..] => ("A", 1),
        [b'E', ..] => ("E", 1),
        [b'I', ..] => ("I", 1),
        [b'O', ..] => ("O", 1),
        [b'U', ..] => ("U", 1),
        _ => ("", 0),
    }
}

/// The sound at the start of `rest`, and the number of letters that it uses. `X` stands for "sh", and `0` for "th".
fn sound(before: &[u8], rest: &[u8]) -> (&'static str, usize) {
    const SILENT: (&str, usize) = ("", 1);
    let is_before_vowel = rest.get(1).is_some_and(|next| b"AEIOU".contains(next));
    match (before, rest) {
        ([.., last], [letter, ..]) if last == letter && *letter != b'C' => SILENT,
        ([.., b'M'], [b'B', ..]) => SILENT,
        (_, [b'B', ..]) => ("B", 1),
        (_, [b'C', b'I', b'A', ..]) => ("X", 2),
        ([.., b'S'], [b'C', b'E' | b'I' | b'Y', ..]) => SILENT,
        (_, [b'C', b'E' | b'I' | b'Y', ..]) => ("S", 1),
        (_, [b'C', b'H', b'R', ..]) | ([.., b'S'], [b'C', b'H', ..]) => ("K", 2),
        (_, [b'C' | b'S', b'H', ..]) => ("X", 2),
        (_, [b'D', b'G', b'E' | b'I' | b'Y', ..]) => ("J", 2),
        (_, [b'D', ..]) => ("T", 1),
        ([.., b'B' | b'D' | b'H', _, _] | [.., b'H', _, _, _], [b'G', b'H', ..]) => SILENT,
        (_, [b'G', b'H', ..]) => ("F", 2),
        (_, [b'G', b'N', b'E', b'D', ..]) => SILENT,
        (_, [b'G', b'N', after @ ..]) if !after.first().is_some_and(u8::is_ascii_alphabetic) => SILENT,
        (_, [b'G', b'E' | b'I' | b'Y', ..] | [b'J', ..]) => ("J", 1),
        ([.., b'C' | b'G' | b'P' | b'S' | b'T'], [b'H', ..]) | ([.., b'C'], [b'K', ..]) => SILENT,
        (_, [b'H', ..]) if is_before_vowel => ("H", 1),
        (_, [b'C' | b'G' | b'K' | b'Q', ..]) => ("K", 1),
        (_, [b'P', b'H', ..] | [b'F' | b'V', ..]) => ("F", 1),
        (_, [b'P', ..]) => ("P", 1),
        (_, [b'S' | b'T', b'I', b'A' | b'O', ..]) => ("X", 1),
        (_, [b'S', b'C', b'H', b'W', ..]) => ("X", 3),
        (_, [b'S' | b'Z', ..]) => ("S", 1),
        (_, [b'T', b'H', ..]) => ("0", 2),
        (_, [b'T', ..]) => ("T", 1),
        (_, [b'W', ..]) if is_before_vowel => ("W", 1),
        (_, [b'Y', ..]) if is_before_vowel => ("Y", 1),
        (_, [b'X', ..]) => ("KS", 1),
        (_, [b'L', ..]) => ("L", 1),
        (_, [b'M', ..]) => ("M", 1),
        (_, [b'N', ..]) => ("N", 1),
        (_, [b'R', ..]) => ("R", 1),
        _ => SILENT,
    }
}
