//! The literal texts that every match of a regular expression contains, by which a trigram index finds candidates.

use super::Regex;
use super::syntax::Node;

/// The most alternatives that are kept for one part of an expression.
const TEXTS_MAX: usize = 64;
/// A class with more letters than this, ignoring case, is treated as any character.
const LETTERS_MAX: usize = 4;
/// A longer literal is divided, so that it is not copied again for each character.
const TEXT_BYTES_MAX: usize = 64;

/// Texts of which a match contains at least one.
type Alternatives = Vec<String>;

impl Regex {
    /// Lists of texts. Every match contains one text of each list, perhaps in another case.
    pub(crate) fn required_texts(&self) -> Vec<Alternatives> {
        required(&self.tree)
    }
}

fn required(node: &Node) -> Vec<Alternatives> {
    let mut found = Vec::new();
    let whole = matched(node, &mut found);
    found.extend(whole);
    found.retain(|texts| !texts.iter().any(String::is_empty));
    found
}

/// Returns all texts that a node matches, if there are few. Otherwise appends to `found` the texts that its matches must contain.
fn matched(node: &Node, found: &mut Vec<Alternatives>) -> Option<Alternatives> {
    match node {
        Node::Class(class) => {
            let members = class.ranges().iter().flat_map(|range| range.start()..=range.end());
            let mut letters: Vec<char> = members.take(2 * LETTERS_MAX + 1).collect();
            let is_small = (1..=2 * LETTERS_MAX).contains(&letters.len());
            letters.iter_mut().for_each(|letter| *letter = lowercase(*letter));
            letters.sort_unstable();
            letters.dedup();
            (is_small && letters.len() <= LETTERS_MAX).then(|| letters.iter().map(char::to_string).collect())
        }
        Node::Anchor(_) | Node::Look { .. } => Some(vec![String::new()]),
        Node::Group { inner, .. } => matched(inner, found),
        Node::Repeat { inner, min: 0, max: Some(1), .. } => {
            matched(inner, &mut Vec::new()).map(|texts| [texts, vec![String::new()]].concat())
        }
        Node::Reference(_) | Node::Repeat { min: 0, .. } => None,
        Node::Repeat { inner, .. } => {
            found.extend(required(inner));
            None
        }
        Node::Sequence(nodes) => of_sequence(nodes, found),
        Node::Choice(branches) => of_choice(branches, found),
    }
}

fn lowercase(letter: char) -> char {
    let mut lower = letter.to_lowercase();
    if lower.len() == 1 { lower.next().unwrap_or(letter) } else { letter }
}

fn of_sequence(nodes: &[Node], found: &mut Vec<Alternatives>) -> Option<Alternatives> {
    let (mut run, mut is_whole) = (vec![String::new()], true);
    for node in nodes {
        match matched(node, found) {
            Some(next)
                if run.len() * next.len() <= TEXTS_MAX && run.iter().all(|it| it.len() < TEXT_BYTES_MAX) =>
            {
                run = run
                    .iter()
                    .flat_map(|first| next.iter().map(move |next| format!("{first}{next}")))
                    .collect();
            }
            next => {
                found.push(std::mem::replace(&mut run, next.unwrap_or_else(|| vec![String::new()])));
                is_whole = false;
            }
        }
    }
    if is_whole {
        return Some(run);
    }
    found.push(run);
    None
}

fn of_choice(branches: &[Node], found: &mut Vec<Alternatives>) -> Option<Alternatives> {
    let (mut all, mut is_whole) = (Vec::new(), true);
    for branch in branches {
        let mut own = Vec::new();
        let whole = matched(branch, &mut own);
        is_whole &= whole.is_some();
        let shortest = |texts: &Alternatives| texts.iter().map(String::len).min();
        all.extend(whole.or_else(|| own.into_iter().max_by_key(shortest))?);
    }
    if is_whole && all.len() <= TEXTS_MAX {
        return Some(all);
    }
    found.push(all);
    None
}
