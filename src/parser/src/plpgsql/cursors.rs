//! Parses the cursors of PL/pgSQL. A cursor belongs to its call and moves only forward. It is not a value, so its variable has a name that
//! no expression uses.

use super::reader::{Reader, invalid};
use super::{Action, Iteration, Query, Slot, Target};
use quiver_base::{Error, Result};

fn variable(cursor: &str) -> String {
    format!("cursor \"{cursor}\"")
}

impl Reader<'_> {
    /// The rest of a declaration, if it is that of a cursor.
    pub(super) fn cursor_declaration(&mut self, name: &str) -> Result<Option<Slot>> {
        let Some(kind) = self.cursor.take_any(&["cursor", "scroll cursor", "no scroll cursor", "refcursor"])
        else {
            return Ok(None);
        };
        if self.cursor.is_any(&["(", ":=", "=", "default"]) {
            return Err(Error::unsupported("a cursor with arguments or with a portal name"));
        }
        let slot = self.declare(&variable(name), None);
        if kind != "refcursor" {
            self.cursor.expect_any(&["for", "is"])?;
            let text = self.text_until(&[])?;
            let query = self.fragment(text.to_owned());
            self.bound_cursors.push((slot, query));
        }
        Ok(Some(slot))
    }

    /// The cursor whose name stands at a distance, with the query that it was declared with.
    fn cursor_at(&self, ahead: usize) -> Option<(Slot, Option<Query>)> {
        let slot = self.program.resolve(self.scope, &[variable(&self.cursor.peek(ahead)?.value)])?.0.slot;
        Some((
            slot,
            self.bound_cursors.iter().find(|(it, _)| *it == slot).map(|(_, query)| Query::Static(*query)),
        ))
    }

    /// `record IN cursor`, if that follows FOR.
    pub(super) fn cursor_iteration(&mut self) -> Result<Option<Iteration>> {
        let Some((_, Some(query))) = self.cursor_at(2).filter(|_| self.cursor.is_ahead(1, "in")) else {
            return Ok(None);
        };
        let name = self.cursor.name()?;
        self.cursor.at += 2;
        Ok(Some(Iteration::Rows(vec![Target { slot: self.declare(&name, None), field: None }], query)))
    }

    /// OPEN, FETCH, MOVE or CLOSE, if one comes next.
    pub(super) fn cursor_statement(&mut self) -> Result<Option<Action>> {
        let Some(verb) = self.cursor.take_any(&["open", "fetch", "move", "close"]) else { return Ok(None) };
        let moves = matches!(verb, "fetch" | "move");
        if moves {
            self.cursor.take_any(&["next", "forward"]);
            self.cursor.take_any(&["from", "in"]);
        }
        let (slot, bound) = match self.cursor_at(0) {
            Some(found) => found,
            None if moves && !matches!(self.cursor.keyword(1), "into" | ";") => {
                return Err(Error::unsupported("a direction other than NEXT for a cursor in PL/pgSQL"));
            }
            None => return invalid(format!("\"{}\" is not a known cursor", self.cursor.name()?)),
        };
        self.cursor.at += 1;
        Ok(Some(match (verb, bound) {
            ("open", Some(query)) => Action::Open(slot, query),
            ("open", None) => {
                self.cursor.expect_any(&["for", "scroll for", "no scroll for"])?;
                Action::Open(slot, self.query(&[])?)
            }
            ("fetch", _) => {
                self.cursor.expect("into")?;
                Action::Fetch(slot, self.list(Self::target)?)
            }
            ("move", _) => Action::Fetch(slot, Vec::new()),
            _ => Action::Close(slot),
        }))
    }
}
