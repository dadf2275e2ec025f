//! Copies the existing rows of tables from one snapshot of the publisher, in one local transaction.

use super::Apply;
use crate::publisher::{Publisher, quoted};
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::SubscribedTable;

impl Apply<'_> {
    /// Returns the publisher's position of the snapshot. The local transaction stays open, because the other tables of the subscription
    /// have to reach that position before anybody sees the rows.
    pub(super) async fn copy(
        &mut self,
        publisher: &mut Publisher,
        tables: &[&SubscribedTable],
    ) -> Result<u64> {
        let subscription = self.worker.subscription;
        self.worker.status(|status| status.is_copying = true);
        let slot = format!("quiver_copy_{:016x}", rand::random::<u64>());
        let position = publisher.begin_snapshot(&slot).await?;
        let published = publisher.tables(&subscription.publications).await?;
        self.local.query("BEGIN").await?;
        for table in tables {
            let name = format!("{}.{}", table.source.1, table.source.2);
            let Some(source) = published.iter().find(|it| it.among(&subscription.tables) == Some(table))
            else {
                return Err(Error::new(
                    SqlState::UNDEFINED_TABLE,
                    format!("table \"{name}\" is no longer published"),
                )
                .with_hint("Run ALTER SUBSCRIPTION ... REFRESH PUBLICATION."));
            };
            let columns = publisher.columns(source).await?;
            let shape = columns.iter().map(|it| (it.name.clone(), it.type_oid, it.modifier)).collect();
            let (local, _) = self.match_columns(table, source.oid, shape, Some(&columns)).await?;
            let list = columns.iter().map(|it| quoted(&it.name)).collect::<Vec<_>>().join(", ");
            let query = format!(
                "COPY (SELECT {list} FROM {} {}.{} WHERE {}) TO STDOUT",
                if source.is_partitioned { "" } else { "ONLY" },
                quoted(&source.schema),
                quoted(&source.name),
                source.filter.as_deref().unwrap_or("true")
            );
            let copied = async {
                if table.replaces {
                    self.local.query(&format!("DELETE FROM {local}")).await?;
                }
                publisher.connection.start_copy(&query).await?;
                self.local.start_copy(&format!("COPY {local} ({list}) FROM STDIN")).await?;
                while let Some(row) = publisher.connection.copied().await? {
                    self.local.copy(&row).await?;
                }
                publisher.connection.finish().await?;
                self.local.end_copy().await
            };
            copied.await.map_err(|error| error.context(format!("could not copy table \"{name}\"")))?;
        }
        publisher.query("COMMIT").await?;
        publisher.drop_slot(&slot).await.map(|_| position)
    }
}
