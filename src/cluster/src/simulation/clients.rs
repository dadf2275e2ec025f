//! The clients of a simulated cluster.
//!
//! They work on a table of accounts, each with a balance and the names of the transactions that changed it. Transactions transfer
//! money, change an account's key, change the catalog together with a row, or rewrite the table. Each client is a session that
//! writes on the leader, and reads all accounts on any node at a random consistency level.

use super::Directory;
use super::history::{CATALOG_MARK, History, Outcome, Read, Seen, Write};
use super::node::ready;
use crate::pause::now;
use crate::tests::{batch, create};
use crate::{Cluster, ConflictMode, Consistency, Locked, Reads, RowRef, Txn, TxnOptions};
use parking_lot::Mutex;
use quiver_base::{Cut, Error, Isolation, LockWait, Result, RowLock, SqlState, SqlType, TableId, TableLock};
use quiver_catalog::{BOOTSTRAP_ROLE, CatalogEdit, PUBLIC_SCHEMA, Sequence, Table};
use quiver_raft::testing::{Dice, SimulatedClock};
use std::sync::Arc;
use std::time::Duration;

pub(super) const ACCOUNTS: i64 = 6;
/// How long a client waits for an answer.
const PATIENCE: Duration = Duration::from_millis(500);

pub(super) struct Client {
    pub(super) id: u64,
    pub(super) reads_percent: u64,
    /// Whether some of its transactions replace the table by a clone or by an import.
    pub(super) clones: bool,
    /// The session's token: the newest read snapshot that it has seen.
    pub(super) seen: Cut,
    pub(super) dice: Dice,
    pub(super) clock: SimulatedClock,
    pub(super) directory: Directory,
    pub(super) history: Arc<Mutex<History>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Deed {
    /// Transfers this amount from one account to another.
    Transfer(i64),
    /// Deletes an account, and inserts it again under this key.
    Move(i64),
    /// Changes an account and the catalog.
    Comment,
    /// Changes an account and the catalog, and moves all accounts to new shards.
    Rewrite,
    /// Like `Rewrite`, but the new shards are clones that share the objects of the dropped ones.
    Clone,
    /// Like `Rewrite`, but the new shards are clones of an import of several segments, whose own shards are dropped.
    Import,
}

impl Deed {
    fn replaces_table(self) -> bool {
        matches!(self, Deed::Rewrite | Deed::Clone | Deed::Import)
    }
}

impl Client {
    /// Runs until the faults have ended and one more transaction has committed.
    pub(super) async fn work(mut self, end: Duration) {
        for count in 1.. {
            let is_over = self.clock.now() >= end;
            let leaders = ready(&self.directory);
            if self.dice.chance(self.reads_percent) && !is_over {
                let consistency = match self.dice.below(6) {
                    0 => Consistency::Session,
                    1 => Consistency::Bounded(Duration::from_millis(self.dice.below(700))),
                    2 => Consistency::Eventual,
                    _ => Consistency::Strong,
                };
                self.read(consistency).await;
            } else if let Some(leader) = self.choose(leaders) {
                if self.dice.chance(15) && !is_over {
                    if let Some(Ok(value)) = self.clock.timeout(PATIENCE, next_value(&leader)).await {
                        self.history.lock().take_value(value);
                    }
                } else if self.write(leader, count).await && is_over {
                    break;
                }
            }
            self.clock.sleep(Duration::from_millis(self.dice.below(150))).await;
        }
        // Reads the final state.
        while !self.read(Consistency::Strong).await {
            self.clock.sleep(Duration::from_millis(50)).await;
        }
    }

    fn choose(&mut self, mut nodes: Vec<Arc<Cluster>>) -> Option<Arc<Cluster>> {
        (!nodes.is_empty()).then(|| nodes.swap_remove(self.dice.below(nodes.len() as u64) as usize))
    }

    /// Reads on any node. Returns whether it was answered.
    async fn read(&mut self, consistency: Consistency) -> bool {
        let nodes = self.directory.lock().values().map(|machine| machine.cluster.clone()).collect();
        let Some(node) = self.choose(nodes).filter(|node| node.read_snapshots.serves_follower_reads()) else {
            return false;
        };
        let reads = Reads { consistency, seen: self.seen, since: Some(now()) };
        // Some statements take long between getting their read snapshot and reading their table.
        let planning = Duration::from_millis(if self.dice.chance(10) { self.dice.below(300) } else { 0 });
        let (began, clock) = (self.clock.now(), &self.clock);
        let statement = async {
            let (txn, table) = begin(&node, TxnOptions { reads, ..TxnOptions::default() }).await?;
            clock.sleep(planning).await;
            let accounts =
                txn.try_seen(&table)?.into_iter().map(|(key, account, _)| (key, account)).collect();
            let comments = txn.database().comments.values().cloned().collect();
            Ok::<_, Error>((txn.last_cut(), Seen { accounts, comments }))
        };
        match clock.timeout(PATIENCE, Box::pin(statement)).await {
            Some(Ok((cut, seen))) => {
                self.seen = self.seen.max(cut);
                let staleness_max = match consistency {
                    Consistency::Strong => Duration::ZERO,
                    Consistency::Bounded(bound) => bound,
                    Consistency::Session | Consistency::Eventual => Duration::MAX,
                };
                self.history.lock().read(Read {
                    session: self.id,
                    staleness_max,
                    began,
                    ended: clock.now(),
                    seen,
                });
                true
            }
            Some(Err(error)) => {
                assert_ne!(error.state(), SqlState::UNDEFINED_TABLE, "the session has seen the table");
                false
            }
            None => false,
        }
    }

