//! The options of views, and the two ways in which a view is also a table: for its triggers, and as a materialized view.

use super::{CatalogEdit, Column, ColumnDefault, Database, Table, TriggerEvent, View};
use quiver_base::{ColumnId, SqlType, TableId};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The `WITH (…)` options of a view. `None` stands for an option that was not given.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViewOptions {
    /// The view's conditions are evaluated before those of a query that could reveal a row.
    pub security_barrier: Option<bool>,
    /// The relations that the view reads are checked as the current role instead of the view's owner.
    pub security_invoker: Option<bool>,
    /// WITH CHECK OPTION.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check_option: Option<CheckOption>,
}

impl ViewOptions {
    /// Whether no option was given.
    pub fn is_empty(&self) -> bool {
        *self == ViewOptions::default()
    }

    /// The options as `pg_class.reloptions` lists them.
    pub fn texts(&self) -> Vec<String> {
        let named =
            [("security_barrier", self.security_barrier), ("security_invoker", self.security_invoker)];
        let check = self.check_option.map(|it| format!("check_option={}", it.word()));
        named
            .into_iter()
            .filter_map(|(name, value)| Some(format!("{name}={}", value?)))
            .chain(check)
            .collect()
    }
}

/// The views whose conditions a written row has to satisfy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CheckOption {
    /// The view itself.
    Local,
    /// The view and all views below it.
    Cascaded,
}

impl CheckOption {
    /// The value of the option `check_option`.
    pub fn word(self) -> &'static str {
        if self == CheckOption::Local { "local" } else { "cascaded" }
    }
}

impl Column {
    /// The columns of a view or a composite type, which have only names and types.
    pub fn of_fields(fields: &[(String, SqlType)]) -> Vec<Column> {
        let columns = fields.iter().zip(1..).map(|((name, ty), id)| Column {
            id: ColumnId(id),
            name: name.clone(),
            ty: ty.clone(),
            not_null: false,
            default: None,
            identity: None,
            missing: None,
            dropped: false,
            generated: None,
            domain: None,
            collation: None,
            declares_row_type: false,
        });
        columns.collect()
    }
}

impl View {
    /// The view's columns with their defaults and collations. `fields` has their names and types.
    pub fn with_defaults(&self, fields: &[(String, SqlType)]) -> Vec<Column> {
        let mut columns = Column::of_fields(fields);
        for (id, sql) in &self.defaults {
            columns[usize::from(id.0) - 1].default = Some(ColumnDefault { sql: sql.clone(), sequence: None });
        }
        for (at, collation) in &self.collations {
            columns[*at].collation = Some(collation.clone());
        }
        columns
    }

    /// A table without storage that has the view's columns and triggers.
    pub fn as_table(&self) -> Table {
        Table {
            resolved: Default::default(),
            id: self.id,
            schema: self.schema,
            name: self.name.clone(),
            owner: self.owner,
            columns: self.with_defaults(&self.columns),
            constraints: Vec::new(),
            indexes: Vec::new(),
            shards: Vec::new(),
            shard_key: Vec::new(),
            options: Vec::new(),
            version: 0,
            referrers: Vec::new(),
            disabled_foreign_keys: Vec::new(),
            row_security: Default::default(),
            triggers: self.triggers.clone(),
            calls: self.calls.clone(),
            partitioning: None,
            partition_of: None,
        }
    }

    /// Whether an INSTEAD OF trigger carries out this kind of write.
    pub fn has_instead_trigger(&self, event: TriggerEvent) -> bool {
        self.triggers.iter().any(|it| it.is_instead && it.events.contains(&event))
    }
}

impl Table {
    /// Whether [`View::as_table`] has made it.
    pub fn is_view(&self) -> bool {
        self.shards.is_empty() && !self.is_partitioned()
    }
}

/// The edit that lets one half of a materialized view follow the other, so that no statement has to know of both.
pub(super) fn other_half(before: &Database, after: &Database, id: TableId) -> Option<CatalogEdit> {
    before.tables.get(&id).and(before.views.get(&id))?;
    match (after.tables.get(&id), after.views.get(&id)) {
        (None, None) => None,
        (Some(_), None) => Some(CatalogEdit::DropTable(after.id, id)),
        (None, Some(_)) => Some(CatalogEdit::DropView(after.id, id)),
        (Some(table), Some(view)) => {
            let mut renamed = View {
                schema: table.schema,
                name: table.name.clone(),
                owner: table.owner,
                ..View::clone(view)
            };
            renamed
                .columns
                .iter_mut()
                .zip(&table.columns)
                .for_each(|((name, _), column)| name.clone_from(&column.name));
            (renamed != **view).then(|| CatalogEdit::PutView(after.id, Arc::new(renamed)))
        }
    }
}
