//! Finds the members and items of JSON documents.
//!
//! A document is a text, so finding one part means reading all parts before it. That takes quadratic time in a loop over the parts of a
//! large document, or if a join repeats such a document for many rows. A statement therefore remembers the last few large documents, and
//! makes an *outline* with the places of the parts for each one that it reads again and again.

use super::contains::is_text;
use super::raw::{as_text, elements, elements_from, members};
use crate::Args;
use arrow::array::{Array, StringArray};
use arrow::buffer::Buffer;
use quiver_base::{Result, with_memo};
use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

/// A smaller document is read faster than it is remembered.
const REMEMBERED_BYTES_MIN: usize = 2 << 10;
/// Enough for a document, the parts on a path into it, and a second document.
const REMEMBERED_MAX: usize = 6;
/// They keep at most this much memory alive, or this many times as much as the largest of them does, which the statement has held itself.
const REMEMBERED_BYTES_MAX: usize = 4 << 20;
const TIMES_THE_LARGEST: usize = 3;
/// The outline of an array leaves out the items that begin within this many bytes after the last one that it has.
const MARK_EVERY_BYTES: u32 = 128;
/// Making an outline takes about as long as this many reads.
const READS_BEFORE_OUTLINE: usize = 3;

/// The documents in the first argument of a call.
pub(super) struct Documents {
    texts: StringArray,
    is_constant: bool,
    /// The outline of a constant document.
    outline: Option<Arc<Outline>>,
}

/// One document.
pub(super) struct Document<'a> {
    pub(super) text: &'a str,
    outline: Option<Arc<Outline>>,
}

/// The places of the parts of an array or an object.
enum Outline {
    /// The number of items, and the place in the array and the offset in the text of some of them.
    Items(usize, Vec<(u32, u32)>),
    /// Each name with its value, in the order of [`sort_key`]. Equal names are in the order of the text.
    Members(Vec<[Range<u32>; 2]>),
}

/// A large document that the statement has read.
struct Remembered {
    /// Keeps the bytes alive, so that an equal address means an equal text.
    text: Buffer,
    reads: usize,
    outline: Option<Arc<Outline>>,
}

impl Documents {
    pub(super) fn of(args: &Args<'_>) -> Result<Documents> {
        let mut documents =
            Documents { texts: args.text(0)?, is_constant: args.is_constant(0), outline: None };
        if documents.is_constant && documents.texts.is_valid(0) {
            let text = documents.texts.value(0);
            documents.outline = match text.len() >= REMEMBERED_BYTES_MIN {
                true => documents.remembered_outline(0, args.rows()),
                false => (args.rows() > READS_BEFORE_OUTLINE).then(|| Arc::new(Outline::of(text))),
            };
        }
        Ok(documents)
    }

    /// The document of a row, or `None` for NULL.
    pub(super) fn get(&self, row: usize) -> Option<Document<'_>> {
        let row = if self.is_constant { 0 } else { row };
        let text = self.texts.is_valid(row).then(|| self.texts.value(row))?;
        let outline = match self.is_constant || text.len() < REMEMBERED_BYTES_MIN {
            true => self.outline.clone(),
            false => self.remembered_outline(row, 1),
        };
        Some(Document { text, outline })
    }

    /// Counts reads of the document in a row, and returns its outline if there have been enough of them.
    fn remembered_outline(&self, row: usize, reads: usize) -> Option<Arc<Outline>> {
        let text = self.texts.value(row);
        let is_it =
            |it: &Remembered| std::ptr::eq(&*it.text, text.as_bytes()) || *it.text == *text.as_bytes();
        with_memo(|recent: &mut Vec<Remembered>| {
            let mut known = match recent.iter().rposition(is_it) {
                Some(at) => recent.remove(at),
                None => {
                    let start = self.texts.value_offsets()[row] as usize;
                    let text = self.texts.values().slice_with_length(start, text.len());
                    make_room(recent, text.capacity());
                    Remembered { text, reads: 0, outline: None }
                }
            };
            known.reads = known.reads.saturating_add(reads);
            if known.reads > READS_BEFORE_OUTLINE {
                known.outline.get_or_insert_with(|| Arc::new(Outline::of(text)));
            }
            recent.push_mut(known).outline.clone()
        })
    }
}

/// Forgets the oldest documents, so that another one fits. A document keeps the whole buffer of its batch alive.
fn make_room(recent: &mut Vec<Remembered>, bytes: usize) {
    let sizes =
        |recent: &[Remembered]| recent.iter().map(|it| it.text.capacity()).chain([bytes]).collect::<Vec<_>>();
    let fit = |sizes: Vec<usize>| {
        let bytes_max =
            sizes.iter().fold(REMEMBERED_BYTES_MAX, |max, size| max.max(TIMES_THE_LARGEST * size));
        sizes.len() <= REMEMBERED_MAX && sizes.iter().sum::<usize>() <= bytes_max
    };
    while !fit(sizes(recent)) {
        recent.remove(0);
    }
}

