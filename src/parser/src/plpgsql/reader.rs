//! The state of the parser for a routine's body: the names in scope, and the extent of the SQL inside.

use super::cursors::BoundCursor;
use super::{Action, Conflict, Fragment, Name, Program, Slot, Sql, Step, Target};
use crate::cursor::Cursor;
use crate::text::{Source, Text};
use crate::{folded, idents, tokenize};
use datafusion::sql::sqlparser::tokenizer::{Location, Span, Token, TokenWithSpan};
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{Language, Routine};

pub(super) struct Reader<'a> {
    pub cursor: Cursor<'a>,
    pub routine: &'a Routine,
    pub program: Program,
    pub scope: Option<usize>,
    pub bound_cursors: Vec<BoundCursor>,
    /// The labels of the enclosing blocks and loops, each with whether it belongs to a loop.
    pub labels: Vec<(Option<String>, bool)>,
    /// The number of enclosing lists of statements.
    pub depth: usize,
}

/// Parses the body of a routine. Its first variables are the parameters, followed by those named in `predefined`.
pub fn parse(routine: &Routine, predefined: &[&str]) -> Result<Program> {
    let text = Text::new(&routine.body);
    let tokens = with_ranges(&text, tokenize(&text)?);
    let cursor = Cursor::new(Source { text: &text, tokens: &tokens, next: None });
    let labels = vec![(Some(routine.name.clone()), false)];
    let mut reader = Reader {
        cursor,
        routine,
        program: Program::default(),
        scope: None,
        bound_cursors: Vec::new(),
        labels,
        depth: 0,
    };
    let (is_sql, mut number) = (routine.language == Language::Sql, 0);
    for parameter in &routine.parameters {
        let is_visible = !is_sql || parameter.mode.is_input();
        let slot = reader.declare(if is_visible { &parameter.name } else { "" }, None);
        reader.program.cursors.extend((parameter.ty == Routine::REFCURSOR).then_some(slot));
        if is_visible {
            number += 1;
            reader.name(&format!("${number}"), slot, None);
        }
    }
    for name in predefined {
        reader.declare(name, None);
    }
    // In the DO blocks of released versions, a column may be called `found`.
    reader.declare(if is_sql { "" } else { "found" }, Some(Conflict::UseColumn));
    if is_sql {
        reader.sql_body()?;
    } else {
        reader.body()?;
    }
    reader.cursor.expect_end()?;
    Ok(reader.program)
}

/// The keywords and names in a body, without its strings and comments.
pub fn words(body: &str) -> Result<Vec<String>> {
    let word = |token: TokenWithSpan| match token.token {
        Token::Word(word) => Some(folded(&word.into_ident(token.span))),
        _ => None,
    };
    Ok(tokenize(&Text::new(body))?.into_iter().filter_map(word).collect())
}

/// The string constants of a body.
pub fn strings(body: &str) -> Result<Vec<String>> {
    let string = |token: TokenWithSpan| match token.token {
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => Some(text),
        Token::DollarQuotedString(text) => Some(text.value),
        _ => None,
    };
    Ok(tokenize(&Text::new(body))?.into_iter().filter_map(string).collect())
}

/// Makes one token of each `..`. The lexer gives these points to the numbers beside them, as in `1.` and `.10`.
fn with_ranges(text: &Text<'_>, tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let written = |it: &TokenWithSpan| match it.token {
        Token::Period | Token::Number(..) => &text.sql[text.byte(it.span.start)..text.byte(it.span.end)],
        _ => "",
    };
    let mut all: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    for mut token in tokens {
        let Some(mut first) =
            all.pop_if(|last| written(&token).starts_with('.') && written(last).ends_with('.'))
        else {
            all.push(token);
            continue;
        };
        let Location { line, column } = token.span.start;
        (first.span.end, token.span.start) =
            (Location::new(line, column - 1), Location::new(line, column + 1));
        let range = TokenWithSpan::new(
            Token::CustomBinaryOperator("..".to_owned()),
            Span::new(first.span.end, token.span.start),
        );
        all.extend([first, range, token].into_iter().filter(|it| it.span.start != it.span.end));
    }
    all
}

pub(super) fn invalid<T>(message: impl Into<String>) -> Result<T> {
    Err(Error::new(SqlState::SYNTAX_ERROR, message))
}

