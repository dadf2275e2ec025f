//! Sorts terms by lexeme, and leaves equal lexemes in the order in which PostgreSQL leaves them.
//!
//! `ts_rank` keeps the first term of each lexeme, so this order decides the rank of a query with both `cat` and `cat:*`.
//! The algorithm is the quicksort of Bentley and McIlroy, with a check for sorted input.

use crate::query::Term;
use std::cmp::Ordering;

/// Longer lists get an ordinary sort, because quicksort can take quadratic time and linear depth.
const TERMS_MAX: usize = 500;

pub(super) fn sort(terms: &mut [Term]) {
    let count = terms.len();
    if !(7..=TERMS_MAX).contains(&count) || terms.is_sorted_by(|a, b| a.lexeme <= b.lexeme) {
        return terms.sort_by(|a, b| a.lexeme.cmp(&b.lexeme));
    }
    terms.swap(0, pivot(terms));
    // The partition is: equal up to `equal_end`, less up to `low`, unseen up to `high`, greater up to `equal_start`, and equal.
    let (mut equal_end, mut low, mut high, mut equal_start) = (1, 1, count, count);
    while low < high {
        let order = |index: usize| terms[index].lexeme.cmp(&terms[0].lexeme);
        match (order(low), order(high - 1)) {
            (Ordering::Less, _) => low += 1,
            (Ordering::Equal, _) => {
                terms.swap(equal_end, low);
                (equal_end, low) = (equal_end + 1, low + 1);
            }
            (_, Ordering::Greater) => high -= 1,
            (_, Ordering::Equal) => {
                (equal_start, high) = (equal_start - 1, high - 1);
                terms.swap(equal_start, high);
            }
            (_, Ordering::Less) => {
                terms.swap(low, high - 1);
                (low, high) = (low + 1, high - 1);
            }
        }
    }
    let (less, greater) = (low - equal_end, equal_start - high);
    swap_ends(&mut terms[..low], equal_end.min(less));
    swap_ends(&mut terms[low..], greater.min(count - equal_start));
    sort(&mut terms[..less]);
    sort(&mut terms[count - greater..]);
}

fn swap_ends(terms: &mut [Term], count: usize) {
    let (front, back) = terms.split_at_mut(terms.len() - count);
    front[..count].swap_with_slice(back);
}

fn pivot(terms: &[Term]) -> usize {
    let less = |a: usize, b: usize| terms[a].lexeme < terms[b].lexeme;
    let median = |a, b, c| match (less(a, b), less(a, c)) {
        (true, _) if less(b, c) => b,
        (false, _) if less(c, b) => b,
        (true, false) | (false, true) => a,
        _ => c,
    };
    let (middle, last, step) = (terms.len() / 2, terms.len() - 1, terms.len() / 8);
    let around = |centre: usize| median(centre - step, centre, centre + step);
    match terms.len() {
        ..=7 => middle,
        8..=40 => median(0, middle, last),
        _ => median(around(step), around(middle), around(last - step)),
    }
}
