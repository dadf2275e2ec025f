//! Parses the statements about triggers.

use crate::cursor::Cursor;
use crate::ddl::{CreateTrigger, TableAction, TriggerAction, TriggerChoice, TriggerStatement};
use datafusion::sql::sqlparser::ast::ObjectName;
use quiver_base::Result;
use quiver_catalog::{TriggerEvent, TriggerFiring};

const EVENTS: [(&str, TriggerEvent); 4] = [
    ("insert", TriggerEvent::Insert),
    ("delete", TriggerEvent::Delete),
    ("update", TriggerEvent::Update),
    ("truncate", TriggerEvent::Truncate),
];

const FIRINGS: [(&str, TriggerFiring); 4] = [
    ("enable trigger", TriggerFiring::Origin),
    ("enable replica trigger", TriggerFiring::Replica),
    ("enable always trigger", TriggerFiring::Always),
    ("disable trigger", TriggerFiring::Disabled),
];

impl Cursor<'_> {
    /// The rest of CREATE, if it is about a trigger.
    pub(super) fn create_trigger(&mut self) -> Result<Option<TriggerStatement>> {
        self.refuse_clauses("CREATE", &["or replace constraint trigger"])?;
        let is_constraint = self.is("constraint trigger") && self.take("constraint");
        let Some(or_replace) = self.choose(&[("trigger", false), ("or replace trigger", true)]) else {
            return Ok(None);
        };
        let name = self.name()?;
        let timing =
            self.expect_any(if is_constraint { &["after"] } else { &["before", "after", "instead of"] })?;
        let (mut events, mut columns) = (Vec::new(), Vec::new());
        while events.is_empty() || self.take("or") {
            let event = self.choose(&EVENTS).ok_or_else(|| self.syntax_error())?;
            if events.contains(&event) {
                return Err(self.invalid_at(self.at - 1, "duplicate trigger events specified"));
            }
            if event == TriggerEvent::Update && self.take("of") {
                columns = self.list(Self::name)?;
            }
            events.push(event);
        }
        events.sort();
        self.expect("on")?;
        let table = self.object_name()?;
        let mut transition_tables = [None, None];
        let mut constraint = None;
        if is_constraint {
            self.refuse_clauses("CREATE CONSTRAINT TRIGGER", &["from"])?;
            constraint = Some(self.constraint_attributes()?.deferral());
            if !self.is("for each row") {
                return Err(self.syntax_error());
            }
        }
        let mut has_more = self.take("referencing");
        while has_more {
            self.refuse_clauses("REFERENCING", &["old row", "new row"])?;
            let at = usize::from(self.expect_any(&["old table", "new table"])? == "new table");
            self.take("as");
            transition_tables[at] = Some(self.name()?);
            has_more = self.is_any(&["old", "new"]);
        }
        let is_per_row =
            self.take_any(&["for each", "for"]).is_some() && self.expect_any(&["row", "statement"])? == "row";
        let condition = self.clause("when", Self::condition)?;
        self.expect("execute")?;
        self.expect_any(&["function", "procedure"])?;
        let function = self.object_name()?;
        let arguments = if self.take("( )") { Vec::new() } else { self.parenthesized(Self::value)? };
        let create = CreateTrigger {
            or_replace,
            is_before: timing != "after",
            is_instead: timing == "instead of",
            constraint,
            is_per_row,
            events,
            columns,
            transition_tables,
            condition,
            function,
            arguments,
        };
        Ok(Some(TriggerStatement { name, table, action: TriggerAction::Create(Box::new(create)) }))
    }

    /// `name ON table`.
    pub(super) fn trigger_on_table(&mut self) -> Result<(String, ObjectName)> {
        let name = self.name()?;
        self.expect("on")?;
        Ok((name, self.object_name()?))
    }

    /// The rest of ALTER, if it is about a trigger.
    pub(super) fn alter_trigger(&mut self) -> Result<Option<TriggerStatement>> {
        self.clause("trigger", |cursor| {
            let (name, table) = cursor.trigger_on_table()?;
            cursor.refuse_clauses("ALTER TRIGGER", &["depends on extension", "no depends on extension"])?;
            cursor.expect("rename to")?;
            Ok(TriggerStatement { name, table, action: TriggerAction::Rename(cursor.name()?) })
        })
    }

    /// The rest of DROP, if it is about a trigger.
    pub(super) fn drop_trigger(&mut self) -> Result<Option<TriggerStatement>> {
        self.clause("trigger", |cursor| {
            let (if_exists, (name, table)) = (cursor.take("if exists"), cursor.trigger_on_table()?);
            cursor.cascade();
            Ok(TriggerStatement { name, table, action: TriggerAction::Drop { if_exists } })
        })
    }

    /// ENABLE TRIGGER or DISABLE TRIGGER, if that action of ALTER TABLE comes next.
    pub(super) fn trigger_firing(&mut self) -> Result<Option<TableAction>> {
        let Some(firing) = self.choose(&FIRINGS) else { return Ok(None) };
        let name = match self.take_any(&["all", "user"]) {
            Some("all") => TriggerChoice::All,
            Some(_) => TriggerChoice::User,
            None => TriggerChoice::Named(self.name()?),
        };
        Ok(Some(TableAction::TriggerFiring(name, firing)))
    }
}
