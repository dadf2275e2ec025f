//! Enum types. A value is stored as a number, and the numbers are in the order of the labels. Code that sorts, compares or looks
//! up numbers therefore also works for enums, and renaming a label does not touch any row.

use serde::{Deserialize, Serialize};

/// The initial distance between the values of adjacent labels, which leaves room to insert labels between them.
const GAP: i64 = 1 << 40;

/// Separates the parts of a type's metadata. No label contains this character, because PostgreSQL's text cannot.
const SEPARATOR: char = '\0';

/// The first part of a type's metadata.
const WORD: &str = "enum\0";

/// An enum type, as the type of a column or an expression.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct EnumType {
    /// The type's oid in pg_type.
    pub oid: u32,
    /// The type's name as statements spell it: quoted and qualified where necessary.
    pub name: String,
    /// The labels, in sort order.
    pub labels: Vec<EnumLabel>,
}

/// A value of an enum type.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct EnumLabel {
    /// The number that represents the label in columns.
    pub value: i64,
    /// The text that clients send and receive.
    pub name: String,
}

impl EnumLabel {
    /// The value of `pg_enum.enumsortorder`. It is a whole number for the type's original labels and for labels added at the end.
    pub fn sort_order(&self) -> f32 {
        (self.value as f64 / GAP as f64) as f32
    }
}

impl EnumType {
    /// A type with these labels.
    pub fn new(oid: u32, name: String, labels: impl IntoIterator<Item = String>) -> EnumType {
        let labels = labels.into_iter().zip(1..);
        let labels = labels.map(|(name, place)| EnumLabel { value: place * GAP, name }).collect();
        EnumType { oid, name, labels }
    }

    /// The number that represents a label.
    pub fn value(&self, label: &str) -> Option<i64> {
        self.labels.iter().find(|it| it.name == label).map(|it| it.value)
    }

    /// The label of a number.
    pub fn label(&self, value: i64) -> Option<&str> {
        let place = self.labels.binary_search_by_key(&value, |it| it.value).ok()?;
        Some(&self.labels[place].name)
    }

    /// Inserts a label at the position `place`. Returns false if no number is left between its neighbours.
    pub fn insert(&mut self, place: usize, name: String) -> bool {
        let at = |place: usize| self.labels.get(place).map(|it| it.value);
        let value = match (place.checked_sub(1).and_then(at), at(place)) {
            (None, None) => Some(GAP),
            (Some(last), None) => last.checked_add(GAP),
            (None, Some(first)) => first.checked_sub(GAP),
            (Some(before), Some(after)) => Some(before + (after - before) / 2).filter(|it| *it != before),
        };
        let Some(value) = value else { return false };
        self.labels.insert(place, EnumLabel { value, name });
        true
    }

    /// The text that describes the type in the metadata of an Arrow field.
    pub(crate) fn metadata(&self) -> String {
        let mut text = format!("{WORD}{}{SEPARATOR}{}{SEPARATOR}", self.oid, self.name);
        for label in &self.labels {
            text.push_str(&format!("{}{SEPARATOR}{}{SEPARATOR}", label.value, label.name));
        }
        text
    }

    /// Reads [`EnumType::metadata`] back.
    pub(crate) fn from_metadata(text: &str) -> Option<EnumType> {
        let mut parts = text.strip_prefix(WORD)?.strip_suffix(SEPARATOR)?.split(SEPARATOR);
        let (oid, name) = (parts.next()?.parse().ok()?, parts.next()?.to_owned());
        let mut labels = Vec::new();
        while let (Some(value), Some(name)) = (parts.next(), parts.next()) {
            labels.push(EnumLabel { value: value.parse().ok()?, name: name.to_owned() });
        }
        Some(EnumType { oid, name, labels })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn type_of(labels: &[&str]) -> EnumType {
        EnumType::new(7, "\"odd name\"".to_owned(), labels.iter().map(|it| (*it).to_owned()))
    }

    #[test]
    fn the_order_of_values_is_that_of_labels() {
        let mut ty = type_of(&["a", "d"]);
        for (place, name) in [(1, "b"), (2, "c"), (4, "e"), (0, "0")] {
            assert!(ty.insert(place, name.to_owned()));
        }
        let names: Vec<&str> = ty.labels.iter().map(|it| it.name.as_str()).collect();
        assert_eq!(names, ["0", "a", "b", "c", "d", "e"]);
        assert!(ty.labels.is_sorted_by(|a, b| a.value < b.value));
        assert!(ty.labels.iter().all(|it| ty.value(&it.name) == Some(it.value)));
        assert_eq!(ty.value("c").and_then(|value| ty.label(value)), Some("c"));
        assert_eq!((ty.value("x"), ty.label(0)), (None, Some("0")));
    }

    #[test]
    fn there_is_room_for_many_between_two() {
        let mut ty = type_of(&["first", "last"]);
        let added = (1..).take_while(|place| ty.insert(*place, format!("before last {place}"))).count();
        assert!(added > 35, "{added}");
    }

    #[test]
    fn a_field_says_what_the_type_is() {
        for labels in [&["a, b", "[]", "x[]"][..], &[], &[""]] {
            let ty = type_of(labels);
            assert_eq!(EnumType::from_metadata(&ty.metadata()), Some(ty));
        }
        assert_eq!(EnumType::from_metadata("text"), None);
    }
}