    /// Returns whether the transaction is known to have committed.
    async fn write(&mut self, leader: Arc<Cluster>, count: u64) -> bool {
        let deed = match self.dice.below(20) {
            0 => Deed::Rewrite,
            1 | 18.. if self.clones => Deed::Clone,
            16..=17 if self.clones => Deed::Import,
            1..=2 => Deed::Comment,
            // The new key often belongs to another account.
            3..=8 => Deed::Move(self.dice.below(12) as i64),
            _ => Deed::Transfer(self.dice.below(20) as i64),
        };
        let mark = if deed == Deed::Comment || deed.replaces_table() { CATALOG_MARK } else { "" };
        let name = format!("c{}n{count}{mark}", self.id);
        let is_repeatable = self.dice.chance(50) && !deed.replaces_table();
        let isolation = if is_repeatable { Isolation::RepeatableRead } else { Isolation::ReadCommitted };
        let options = TxnOptions { isolation, ..TxnOptions::default() };
        let places = [self.dice.below(64) as usize, self.dice.below(64) as usize];
        let began = self.clock.now();
        let work = Box::pin(change(leader, options, deed, places, name.clone()));
        let outcome = match self.clock.timeout(PATIENCE, work).await {
            Some(Ok(cut)) => {
                self.seen = self.seen.max(cut);
                Outcome::Done
            }
            Some(Err(error)) if is_refusal(&error) => Outcome::Refused(error.to_string()),
            _ => Outcome::Unknown,
        };
        let is_done = outcome == Outcome::Done;
        let rows = if matches!(deed, Deed::Transfer(_)) { 2 } else { 1 };
        self.history
            .lock()
            .write(name, Write { session: self.id, began, ended: self.clock.now(), rows, outcome });
        is_done
    }
}

/// Whether an error guarantees that the transaction had no effect.
fn is_refusal(error: &Error) -> bool {
    error.state().is_retryable() || error.state() == SqlState::UNIQUE_VIOLATION
}

pub(super) async fn begin(cluster: &Arc<Cluster>, options: TxnOptions) -> Result<(Txn, Arc<Table>)> {
    let mut txn = cluster.begin(cluster.database("postgres")?.id, options);
    txn.begin_statement().await?;
    let database = txn.database();
    let table = database.tables.values().find(|table| table.name == "accounts").cloned();
    let missing = || Error::new(SqlState::UNDEFINED_TABLE, "the table of accounts is gone");
    Ok((txn, table.ok_or_else(missing)?))
}

async fn next_value(cluster: &Arc<Cluster>) -> Result<i64> {
    let database = cluster.database("postgres")?;
    let sequence = database.sequences.keys().next();
    let missing = || Error::new(SqlState::UNDEFINED_TABLE, "the sequence is gone");
    cluster.sequences.next_value(0, database.id, *sequence.ok_or_else(missing)?).await
}

/// Adds money and a transaction's name to an account, whose format is `money;name,name`.
fn renamed(account: &str, money: i64, name: &str) -> String {
    let (old, names) = account.split_once(';').unwrap();
    format!("{};{names},{name}", old.parse::<i64>().unwrap() + money)
}

/// Commits a transaction, and returns a read snapshot that includes it.
pub(super) async fn change(
    cluster: Arc<Cluster>,
    options: TxnOptions,
    deed: Deed,
    places: [usize; 2],
    name: String,
) -> Result<Cut> {
    let (mut txn, table) = begin(&cluster, options).await?;
    if deed.replaces_table() {
        txn.lock_table(table.id, TableLock::AccessExclusive).await?;
    }
    let wanted = if matches!(deed, Deed::Transfer(_)) { 2 } else { 1 };
    let accounts = loop {
        let mut accounts = txn.try_seen(&table)?;
        let first = places[0] % accounts.len();
        let second = (first + 1 + places[1] % (accounts.len() - 1)) % accounts.len();
        let chosen: Vec<_> = [first, second].into_iter().take(wanted).collect();
        accounts = chosen.into_iter().map(|at| accounts[at].clone()).collect();
        let rows: Vec<RowRef> = accounts.iter().map(|(.., row)| *row).collect();
        if txn
            .lock_rows(&table, &rows, RowLock::Replace, LockWait::Block)
            .await?
            .iter()
            .all(|it| *it == Locked::Same)
        {
            break accounts;
        }
        txn.begin_statement().await?;
    };
    let rows: Vec<RowRef> = accounts.iter().map(|(.., row)| *row).collect();
    let (key, account, _) = &accounts[0];
    match deed {
        Deed::Transfer(money) => {
            let (other_key, other, _) = &accounts[1];
            let (from, to) = (renamed(account, -money, &name), renamed(other, money, &name));
            txn.update(&table, &rows, &batch(&[(*key, &from), (*other_key, &to)])).await?;
        }
        Deed::Move(to) => {
            txn.delete(&table, &rows).await?;
            let account = renamed(account, 0, &name);
            txn.insert(&table, &batch(&[(to, &account)]), ConflictMode::Error).await?;
        }
        Deed::Comment => {
            txn.update(&table, &rows, &batch(&[(*key, &renamed(account, 0, &name))])).await?;
            comment(&mut txn, name).await?;
        }
        Deed::Clone => {
            txn.update(&table, &rows, &batch(&[(*key, &renamed(account, 0, &name))])).await?;
            txn.begin_statement().await?;
            replace_by_clone(&mut txn, &table).await?;
            comment(&mut txn, name).await?;
        }
        Deed::Rewrite | Deed::Import => {
            txn.begin_statement().await?;
            let (all, changed) = (txn.try_seen(&table)?, renamed(account, 0, &name));
            let all: Vec<_> =
                all.iter().map(|(at, old, _)| (*at, if at == key { &*changed } else { old })).collect();
            let shards = txn.new_shards(table.schema, table.shards.len());
            let table = Arc::new(Table { shards, version: table.version + 1, ..(*table).clone() });
            txn.edit(vec![CatalogEdit::PutTable(txn.database().id, table.clone())]).await?;
            // In the runs that stage every row, these rows bypass the log.
            txn.begin_import();
            for rows in all.chunks(if deed == Deed::Import { 2 } else { all.len() }) {
                txn.insert(&table, &batch(rows), ConflictMode::Error).await?;
            }
            txn.end_import().await?;
            if deed == Deed::Import {
                txn.begin_statement().await?;
                replace_by_clone(&mut txn, &table).await?;
            }
            comment(&mut txn, name).await?;
        }
    }
    let database = txn.database().id;
    txn.commit().await?;
    Ok(cluster.read_snapshots.seen_now(database))
}

async fn replace_by_clone(txn: &mut Txn, table: &Arc<Table>) -> Result<()> {
    // The first clone belongs to no table, so it is dropped. That must not delete anything that the second clone needs.
    let mut clone = table.clone();
    for _ in 0..2 {
        let shards = txn.new_shards(table.schema, table.shards.len());
        clone = Arc::new(Table { shards, version: table.version + 1, ..(**table).clone() });
        txn.clone_rows(txn.database().id, &[(table.clone(), clone.clone())], None).await?;
    }
    txn.edit(vec![CatalogEdit::PutTable(txn.database().id, clone)]).await
}

/// Leaves the transaction's name in the catalog.
async fn comment(txn: &mut Txn, name: String) -> Result<()> {
    let object = (1, txn.new_oid(), 0);
    txn.edit(vec![CatalogEdit::PutComment(txn.database().id, object, Some(name))]).await
}

fn sequence(id: TableId) -> Sequence {
    Sequence {
        id,
        schema: PUBLIC_SCHEMA,
        name: "numbers".to_owned(),
        owner: BOOTSTRAP_ROLE,
        ty: SqlType::Int8,
        start: 1,
        increment: 1,
        min: 1,
        max: i64::MAX,
        cycle: false,
        cache: None,
        next: 1,
        exhausted: false,
        owned_by: None,
    }
}

/// Creates the table with its accounts and a sequence, in one transaction.
pub(super) async fn create_table(directory: Directory, clock: SimulatedClock) -> Cut {
    loop {
        if let Some(cluster) = ready(&directory).pop() {
            let accounts: Vec<(i64, String)> =
                (0..ACCOUNTS).map(|key| (key, "100;first".to_owned())).collect();
            let accounts: Vec<(i64, &str)> =
                accounts.iter().map(|(key, text)| (*key, text.as_str())).collect();
            let mut txn = cluster.begin(cluster.database("postgres").unwrap().id, TxnOptions::default());
            txn.begin_statement().await.unwrap();
            let table = create(&mut txn, "accounts", 2).await;
            let sequence = Arc::new(sequence(TableId(txn.new_oid())));
            txn.edit(vec![CatalogEdit::PutSequence(txn.database().id, sequence)]).await.unwrap();
            txn.insert(&table, &batch(&accounts), ConflictMode::Error).await.unwrap();
            let database = txn.database().id;
            txn.commit().await.unwrap();
            return cluster.read_snapshots.seen_now(database);
        }
        clock.sleep(Duration::from_millis(50)).await;
    }
}

/// Appends to both groups periodically, until the task is aborted.
pub(super) async fn touch(directory: Directory, clock: SimulatedClock) {
    loop {
        if let Some(cluster) = ready(&directory).pop() {
            let touched = change(cluster, TxnOptions::default(), Deed::Comment, [0, 0], "last".to_owned());
            if let Err(error) = touched.await {
                tracing::debug!(%error, "once more");
            }
        }
        clock.sleep(Duration::from_millis(300)).await;
    }
}
