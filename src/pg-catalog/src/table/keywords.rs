//! `pg_get_keywords()`: the keywords of PostgreSQL 16, and where each may be used.

use crate::context::rows::Rows;
use datafusion::catalog::{MemTable, TableProvider};
use quiver_base::{Error, Result, SqlType};
use quiver_types::catalog::{FixedColumn, WORDS};
use std::sync::Arc;

/// The rows of pg_get_keywords().
pub(crate) fn keywords() -> Result<Arc<dyn TableProvider>> {
    let column = |name: &str, ty: SqlType| FixedColumn { name: name.to_owned(), ty };
    let columns = [
        column("word", SqlType::Text),
        column("catcode", SqlType::Char),
        column("barelabel", SqlType::Bool),
        column("catdesc", SqlType::Text),
        column("baredesc", SqlType::Text),
    ];
    let mut rows = Rows::new(&columns);
    for line in WORDS.lines() {
        let mut fields = line.split('\t');
        let (Some(word), Some(category), Some(bare)) = (fields.next(), fields.next(), fields.next()) else {
            return Err(Error::internal("the list of keywords is damaged"));
        };
        let described = match category {
            "U" => "unreserved",
            "C" => "unreserved (cannot be function or type name)",
            "T" => "reserved (can be function or type name)",
            _ => "reserved",
        };
        rows.push([
            ("word", word.into()),
            ("catcode", category.into()),
            ("barelabel", (bare == "t").into()),
            ("catdesc", described.into()),
            ("baredesc", if bare == "t" { "can be bare label" } else { "requires AS" }.into()),
        ]);
    }
    let batch = rows.finish()?;
    let table =
        MemTable::try_new(batch.schema(), vec![vec![batch]]).map_err(quiver_types::from_datafusion)?;
    Ok(Arc::new(table))
}
