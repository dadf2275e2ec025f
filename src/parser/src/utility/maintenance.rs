//! Parses VACUUM, ANALYZE, CLUSTER and REINDEX.

use crate::cursor::Cursor;
use crate::ddl::Ddl;
use crate::{CopyOption, MaintenanceCommand};
use datafusion::sql::sqlparser::ast::ObjectName;
use quiver_base::Result;

/// Whether a list has an option, without a value that turns it off.
fn is_on(options: &[CopyOption], name: &str) -> bool {
    let is_off = |option: &CopyOption| {
        option.values.iter().flatten().any(|value| matches!(value.as_str(), "false" | "off" | "0"))
    };
    options.iter().any(|option| option.name == name && !is_off(option))
}

impl Cursor<'_> {
    pub(super) fn vacuum(&mut self) -> Result<MaintenanceCommand> {
        let options = self.generic_options()?;
        let (mut full, mut analyze) =
            (is_on(&options, "full"), is_on(&options, "analyze") || is_on(&options, "analyse"));
        while let Some(option) = self.take_any(&["full", "analyze", "analyse", "freeze", "verbose"]) {
            full |= option == "full";
            analyze |= matches!(option, "analyze" | "analyse");
        }
        Ok(MaintenanceCommand::Vacuum { full, analyze, tables: self.maintained_tables()? })
    }

    pub(super) fn analyze(&mut self) -> Result<MaintenanceCommand> {
        self.generic_options()?;
        self.take("verbose");
        self.maintained_tables().map(MaintenanceCommand::Analyze)
    }

    fn maintained_tables(&mut self) -> Result<Vec<ObjectName>> {
        let table = |cursor: &mut Self| {
            // Released versions accept ONLY, which PostgreSQL 16 refuses here.
            let (name, _) = cursor.relation()?;
            cursor.optional_names().map(|_| name)
        };
        if self.at_end() { Ok(Vec::new()) } else { self.list(table) }
    }

    pub(super) fn cluster(&mut self) -> Result<Ddl> {
        let start = self.at;
        if let Some(option) = self.generic_options()?.iter().find(|it| it.name != "verbose") {
            return Err(self.invalid_at(start, format!("unrecognized CLUSTER option \"{}\"", option.name)));
        }
        self.take("verbose");
        if self.is_ahead(1, "on") {
            let index = Some(self.ident()?);
            return Ok(Ddl::Cluster { index, table: self.clause("on", Self::object_name)? });
        }
        let table = (!self.at_end()).then(|| self.object_name()).transpose()?;
        Ok(Ddl::Cluster { table, index: self.clause("using", Self::ident)? })
    }

    pub(super) fn reindex(&mut self) -> Result<MaintenanceCommand> {
        let options = self.generic_options()?;
        let kind = self.expect_any(&["index", "table", "schema", "database", "system"])?;
        let concurrently = self.take("concurrently") || is_on(&options, "concurrently");
        let has_name = !self.at_end() || !matches!(kind, "database" | "system");
        let name = has_name.then(|| self.object_name()).transpose()?;
        Ok(MaintenanceCommand::Reindex { kind: kind.to_uppercase(), name, concurrently })
    }
}
