//! A replication connection to the publisher, and the questions that are asked over it.

use quiver_backends::{parse_lsn, show_lsn};
use quiver_base::{Error, Result, SqlState, TableId};
use quiver_catalog::{Database, SubscribedTable, Subscription};
use quiver_functions::quote_literal;
use quiver_wire::outgoing::{Outgoing, Row, Target};

/// The first version with row filters and column lists.
const VERSION_MIN: u32 = 15;

/// With these, the text of a value means the same on both servers, no timeout ends a long copy, and no policy hides rows from it.
const SETTINGS: [(&str, &str); 11] = [
    ("replication", "database"),
    ("client_encoding", "UTF8"),
    ("DateStyle", "ISO"),
    ("IntervalStyle", "postgres"),
    ("extra_float_digits", "3"),
    ("search_path", "pg_catalog"),
    ("standard_conforming_strings", "on"),
    ("row_security", "off"),
    ("statement_timeout", "0"),
    ("idle_session_timeout", "0"),
    ("idle_in_transaction_session_timeout", "0"),
];

/// A table of the publications.
#[derive(Debug)]
pub(crate) struct Published {
    pub(crate) oid: u32,
    pub(crate) schema: String,
    pub(crate) name: String,
    pub(crate) is_partitioned: bool,
    /// The condition of the published rows, as SQL.
    pub(crate) filter: Option<String>,
    /// The names of the published columns, as the text of an array.
    columns: String,
}

/// A column of a table on the publisher.
#[derive(Debug)]
pub(crate) struct RemoteColumn {
    pub(crate) name: String,
    pub(crate) type_oid: u32,
    pub(crate) modifier: i32,
    /// Its type as SQL. A domain is replaced by its base type.
    pub(crate) ty: String,
    /// The schema and the name of that type or its items, and the labels if that is an enum.
    pub(crate) item: (String, String, Option<Vec<String>>),
    pub(crate) is_array: bool,
    /// Its position in the replica identity's index, or else in the primary key, and the number of columns there.
    pub(crate) key: Option<(usize, usize)>,
    /// The value that older rows got when the column was added. A partitioned table keeps it in its partitions.
    pub(crate) missing: Option<String>,
    /// Whether older rows may have other values: the publisher has computed one for each, or has begun to publish an existing column.
    pub(crate) may_be_filled: bool,
}

#[derive(Debug)]
pub(crate) struct Publisher {
    pub(crate) connection: Outgoing,
}

/// A name as SQL for the publisher, whose keywords may differ from this server's.
pub(crate) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

impl Published {
    /// The entry of a subscription for this table. It is found by its oid if it has been renamed.
    pub(crate) fn among<'a>(&self, tables: &'a [SubscribedTable]) -> Option<&'a SubscribedTable> {
        subscribed(tables, self.oid, &self.schema, &self.name)
    }

    /// The local table with its name.
    pub(crate) fn local(&self, database: &Database) -> Option<TableId> {
        let table = database.table_named(database.schema_named(&self.schema)?.id, &self.name)?;
        (!table.is_materialized()).then_some(table.id)
    }
}

/// The entry of a subscription for a table of the publisher.
pub(crate) fn subscribed<'a>(
    tables: &'a [SubscribedTable],
    oid: u32,
    schema: &str,
    name: &str,
) -> Option<&'a SubscribedTable> {
    let by_name = tables.iter().find(|it| it.source.1 == schema && it.source.2 == name);
    by_name.or_else(|| tables.iter().find(|it| it.source.0 == oid))
}

impl Publisher {
    pub(crate) async fn connect(name: &str, subscription: &Subscription) -> Result<Publisher> {
        let (target, settings) = (
            Target::parse(subscription.connection.expose())?,
            [&SETTINGS[..], &[("application_name", name)]].concat(),
        );
        let connected = Box::pin(target.connect(&settings)).await;
        let connection = connected.map_err(|error| remote(error, "could not connect to the publisher"))?;
        if connection.version < VERSION_MIN {
            return Err(Error::unsupported(format!("a publisher older than PostgreSQL {VERSION_MIN}")));
        }
        Ok(Publisher { connection })
    }

    pub(crate) async fn query(&mut self, sql: &str) -> Result<Vec<Row>> {
        Ok(self.connection.query(sql).await.map_err(|error| remote(error, "on the publisher"))?.rows)
    }

    pub(crate) async fn create_slot(&mut self, slot: &str, fails_over: bool) -> Result<()> {
        let failover = if fails_over { ", FAILOVER" } else { "" };
        let sql = format!(
            "CREATE_REPLICATION_SLOT {} LOGICAL pgoutput (SNAPSHOT 'nothing'{failover})",
            quoted(slot)
        );
        self.query(&sql).await.map(drop)
    }

