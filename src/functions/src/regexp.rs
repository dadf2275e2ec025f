//! Regular expressions with PostgreSQL's syntax, escapes, constraints and rules for choosing a match. A linear-time engine
//! searches first. Where it cannot decide (lookaround, back references, the longest of several alternatives), `dissect` resolves
//! the match part by part, starting at the engine's candidate.

mod dissect;
mod program;
mod required;
#[cfg(test)]
mod tests;
mod translate;

use dissect::Dissector;
use parking_lot::Mutex;
use quiver_base::{Error, Result};
use quiver_types::regexp::{classes, parser, syntax};
use regex_automata::Input;
use regex_automata::meta;
use regex_syntax::hir::Hir;
use std::sync::{Arc, OnceLock};
use syntax::{Node, Options, TOO_BIG, invalid};
use translate::Scope;

/// The byte ranges of a match and its groups. The first is the whole match.
pub(crate) type Spans = Vec<Option<(usize, usize)>>;

/// A compiled regular expression.
#[derive(Debug)]
pub(crate) struct Regex {
    tree: Node,
    groups: usize,
    ignores_case: bool,
    quick: meta::Regex,
    /// The texts for which `quick` decides correctly whether there is a match.
    scope: Scope,
    /// A prefilter for texts outside the scope of `quick`. It may report false matches, but misses none.
    wide: OnceLock<meta::Regex>,
    /// Whether `quick` also finds the same match and group boundaries as PostgreSQL.
    divides: bool,
    slow: OnceLock<Result<Dissector>>,
}

/// The number of compiled expressions that are cached.
const KEPT_MAX: usize = 32;

type Kept = Vec<((String, String), Arc<Regex>)>;

/// Compiles a pattern with its flags, or takes it from the cache. Fails with 2201B for a bad pattern, or 22023 for a bad flag.
pub(crate) fn compiled(pattern: &str, flags: &str) -> Result<Arc<Regex>> {
    static KEPT: Mutex<Kept> = Mutex::new(Vec::new());
    let is_same = |(key, _): &((String, String), Arc<Regex>)| key.0 == pattern && key.1 == flags;
    {
        let mut kept = KEPT.lock();
        if let Some(at) = kept.iter().position(is_same) {
            // Move the entry to the end, so that the least recently used one is evicted first.
            let found = kept.remove(at);
            let regex = found.1.clone();
            kept.push(found);
            return Ok(regex);
        }
    }
    let regex = Arc::new(Regex::new(pattern, flags)?);
    let mut kept = KEPT.lock();
    if kept.len() >= KEPT_MAX {
        kept.remove(0);
    }
    kept.push(((pattern.to_owned(), flags.to_owned()), regex.clone()));
    Ok(regex)
}

fn engine(form: &Hir) -> Result<meta::Regex> {
    const SIZE_MAX: usize = 32 << 20;
    let config = meta::Config::new().nfa_size_limit(Some(SIZE_MAX));
    meta::Regex::builder().configure(config).build_from_hir(form).map_err(|_| invalid(TOO_BIG))
}

impl Regex {
    fn new(pattern: &str, flags: &str) -> Result<Regex> {
        let parser::Pattern { tree, groups, ignores_case } =
            parser::parse(pattern, Options::from_flags(flags)?)?;
        let scope = translate::scope(&tree);
        let quick = engine(&form(&tree, groups, scope != Scope::None))?;
        let divides = scope != Scope::None && translate::agrees(&tree);
        Ok(Regex {
            tree,
            groups,
            ignores_case,
            quick,
            scope,
            wide: OnceLock::new(),
            divides,
            slow: OnceLock::new(),
        })
    }

    /// The number of capturing groups.
    pub(crate) fn groups(&self) -> usize {
        self.groups
    }

    /// For an anchored literal such as `^abc` or `^(abc)$`, returns the literal and whether it must be the whole text.
    pub(crate) fn plain_text(&self) -> Option<(String, bool)> {
        translate::plain_text(&self.tree)
    }