impl<'a> Reader<'a> {
    fn sql_body(&mut self) -> Result<()> {
        self.program.conflict = Conflict::UseColumn;
        while self.cursor.take(";") {}
        while !self.cursor.at_end() {
            let (line, text) = (self.cursor.line(), self.text_until(&[])?);
            let sql = self.fragment(text.to_owned());
            while self.cursor.take(";") {}
            let is_result = self.cursor.at_end() && self.routine.result != Routine::VOID;
            self.program.fragments[sql.0].rows_max = (is_result && !self.routine.returns_set).then_some(1);
            self.program.block.steps.push(Step {
                line,
                action: if is_result { Action::Result(sql) } else { Action::Perform(sql) },
            });
        }
        Ok(())
    }

    /// Adds a variable to the innermost block.
    pub(super) fn declare(&mut self, name: &str, conflict: Option<Conflict>) -> Slot {
        let slot = self.program.variables.len();
        self.program.variables.push(name.to_owned());
        self.name(name, slot, conflict);
        slot
    }

    /// Gives a variable a name in the innermost block.
    pub(super) fn name(&mut self, name: &str, slot: Slot, conflict: Option<Conflict>) {
        let label = self.labels.last().and_then(|(label, _)| label.clone());
        let previous = self.scope.replace(self.program.names.len());
        self.program.names.push(Name { name: name.to_owned(), label, slot, conflict, previous });
    }

    /// A name with its qualifiers, or `$1`.
    pub(super) fn path(&mut self) -> Result<Vec<String>> {
        match self.cursor.take_kind(crate::cursor::Kind::Parameter) {
            Some(number) => Ok(vec![number]),
            None => Ok(idents(&self.cursor.object_name()?).iter().map(folded).collect()),
        }
    }

    pub(super) fn target(&mut self) -> Result<Target> {
        let path = self.path()?;
        self.target_named(&path)
    }

    /// The variable or the field that a path names, which must not be a constant.
    pub(super) fn target_named(&self, path: &[String]) -> Result<Target> {
        let target = self.variable_named(path)?;
        self.program.check_assignable(target.slot).map(|()| target)
    }

    pub(super) fn variable_named(&self, path: &[String]) -> Result<Target> {
        match self.program.resolve(self.scope, path) {
            Some((it, rest @ ([] | [_]))) => Ok(Target { slot: it.slot, field: rest.first().cloned() }),
            _ => invalid(format!("\"{}\" is not a known variable", path.join("."))),
        }
    }

    /// Items separated by commas.
    pub(super) fn list<T>(&mut self, item: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.cursor.take(",") {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Moves to a semicolon, or to one of the phrases outside of parentheses and CASE.
    pub(super) fn skip_until(&mut self, ends: &[&str]) {
        let (cursor, mut depth) = (&mut self.cursor, 0_usize);
        while !cursor.at_end() && !cursor.is(";") {
            let is_label = cursor.is_name(0) && cursor.follows(&[".", "as"]);
            match cursor.keyword(0) {
                _ if is_label => {}
                _ if depth == 0 && cursor.is_any(ends) => return,
                "(" | "[" | "case" => depth += 1,
                ")" | "]" | "end" => depth = depth.saturating_sub(1),
                _ => {}
            }
            cursor.at += 1;
        }
    }

    /// The text that [`Self::skip_until`] passes, which must not be empty.
    pub(super) fn text_until(&mut self, ends: &[&str]) -> Result<&'a str> {
        let start = self.cursor.at;
        self.skip_until(ends);
        if self.cursor.at == start {
            Err(self.cursor.syntax_error())
        } else {
            Ok(self.cursor.since(start).sql().1)
        }
    }

    pub(super) fn fragment(&mut self, text: String) -> Sql {
        self.program.fragments.push(Fragment { text, scope: self.scope, rows_max: None });
        Sql(self.program.fragments.len() - 1)
    }

    pub(super) fn expression(&mut self, ends: &[&str]) -> Result<Sql> {
        // Released versions accept a subquery without its parentheses.
        let is_query = self.cursor.is_any(&["select", "with"]);
        let text = self.text_until(ends)?;
        Ok(self.fragment(if is_query { format!("SELECT ({text})") } else { format!("SELECT {text}") }))
    }

    /// The expression after a phrase, if that phrase comes next.
    pub(super) fn clause(&mut self, phrase: &str, ends: &[&str]) -> Result<Option<Sql>> {
        self.cursor.take(phrase).then(|| self.expression(ends)).transpose()
    }
}