    /// Waits until the slot is free and drops it. Returns false if it did not exist.
    pub(crate) async fn drop_slot(&mut self, slot: &str) -> Result<bool> {
        match self.query(&format!("DROP_REPLICATION_SLOT {} WAIT", quoted(slot))).await {
            Err(error) if error.state() == SqlState::UNDEFINED_OBJECT => Ok(false),
            dropped => dropped.map(|_| true),
        }
    }

    /// The position that the slot's consumer has acknowledged, unless the slot is missing or unusable.
    pub(crate) async fn slot_position(&mut self, slot: &str) -> Result<Option<u64>> {
        let sql = format!(
            "SELECT confirmed_flush_lsn FROM pg_replication_slots WHERE slot_name = {} AND wal_status <> 'lost'",
            quote_literal(slot)
        );
        self.query(&sql).await?.concat().into_iter().flatten().next().map(|text| parse_lsn(&text)).transpose()
    }

    /// Begins a transaction that sees exactly the commits before a position, and returns that position.
    pub(crate) async fn begin_snapshot(&mut self, slot: &str) -> Result<u64> {
        self.query("BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ").await?;
        let sql =
            format!("CREATE_REPLICATION_SLOT {} TEMPORARY LOGICAL pgoutput (SNAPSHOT 'use')", quoted(slot));
        parse_lsn(&self.query(&sql).await?.concat().into_iter().nth(1).flatten().unwrap_or_default())
    }

    /// Starts the stream with the first transaction that commits at or after a position.
    pub(crate) async fn start(
        &mut self,
        slot: &str,
        position: u64,
        subscription: &Subscription,
    ) -> Result<()> {
        let names: Vec<String> = subscription.publications.iter().map(|it| quoted(it)).collect();
        let origin = if subscription.options.get("origin").is_some_and(|it| it == "none") {
            ", origin 'none'"
        } else {
            ""
        };
        let sql = format!(
            "START_REPLICATION SLOT {} LOGICAL {} (proto_version '1', publication_names '{}'{origin})",
            quoted(slot),
            show_lsn(position),
            names.join(",").replace('\'', "''")
        );
        self.connection.start_copy(&sql).await.map_err(|error| error.context("on the publisher"))
    }

    pub(crate) async fn missing_publication(&mut self, names: &[String]) -> Result<Option<String>> {
        let found = self.query("SELECT pubname FROM pg_publication").await?.concat();
        Ok(names.iter().find(|name| !found.iter().flatten().any(|it| it == *name)).cloned())
    }

