//! Chooses the words of a headline: one excerpt around the best cover, or several fragments.

use super::{HeadlineOptions, ITEMS_MAX, Word, too_large};
use quiver_base::{Result, check_interrupts};
use std::cmp::Reverse;
use std::ops::Range;

/// The words from `first` to `last`, both included.
#[derive(Clone, Copy)]
struct Excerpt {
    first: usize,
    last: usize,
    length: i64,
    matches: i64,
}

impl Excerpt {
    /// The excerpt that begins a range and stops at the greatest length, and the index of the word after it.
    fn beginning(words: &[Word<'_>], range: Range<usize>, options: &HeadlineOptions) -> (Excerpt, usize) {
        let mut excerpt = Excerpt { first: range.start, last: range.start, length: 0, matches: 0 };
        let mut next = range.start;
        while next < range.end && excerpt.length < options.max_words {
            excerpt.count(&words[next], 1);
            excerpt.last = next;
            next += 1;
        }
        (excerpt, next)
    }

    fn count(&mut self, word: &Word<'_>, sign: i64) {
        self.length += sign * i64::from(word.counts());
        self.matches += sign * i64::from(word.is_match());
    }
}

pub(super) fn show(words: &mut [Word<'_>]) {
    words.iter_mut().for_each(|word| word.shown = !word.repeated);
}

/// Marks the words to show. Without a cover, they are the first of the text.
pub(super) fn choose(
    words: &mut [Word<'_>],
    covers: &[Range<usize>],
    options: &HeadlineOptions,
) -> Result<()> {
    let found = match options.max_fragments {
        0 => show_best_excerpt(words, covers, options)?,
        _ => show_fragments(words, covers, options)?,
    };
    if !found {
        let mut length = 0;
        let is_needed = |word: &&Word<'_>| {
            let needed = length < options.min_words;
            length += i64::from(word.counts());
            needed
        };
        let end = words.iter().take_while(is_needed).count();
        show(&mut words[..end]);
    }
    Ok(())
}

/// Prefers an excerpt that holds its whole cover, then more matches, then a good last word, and then the earlier one.
fn show_best_excerpt(
    words: &mut [Word<'_>],
    covers: &[Range<usize>],
    options: &HeadlineOptions,
) -> Result<bool> {
    let mut best = None;
    for cover in covers {
        check_interrupts()?;
        let excerpt = excerpt_around(words, cover, options);
        let merit =
            (excerpt.last + 1 >= cover.end, excerpt.matches, !words[excerpt.last].is_poor_edge(options));
        if best.is_none_or(|(best_merit, _)| merit > best_merit) {
            best = Some((merit, excerpt));
        }
    }
    Ok(best.map(|(_, excerpt)| show(&mut words[excerpt.first..=excerpt.last])).is_some())
}

fn excerpt_around(words: &[Word<'_>], cover: &Range<usize>, options: &HeadlineOptions) -> Excerpt {
    let (mut excerpt, next) = Excerpt::beginning(words, cover.clone(), options);
    if excerpt.length >= options.max_words {
        let mut index = next.min(cover.end - 1);
        while excerpt.length > options.min_words && words[index].is_poor_edge(options) {
            excerpt.count(&words[index], -1);
            index -= 1;
            excerpt.last = index;
        }
        return excerpt;
    }
    let is_complete = |excerpt: &Excerpt, edge: &Word<'_>| {
        excerpt.length >= options.max_words
            || excerpt.length >= options.min_words && !edge.is_poor_edge(options)
    };
    while !is_complete(&excerpt, &words[excerpt.last]) && excerpt.last + 1 < words.len() {
        excerpt.last += 1;
        excerpt.count(&words[excerpt.last], 1);
    }
    if excerpt.length < options.min_words {
        while !is_complete(&excerpt, &words[excerpt.first]) && excerpt.first > 0 {
            excerpt.first -= 1;
            excerpt.count(&words[excerpt.first], 1);
        }
    }
    excerpt
}

/// Prefers fragments with more matches, then shorter ones, and then earlier ones. Fragments do not overlap.
fn show_fragments(
    words: &mut [Word<'_>],
    covers: &[Range<usize>],
    options: &HeadlineOptions,
) -> Result<bool> {
    let mut fragments = Vec::new();
    for cover in covers {
        check_interrupts()?;
        let mut rest = cover.clone();
        while !rest.is_empty() {
            let fragment = first_fragment(words, rest.clone(), options);
            rest.start = fragment.last + 1;
            fragments.push(fragment);
        }
        if fragments.len() > ITEMS_MAX {
            return Err(too_large());
        }
    }
    fragments.sort_by_key(|fragment| (Reverse(fragment.matches), fragment.length));
    let mut chosen: Vec<Excerpt> = Vec::new();
    for fragment in fragments {
        check_interrupts()?;
        if chosen.len() as i64 >= options.max_fragments {
            break;
        }
        if chosen.iter().all(|it| fragment.last < it.first || fragment.first > it.last) {
            let fragment = widen(words, fragment, options);
            show(&mut words[fragment.first..=fragment.last]);
            chosen.push(fragment);
        }
    }
    Ok(!chosen.is_empty())
}

/// The first piece of a cover that is short enough and has matches at both ends.
fn first_fragment(words: &[Word<'_>], rest: Range<usize>, options: &HeadlineOptions) -> Excerpt {
    let first = rest.clone().find(|index| words[*index].is_match()).unwrap_or(rest.end - 1);
    let (mut fragment, next) = Excerpt::beginning(words, first..rest.end, options);
    fragment.last = rest.end - 1;
    if fragment.last > next {
        for index in (first..=next).rev() {
            fragment.last = index;
            if words[index].is_match() {
                break;
            }
            fragment.count(&words[index], -1);
        }
    }
    fragment
}

/// Adds context on both sides, up to the greatest length or the next fragment.
fn widen(words: &[Word<'_>], fragment: Excerpt, options: &HeadlineOptions) -> Excerpt {
    let mut wide = fragment;
    let half_way = fragment.length + (options.max_words - fragment.length) / 2;
    while wide.first > 0 && wide.length < half_way && !words[wide.first - 1].shown {
        wide.first -= 1;
        wide.count(&words[wide.first], 1);
    }
    while wide.first < fragment.first && words[wide.first].is_poor_edge(options) {
        wide.count(&words[wide.first], -1);
        wide.first += 1;
    }
    while wide.length < options.max_words && words.get(wide.last + 1).is_some_and(|word| !word.shown) {
        wide.last += 1;
        wide.count(&words[wide.last], 1);
    }
    while wide.last > fragment.last && words[wide.last].is_poor_edge(options) {
        wide.last -= 1;
    }
    wide
}
