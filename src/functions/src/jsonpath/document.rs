//! Random access to the values in the canonical text of a `jsonb`.
//!
//! A container is split into its parts when a path first enters it, and the parts are remembered. A path therefore reads only what it
//! needs, and a filter that refers back to `$` does not scan the document for each item.

use crate::json::raw::{as_text, elements, members};
use quiver_base::Result;
use quiver_base::numeric::Numeric;
use std::borrow::Cow;
use std::cell::{OnceCell, RefCell};
use std::cmp::Ordering;
use std::ops::Range;
use std::rc::Rc;

/// A value in a document.
#[derive(Clone)]
pub(super) struct Node<'a> {
    document: Rc<Document<'a>>,
    /// The index of its entry.
    at: usize,
}

struct Document<'a> {
    text: Cow<'a, str>,
    /// Distinguishes the documents of one evaluation in the ids of `keyvalue()`.
    number: i64,
    /// The values that have been found so far. The first is the whole document.
    entries: RefCell<Vec<Entry>>,
    /// For each entry, its offset in PostgreSQL's binary form.
    offsets: OnceCell<Vec<usize>>,
}

/// Arrow limits a text to 32-bit positions.
#[derive(Clone, Copy)]
struct Entry {
    start: u32,
    end: u32,
    /// The first entry of a container's parts, or 0 until they are known. An object's keys and values alternate.
    first_part: u32,
    parts: u32,
}

impl<'a> Node<'a> {
    /// The whole of a document.
    pub(super) fn root(text: Cow<'a, str>, number: i64) -> Node<'a> {
        let mut entries = Vec::with_capacity(32);
        entries.push(Entry { start: 0, end: text.len() as u32, first_part: 0, parts: 0 });
        let document = Document { text, number, entries: RefCell::new(entries), offsets: OnceCell::new() };
        Node { document: Rc::new(document), at: 0 }
    }

    pub(super) fn text(&self) -> &str {
        self.document.text_of(self.at)
    }

    pub(super) fn is_array(&self) -> bool {
        self.text().starts_with('[')
    }

    pub(super) fn is_object(&self) -> bool {
        self.text().starts_with('{')
    }

    /// The memory that this node keeps alive if the evaluation has made its document.
    pub(super) fn owned_bytes(&self) -> usize {
        match &self.document.text {
            Cow::Borrowed(_) => 0,
            Cow::Owned(text) => text.len() + self.document.entries.borrow().capacity() * size_of::<Entry>(),
        }
    }

    /// An array's elements or an object's values. A scalar has none.
    pub(super) fn children(&self) -> Children<'a> {
        let (parts, stride) = (self.document.parts(self.at), 1 + usize::from(self.is_object()));
        Children { document: self.document.clone(), parts, stride }
    }

    /// An object's keys, as JSON, and its values.
    pub(super) fn members(&self) -> impl Iterator<Item = (&str, &str)> {
        let keys = self.document.parts(self.at).step_by(2);
        keys.map(|key| (self.document.text_of(key), self.document.text_of(key + 1)))
    }

    /// The value of an object's key. Keys are sorted by their length and then by their bytes.
    pub(super) fn member(&self, key: &str) -> Result<Option<Node<'a>>> {
        let parts = self.document.parts(self.at);
        let (mut low, mut high) = (0, parts.len() / 2);
        while low < high {
            let middle = low.midpoint(high);
            let at = parts.start + 2 * middle;
            let found = as_text(self.document.text_of(at))?.unwrap_or_default();
            match (found.len(), &*found).cmp(&(key.len(), key)) {
                Ordering::Less => low = middle + 1,
                Ordering::Greater => high = middle,
                Ordering::Equal => return Ok(Some(Node { document: self.document.clone(), at: at + 1 })),
            }
        }
        Ok(None)
    }

    /// The `id` that `keyvalue()` gives to the members of this object. PostgreSQL derives it from the object's offset in its binary form.
    pub(super) fn object_id(&self) -> Result<i64> {
        const IDS_PER_DOCUMENT: i64 = 10_000_000_000;
        let document = &self.document;
        if self.at > 0 && document.offsets.get().is_none() {
            let offsets = document.binary_offsets()?;
            document.offsets.get_or_init(|| offsets);
        }
        let offset = document.offsets.get().map_or(0, |offsets| offsets[self.at]);
        Ok(document.number.wrapping_mul(IDS_PER_DOCUMENT).wrapping_add(offset as i64))
    }
}

