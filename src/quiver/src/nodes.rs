//! `quiver nodes`: asks a running server for its cluster's nodes and prints them as a table.

use crate::client::{self, Address};
use quiver_base::Result;

/// Prints the nodes that the server knows.
pub(crate) fn print(address: &Address) -> Result<()> {
    let sql = |more: &str| {
        format!(
            "SELECT id, address, role, is_alive, is_draining, leads, lag, missing_objects, \
             pg_size_pretty(disk_free) AS disk_free, version{more} FROM quiver.nodes ORDER BY id, address"
        )
    };
    let rows = client::block_on(async {
        let client = client::connect(address).await?;
        match client::query(&client, &sql(", may_restart")).await {
            // During a rolling upgrade the leader may still run version 0.1.0, which has no such column.
            Err(_) => client::query(&client, &sql("")).await,
            rows => rows,
        }
    })?;
    print!("{}", client::table(&rows));
    Ok(())
}
