//! Parses CREATE SEQUENCE, ALTER SEQUENCE and the options of identity columns.

use crate::cursor::Cursor;
use crate::ddl::{AlterSequence, CreateSequence, Ddl, SequenceOption};
use quiver_base::{Error, Result};

impl Cursor<'_> {
    pub(super) fn create_sequence(&mut self) -> Result<Ddl> {
        let (if_not_exists, name) = (self.take("if not exists"), self.object_name()?);
        Ok(Ddl::CreateSequence(CreateSequence { name, if_not_exists, options: self.sequence_options()? }))
    }

    pub(super) fn alter_sequence(&mut self) -> Result<Ddl> {
        let (if_exists, name) = (self.take("if exists"), self.object_name()?);
        let (start, mut changes) = (self.at, Vec::new());
        loop {
            changes.extend(self.sequence_options()?);

            match self.take_any(&["rename to", "set schema", "owner to", "set logged", "set unlogged"]) {
                Some("rename to") => changes.push(SequenceOption::RenameTo(self.ident()?)),
                Some("set schema") => changes.push(SequenceOption::SetSchema(self.ident()?)),
                Some("owner to") => changes.push(SequenceOption::OwnerTo(self.role_spec()?)),
                Some(_) => {}
                None if self.at > start => {
                    return Ok(Ddl::AlterSequence(AlterSequence { name, if_exists, changes }));
                }
                // PostgreSQL's grammar has all actions of ALTER TABLE here.
                None => {
                    return Err(Error::unsupported(format!(
                        "ALTER SEQUENCE ... {}",
                        self.table_action()?.name()
                    )));
                }
            }
        }
    }

    /// Any number of options, without separators.
    pub(super) fn sequence_options(&mut self) -> Result<Vec<SequenceOption>> {
        std::iter::from_fn(|| self.sequence_option().transpose()).collect()
    }

    /// An option, if one comes next.
    pub(super) fn sequence_option(&mut self) -> Result<Option<SequenceOption>> {
        while self.take_any(&["logged", "unlogged"]).is_some() {}
        let words = [
            "as",
            "cache",
            "cycle",
            "no",
            "increment",
            "minvalue",
            "maxvalue",
            "owned",
            "sequence name",
            "start",
            "restart",
        ];
        let Some(word) = self.take_any(&words) else { return Ok(None) };
        Ok(Some(match word {
            "as" => SequenceOption::AsType(self.data_type()?),
            "cache" => SequenceOption::Cache(self.bigint()?),
            "cycle" => SequenceOption::Cycle(true),
            "no" => match self.expect_any(&["cycle", "minvalue", "maxvalue"])? {
                "cycle" => SequenceOption::Cycle(false),
                "minvalue" => SequenceOption::Min(None),
                _ => SequenceOption::Max(None),
            },
            "increment" => {
                self.take("by");
                SequenceOption::Increment(self.bigint()?)
            }
            "minvalue" => SequenceOption::Min(Some(self.bigint()?)),
            "maxvalue" => SequenceOption::Max(Some(self.bigint()?)),
            "owned" if self.take("by none") => SequenceOption::OwnedBy(None),
            "owned" => SequenceOption::OwnedBy(Some(self.expect("by").and_then(|()| self.object_name())?)),
            "sequence name" => SequenceOption::Name(self.object_name()?),
            "start" => {
                self.take("with");
                SequenceOption::Start(self.bigint()?)
            }
            _ => SequenceOption::Restart(
                (self.take("with") || self.is_number()).then(|| self.bigint()).transpose()?,
            ),
        }))
    }

    fn bigint(&mut self) -> Result<i64> {
        quiver_types::decode::parse_int(&self.number()?, "bigint", i64::MIN, i64::MAX)
    }
}
