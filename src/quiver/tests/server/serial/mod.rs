//! Checks that concurrent DDL and writes are serializable across crashes. A few sessions run random statements and transactions
//! on the same tables, rows, schema, view, sequence and role until the server is killed. The state after the restart and the
//! result of each statement must match some serial order of the transactions.

mod world;

use crate::support::{TestServer, kills, rows, seed, until};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::{BTreeMap, HashSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio_postgres::{Client, SimpleQueryMessage};
use world::{Change, Column, Role, Sequence, Table, World};

const SESSIONS: usize = 4;

/// The result that a session received for a statement or transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Told {
    Done,
    Refused,
    /// The statement was aborted by a deadlock. It had no effect, although it might otherwise have succeeded.
    Stopped,
    /// No result arrived, because the server was killed.
    Nothing,
}

/// One transaction that a session ran.
#[derive(Debug)]
struct Step {
    changes: Vec<Change>,
    told: Told,
    began: Instant,
    ended: Instant,
}

/// Runs random transactions until the connection breaks. `drawn` collects the values that the sequence has returned, each with
/// the sequence's OID. `ended` counts the finished steps of all sessions.
async fn work(
    client: Client,
    mut random: StdRng,
    drawn: Arc<Mutex<HashSet<String>>>,
    ended: Arc<AtomicUsize>,
) -> Vec<Step> {
    let mut steps = Vec::new();
    loop {
        if random.random_ratio(1, 8)
            && let Ok(rows) = client.simple_query("SELECT 'q'::regclass::oid, nextval('q')").await
            && let Some(SimpleQueryMessage::Row(row)) = rows.get(1)
        {
            let value = format!("{:?}", (row.get(0), row.get(1)));
            assert!(drawn.lock().expect("lock").insert(value.clone()), "{value} came twice");
        }
        let began = Instant::now();
        let (changes, told) = match random.random_ratio(1, 3) {
            true => block(&client, &mut random).await,
            false => {
                let change = Change::any(&mut random, false);
                (vec![change], told(client.batch_execute(&change.sql()).await, change))
            }
        };
        steps.push(Step { changes, told, began, ended: Instant::now() });
        ended.fetch_add(1, Ordering::Relaxed);
        if told == Told::Nothing {
            return steps;
        }
    }
}

/// Runs a transaction block of random statements. It uses only statements that lock everything they read, because other
/// transactions are not serializable under READ COMMITTED. A block that fails or is rolled back is returned with no changes.
async fn block(client: &Client, random: &mut StdRng) -> (Vec<Change>, Told) {
    let mut changes = Vec::new();
    if client.batch_execute("BEGIN").await.is_err() {
        return (changes, Told::Nothing);
    }
    for _ in 0..random.random_range(1..4) {
        let change = Change::any(random, true);
        match told(client.batch_execute(&change.sql()).await, change) {
            Told::Done => changes.push(change),
            Told::Refused | Told::Stopped => {
                let ended = client.batch_execute("ROLLBACK").await.is_ok();
                return (Vec::new(), if ended { Told::Done } else { Told::Nothing });
            }
            Told::Nothing => return (Vec::new(), Told::Nothing),
        }
    }
    if random.random_ratio(1, 5) {
        let ended = client.batch_execute("ROLLBACK").await.is_ok();
        return (Vec::new(), if ended { Told::Done } else { Told::Nothing });
    }
    let committed = client.batch_execute("COMMIT").await;
    if let Err(error) = &committed {
        assert!(error.code().is_none(), "COMMIT of {changes:?}: {error:?}");
    }
    (changes, if committed.is_ok() { Told::Done } else { Told::Nothing })
}

fn told(result: Result<(), tokio_postgres::Error>, change: Change) -> Told {
    let Err(error) = result else { return Told::Done };
    let Some(state) = error.code().map(|state| state.code().to_owned()) else { return Told::Nothing };
    // Only errors that PostgreSQL would return are allowed: no serialization failure, internal error or timeout.
    let is_usual =
        state.starts_with("42") || ["23502", "23505", "23514", "2BP01", "3F000", "40P01"].contains(&&*state);
    assert!(is_usual, "{}: {error:?}", change.sql());
    if state == "40P01" { Told::Stopped } else { Told::Refused }
}

/// Whether some serial order of the steps leads from `before` to `after`. The order must respect real time: a step that ended
/// before another began comes first.
fn is_serial(steps: &[Vec<Step>], before: &World, after: &World) -> bool {
    let mut seen = HashSet::new();
    let mut left = vec![(vec![0; steps.len()], before.clone())];
    while let Some((done, world)) = left.pop() {
        let next = |session: usize| steps[session].get(done[session]);
        if (0..steps.len()).all(|session| next(session).is_none()) && world == *after {
            return true;
        }
        for session in 0..steps.len() {
            let Some(step) = next(session) else { continue };
            let others = (0..steps.len()).filter(|other| *other != session).filter_map(next);
            if others.into_iter().any(|other| other.told != Told::Nothing && other.ended < step.began) {
                continue;
            }
            for world in outcomes(step, &world) {
                let mut done = done.clone();
                done[session] += 1;
                if seen.insert((done.clone(), world.clone())) {
                    left.push((done, world));
                }
            }
        }
    }
    false
}

