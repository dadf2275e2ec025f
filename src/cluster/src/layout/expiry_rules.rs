//! Compiles and caches the time to live of each table. It is not part of the layout, so that query and data nodes, which cannot
//! compile expressions, can still work on such a table.

use super::{KeyPart, LAYOUTS_MAX, Layouts, column_def};
use hashbrown::HashMap;
use parking_lot::Mutex;
use quiver_base::{ColumnId, Error, IndexId, Result, ShardId, SqlState, SqlType, TableId};
use quiver_catalog::{Column, Index, IndexMethod, IndexText, KeyColumn, Table};
use quiver_storage::{Expiry, ExpiryRule};
use std::sync::Arc;

/// The compiled rules by table. The first shard tells the copies of a template apart.
#[derive(Debug, Default)]
pub(super) struct ExpiryRules(Mutex<HashMap<(TableId, Option<ShardId>), Compiled>>);

/// A rule, and everything from which it was compiled.
#[derive(Debug)]
struct Compiled {
    expression: String,
    columns: Vec<Column>,
    rule: Arc<ExpiryRule>,
}

impl Layouts {
    /// Which rows of a table have expired at a time. Returns `None` if the table has no time to live, or a suspended one.
    pub(crate) fn expiry(&self, table: &Table, now_us: i64) -> Result<Option<Expiry>> {
        if table.is_expiring() { self.expiry_even_if_suspended(table, now_us) } else { Ok(None) }
    }

    pub(crate) fn expiry_even_if_suspended(&self, table: &Table, now_us: i64) -> Result<Option<Expiry>> {
        let Some(expression) = table.expiration() else { return Ok(None) };
        let key = (table.id, table.shards.first().copied());
        let is_current = |it: &&Compiled| it.expression == expression && it.columns == table.columns;
        if let Some(compiled) = self.expiry_rules.0.lock().get(&key).filter(is_current) {
            return Ok(Some(Expiry { rule: compiled.rule.clone(), now_us }));
        }
        let rule = self.compile_expiry(table, expression)?;
        let mut rules = self.expiry_rules.0.lock();
        if rules.len() >= LAYOUTS_MAX {
            rules.clear();
        }
        let (expression, columns) = (expression.to_owned(), table.columns.clone());
        rules.insert(key, Compiled { expression, columns, rule: rule.clone() });
        Ok(Some(Expiry { rule, now_us }))
    }

    /// Compiles the expression as the key of an index, which is evaluated in UTC and without a session.
    fn compile_expiry(&self, table: &Table, expression: &str) -> Result<Arc<ExpiryRule>> {
        let starting = || Error::new(SqlState::CANNOT_CONNECT_NOW, "the database system is starting up");
        let compiler = self.compiler.get().ok_or_else(starting)?;
        let sql = format!("CAST(({expression}) AS timestamp with time zone)");
        let text = IndexText {
            sql,
            ty: SqlType::Timestamptz(None),
            columns: Vec::new(),
            text_search: None,
            routines: None,
        };
        let index = Index {
            id: IndexId(0),
            name: table.name.clone(),
            method: IndexMethod::BTree,
            columns: vec![KeyColumn { expression: Some(text), ..KeyColumn::ascending(ColumnId(0)) }],
            unique: false,
            options: Vec::new(),
            predicate: None,
            include: Vec::new(),
            nulls_equal: false,
            deferral: Default::default(),
        };
        let times = compiler.compile_key(table, &index, KeyPart::First)?;
        let columns = table.columns.iter().filter(|column| !column.dropped).map(column_def);
        Ok(ExpiryRule::new(columns.collect(), times))
    }
}

impl Layouts {
    /// Fails if the time to live of a table cannot be compiled, in which case nobody could read the table.
    pub fn check_expiration(&self, table: &Table) -> Result<()> {
        self.expiry_even_if_suspended(table, 0).map(drop)
    }
}
