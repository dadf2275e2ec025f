//! Parses COPY, and the lists of options that it shares with VACUUM and REINDEX.

use crate::cursor::Cursor;
use crate::{CopyOption, CopySource, CopyStatement, CopyTarget, query};
use quiver_base::Result;

fn option(name: &str, value: Option<&str>) -> CopyOption {
    CopyOption { name: name.to_owned(), values: value.map(|value| vec![value.to_owned()]), all: false }
}

impl Cursor<'_> {
    pub(super) fn copy(&mut self) -> Result<CopyStatement> {
        let mut options = Vec::new();
        let (source, to) = if self.take("(") {
            let start = self.at;
            self.skip_to_close();
            let statement = query::plannable(self.since(start), &mut self.extensions)?;
            self.expect(") to")?;
            (CopySource::Query(Box::new(statement)), true)
        } else {
            options.extend(self.take("binary").then(|| option("format", Some("binary"))));
            // Released versions accept ONLY, which PostgreSQL refuses here.
            if self.is_name(1) && !matches!(self.keyword(1), "to" | "from") {
                self.take("only");
            }
            let table = CopySource::Table(self.object_name()?, self.optional_names()?);
            (table, self.expect_any(&["to", "from"])? == "to")
        };
        let is_program = self.take("program");
        let target = match !is_program && self.take_any(&["stdin", "stdout"]).is_some() {
            true => CopyTarget::Client,
            false if is_program => self.name_or_string().map(|_| CopyTarget::Program)?,
            false => CopyTarget::Location(self.string()?),
        };
        if self.take_any(&["using delimiters", "delimiters"]).is_some() {
            options.push(option("delimiter", Some(&self.string()?)));
        }
        self.take("with");
        if self.is("(") {
            options.extend(self.generic_options()?);
        } else {
            while let Some(option) = self.legacy_copy_option()? {
                options.push(option);
            }
        }
        if to && self.is("where") {
            return Err(self.invalid_at(self.at, "WHERE clause not allowed with COPY TO"));
        }
        let selection = self.clause("where", Self::last_expression)?.map(Box::new);
        Ok(CopyStatement { source, to, target, options, selection })
    }

    /// Options in parentheses, if a parenthesis comes next. Each has a name and perhaps a value.
    pub(super) fn generic_options(&mut self) -> Result<Vec<CopyOption>> {
        let item = |cursor: &mut Self| {
            let mut option = option(&cursor.name()?, None);
            option.all = cursor.take_any(&["*", "( * )"]).is_some();
            if cursor.is("(") && !option.all {
                option.values = Some(cursor.parenthesized(Self::value)?);
            } else if !cursor.is_any(&[",", ")"]) && !option.all {
                option.values = Some(vec![cursor.value()?]);
            }
            Ok(option)
        };
        if self.is("(") { self.parenthesized(item) } else { Ok(Vec::new()) }
    }

    /// An option in the syntax before PostgreSQL 9, as in `WITH CSV HEADER DELIMITER ','`, if one comes next.
    fn legacy_copy_option(&mut self) -> Result<Option<CopyOption>> {
        if let Some(format) = self.take_any(&["binary", "csv"]) {
            return Ok(Some(option("format", Some(format))));
        }
        if let Some(flag) = self.take_any(&["header", "freeze"]) {
            return Ok(Some(option(flag, None)));
        }
        if self.take("force") {
            let name =
                format!("force_{}", self.expect_any(&["quote", "not null", "null"])?.replace(' ', "_"));
            let all = self.take("*");
            let values = (!all).then(|| self.list(Self::value)).transpose()?;
            return Ok(Some(CopyOption { name, values, all }));
        }
        let Some(name) = self.take_any(&["delimiter", "null", "quote", "escape", "encoding"]) else {
            return Ok(None);
        };
        self.take("as");
        Ok(Some(option(name, Some(&self.value()?))))
    }
}
