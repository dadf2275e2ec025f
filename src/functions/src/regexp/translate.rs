//! Translates an expression for the linear-time engine, and decides whether that engine finds the same match as PostgreSQL. The
//! engine takes the first alternative that matches and PostgreSQL the longest, so they agree if there is only one way to match.

use super::program::referenced;
use super::syntax::{Anchor, Greed, Node};
use regex_syntax::hir::{Class, ClassUnicode, Hir, Look, Repetition};

/// The texts for which the linear engine decides correctly whether there is a match.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Scope {
    /// All texts.
    All,
    /// ASCII texts only, because the engine and PostgreSQL disagree on which other characters are letters.
    Ascii,
    /// No texts. The engine may report false matches, but it misses none.
    None,
}

/// Returns the scope in which the engine needs no further check.
pub(super) fn scope(node: &Node) -> Scope {
    match node {
        Node::Class(_) => Scope::All,
        Node::Anchor(Anchor::Start | Anchor::End | Anchor::LineStart | Anchor::LineEnd) => Scope::All,
        Node::Anchor(_) => Scope::Ascii,
        Node::Look { .. } | Node::Reference(_) => Scope::None,
        Node::Group { inner, .. } | Node::Repeat { inner, .. } => scope(inner),
        Node::Sequence(nodes) | Node::Choice(nodes) => nodes.iter().map(scope).max().unwrap_or(Scope::All),
    }
}

/// Translates an expression for the engine. A back reference becomes its group's pattern. Lookaround constraints are left out, as
/// are word boundaries unless `has_words`.
pub(super) fn engine_form(node: &Node, has_words: bool, groups: &[Option<&Node>]) -> Hir {
    let inside = |node: &Node| engine_form(node, has_words, groups);
    match node {
        Node::Class(class) => Hir::class(Class::Unicode(class.clone())),
        Node::Anchor(place) => match place {
            Anchor::Start => Hir::look(Look::Start),
            Anchor::End => Hir::look(Look::End),
            Anchor::LineStart => Hir::look(Look::StartLF),
            Anchor::LineEnd => Hir::look(Look::EndLF),
            _ if !has_words => Hir::empty(),
            Anchor::WordStart => Hir::look(Look::WordStartAscii),
            Anchor::WordEnd => Hir::look(Look::WordEndAscii),
            Anchor::WordEdge => Hir::look(Look::WordAscii),
            Anchor::NoWordEdge => Hir::look(Look::WordAsciiNegate),
        },
        Node::Look { .. } => Hir::empty(),
        Node::Reference(group) => {
            groups.get(*group).copied().flatten().map_or_else(Hir::empty, |it| inside(&referenced(it)))
        }
        Node::Group { number: Some(number), inner } => Hir::capture(regex_syntax::hir::Capture {
            index: u32::try_from(*number).unwrap_or(u32::MAX),
            name: None,
            sub: Box::new(inside(inner)),
        }),
        Node::Group { number: None, inner } => inside(inner),
        Node::Repeat { inner, min, max, greed } => Hir::repetition(Repetition {
            min: *min,
            max: *max,
            greedy: *greed != Greed::Shortest,
            sub: Box::new(inside(inner)),
        }),
        Node::Sequence(nodes) => Hir::concat(nodes.iter().map(inside).collect()),
        Node::Choice(nodes) => Hir::alternation(nodes.iter().map(inside).collect()),
    }
}

/// Whether the engine's first match, including its groups, is the one that PostgreSQL chooses.
pub(super) fn agrees(tree: &Node) -> bool {
    matches!(choices(tree), Some(0 | 1)) || is_decided(tree, &ClassUnicode::empty())
}

/// Counts the quantifiers with a greediness, which includes `{2,2}`. Returns `None` if the expression has other choices too.
fn choices(node: &Node) -> Option<usize> {
    match node {
        Node::Class(_) | Node::Anchor(_) => Some(0),
        Node::Look { .. } | Node::Reference(_) | Node::Choice(_) => None,
        Node::Group { inner, .. } => choices(inner),
        Node::Sequence(nodes) => nodes.iter().map(choices).sum(),
        Node::Repeat { inner, greed, .. } => {
            let is_plain = choices(inner) == Some(0) && !has_groups(inner);
            is_plain.then_some(usize::from(*greed != Greed::Own))
        }
    }
}

fn has_groups(node: &Node) -> bool {
    match node {
        Node::Group { number, inner } => number.is_some() || has_groups(inner),
        Node::Repeat { inner, .. } => has_groups(inner),
        Node::Sequence(nodes) | Node::Choice(nodes) => nodes.iter().any(has_groups),
        _ => false,
    }
}