/// The children of a container that have not been visited yet.
pub(super) struct Children<'a> {
    document: Rc<Document<'a>>,
    parts: Range<usize>,
    /// How many parts a child has. Its value is the last of them.
    stride: usize,
}

impl<'a> Iterator for Children<'a> {
    type Item = Node<'a>;

    fn next(&mut self) -> Option<Node<'a>> {
        self.nth(0)
    }

    fn nth(&mut self, skipped: usize) -> Option<Node<'a>> {
        let at = self.parts.nth((skipped + 1) * self.stride - 1)?;
        Some(Node { document: self.document.clone(), at })
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let count = self.parts.len() / self.stride;
        (count, Some(count))
    }
}

impl ExactSizeIterator for Children<'_> {}

impl Document<'_> {
    fn text_of(&self, at: usize) -> &str {
        let entry = self.entries.borrow()[at];
        &self.text[entry.start as usize..entry.end as usize]
    }

    /// The entries of a value's parts.
    fn parts(&self, at: usize) -> Range<usize> {
        let text = self.text_of(at);
        let mut entries = self.entries.borrow_mut();
        if entries[at].first_part == 0 {
            let first_part = entries.len() as u32;
            let entry = |part: &str| {
                let start = (part.as_ptr().addr() - self.text.as_ptr().addr()) as u32;
                Entry { start, end: start + part.len() as u32, first_part: 0, parts: 0 }
            };
            match text.as_bytes().first() {
                Some(b'[') => entries.extend(elements(text).into_iter().flatten().map(entry)),
                Some(b'{') => entries.extend(
                    members(text).into_iter().flatten().flat_map(|(key, value)| [key, value]).map(entry),
                ),
                _ => {}
            }
            entries[at] = Entry { first_part, parts: entries.len() as u32 - first_part, ..entries[at] };
        }
        let Entry { first_part, parts, .. } = entries[at];
        first_part as usize..(first_part + parts) as usize
    }

    /// In the binary form, a container has a word for itself and one for each part, and then its keys before its values. Containers and
    /// numbers are aligned to words.
    fn binary_offsets(&self) -> Result<Vec<usize>> {
        const WORD: usize = 4;
        let (mut offsets, mut pending, mut end) = (Vec::new(), vec![0], 0_usize);
        while let Some(at) = pending.pop() {
            let text = self.text_of(at);
            match text.as_bytes().first() {
                Some(kind @ (b'[' | b'{')) => {
                    let parts = self.parts(at);
                    offsets.resize(offsets.len().max(at + 1), 0);
                    offsets[at] = end.next_multiple_of(WORD);
                    end = offsets[at] + WORD * (1 + parts.len());
                    if *kind == b'{' {
                        pending.extend(parts.clone().rev().step_by(2));
                        pending.extend(parts.step_by(2));
                    } else {
                        pending.extend(parts.rev());
                    }
                }
                Some(b'"') => end += as_text(text)?.map_or(0, |text| text.len()),
                Some(b'-' | b'0'..=b'9') => end = end.next_multiple_of(WORD) + numeric_bytes(&text.parse()?),
                _ => {}
            }
        }
        Ok(offsets)
    }
}

/// The size of a number in PostgreSQL: a header, and two bytes for each significant group of four digits.
fn numeric_bytes(number: &Numeric) -> usize {
    let (weight, groups) = number.exponent().map_or((0, 0), |exponent| {
        let digits = number.to_string().bytes().filter(u8::is_ascii_digit).collect::<Vec<_>>();
        let trailing_zeros = digits.iter().rev().take_while(|digit| **digit == b'0').count() as i64;
        let lowest = trailing_zeros - i64::from(number.scale().unwrap_or(0));
        (exponent.div_euclid(4), exponent.div_euclid(4) - lowest.div_euclid(4) + 1)
    });
    let is_short = number.scale() < Some(64) && (-64..64).contains(&weight);
    (if is_short { 6 } else { 8 }) + 2 * groups as usize
}
