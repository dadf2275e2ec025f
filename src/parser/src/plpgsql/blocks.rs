//! Parses the statements of PL/pgSQL that contain others: blocks with their declarations and handlers, conditions and loops.

use super::reader::{Reader, invalid};
use super::{Action, Block, Conflict, Declaration, Handler, Iteration, Step};
use crate::cursor::Kind;
use crate::ddl::TypeReference;
use crate::{folded, idents};
use datafusion::sql::sqlparser::ast::Ident;
use quiver_base::{Error, Result, SqlState, check_interrupts};
use std::collections::HashSet;

/// The most lists of statements within each other.
const DEPTH_MAX: usize = 200;

/// The variable that holds the operand of a simple CASE.
const CASE_OPERAND: &str = "operand of CASE";

impl Reader<'_> {
    pub(super) fn body(&mut self) -> Result<()> {
        while self.cursor.take("#") {
            // This option only adds a detail to some errors.
            if self.cursor.take("print_strict_params") {
                self.cursor.expect_any(&["on", "off"])?;
                continue;
            }
            if !self.cursor.take("variable_conflict") {
                return Err(Error::unsupported(format!("the PL/pgSQL option #{}", self.cursor.name()?)));
            }
            let rules = [
                ("error", Conflict::Error),
                ("use_variable", Conflict::UseVariable),
                ("use_column", Conflict::UseColumn),
            ];
            self.program.conflict = self.cursor.choose(&rules).ok_or_else(|| self.cursor.syntax_error())?;
        }
        let label = self.label()?;
        self.program.block = self.labelled(label, false, Self::block)?;
        self.cursor.take(";");
        Ok(())
    }

    fn label(&mut self) -> Result<Option<String>> {
        self.cursor.clause("<<", |cursor| {
            let label = cursor.name()?;
            cursor.expect(">>").map(|()| label)
        })
    }

    /// Reads a block or a loop in a scope of its own, and the label after its END.
    fn labelled<T>(
        &mut self,
        label: Option<String>,
        is_loop: bool,
        read: fn(&mut Self, Option<String>) -> Result<T>,
    ) -> Result<T> {
        let scope = self.scope;
        self.labels.push((label.clone(), is_loop));
        let inside = read(self, label.clone())?;
        self.labels.pop();
        self.scope = scope;
        if self.cursor.is_name(0) && Some(self.cursor.name()?) != label {
            return invalid(format!("end label \"{}\" differs from block's label", self.cursor.previous()));
        }
        Ok(inside)
    }

    fn block(&mut self, label: Option<String>) -> Result<Block> {
        let (mut block, mut names) = (Block { label, ..Block::default() }, HashSet::new());
        let outer = self.scope;
        while self.cursor.take("declare") {
            while !self.cursor.is_any(&["begin", "declare"]) {
                check_interrupts()?;
                let name = self.cursor.name()?;
                if !names.insert(name.clone()) {
                    return invalid(format!("duplicate declaration at or near \"{name}\""));
                }
                if self.program.resolve(outer, std::slice::from_ref(&name)).is_some() {
                    self.program.shadowing.push(name.clone());
                }
                match self.cursor_declaration(&name)? {
                    Some(variables) => block.declarations.extend(variables),
                    None => block.declarations.extend(self.declaration(&name)?),
                }
                self.cursor.expect(";")?;
            }
        }
        self.cursor.expect("begin")?;
        block.steps = self.steps()?;
        if self.cursor.take("exception") {
            // In the DO blocks of released versions, these hide the columns of the same names.
            block.error_slots =
                ["sqlstate", "sqlerrm"].map(|name| self.declare(name, Some(Conflict::UseVariable)));
            while self.cursor.take("when") {
                let mut conditions = vec![self.condition()?];
                while self.cursor.take("or") {
                    conditions.push(self.condition()?);
                }
                self.cursor.expect("then")?;
                block.handlers.push(Handler { conditions, steps: self.steps()? });
            }
        }
        self.cursor.expect("end").map(|()| block)
    }

    /// The name of an error condition, or its SQLSTATE.
    pub(super) fn condition(&mut self) -> Result<String> {
        if self.cursor.take("sqlstate") {
            Ok(self.cursor.string()?.to_uppercase())
        } else {
            self.cursor.name()
        }
    }

    /// The rest of a declaration. An alias declares no variable.
    fn declaration(&mut self, name: &str) -> Result<Option<Declaration>> {
        if self.cursor.take("alias for") {
            match self.path()? {
                path if path == ["$0"] => {
                    let slot = self.declare(name, None);
                    self.program.results.push(slot);
                }
                path => self.name(name, self.variable_named(&path)?.slot, None),
            }
            return Ok(None);
        }
        let is_constant = self.cursor.take("constant");
        let is_refcursor = self.cursor.is_any(&["refcursor", "pg_catalog . refcursor"]);
        let ty = match self.cursor.take_kind(Kind::Parameter) {
            Some(number) => {
                self.cursor.expect("% type").map(|()| TypeReference::Of(vec![Ident::new(number)].into()))?
            }
            None => self.cursor.type_reference()?,
        };
        let collation = self.cursor.clause("collate", |cursor| cursor.object_name())?;
        let path: Vec<String> = match &ty {
            TypeReference::Of(path) => idents(path).iter().map(folded).collect(),
            TypeReference::Named(_) => Vec::new(),
        };
        let like = self
            .program
            .resolve(self.scope, &path)
            .filter(|(_, rest)| rest.is_empty())
            .map(|(it, _)| it.slot);
        let is_cursor = is_refcursor || like.is_some_and(|slot| self.program.cursors.contains(&slot));
        let not_null = self.cursor.take("not null");
        let default =
            self.cursor.take_any(&[":=", "=", "default"]).map(|_| self.expression(&[])).transpose()?;
        let slot = self.declare(name, None);
        self.program.cursors.extend(is_cursor.then_some(slot));
        if not_null && default.is_none() {
            let message =
                format!("variable \"{name}\" must have a default value, since it's declared NOT NULL");
            return Err(Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
        }
        self.program.collations.extend(collation.map(|name| (slot, name)));
        self.program.not_null.extend(not_null.then_some(slot));
        self.program.constants.extend(is_constant.then_some(slot));
        Ok(Some(Declaration { slot, ty, like, not_null, default }))
    }

    fn steps(&mut self) -> Result<Vec<Step>> {
        if self.depth == DEPTH_MAX {
            let message = format!("more than {DEPTH_MAX} blocks, loops and conditions within each other");
            return Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, message));
        }
        self.depth += 1;
        let mut steps = Vec::new();
        while !self.cursor.is_any(&["end", "exception", "when", "elsif", "elseif", "else"]) {
            check_interrupts()?;
            if !self.cursor.take("null") {
                steps.push(Step { line: self.cursor.line(), action: self.action()? });
            }
            self.cursor.expect(";")?;
        }
        self.depth -= 1;
        Ok(steps)
    }

    fn action(&mut self) -> Result<Action> {
        let label = self.label()?;
        match self.cursor.keyword(0) {
            "begin" | "declare" => self.labelled(label, false, Self::block).map(Action::Block),
            "loop" | "while" | "for" | "foreach" => self.labelled(label, true, Self::repetition),
            _ if label.is_some() => Err(self.cursor.syntax_error()),
            "if" => self.conditional(),
            "case" => self.case(),
            _ => self.statement(),
        }
    }

    fn conditional(&mut self) -> Result<Action> {
        let mut branches = Vec::new();
        while self.cursor.take_any(&["if", "elsif", "elseif"]).is_some() {
            let condition = self.expression(&["then"])?;
            self.cursor.expect("then")?;
            branches.push((condition, self.steps()?));
        }
        let otherwise = Some(if self.cursor.take("else") { self.steps()? } else { Vec::new() });
        self.cursor.expect("end if").map(|()| Action::Choose { operand: None, branches, otherwise })
    }

    fn case(&mut self) -> Result<Action> {
        self.cursor.expect("case")?;
        let scope = self.scope;
        let operand = (!self.cursor.is("when")).then(|| self.expression(&["when"])).transpose()?;
        let operand = operand.map(|value| (self.declare(CASE_OPERAND, None), value));
        let mut branches = Vec::new();
        while branches.is_empty() || self.cursor.is("when") {
            self.cursor.expect("when")?;
            let condition = match operand {
                Some(_) => {
                    let values = self.text_until(&["then"])?;
                    self.fragment(format!("SELECT \"{CASE_OPERAND}\" IN ({values})"))
                }
                None => self.expression(&["then"])?,
            };
            self.cursor.expect("then")?;
            branches.push((condition, self.steps()?));
        }
        let otherwise = self.cursor.take("else").then(|| self.steps()).transpose()?;
        self.scope = scope;
        self.cursor.expect("end case").map(|()| Action::Choose { operand, branches, otherwise })
    }

    fn repetition(&mut self, label: Option<String>) -> Result<Action> {
        let over = match self.cursor.take_any(&["for", "foreach"]) {
            Some("for") => self.for_iteration()?,
            Some(_) => {
                let targets = self.list(Self::target)?;
                let slice = self.cursor.clause("slice", |cursor| {
                    cursor
                        .take_kind(Kind::Number)
                        .and_then(|it| it.parse().ok())
                        .ok_or_else(|| cursor.syntax_error())
                })?;
                self.cursor.expect("in array")?;
                Iteration::Items(targets, self.expression(&["loop"])?, slice.unwrap_or(0))
            }
            None => Iteration::While(self.clause("while", &["loop"])?),
        };
        self.cursor.expect("loop")?;
        let steps = self.steps()?;
        self.cursor.expect("end loop").map(|()| Action::Loop { label, over, steps })
    }

    fn for_iteration(&mut self) -> Result<Iteration> {
        let start = self.cursor.at;
        self.skip_until(&["..", "loop"]);
        let is_range = self.cursor.is("..");
        self.cursor.at = start;
        if !is_range {
            if let Some(rows) = self.cursor_iteration()? {
                return Ok(rows);
            }
            let targets = self.list(Self::target)?;
            self.cursor.expect("in")?;
            return Ok(Iteration::Rows(targets, self.query(&["loop"])?));
        }
        let name = self.cursor.name()?;
        self.cursor.expect("in")?;
        let (is_reverse, from) = (self.cursor.take("reverse"), self.expression(&[".."])?);
        self.cursor.expect("..")?;
        let (to, by) = (self.expression(&["by", "loop"])?, self.clause("by", &["loop"])?);
        Ok(Iteration::Range { slot: self.declare(&name, None), is_reverse, from, to, by })
    }
}