/// Returns the states that a step may leave behind, given the result that its session received.
fn outcomes(step: &Step, world: &World) -> Vec<World> {
    let mut changed = world.clone();
    let applied = step.changes.iter().all(|change| change.apply(&mut changed).is_ok());
    match (step.told, applied) {
        (Told::Done, true) => vec![changed],
        (Told::Refused, false) | (Told::Stopped, _) => vec![world.clone()],
        (Told::Done, false) | (Told::Refused, true) => Vec::new(),
        (Told::Nothing, true) => vec![changed, world.clone()],
        (Told::Nothing, false) => vec![world.clone()],
    }
}

/// Reads the current state of the database.
async fn observe(client: &Client) -> World {
    let cell = |row: &[Option<String>], at: usize| row[at].clone().unwrap_or_default();
    let mut world = World::default();
    let tables = "SELECT CASE schemaname WHEN 'public' THEN '' ELSE schemaname || '.' END || tablename, tableowner,
            (SELECT count(*) FROM pg_indexes i WHERE i.schemaname = t.schemaname AND i.tablename = t.tablename),
            (SELECT count(*) FROM pg_constraint c WHERE c.contype = 'c' AND c.conrelid = (t.schemaname || '.' || t.tablename)::regclass)
        FROM pg_tables t WHERE schemaname IN ('public', 's')";
    for row in rows(client, tables).await {
        let mut table = Table {
            uniques: cell(&row, 2).parse().expect("a count"),
            has_check: cell(&row, 3) == "1",
            is_of_role: cell(&row, 1) == "r",
            ..Table::default()
        };
        let name = cell(&row, 0);
        let columns = format!(
            "SELECT attname, attnotnull FROM pg_attribute WHERE attrelid = '{name}'::regclass AND attnum > 0 AND NOT attisdropped ORDER BY attnum"
        );
        for row in rows(client, &columns).await {
            table.columns.push(Column { name: cell(&row, 0), not_null: cell(&row, 1) == "t" });
        }
        for row in rows(client, &format!("SELECT * FROM {name}")).await {
            let value = |text: &Option<String>| text.as_ref().map(|text| text.parse().expect("a number"));
            table.rows.push(row.iter().map(value).collect());
        }
        table.rows.sort_unstable();
        world.tables.insert(name, table);
    }
    world.has_schema = !rows(client, "SELECT 1 FROM pg_namespace WHERE nspname = 's'").await.is_empty();
    world.has_view = !rows(client, "SELECT 1 FROM pg_views WHERE viewname = 'v'").await.is_empty();
    if world.has_view {
        rows(client, "SELECT * FROM v").await;
    }
    for row in rows(client, "SELECT increment_by, max_value FROM pg_sequences WHERE sequencename = 'q'").await
    {
        let number = |at| cell(&row, at).parse().expect("a number");
        world.sequence = Some(Sequence { increment: number(0), max: number(1) });
    }
    let role = "SELECT rolcreatedb, rolcreaterole, EXISTS (SELECT 1 FROM pg_db_role_setting s WHERE s.setrole = r.oid) FROM pg_roles r WHERE rolname = 'r'";
    for row in rows(client, role).await {
        let yes = |at| cell(&row, at) == "t";
        world.role = Some(Role { makes_databases: yes(0), makes_roles: yes(1), has_setting: yes(2) });
    }
    world
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_acknowledged_is_the_outcome_of_a_serial_order() {
    let seed = seed();
    let mut random = StdRng::seed_from_u64(seed);
    let dir = tempfile::tempdir().expect("temp dir");
    let mut server = TestServer::start_on(dir.path(), &[]);
    let mut world = World::default();
    let drawn = Arc::new(Mutex::new(HashSet::new()));
    let mut counts = BTreeMap::new();
    for round in 0..kills(8, 50) {
        let (mut sessions, ended) = (Vec::new(), Arc::new(AtomicUsize::new(0)));
        for _ in 0..SESSIONS {
            let client = server.connect().await;
            client.batch_execute("SET statement_timeout = '20s'").await.expect("set");
            sessions.push(tokio::spawn(work(
                client,
                StdRng::seed_from_u64(random.random()),
                drawn.clone(),
                ended.clone(),
            )));
        }
        // The kill comes after a number of steps, so that a slow machine checks as much as a fast one.
        let steps = random.random_range(1..60);
        until("the sessions make progress", async || ended.load(Ordering::Relaxed) >= steps).await;
        tokio::time::sleep(Duration::from_millis(random.random_range(0..20))).await;
        server = server.crash_and_restart(&[]);
        let mut steps = Vec::new();
        for session in sessions {
            steps.push(session.await.expect("a session ended well"));
        }
        let after = observe(&server.connect().await).await;
        for step in steps.iter().flatten() {
            *counts.entry(format!("{:?}", step.told)).or_insert(0) += 1;
        }
        assert!(
            is_serial(&steps, &world, &after),
            "round {round} of seed {seed}: no order of {steps:#?} leads from {world:#?} to {after:#?}"
        );
        world = after;
    }
    println!("{counts:?}");
}
