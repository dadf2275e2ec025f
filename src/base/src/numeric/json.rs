//! The numbers in `jsonb`, which keep their scales as numerics do.

use arrow::array::StringArray;
use std::borrow::Cow;

/// JSON documents without zeros at the end of any fraction. Two values of type `jsonb` are equal if these texts are.
pub fn trimmed_documents(documents: &StringArray) -> StringArray {
    if !documents.value_data().contains(&b'.') {
        return documents.clone();
    }
    documents.iter().map(|document| document.map(trimmed)).collect()
}

fn trimmed(document: &str) -> Cow<'_, str> {
    let bytes = document.as_bytes();
    let (mut out, mut copied) = (String::new(), 0);
    let (mut at, mut is_in_string) = (0, false);
    while let Some(byte) = bytes.get(at) {
        at += 1;
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' => at += 1,
            b'.' if !is_in_string => {
                let end = at + bytes[at..].iter().take_while(|byte| byte.is_ascii_digit()).count();
                let kept = document[at - 1..end].trim_end_matches('0').trim_end_matches('.');
                if kept.len() <= end - at {
                    out.push_str(&document[copied..at - 1 + kept.len()]);
                    copied = end;
                }
                at = end;
            }
            _ => {}
        }
    }
    if copied == 0 { Cow::Borrowed(document) } else { Cow::Owned(out + &document[copied..]) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_fractions_of_numbers_lose_their_zeros() {
        let document = r#"{"a.0": [10, 1.0, -0.50, 1.05, "\"1.0", "\\", 20.00]}"#;
        assert_eq!(trimmed(document), r#"{"a.0": [10, 1, -0.5, 1.05, "\"1.0", "\\", 20]}"#);
    }
}
