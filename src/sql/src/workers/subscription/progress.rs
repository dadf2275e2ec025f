//! The table in which a subscription keeps its position, and the published columns of each table that it has begun to fill.

use crate::admin::progress_table;
use quiver_backends::{parse_lsn, show_lsn};
use quiver_base::{Error, Result, SqlState};
use quiver_wire::outgoing::{Outgoing, Parameter};
use std::collections::{BTreeMap, BTreeSet};

/// The id of the row with the position. The other rows have the ids of subscribed tables.
const POSITION: u32 = 0;

/// The name, the type's oid and the type's modifier of each published column.
pub(super) type Shape = Vec<(String, u32, i32)>;

/// The content of the table, as the worker's transaction sees it.
pub(super) struct Progress {
    table: String,
    /// All transactions of the publisher that commit before this position are applied. It is 0 at first.
    pub(super) position: u64,
    pub(super) shapes: BTreeMap<u32, Shape>,
}

impl Progress {
    pub(super) async fn read(session: &mut Outgoing, subscription: u32) -> Result<Progress> {
        let mut progress =
            Progress { table: progress_table(subscription), position: 0, shapes: BTreeMap::new() };
        for row in session.query(&format!("SELECT id, value FROM {}", progress.table)).await?.rows {
            let damaged = || Error::corrupt(format!("table {} has an invalid row", progress.table));
            let [Some(id), Some(value)] = &row[..] else { return Err(damaged()) };
            match id.parse().map_err(|_| damaged())? {
                POSITION => progress.position = parse_lsn(value)?,
                id => drop(progress.shapes.insert(id, serde_json::from_str(value).map_err(|_| damaged())?)),
            }
        }
        Ok(progress)
    }

    pub(super) fn tables(&self) -> BTreeSet<u32> {
        self.shapes.keys().copied().collect()
    }

    pub(super) async fn set_shape(&mut self, session: &mut Outgoing, id: u32, shape: Shape) -> Result<()> {
        let sql = format!(
            "INSERT INTO {} VALUES ({id}, $1) ON CONFLICT (id) DO UPDATE SET value = excluded.value",
            self.table
        );
        session
            .execute(&sql, &[Parameter::Text(Some(serde_json::json!(shape).to_string().as_bytes()))])
            .await?;
        self.shapes.insert(id, shape);
        Ok(())
    }

    /// Moves the position. It fails if the last commit of an earlier worker has moved it since it was read.
    pub(super) async fn advance(&mut self, session: &mut Outgoing, position: u64) -> Result<()> {
        let (new, old) = (show_lsn(position), show_lsn(self.position));
        let values = [Parameter::Text(Some(new.as_bytes())), Parameter::Text(Some(old.as_bytes()))];
        let written = match self.position {
            0 => {
                session
                    .execute(
                        &format!("INSERT INTO {} VALUES ({POSITION}, $1) ON CONFLICT DO NOTHING", self.table),
                        &values[..1],
                    )
                    .await
            }
            _ => {
                session
                    .execute(
                        &format!("UPDATE {} SET value = $1 WHERE id = {POSITION} AND value = $2", self.table),
                        &values,
                    )
                    .await
            }
        };
        if written?.count != 1 {
            return Err(Error::new(
                SqlState::SERIALIZATION_FAILURE,
                "another worker has advanced the subscription",
            ));
        }
        self.position = position;
        Ok(())
    }
}
