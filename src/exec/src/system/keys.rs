//! Sets of the values that a column of a system relation may have.

use arrow::array::{Array, AsArray, BooleanArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use std::collections::BTreeSet;

/// Values without NULL. A column is compared with numbers or with texts, so one of the sets is empty.
#[derive(Debug, Default)]
pub struct KeySet {
    /// Oids and other integers.
    pub numbers: BTreeSet<i64>,
    /// Names and other texts.
    pub texts: BTreeSet<String>,
}

impl KeySet {
    pub(super) fn is_empty(&self) -> bool {
        self.numbers.is_empty() && self.texts.is_empty()
    }

    /// Adds the values that are not NULL. Returns `None` if they are neither integers nor texts.
    pub(super) fn add(&mut self, values: &dyn Array) -> Option<()> {
        match values.data_type() {
            DataType::Null => {}
            DataType::Utf8 => {
                self.texts.extend(values.as_string::<i32>().iter().flatten().map(str::to_owned))
            }
            DataType::Int64 => self.numbers.extend(values.as_primitive::<Int64Type>().iter().flatten()),
            DataType::Int16 | DataType::Int32 => self.add(&cast(values, &DataType::Int64).ok()?)?,
            _ => return None,
        }
        Some(())
    }

    /// Which of `values` are in the set. Returns `None` if they are neither integers nor texts.
    pub(super) fn contains(&self, values: &dyn Array) -> Option<BooleanArray> {
        let found: Vec<bool> = match values.data_type() {
            DataType::Utf8 => {
                let texts = values.as_string::<i32>().iter();
                texts.map(|text| text.is_some_and(|text| self.texts.contains(text))).collect()
            }
            DataType::Int64 => {
                let numbers = values.as_primitive::<Int64Type>().iter();
                numbers.map(|number| number.is_some_and(|number| self.numbers.contains(&number))).collect()
            }
            DataType::Int16 | DataType::Int32 => return self.contains(&cast(values, &DataType::Int64).ok()?),
            _ => return None,
        };
        Some(found.into())
    }
}

/// The text with which every match of a LIKE pattern begins.
pub(super) fn like_prefix(pattern: &str) -> String {
    let (mut prefix, mut letters) = (String::new(), pattern.chars());
    while let Some(letter) = letters.next() {
        match letter {
            '%' | '_' => break,
            '\\' => prefix.extend(letters.next()),
            letter => prefix.push(letter),
        }
    }
    prefix
}

#[cfg(test)]
mod tests {
    use super::like_prefix;

    #[test]
    fn a_prefix_ends_at_the_first_wildcard_that_is_not_escaped() {
        let prefixes = ["doc", "do%c", "d_c", r"a\_b_c", r"a\\%", "%doc"].map(like_prefix);
        assert_eq!(prefixes, ["doc", "do", "d", "a_b", r"a\", ""]);
    }
}