    /// Returns the engine for a text, and whether its answer on the existence of a match is exact.
    fn engine_for(&self, text: &str) -> Result<(&meta::Regex, bool)> {
        match self.scope {
            Scope::All => Ok((&self.quick, true)),
            Scope::None => Ok((&self.quick, false)),
            Scope::Ascii if text.is_ascii() => Ok((&self.quick, true)),
            Scope::Ascii => {
                if self.wide.get().is_none() {
                    let wide = engine(&form(&self.tree, self.groups, false))?;
                    self.wide.get_or_init(|| wide);
                }
                Ok((self.wide.get().unwrap_or(&self.quick), false))
            }
        }
    }

    fn dissector(&self) -> Result<&Dissector> {
        self.slow.get_or_init(|| Dissector::new(&self.tree, self.groups)).as_ref().map_err(Error::clone)
    }

    /// Whether the expression matches anywhere in the text. Fails with 54001 if the search takes too many steps.
    pub(crate) fn is_match(&self, text: &str) -> Result<bool> {
        let (engine, is_right) = self.engine_for(text)?;
        let may_match = engine.is_match(text);
        if is_right || !may_match {
            return Ok(may_match);
        }
        let mut found = false;
        self.matches(text, 0, |_| {
            found = true;
            Ok(false)
        })?;
        Ok(found)
    }

    /// Calls `each` for every match from a position on, until it returns false. After an empty match, the search resumes one
    /// character later.
    pub(crate) fn matches(
        &self,
        text: &str,
        from: usize,
        mut each: impl FnMut(&Spans) -> Result<bool>,
    ) -> Result<()> {
        let (engine, is_right) = self.engine_for(text)?;
        if is_right && self.divides {
            let mut found = engine.create_captures();
            return every(text, from, &mut each, |from| {
                engine.search_captures(&Input::new(text).span(from..text.len()), &mut found);
                Ok(found.is_match().then(|| {
                    let spans = (0..=self.groups).map(|group| found.get_group(group));
                    spans.map(|span| span.map(|span| (span.start, span.end))).collect()
                }))
            });
        }
        if engine.find(Input::new(text).span(from..text.len())).is_none() {
            return Ok(());
        }
        let characters: Vec<char> = text.chars().collect();
        let places: Vec<usize> = text.char_indices().map(|(at, _)| at).chain([text.len()]).collect();
        let dissector = self.dissector()?;
        let subject = dissector.subject(&characters, self.ignores_case);
        every(text, from, &mut each, |from| {
            // No match can start before the linear engine's first candidate.
            let Some(first) = engine.find(Input::new(text).span(from..text.len())) else { return Ok(None) };
            let start = places.partition_point(|place| *place < first.start());
            let spans = dissector.find(&subject, start)?;
            let in_bytes = |span: (usize, usize)| (places[span.0], places[span.1]);
            Ok(spans.map(|spans| spans.into_iter().map(|span| span.map(in_bytes)).collect()))
        })
    }

    /// The first match.
    pub(crate) fn first(&self, text: &str) -> Result<Option<Spans>> {
        let mut first = None;
        self.matches(text, 0, |spans| {
            first = Some(spans.clone());
            Ok(false)
        })?;
        Ok(first)
    }
}

fn form(tree: &Node, groups: usize, has_words: bool) -> Hir {
    let mut known = vec![None; groups + 1];
    program::note_groups(tree, &mut known);
    translate::engine_form(tree, has_words, &known)
}

/// Searches again after each match.
fn every(
    text: &str,
    mut from: usize,
    each: &mut impl FnMut(&Spans) -> Result<bool>,
    mut next: impl FnMut(usize) -> Result<Option<Spans>>,
) -> Result<()> {
    while let Some(spans) = next(from)? {
        let Some((start, end)) = spans.first().copied().flatten() else { return Ok(()) };
        if !each(&spans)? {
            return Ok(());
        }
        from = end;
        if start == end {
            match text[end..].chars().next() {
                Some(c) => from += c.len_utf8(),
                None => return Ok(()),
            }
        }
    }
    Ok(())
}
