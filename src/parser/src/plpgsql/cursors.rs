//! Parses the cursors of PL/pgSQL. The parameters of a cursor are variables that only its query sees.

use super::reader::{Reader, invalid};
use super::{Action, Count, Declaration, Iteration, Movement, Query, Slot, Sql, Target};
use crate::ddl::TypeReference;
use datafusion::sql::sqlparser::ast::DataType;
use quiver_base::{Error, Result, SqlState};

/// A cursor that was declared with its query.
#[derive(Clone)]
pub(super) struct BoundCursor {
    slot: Slot,
    parameters: Vec<Slot>,
    query: Sql,
    scrolls: bool,
}

impl Reader<'_> {
    /// The rest of a declaration, if it is that of a cursor with its query.
    pub(super) fn cursor_declaration(&mut self, name: &str) -> Result<Option<Vec<Declaration>>> {
        let kinds = [("cursor", true), ("scroll cursor", true), ("no scroll cursor", false)];
        let Some(scrolls) = self.cursor.choose(&kinds) else { return Ok(None) };
        let (scope, mut variables) = (self.scope, Vec::new());
        let variable = |slot, ty| Declaration { slot, ty, like: None, not_null: false, default: None };
        if self.cursor.is("(") {
            for (name, ty) in self.cursor.parenthesized(|it| Ok((it.name()?, it.type_reference()?)))? {
                variables.push(variable(self.declare(&name, None), ty));
            }
        }
        self.cursor.expect_any(&["for", "is"])?;
        let text = self.text_until(&[])?;
        let query = self.fragment(text.to_owned());
        self.scope = scope;
        let (slot, parameters) = (self.declare(name, None), variables.iter().map(|it| it.slot).collect());
        self.bound_cursors.push(BoundCursor { slot, parameters, query, scrolls });
        self.program.cursors.push(slot);
        variables.push(variable(slot, TypeReference::Named(DataType::Text)));
        Ok(Some(variables))
    }

    /// The bound cursor whose name stands at a distance.
    fn bound_cursor(&self, ahead: usize) -> Option<BoundCursor> {
        let slot =
            self.program.resolve(self.scope, std::slice::from_ref(&self.cursor.peek(ahead)?.value))?.0.slot;
        self.bound_cursors.iter().find(|it| it.slot == slot).cloned()
    }

    fn cursor_variable(&mut self) -> Result<Slot> {
        let path = self.path()?;
        match self.program.resolve(self.scope, &path) {
            Some((it, [])) if self.program.cursors.contains(&it.slot) => Ok(it.slot),
            Some((it, _)) => {
                let message = format!("variable \"{}\" must be of type cursor or refcursor", it.name);
                Err(Error::new(SqlState::DATATYPE_MISMATCH, message))
            }
            None => invalid(format!("\"{}\" is not a known variable", path.join("."))),
        }
    }

    /// The query of a bound cursor with the arguments that come next.
    fn with_arguments(&mut self, bound: &BoundCursor) -> Result<Query> {
        let (name, mut arguments) = (self.program.variables[bound.slot].clone(), Vec::<(Slot, Sql)>::new());
        while self.cursor.take(if arguments.is_empty() { "(" } else { "," }) {
            let mut slot = bound.parameters.get(arguments.len());
            if matches!(self.cursor.keyword(1), ":=" | "=>") {
                let parameter = self.cursor.name()?;
                self.cursor.at += 1;
                slot = bound.parameters.iter().find(|it| self.program.variables[**it] == parameter);
            }
            let Some(slot) = slot.filter(|slot| arguments.iter().all(|(it, _)| it != *slot)) else {
                return invalid(format!("the arguments do not match the parameters of cursor \"{name}\""));
            };
            arguments.push((*slot, self.expression(&[",", ")"])?));
        }
        if arguments.len() < bound.parameters.len() {
            return invalid(format!("not enough arguments for cursor \"{name}\""));
        }
        if !arguments.is_empty() {
            self.cursor.expect(")")?;
        }
        Ok(Query::OfCursor { cursor: bound.slot, arguments, query: bound.query })
    }

    /// `record IN cursor`, if that follows FOR.
    pub(super) fn cursor_iteration(&mut self) -> Result<Option<Iteration>> {
        let Some(bound) = self.bound_cursor(2).filter(|_| self.cursor.is_ahead(1, "in")) else {
            return Ok(None);
        };
        let name = self.cursor.name()?;
        self.cursor.at += 2;
        let query = self.with_arguments(&bound)?;
        Ok(Some(Iteration::Rows(vec![Target { slot: self.declare(&name, None), field: None }], query)))
    }

    /// OPEN, FETCH, MOVE or CLOSE, if one comes next.
    pub(super) fn cursor_statement(&mut self) -> Result<Option<Action>> {
        let Some(verb) = self.cursor.take_any(&["open", "fetch", "move", "close"]) else { return Ok(None) };
        Ok(Some(match verb {
            "open" => self.open()?,
            "close" => Action::Close(self.cursor_variable()?),
            _ => {
                let movement = self.movement()?;
                self.cursor.take_any(&["from", "in"]);
                let (cursor, mut into) = (self.cursor_variable()?, Vec::new());
                if verb == "fetch" {
                    if matches!(movement.0, Movement::Forward | Movement::Backward) {
                        return Err(Error::new(
                            SqlState::FEATURE_NOT_SUPPORTED,
                            "FETCH statement cannot return multiple rows",
                        ));
                    }
                    self.cursor.expect("into")?;
                    into = self.list(Self::target)?;
                }
                Action::Fetch { cursor, movement, into }
            }
        }))
    }

    fn open(&mut self) -> Result<Action> {
        let cursor = self.cursor_variable()?;
        if let Some(bound) = self.bound_cursors.iter().find(|it| it.slot == cursor).cloned() {
            return Ok(Action::Open { cursor, query: self.with_arguments(&bound)?, scrolls: bound.scrolls });
        }
        let scrolls = self.cursor.expect_any(&["for", "scroll for", "no scroll for"])? != "no scroll for";
        Ok(Action::Open { cursor, query: self.query(&[])?, scrolls })
    }

    fn movement(&mut self) -> Result<(Movement, Count)> {
        use Movement::{Absolute, Backward, Forward, Relative};
        if self.cursor.is_any(&["from", "in"]) || matches!(self.cursor.keyword(1), "into" | ";" | ".") {
            return Ok((Relative, Count::Fixed(1)));
        }
        let words = [
            ("next", (Relative, 1)),
            ("prior", (Relative, -1)),
            ("first", (Absolute, 1)),
            ("last", (Absolute, -1)),
        ];
        if let Some((movement, count)) = self.cursor.choose(&words) {
            return Ok((movement, Count::Fixed(count)));
        }
        let words =
            [("absolute", Absolute), ("relative", Relative), ("forward", Forward), ("backward", Backward)];
        Ok(match self.cursor.choose(&words).unwrap_or(Forward) {
            Forward if self.cursor.is_any(&["from", "in"]) => (Relative, Count::Fixed(1)),
            Backward if self.cursor.is_any(&["from", "in"]) => (Relative, Count::Fixed(-1)),
            movement @ (Forward | Backward) if self.cursor.take("all") => (movement, Count::Fixed(i32::MAX)),
            movement => (movement, Count::Computed(self.expression(&["from", "in"])?)),
        })
    }
}