    /// The tables of publications. A partition is left out if its changes come as those of an ancestor.
    pub(crate) async fn tables(&mut self, publications: &[String]) -> Result<Vec<Published>> {
        let names: Vec<String> = publications.iter().map(|it| quote_literal(it)).collect();
        let sql = format!(
            "WITH t AS (SELECT c.oid, c.relkind, p.* FROM pg_publication_tables p JOIN pg_namespace n ON n.nspname = p.schemaname
                        JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = p.tablename WHERE p.pubname IN ({}))
             SELECT oid, schemaname, tablename, relkind, count(DISTINCT attnames), min(attnames::text),
                    CASE WHEN bool_and(rowfilter IS NOT NULL) THEN string_agg(DISTINCT '(' || rowfilter || ')', ' OR ') END
             FROM t WHERE NOT EXISTS (SELECT FROM pg_partition_ancestors(t.oid) a WHERE a.relid <> t.oid AND a.relid IN (SELECT oid FROM t))
             GROUP BY 1, 2, 3, 4 ORDER BY 2, 3",
            names.join(", ")
        );
        let table = |row: Row| {
            let Ok([Some(oid), Some(schema), Some(name), kind, lists, columns, filter]) =
                <[_; 7]>::try_from(row)
            else {
                return Err(unexpected());
            };
            if lists.is_some_and(|count| count != "1" && count != "0") {
                return Err(Error::unsupported(format!(
                    "different column lists for table \"{schema}.{name}\""
                )));
            }
            let (oid, is_partitioned) =
                (oid.parse().map_err(|_| unexpected())?, kind.as_deref() == Some("p"));
            Ok(Published {
                oid,
                schema,
                name,
                is_partitioned,
                filter,
                columns: columns.unwrap_or_else(|| "{}".to_owned()),
            })
        };
        self.query(&sql).await?.into_iter().map(table).collect()
    }

    /// The columns of a table that the publisher sends.
    pub(crate) async fn columns(&mut self, table: &Published) -> Result<Vec<RemoteColumn>> {
        // Older versions list generated columns, although they never send them.
        let generated = if self.connection.version < 18 { "AND a.attgenerated = ''" } else { "" };
        self.columns_where(
            table.oid,
            &format!("a.attname = ANY ({}::name[]) {generated}", quote_literal(&table.columns)),
        )
        .await
    }

    pub(crate) async fn columns_where(&mut self, table: u32, condition: &str) -> Result<Vec<RemoteColumn>> {
        let sql = format!(
            "SELECT a.attname, a.atttypid, a.atttypmod, format_type(b.oid, b.modifier), n.nspname, e.typname, e.oid <> b.oid,
                    (SELECT json_agg(enumlabel ORDER BY enumsortorder) FROM pg_enum WHERE enumtypid = e.oid),
                    array_position(k.columns, a.attnum), cardinality(k.columns),
                    substring(m.value FROM '^.(.*).$'),
                    m.value IS NULL AND (a.atthasdef OR a.attidentity <> '' OR a.attnotnull)
                    OR EXISTS (SELECT FROM pg_publication_rel r WHERE r.prrelid = a.attrelid
                               AND (a.attnum = ANY (r.prattrs::int2[]) OR age(r.xmin) BETWEEN 0 AND age(a.xmin)))
             FROM pg_attribute a
             CROSS JOIN LATERAL (SELECT min(attmissingval::text) AS value FROM pg_attribute WHERE attname = a.attname
                 AND atthasmissing AND attrelid IN (SELECT a.attrelid UNION SELECT relid FROM pg_partition_tree(a.attrelid))) m
             CROSS JOIN LATERAL (WITH RECURSIVE d (oid, modifier, depth) AS (SELECT a.atttypid, a.atttypmod, 0 UNION ALL
                 SELECT typbasetype, typtypmod, depth + 1 FROM d JOIN pg_type USING (oid) WHERE typtype = 'd')
                 SELECT * FROM d ORDER BY depth DESC LIMIT 1) b
             JOIN pg_type t ON t.oid = b.oid
             JOIN pg_type e ON e.oid = CASE WHEN t.typcategory = 'A' AND t.typelem <> 0 THEN t.typelem ELSE t.oid END
             JOIN pg_namespace n ON n.oid = e.typnamespace
             LEFT JOIN (SELECT (indkey::int2[])[0:indnkeyatts - 1] AS columns FROM pg_index WHERE indrelid = {table}
                        AND (indisreplident OR indisprimary AND indimmediate) ORDER BY indisreplident DESC LIMIT 1) k ON true
             WHERE a.attrelid = {table} AND a.attnum > 0 AND NOT a.attisdropped AND {condition} ORDER BY a.attnum"
        );
        let column = |row: Row| {
            let [name, oid, modifier, ty, schema, item, is_array, labels, position, count, missing, filled] =
                row.try_into().ok()?;
            let labels = labels.and_then(|labels| serde_json::from_str(&labels).ok());
            Some(RemoteColumn {
                name: name?,
                type_oid: oid?.parse().ok()?,
                modifier: modifier?.parse().ok()?,
                ty: ty?,
                item: (schema?, item?, labels),
                is_array: is_array? == "t",
                key: position
                    .zip(count)
                    .and_then(|(position, count)| position.parse().ok().zip(count.parse().ok())),
                missing: missing.map(|item| unquoted(&item)),
                may_be_filled: filled? == "t",
            })
        };
        self.query(&sql).await?.into_iter().map(|row| column(row).ok_or_else(unexpected)).collect()
    }
}

/// An error of the publisher. A state that would end the session of a client here is replaced.
fn remote(error: Error, context: &str) -> Error {
    let ends_session =
        [SqlState::CONNECTION_FAILURE, SqlState::ADMIN_SHUTDOWN, SqlState::TRANSACTION_TIMEOUT];
    match SqlState::of_code("08001").filter(|_| ends_session.contains(&error.state())) {
        Some(state) => Error::new(state, error.message()).context(context),
        None => error.context(context),
    }
}

/// The value of an item in the text of an array.
fn unquoted(item: &str) -> String {
    let Some(inner) = item.strip_prefix('"').and_then(|it| it.strip_suffix('"')) else {
        return item.to_owned();
    };
    let mut chars = inner.chars();
    std::iter::from_fn(|| chars.next().and_then(|c| if c == '\\' { chars.next() } else { Some(c) })).collect()
}

fn unexpected() -> Error {
    Error::new(SqlState::PROTOCOL_VIOLATION, "the publisher has described a table in an unexpected way")
}
