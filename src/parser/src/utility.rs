//! Parses every statement that is not planned, following PostgreSQL 16's grammar. A statement or clause that Quiver lacks fails
//! here with 0A000 and its name.

mod access;
mod aggregates;
mod alter;
mod backup;
mod constraints;
mod copy;
mod cursors;
mod databases;
mod drop;
mod embedded;
mod external;
mod lock;
mod maintenance;
mod missing;
mod objects;
mod other_dialects;
mod roles;
mod routines;
mod schema_objects;
mod sequences;
mod session;
mod storage;
mod table;
mod text_search;
mod triggers;
mod types;

pub use session::isolation_named;

use crate::admin::AdminCommand;
use crate::cursor::Cursor;
use crate::ddl::{CloneTable, CreateSequence, CreateTable, CreateView, Ddl, TableKind, temporary_name};
use crate::extensions::Extensions;
use crate::session_command::SessionCommand;
use crate::text::Source;
use crate::{ChannelCommand, Statement, at_word, errors, solid};
use quiver_base::{Error, Result};

type Rule = fn(&mut Cursor<'_>) -> Result<Statement>;

/// The rule for the statements that begin with a word. It finds the cursor after that word.
fn rule(word: &str) -> Option<Rule> {
    let rule: Rule = match word {
        "create" => |cursor| cursor.create(),
        "alter" => |cursor| cursor.alter(),
        "drop" => |cursor| cursor.drop_statement(),
        "truncate" => |cursor| cursor.truncate().map(Into::into),
        "comment" => |cursor| cursor.comment().map(Into::into),
        "grant" => |cursor| cursor.grant(false),
        "revoke" => |cursor| cursor.grant(true),
        "reassign" => |cursor| cursor.reassign_owned().map(Into::into),
        "copy" => |cursor| cursor.copy().map(|copy| Statement::Copy(Box::new(copy))),
        "vacuum" => |cursor| cursor.vacuum().map(Statement::Maintenance),
        "analyze" | "analyse" => |cursor| cursor.analyze().map(Statement::Maintenance),
        "checkpoint" => |_| Ok(Statement::Maintenance(crate::MaintenanceCommand::Checkpoint)),
        "reindex" => |cursor| cursor.reindex().map(Statement::Maintenance),
        "backup" => |cursor| cursor.backup().map(Statement::Backup),
        "restore" => |cursor| cursor.restore_table().map(Statement::Backup),
        "do" => |cursor| cursor.do_block(),
        "begin" => |cursor| cursor.begin(false).map(Into::into),
        "start" => |cursor| cursor.begin(true).map(Into::into),
        "commit" | "end" => |cursor| cursor.commit().map(Into::into),
        "rollback" | "abort" => |cursor| cursor.rollback().map(Into::into),
        "savepoint" => |cursor| Ok(SessionCommand::Savepoint(cursor.name()?).into()),
        "release" => |cursor| Ok(SessionCommand::Release(cursor.savepoint_name()?).into()),
        "set" => |cursor| cursor.set().map(Into::into),
        "reset" => |cursor| {
            Ok(cursor.setting_or_all()?.map_or(SessionCommand::ResetAll, SessionCommand::Reset).into())
        },
        "show" => |cursor| cursor.show(),
        "discard" => |cursor| cursor.discard().map(Into::into),
        "prepare" => |cursor| cursor.prepare().map(Into::into),
        "execute" => |cursor| cursor.execute().map(Into::into),
        "deallocate" => |cursor| cursor.deallocate().map(Into::into),
        "declare" => |cursor| cursor.declare().map(Into::into),
        "fetch" => |cursor| cursor.fetch(false).map(Into::into),
        "move" => |cursor| cursor.fetch(true).map(Into::into),
        "close" => |cursor| Ok(SessionCommand::Close(cursor.name_or_all()?).into()),
        "listen" => |cursor| cursor.name().map(ChannelCommand::Listen).map(Statement::Channel),
        "unlisten" => |cursor| cursor.unlisten().map(Statement::Channel),
        "notify" => |cursor| cursor.notify().map(Statement::Channel),
        "call" => |cursor| cursor.call_statement(),
        "cluster" => |cursor| cursor.cluster().map(Into::into),
        "load" => |_| Err(Error::unsupported("LOAD")),
        "lock" => |cursor| cursor.lock_tables().map(Statement::Lock),
        "import" => |cursor| cursor.missing_statement("import", "foreign schema"),
        "refresh" => |cursor| cursor.refresh().map(Into::into),
        "security" => |cursor| cursor.missing_statement("security", "label"),
        _ => return None,
    };
    Some(rule)
}

/// Parses a utility statement. Returns `None` for any other statement.
pub(crate) fn parse(source: Source<'_>, first_word: &str) -> Result<Option<(Statement, Extensions)>> {
    let Some(rule) = rule(first_word) else { return Ok(None) };
    let attempt = |lenient| -> Result<(Statement, Extensions)> {
        let mut cursor = Cursor::new(source);
        (cursor.at, cursor.lenient) = (1, lenient);
        let statement = rule(&mut cursor)?;
        cursor.expect_end()?;
        Ok((statement, cursor.extensions))
    };
    match attempt(false) {
        Err(error) if errors::is_unexpected_token(&error) => other_dialects::parse(source, first_word)
            .map(|ddl| (ddl.into(), Extensions::default()))
            .or_else(|| was_lenient(source, first_word).then(|| attempt(true).ok())?)
            .ok_or(error)
            .map(Some),
        result => result.map(Some),
    }
}

/// Whether released versions read the names and defaults in a statement of this kind with sqlparser.
fn was_lenient(source: Source<'_>, first_word: &str) -> bool {
    let kinds = ["table", "collection", "view", "index", "sequence", "schema", "type", "domain"];
    match first_word {
        "create" | "alter" | "drop" => solid(source.tokens, 1)
            .next()
            .is_some_and(|at| kinds.iter().any(|kind| at_word(&source.tokens[at], kind))),
        word => matches!(word, "copy" | "vacuum" | "analyze" | "analyse" | "reindex" | "restore"),
    }
}

impl From<Ddl> for Statement {
    fn from(ddl: Ddl) -> Statement {
        Statement::Ddl(Box::new(ddl))
    }
}

impl From<AdminCommand> for Statement {
    fn from(command: AdminCommand) -> Statement {
        Statement::Admin(Box::new(command))
    }
}

impl From<SessionCommand> for Statement {
    fn from(command: SessionCommand) -> Statement {
        Statement::Session(Box::new(command))
    }
}

/// A collection is a table.
const TABLE: [&str; 2] = ["table", "collection"];
const ROLE: [&str; 3] = ["role", "user", "group"];

impl Cursor<'_> {
    fn create(&mut self) -> Result<Statement> {
        if let Some(statement) = self.schema_object("create")? {
            return Ok(statement.into());
        }
        self.refuse_missing_kind("CREATE")?;
        if let Some(command) = self.external("create")? {
            return Ok(command.into());
        }
        if let Some(statement) = self.create_routine()? {
            return Ok(Ddl::Routine(statement).into());
        }
        if let Some(statement) = self.create_aggregate()? {
            return Ok(Ddl::Routine(statement).into());
        }
        if let Some(statement) = self.create_trigger()? {
            return Ok(Ddl::Trigger(statement).into());
        }
        if let Some(kind) = self.take_any(&ROLE) {
            return self.create_role(kind == "user").map(Into::into);
        }
        if self.take("database") {
            return self.create_database().map(Into::into);
        }
        let ddl = match self.take_any(&["schema", "type", "domain", "extension", "text", "policy"]) {
            Some("schema") => self.create_schema()?,
            Some("type") => self.create_type()?,
            Some("domain") => self.create_domain()?,
            Some("extension") => self.create_extension()?,
            Some("text") => self.create_text_search()?,
            Some(_) => self.create_policy()?,
            None => self.create_relation()?,
        };
        Ok(ddl.into())
    }

    /// The kinds of CREATE that can also be elements of CREATE SCHEMA.
    fn create_relation(&mut self) -> Result<Ddl> {
        if self.is_any(&["unique", "index"]) {
            return self.create_index();
        }
        let or_replace = self.clause("or", |cursor| cursor.expect("replace"))?.is_some();
        if self.take_any(&["local", "global"]).is_some() && !self.is_any(&["temporary", "temp"]) {
            return Err(self.syntax_error());
        }
        let is_temporary = self.take_any(&["temporary", "temp"]).is_some();
        let is_unlogged = !is_temporary && self.take("unlogged");
        let kinds = ["view", "recursive view", "table", "collection", "sequence", "materialized view"];
        let mut create =
            match self.expect_any(&kinds[..if or_replace { 2 } else { 6 - usize::from(is_temporary) }])? {
                "sequence" => self.create_sequence(),

                kind if is_unlogged && kind.ends_with("view") => {
                    Err(Error::unsupported(format!("an unlogged {kind}")))
                }
                kind @ ("view" | "recursive view") => self.create_view(or_replace, kind != "view"),
                "materialized view" => self.create_table(TableKind::MaterializedView),
                _ => self.create_table(if is_unlogged { TableKind::Unlogged } else { TableKind::Ordinary }),
            }?;
        if is_temporary
            && let Ddl::CreateTable(CreateTable { name, .. })
            | Ddl::CloneTable(CloneTable { name, .. })
            | Ddl::CreateView(CreateView { name, .. })
            | Ddl::CreateSequence(CreateSequence { name, .. }) = &mut create
        {
            *name = temporary_name(name)?;
        }
        Ok(create)
    }

    fn alter(&mut self) -> Result<Statement> {
        use crate::ddl::RelationKind::{Index, MaterializedView, Table, View};
        if let Some(statement) = self.schema_object("alter")? {
            return Ok(statement.into());
        }
        self.refuse_missing_kind("ALTER")?;
        if let Some(command) = self.external("alter")? {
            return Ok(command.into());
        }
        if let Some(statement) = self.alter_routine()? {
            return Ok(Ddl::Routine(statement).into());
        }
        if let Some(statement) = self.alter_trigger()? {
            return Ok(Ddl::Trigger(statement).into());
        }
        if let Some(kind) = self.take_any(&ROLE) {
            return self.alter_role(kind == "group").map(Into::into);
        }
        if self.take("database") {
            return self.alter_database().map(Into::into);
        }
        if let Some(kind) = self.choose(&[
            ("table", Table),
            ("collection", Table),
            ("view", View),
            ("materialized view", MaterializedView),
            ("index", Index),
        ]) {
            return self.alter_relation(kind).map(Into::into);
        }
        let ddl = match self.expect_any(&[
            "sequence",
            "schema",
            "type",
            "domain",
            "extension",
            "text",
            "policy",
            "default",
        ])? {
            "sequence" => self.alter_sequence(),
            "schema" => self.alter_schema(),
            "type" => self.alter_type(),
            "domain" => self.alter_domain(),
            "extension" => self.alter_extension(),
            "text" => self.alter_text_search(),
            "policy" => self.alter_policy(),
            _ => self.default_privileges(),
        };
        ddl.map(Into::into)
    }

    fn drop_statement(&mut self) -> Result<Statement> {
        if let Some(statement) = self.schema_object("drop")? {
            return Ok(statement.into());
        }
        if let Some(statement) = self.drop_absent()? {
            return Ok(statement.into());
        }
        self.refuse_missing_kind("DROP")?;
        if let Some(command) = self.external("drop")? {
            return Ok(command.into());
        }
        if let Some(statement) = self.drop_routine()? {
            return Ok(Ddl::Routine(statement).into());
        }
        if let Some(statement) = self.drop_trigger()? {
            return Ok(Ddl::Trigger(statement).into());
        }
        if self.take_any(&ROLE).is_some() {
            return self.drop_roles().map(Into::into);
        }
        match self.take_any(&["database", "owned", "policy"]) {
            Some("database") => self.drop_database().map(Into::into),
            Some("owned") => self.drop_owned().map(Into::into),
            Some(_) => self.drop_policy().map(Into::into),
            None => self.drop_objects().map(Into::into),
        }
    }

    fn do_block(&mut self) -> Result<Statement> {
        let mut body = None;
        while body.is_none() || !self.at_end() {
            if !self.take("language") {
                body = Some(self.string()?);
                continue;
            }
            let language = self.name_or_string()?;
            if !language.eq_ignore_ascii_case("plpgsql") {
                return Err(Error::unsupported(format!("DO in language {language}")));
            }
        }
        Ok(Statement::Do(body.unwrap_or_default()))
    }

    /// CASCADE or RESTRICT, if one comes next. Returns true for CASCADE.
    fn cascade(&mut self) -> bool {
        self.take_any(&["cascade", "restrict"]) == Some("cascade")
    }
}
