//! Parses the statements about prepared statements and cursors.

use crate::cursor::{Cursor, Kind};
use crate::session_command::{Direction, SessionCommand};
use crate::{Parsed, Statement};
use quiver_base::Result;

impl Cursor<'_> {
    pub(super) fn prepare(&mut self) -> Result<SessionCommand> {
        if self.is("transaction") && self.is_kind(1, Kind::String) {
            self.expect("transaction")?;
            return self.string().map(|_| SessionCommand::PrepareTransaction);
        }
        let (name, types) = (self.name()?, self.list_of_texts()?);
        self.expect("as")?;
        Ok(SessionCommand::Prepare { name, types, statement: Box::new(self.rest_as_statement()?) })
    }

    pub(super) fn execute(&mut self) -> Result<SessionCommand> {
        Ok(SessionCommand::Execute { name: self.name()?, arguments: self.list_of_texts()? })
    }

    /// The texts between the outer commas of `(a, b(c, d))`, if a parenthesis comes next.
    pub(super) fn list_of_texts(&mut self) -> Result<Vec<String>> {
        let text = |cursor: &mut Self| {
            let (start, mut depth) = (cursor.at, 0_usize);
            while !cursor.at_end() {
                match cursor.keyword(0) {
                    "," | ")" | "]" if depth == 0 => break,
                    "(" | "[" => depth += 1,
                    ")" | "]" => depth -= 1,
                    _ => {}
                }
                cursor.at += 1;
            }
            if cursor.at == start {
                Err(cursor.syntax_error())
            } else {
                Ok(cursor.since(start).sql().1.to_owned())
            }
        };
        if self.is("(") { self.parenthesized(text) } else { Ok(Vec::new()) }
    }

    /// Parses the rest as a statement that is planned. Positions in its tree count from its own start.
    fn rest_as_statement(&mut self) -> Result<Parsed> {
        let (start, misplaced) = (self.at, self.syntax_error());
        if self.is_name(0) && super::rule(self.keyword(0)).is_some() {
            return Err(misplaced);
        }
        self.at += self.remaining();
        let (offset, sql) = self.since(start).sql();
        let parsed = crate::parse(sql).map_err(|error| match error.position().zip(misplaced.position()) {
            Some((position, first)) => error.with_position(position + first - 1),
            None => error,
        });
        match parsed?.pop() {
            Some(parsed)
                if matches!(parsed.statement, Statement::Plannable(_) | Statement::Historical(_)) =>
            {
                Ok(Parsed { offset, ..parsed })
            }
            _ => Err(misplaced),
        }
    }

    pub(super) fn deallocate(&mut self) -> Result<SessionCommand> {
        if self.remaining() > 1 {
            self.take("prepare");
        }
        self.name_or_all().map(SessionCommand::Deallocate)
    }

    /// A name; `None` for ALL.
    pub(super) fn name_or_all(&mut self) -> Result<Option<String>> {
        (!self.take("all")).then(|| self.name()).transpose()
    }

    pub(super) fn declare(&mut self) -> Result<SessionCommand> {
        let name = self.name()?;
        let (mut scroll, mut binary) = (None, false);
        while let Some(option) =
            self.take_any(&["binary", "no scroll", "scroll", "insensitive", "asensitive"])
        {
            binary |= option == "binary";
            if option.ends_with("scroll") {
                scroll = Some(option == "scroll");
            }
        }
        self.expect("cursor")?;
        let hold = self.take_any(&["with hold", "without hold"]) == Some("with hold");
        self.expect("for")?;
        if !self.is_any(&["select", "values", "with", "table", "("]) {
            return Err(self.syntax_error());
        }
        let query = Box::new(self.rest_as_statement()?.for_cursor());
        Ok(SessionCommand::Declare { name, scroll, hold, binary, query, values: Vec::new() })
    }

    /// FETCH, or MOVE if `moves` is true.
    pub(super) fn fetch(&mut self, moves: bool) -> Result<SessionCommand> {
        // The last word is the name, even if the cursor is named "first".
        let direction = if self.remaining() == 1 { Direction::Forward(1) } else { self.direction()? };
        self.take_any(&["from", "in"]);
        Ok(SessionCommand::Fetch { name: self.name()?, direction, moves })
    }

    fn direction(&mut self) -> Result<Direction> {
        let words = [
            ("next", Direction::Forward(1)),
            ("prior", Direction::Backward(1)),
            ("first", Direction::Absolute(1)),
            ("last", Direction::Absolute(-1)),
        ];
        if let Some(direction) = self.choose(&words) {
            return Ok(direction);
        } else if self.take("absolute") {
            return self.integer().map(Direction::Absolute);
        } else if self.take("relative") {
            return self.integer().map(Direction::Relative);
        }
        let backward = self.take_any(&["backward", "forward"]) == Some("backward");
        let (count, is_negative) = if self.take("all") {
            (u64::MAX, false)
        } else {
            let count: i64 = if self.is_number() { self.integer()? } else { 1 };
            (count.unsigned_abs(), count < 0)
        };
        Ok(if is_negative == backward { Direction::Forward(count) } else { Direction::Backward(count) })
    }
}
