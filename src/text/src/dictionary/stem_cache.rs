//! Remembers the stems of recent words, because stemming costs far more than parsing and most words repeat.

use crate::hash::hash;
use std::cell::RefCell;

/// A slot fills one cache line: the stemmer in two bytes, the lengths of the word and of the stem, and then both texts.
const SLOT_BYTES: usize = 64;
const HEADER_BYTES: usize = 4;
/// Two megabytes for each thread that stems.
const SLOTS: usize = 1 << 15;

thread_local! {
    static CACHE: RefCell<Vec<u8>> = RefCell::new(vec![0; SLOTS * SLOT_BYTES]);
}

/// Fills the empty buffer `stem` from the cache, or else with `compute`. A word has one slot, and displaces its occupant.
pub(super) fn get_or_compute(
    stemmer: [u8; 2],
    word: &str,
    stem: &mut String,
    compute: impl FnOnce(&mut String),
) {
    let word_end = HEADER_BYTES + word.len();
    if word_end > SLOT_BYTES {
        return compute(stem);
    }
    let key = [stemmer[0], stemmer[1], word.len() as u8];
    let index = (hash(word.as_bytes()) ^ usize::from(u16::from_le_bytes(stemmer))) % SLOTS;
    CACHE.with_borrow_mut(|cache| {
        let slot = &mut cache[index * SLOT_BYTES..][..SLOT_BYTES];
        if slot[..3] == key
            && slot[HEADER_BYTES..word_end] == *word.as_bytes()
            && let Ok(known) = str::from_utf8(&slot[word_end..][..usize::from(slot[3])])
        {
            return stem.push_str(known);
        }
        compute(stem);
        if let Some(room) = slot.get_mut(word_end..word_end + stem.len()) {
            room.copy_from_slice(stem.as_bytes());
            slot[HEADER_BYTES..word_end].copy_from_slice(word.as_bytes());
            slot[..3].copy_from_slice(&key);
            slot[3] = stem.len() as u8;
        }
    });
}