impl<'a> Document<'a> {
    /// The member of an object with this name.
    pub(super) fn member(&self, key: &str) -> Option<&'a str> {
        let Some(outline) = &self.outline else { return member(self.text, key) };
        let Outline::Members(members) = &**outline else { return None };
        let wanted = Some((key.len(), Cow::Borrowed(key)));
        let end = members.partition_point(|[name, _]| sort_key(part(self.text, name)) <= wanted);
        let [name, value] = members[..end].last()?;
        is_text(part(self.text, name), key).then(|| part(self.text, value))
    }

    /// Whether [`Self::member`] finds a name by a binary search.
    pub(super) fn has_sorted_members(&self) -> bool {
        matches!(self.outline.as_deref(), Some(Outline::Members(_)))
    }

    /// The item of an array at a place, which counts from the end if it is negative.
    pub(super) fn item(&self, place: i64) -> Option<&'a str> {
        let place = usize::try_from(if place < 0 { place + self.item_count() as i64 } else { place }).ok()?;
        match self.outline.as_deref() {
            Some(Outline::Items(_, marks)) => {
                let &(marked, offset) =
                    marks[..marks.partition_point(|(it, _)| *it as usize <= place)].last()?;
                elements_from(self.text, offset as usize).nth(place - marked as usize)
            }
            Some(Outline::Members(_)) => None,
            None => is_array(self.text).then(|| elements(self.text).ok()?.nth(place))?,
        }
    }

    /// The length of an array, and 0 for anything else.
    pub(super) fn item_count(&self) -> usize {
        match self.outline.as_deref() {
            Some(Outline::Items(count, _)) => *count,
            _ if is_array(self.text) => elements(self.text).map_or(0, Iterator::count),
            _ => 0,
        }
    }

    /// The part to which the steps of a path lead.
    pub(super) fn walk<'s>(self, path: impl IntoIterator<Item = Option<&'s str>>) -> Option<&'a str> {
        let step = |at: Document<'a>, step: Option<&str>| {
            let text = match is_array(at.text) {
                true => at.item(step?.trim_start().parse().ok()?),
                false => at.member(step?),
            };
            Some(Document { text: text?, outline: None })
        };
        Some(path.into_iter().try_fold(self, step)?.text.trim())
    }
}

impl Outline {
    fn of(document: &str) -> Outline {
        // The offsets of a text in an Arrow array have 32 bits.
        let place = |part: &str| {
            let start = (part.as_ptr().addr() - document.as_ptr().addr()) as u32;
            start..start + part.len() as u32
        };
        let Ok(members) = members(document) else {
            let (mut count, mut marks) = (0, Vec::new());
            for Range { start, .. } in elements(document).into_iter().flatten().map(place) {
                if marks.last().is_none_or(|(_, marked)| start - marked >= MARK_EVERY_BYTES) {
                    marks.push((count as u32, start));
                }
                count += 1;
            }
            return Outline::Items(count, marks);
        };
        let mut members: Vec<_> = members.map(|(name, value)| [place(name), place(value)]).collect();
        // The names of a `jsonb` are in this order already.
        members.sort_by_key(|[name, _]| sort_key(part(document, name)));
        Outline::Members(members)
    }
}

fn part<'a>(document: &'a str, place: &Range<u32>) -> &'a str {
    &document[place.start as usize..place.end as usize]
}

fn is_array(document: &str) -> bool {
    document.trim_ascii_start().starts_with('[')
}

/// What `jsonb` orders a name by, given with its quotes. A name in `json` that is no valid text has no key.
pub(super) fn sort_key(name: &str) -> Option<(usize, Cow<'_, str>)> {
    as_text(name).ok()?.map(|text| (text.len(), text))
}

/// The member of an object with this name. If the name is repeated, it is the last one.
pub(super) fn member<'a>(document: &'a str, key: &str) -> Option<&'a str> {
    let members = document.trim_ascii_start().starts_with('{').then(|| members(document).ok())??;
    members.filter(|(name, _)| is_text(name, key)).last().map(|(_, value)| value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outline_finds_what_reading_finds() {
        let object = r#" {"b": 1, "aa": [2], "a": "x", "\u0062": {"b": 3}, "\u0000": 4, "": null, "é\"": 5}"#;
        let long = format!("{:?}", Vec::from_iter((0..150).map(|at| "x".repeat(at * at % 170))));
        for text in [object, &long, r#"[1, "a", {"a": 2}] "#, "{}", "[]", "7", r#""a""#] {
            let read = Document { text, outline: None };
            let outlined = Document { text, outline: Some(Arc::new(Outline::of(text))) };
            for key in ["a", "aa", "ab", "b", "c", "", "é\"", "1"] {
                assert_eq!(outlined.member(key), read.member(key), "{key} of {text}");
            }
            for place in -155..155 {
                assert_eq!(outlined.item(place), read.item(place), "{place} of {text}");
            }
            assert_eq!(outlined.item_count(), read.item_count());
        }
        assert_eq!(member(object, "b"), Some(r#"{"b": 3}"#));
    }

    #[test]
    fn large_documents_displace_the_oldest() {
        let left = |megabytes: &[usize], new: usize| {
            let remembered = |size: &usize| Remembered {
                text: Buffer::from_vec(vec![0_u8; size << 20]),
                reads: 0,
                outline: None,
            };
            let mut recent = megabytes.iter().map(remembered).collect();
            make_room(&mut recent, new << 20);
            Vec::from_iter(recent.iter().map(|it| it.text.len() >> 20))
        };
        assert_eq!(left(&[0; 6], 0), [0; 5]);
        assert_eq!(left(&[8, 7, 1], 1), [8, 7, 1]);
        assert_eq!(left(&[6, 7, 8], 8), [7, 8]);
    }
}
