//! Tests concurrent changes of the catalog.

#![allow(clippy::unwrap_used)] // tests
use super::*;
use crate::command::{Command, Kind};
use crate::meta::{CatalogChange, Version, encode_content};
use crate::proposer::Stamp;
use crate::requests::Outcome;
use quiver_base::{SqlState, TxnId};
use std::time::Duration;

async fn waits<T>(future: &mut (impl Future<Output = T> + Unpin)) -> bool {
    tokio::time::timeout(Duration::from_millis(50), future).await.is_err()
}

/// Runs `ALTER TABLE … ADD COLUMN`, and restarts it while the catalog changes. Returns the number of attempts.
async fn add_column(txn: &mut Txn, table: TableId, name: &str) -> Result<usize> {
    for attempt in 1.. {
        let database = txn.database();
        let mut changed = Table::clone(&database.tables[&table]);
        let id = ColumnId(changed.columns.len() as u16 + 1);
        changed.columns.push(Column { id, name: name.to_owned(), ..changed.columns[1].clone() });
        changed.version += 1;
        let edited = txn.edit(vec![CatalogEdit::PutTable(database.id, Arc::new(changed))]).await;
        if !txn.restart_if_catalog_changed().await? {
            return edited.map(|()| attempt);
        }
    }
    unreachable!("it goes on until it is done")
}

fn columns(table: &Table) -> Vec<&str> {
    table.columns.iter().map(|column| column.name.as_str()).collect()
}

#[tokio::test]
async fn who_waited_for_a_table_changes_what_it_has_become() {
    let node = Node::new().await;
    let table = node.table("t").await;
    let (mut first, mut second) = (node.begin().await, node.begin().await);
    assert_eq!(add_column(&mut first, table.id, "x").await.unwrap(), 1);
    {
        let mut waiting = Box::pin(add_column(&mut second, table.id, "y"));
        assert!(waits(&mut waiting).await);
        first.commit().await.unwrap();
        assert_eq!(waiting.await.unwrap(), 2);
    }
    second.commit().await.unwrap();
    assert_eq!(columns(&node.named("t")), ["id", "name", "x", "y"]);
    // The same happens without a wait, if the transaction read the catalog before it took the lock.
    let mut late = node.begin().await;
    let mut quick = node.begin().await;
    add_column(&mut quick, table.id, "z").await.unwrap();
    quick.commit().await.unwrap();
    assert_eq!(add_column(&mut late, table.id, "last").await.unwrap(), 2);
    late.commit().await.unwrap();
    assert_eq!(columns(&node.named("t")), ["id", "name", "x", "y", "z", "last"]);
}

#[tokio::test]
async fn what_is_referred_to_stays_until_the_reference_is_committed() {
    let node = Node::new().await;
    let database = node.database();
    let schema = Schema { id: 20_000, name: "s".to_owned(), owner: BOOTSTRAP_ROLE };
    let mut txn = node.begin().await;
    txn.edit(vec![CatalogEdit::PutSchema(database, Arc::new(schema))]).await.unwrap();
    txn.commit().await.unwrap();
    let table = node.table("t").await;
    let (mut mover, mut renamer) = (node.begin().await, node.begin().await);
    let moved = Table { schema: 20_000, version: 9, ..Table::clone(&table) };
    mover.edit(vec![CatalogEdit::PutTable(database, Arc::new(moved))]).await.unwrap();
    // The schema may be changed, as long as it is not dropped.
    let renamed = Schema { id: 20_000, name: "renamed".to_owned(), owner: BOOTSTRAP_ROLE };
    renamer.edit(vec![CatalogEdit::PutSchema(database, Arc::new(renamed))]).await.unwrap();
    renamer.commit().await.unwrap();
    let mut dropper = node.begin().await;
    {
        let mut waiting = Box::pin(dropper.edit(vec![CatalogEdit::DropSchema(database, 20_000)]));
        assert!(waits(&mut waiting).await);
        mover.commit().await.unwrap();
        assert_eq!(waiting.await.unwrap_err().state(), SqlState::SERIALIZATION_FAILURE);
    }
    assert!(dropper.restart_if_catalog_changed().await.unwrap());
    assert_eq!(dropper.database().tables[&table.id].schema, 20_000, "it is told who is in there");
}