/// Whether the node can match while some of its groups do not take part.
fn has_optional_groups(node: &Node) -> bool {
    match node {
        Node::Group { inner, .. } => has_optional_groups(inner),
        Node::Repeat { inner, min, .. } => has_optional_groups(inner) || (*min == 0 && has_groups(inner)),
        Node::Choice(nodes) => nodes.iter().any(has_groups),
        Node::Sequence(nodes) => nodes.iter().any(has_optional_groups),
        _ => false,
    }
}

/// The characters that a match can begin with, and whether it can be empty.
fn first(node: &Node) -> (ClassUnicode, bool) {
    match node {
        Node::Class(class) => (class.clone(), false),
        Node::Anchor(_) | Node::Look { .. } | Node::Reference(_) => (ClassUnicode::empty(), true),
        Node::Group { inner, .. } => first(inner),
        Node::Repeat { inner, min, .. } => {
            let (class, may_be_empty) = first(inner);
            (class, may_be_empty || *min == 0)
        }
        Node::Sequence(nodes) => first_of(nodes),
        Node::Choice(nodes) => {
            let mut all = (ClassUnicode::empty(), false);
            for node in nodes {
                let (class, may_be_empty) = first(node);
                all.0.union(&class);
                all.1 |= may_be_empty;
            }
            all
        }
    }
}

fn first_of(nodes: &[Node]) -> (ClassUnicode, bool) {
    let mut class = ClassUnicode::empty();
    for node in nodes {
        let (own, may_be_empty) = first(node);
        class.union(&own);
        if !may_be_empty {
            return (class, false);
        }
    }
    (class, true)
}

fn are_apart(a: &ClassUnicode, b: &ClassUnicode) -> bool {
    let mut both = a.clone();
    both.intersect(b);
    both.ranges().is_empty()
}

/// Whether the next character always determines how matching continues, and no quantifier is non-greedy. `after` holds
/// the characters that can follow the node.
fn is_decided(node: &Node, after: &ClassUnicode) -> bool {
    match node {
        Node::Class(_) | Node::Anchor(_) => true,
        Node::Look { .. } | Node::Reference(_) => false,
        Node::Group { inner, .. } => is_decided(inner, after),
        Node::Choice(nodes) => {
            let mut taken = ClassUnicode::empty();
            nodes.iter().all(|node| {
                let (class, may_be_empty) = first(node);
                let is_new = !may_be_empty && are_apart(&taken, &class);
                taken.union(&class);
                is_new && is_decided(node, after)
            })
        }
        Node::Sequence(nodes) => nodes.iter().enumerate().all(|(at, node)| {
            let (mut next, may_be_empty) = first_of(&nodes[at + 1..]);
            if may_be_empty {
                next.union(after);
            }
            is_decided(node, &next)
        }),
        Node::Repeat { inner, min, max, greed } => {
            let (class, may_be_empty) = first(inner);
            let is_fixed = *max == Some(*min);
            let is_plain = *greed != Greed::Shortest && (is_fixed || are_apart(&class, after));
            let mut next = class;
            next.union(after);
            let is_once = *max == Some(1);
            is_plain && !may_be_empty && (is_once || !has_optional_groups(inner)) && is_decided(inner, &next)
        }
    }
}

/// For an expression made of `^`, literal characters and an optional `$`, returns the literal and whether the `$` is present.
pub(super) fn plain_text(tree: &Node) -> Option<(String, bool)> {
    fn flat<'a>(node: &'a Node, out: &mut Vec<&'a Node>) {
        match node {
            Node::Sequence(nodes) => nodes.iter().for_each(|node| flat(node, out)),
            Node::Group { inner, .. } => flat(inner, out),
            node => out.push(node),
        }
    }
    let mut nodes = Vec::new();
    flat(tree, &mut nodes);
    let (first, rest) = nodes.split_first()?;
    let (characters, is_whole) = match rest.split_last() {
        Some((Node::Anchor(Anchor::End), before)) => (before, true),
        _ => (rest, false),
    };
    let character = |node: &&Node| match node {
        Node::Class(class) => match class.ranges() {
            [only] if only.start() == only.end() => Some(only.start()),
            _ => None,
        },
        _ => None,
    };
    let text: Option<String> = characters.iter().map(character).collect();
    text.filter(|_| **first == Node::Anchor(Anchor::Start)).map(|text| (text, is_whole))
}