#[tokio::test]
async fn the_meta_group_refuses_a_change_of_what_has_changed() {
    let node = Node::new().await;
    let database = node.database();
    let old = node.table("t").await;
    let object = CatalogObject::Relation(database, old.id);
    let known = node.cluster.catalog().version_of(object);
    let mut txn = node.begin().await;
    add_column(&mut txn, old.id, "x").await.unwrap();
    txn.commit().await.unwrap();
    let propose = async |made_from| {
        let edits = vec![CatalogEdit::PutTable(database, old.clone())];
        let content = encode_content(&CatalogChange { edits, made_from }, Version::First).unwrap();
        let command = Command { blobs: vec![(0, content.into())], ..Command::new(Kind::Change, TxnId(0)) };
        let term = node.cluster.replica.meta.leader_term().unwrap();
        node.cluster.log.propose_meta(&command, Stamp::checked_in(term)).await.unwrap()
    };
    assert_eq!(propose(vec![(object, known)]).await, Outcome::Outdated);
    assert_eq!(propose(vec![(object, None)]).await, Outcome::Outdated);
    assert_eq!(columns(&node.named("t")), ["id", "name", "x"]);
    let now = node.cluster.catalog().version_of(object);
    assert_eq!(propose(vec![(object, now)]).await, Outcome::Done);
    assert_eq!(columns(&node.named("t")), ["id", "name"]);
}

/// ALTER SEQUENCE … RESTART in a log of the first release.
#[tokio::test]
async fn edits_without_versions_are_applied_as_they_were() {
    let node = Node::new().await;
    let database = node.database();
    let mut txn = node.begin().await;
    let sequence = visibility::sequence(&mut txn, 1_000, false).await;
    txn.commit().await.unwrap();
    assert_eq!(node.cluster.sequences.next_value(0, database, sequence.id).await.unwrap(), 1);
    let moved = Sequence { next: 500, name: "other".to_owned(), ..Sequence::clone(&sequence) };
    let edits = vec![CatalogEdit::PutSequence(database, Arc::new(moved))];
    let content = encode_content(&edits, Version::First).unwrap();
    let command = Command { blobs: vec![(0, content.into())], ..Command::new(Kind::Edit, TxnId(0)) };
    assert_eq!(node.cluster.log.propose_meta(&command, Stamp::any_term()).await.unwrap(), Outcome::Done);
    let now = node.cluster.database("postgres").unwrap().sequences[&sequence.id].clone();
    assert_eq!((now.next, now.name.as_str()), (500, "other"));
    assert_eq!(node.cluster.sequences.next_value(0, database, sequence.id).await.unwrap(), 500);
    node.cluster.sequences.set_value(0, database, sequence.id, 7, false).await.unwrap();
    assert_eq!(node.cluster.sequences.state(0, database, sequence.id).await.unwrap(), (7, false));
}

#[tokio::test]
async fn a_transaction_that_its_session_gave_up_is_finished() {
    for (point, told, is_there) in [
        ("prepared", false, false),
        ("decided", false, true),
        ("panic: prepared", false, false),
        ("panic: decided", true, true),
        ("panic: committed", true, true),
    ] {
        let node = Node::new().await;
        let mut txn = node.begin().await;
        let table = create(&mut txn, "t", 1).await;
        txn.insert(&table, &batch(&[(1, "a")]), ConflictMode::Error).await.unwrap();
        *node.cluster.replica.crash_at.lock() = Some(point);
        assert_eq!(txn.commit().await.is_ok(), told, "{point}");
        *node.cluster.replica.crash_at.lock() = None;
        eventually(point, || node.cluster.replica.data.values().all(|group| group.unresolved().is_empty()))
            .await;
        let mut next = node.begin().await;
        assert_eq!(next.database().tables.contains_key(&table.id), is_there, "{point}");
        if is_there {
            assert_eq!(next.rows(&table), map(&[(1, "a")]), "{point}");
        }
        // DDL still works afterwards, and does not reuse the table's id.
        let other = create(&mut next, "u", 1).await;
        assert_ne!(other.id, table.id);
        next.commit().await.unwrap();
    }
}

#[test]
fn ddl_in_a_database_with_open_access_stays_readable_for_older_nodes() {
    use crate::meta::Version;
    let mut catalog = Catalog::default().with_edits(&first_edits(1, true));
    assert_eq!(Version::of_edits(&first_edits(1, true)), Version::First);
    assert_eq!(Version::of_edits(&first_edits(1, false)), Version::Sixth);
    for owner in [21, 22] {
        let (database, schema) = (DatabaseId(5), Schema { id: 20_000, name: "s".to_owned(), owner });
        let mut edits = vec![CatalogEdit::PutSchema(database, Arc::new(schema))];
        catalog = catalog.with_edits_and_consequences(&mut edits);
        assert_eq!(Version::of_edits(&edits), Version::First);
        let access = Access::new(Arc::new(catalog.clone()), catalog.databases[&database].clone(), 23);
        assert!(access.has(Securable::Schema(20_000), Privileges::USAGE));
    }
}
