//! Records what clients did and saw, and checks it for consistency.
//!
//! Every read must see whole transactions, in the catalog and in the rows, and all reads must agree on their order. A read must
//! see everything that its session has written or seen. It must also see everything that any client had been told before the read
//! began, apart from the staleness that its level allows.

use super::clients::ACCOUNTS;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// What a client knows of its transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Outcome {
    Done,
    /// The transaction certainly did not commit, for this reason.
    Refused(String),
    Unknown,
}

/// The names of transactions that also change the catalog end with this.
pub(super) const CATALOG_MARK: &str = "!";

/// All accounts at one time, and the names that transactions had left in the catalog.
#[derive(Hash)]
pub(super) struct Seen {
    pub(super) accounts: Vec<(i64, String)>,
    pub(super) comments: BTreeSet<String>,
}

#[derive(Default, Hash)]
pub(super) struct History {
    writes: BTreeMap<String, Write>,
    /// The reads, in the order in which they ended.
    reads: Vec<Read>,
    values: BTreeSet<i64>,
}

#[derive(Hash)]
pub(super) struct Write {
    pub(super) session: u64,
    pub(super) began: Duration,
    pub(super) ended: Duration,
    /// How many accounts the transaction changes.
    pub(super) rows: usize,
    pub(super) outcome: Outcome,
}

#[derive(Hash)]
pub(super) struct Read {
    pub(super) session: u64,
    /// Zero for a strong read, and without limit for the levels `session` and `eventual`.
    pub(super) staleness_max: Duration,
    pub(super) began: Duration,
    pub(super) ended: Duration,
    pub(super) seen: Seen,
}

impl Read {
    /// The read must see everything that any session had been told before this time.
    fn floor(&self) -> Duration {
        self.began.saturating_sub(self.staleness_max)
    }
}

/// Names of transactions that a read saw.
type Names<'a> = BTreeSet<&'a str>;

impl History {
    pub(super) fn write(&mut self, name: String, write: Write) {
        self.writes.insert(name, write);
    }

    pub(super) fn read(&mut self, read: Read) {
        self.reads.push(read);
    }

    /// Records a value that a sequence has returned.
    pub(super) fn take_value(&mut self, value: i64) {
        assert!(self.values.insert(value), "a sequence gave {value} twice");
    }

    /// Panics if the history violates a guarantee.
    pub(super) fn check(&self) {
        let mut reads: Vec<_> = self.reads.iter().map(|read| (read, self.names(&read.seen))).collect();
        for (at, (read, names)) in reads.iter().enumerate() {
            self.check_writes(read, names);
            for (earlier, _) in reads[..at].iter().filter(|(_, more)| more.len() > names.len()) {
                let (began, ended) = (read.began, earlier.ended);
                assert!(earlier.session != read.session, "at {began:?} a session went back in time");
                assert!(
                    read.floor() <= ended,
                    "at {began:?} a read saw less than one that had ended at {ended:?}"
                );
            }
        }
        // The reads are snapshots of one history, so each must include all smaller ones.
        reads.sort_by_key(|(_, names)| names.len());
        for pair in reads.windows(2) {
            assert!(pair[0].1.is_subset(&pair[1].1), "two reads saw transactions in different orders");
        }
    }

    /// The transactions that a read saw. Each must have been seen whole.
    fn names<'a>(&self, seen: &'a Seen) -> Names<'a> {
        assert_eq!(seen.accounts.len() as i64, ACCOUNTS, "{:?}", seen.accounts);
        assert!(seen.accounts.is_sorted_by(|a, b| a.0 < b.0), "a key is there twice: {:?}", seen.accounts);
        let mut rows: BTreeMap<&str, usize> = BTreeMap::new();
        let mut money = 0;
        for (_, account) in &seen.accounts {
            let (amount, names) = account.split_once(';').unwrap();
            money += amount.parse::<i64>().unwrap();
            names.split(',').for_each(|name| *rows.entry(name).or_default() += 1);
        }
        assert_eq!(money, 100 * ACCOUNTS, "money is not made: {:?}", seen.accounts);
        rows.remove("first");
        for (name, rows) in &rows {
            let whole = self.writes.get(*name).map(|write| write.rows);
            // A transaction that has not returned yet has not recorded its number of rows.
            assert!(
                whole.is_none_or(|whole| whole == *rows),
                "{name} was seen in {rows} accounts, not {whole:?}"
            );
        }
        let marked: Vec<_> = rows.keys().filter(|name| name.ends_with(CATALOG_MARK)).collect();
        let comments = &seen.comments;
        assert!(
            comments.iter().eq(marked.iter().copied()),
            "the catalog has {comments:?}, the rows have {marked:?}"
        );
        rows.into_keys().collect()
    }

    fn check_writes(&self, read: &Read, names: &Names<'_>) {
        let (began, ended) = (read.began, read.ended);
        let seen = || names.iter().filter_map(|name| self.writes.get(*name));
        // If a transaction is seen, every transaction that ended before it began must be seen, too.
        let latest = seen().map(|write| write.began).max().unwrap_or_default().max(read.floor());
        for (name, write) in &self.writes {
            let is_seen = names.contains(name.as_str());
            match &write.outcome {
                Outcome::Done => {
                    let is_own = write.session == read.session && write.ended <= began;
                    assert!(
                        is_seen || !is_own,
                        "at {began:?} {name} is missing, which the session had committed"
                    );
                    assert!(
                        is_seen || write.ended >= latest,
                        "at {began:?} {name} is missing, which had committed"
                    );
                }
                Outcome::Refused(why) => assert!(!is_seen, "{name} was refused ({why}), and is there"),
                Outcome::Unknown => {}
            }
            assert!(!is_seen || write.began <= ended, "{name} was seen before it began");
        }
    }
}

/// Tests that the checker detects the anomalies that it is meant for.
mod tests {
    use super::*;

    const fn at(second: u64) -> Duration {
        Duration::from_secs(second)
    }

    /// A read of session 1 at this second, which sees these changed accounts.
    fn read(second: u64, staleness_max: Duration, changed: &[(i64, &str)]) -> Read {
        let account =
            |key| changed.iter().find(|(at, _)| *at == key).map_or("100;first", |(_, account)| account);
        let accounts = (0..ACCOUNTS).map(|key| (key, account(key).to_owned())).collect();
        let seen = Seen { accounts, comments: BTreeSet::new() };
        Read { session: 1, staleness_max, began: at(second), ended: at(second), seen }
    }

    /// Whether the checker accepts these reads. Between seconds 1 and 2, session 0 has moved 5 from account 0 to 1 in `x`, was
    /// refused `y`, and got no response to `u` and `v!`.
    fn accepts(reads: impl IntoIterator<Item = Read>) -> bool {
        let mut history = History::default();
        let refused = Outcome::Refused(String::new());
        for (name, rows, outcome) in [
            ("x", 2, Outcome::Done),
            ("y", 1, refused),
            ("u", 1, Outcome::Unknown),
            ("v!", 1, Outcome::Unknown),
        ] {
            history.write(name.to_owned(), Write { session: 0, began: at(1), ended: at(2), rows, outcome });
        }
        reads.into_iter().for_each(|read| history.read(read));
        std::panic::catch_unwind(|| history.check()).is_ok()
    }

    const STRONG: Duration = Duration::ZERO;
    const EVENTUAL: Duration = Duration::MAX;
    const X: [(i64, &str); 2] = [(0, "95;first,x"), (1, "105;first,x")];
    const U: (i64, &str) = (2, "100;first,u");

    fn with_comment(mut read: Read) -> Read {
        read.seen.comments.insert("v!".to_owned());
        read
    }

    #[test]
    fn only_whole_transactions_are_accepted() {
        for level in [STRONG, EVENTUAL] {
            assert!(accepts([read(3, level, &X)]));
            assert!(!accepts([read(3, level, &[(0, "100;first,x")])]), "half");
            assert!(!accepts([read(3, level, &[X[0], (1, "100;first,x")])]), "money is gone");
            assert!(!accepts([read(3, level, &[X[0], X[1], (2, "100;first,y")])]), "refused");
            let with_rows = || read(3, level, &[X[0], X[1], (3, "100;first,v!")]);
            assert!(accepts([with_comment(with_rows())]));
            assert!(!accepts([with_rows()]), "the rows are ahead of the catalog");
            assert!(!accepts([with_comment(read(3, level, &X))]), "the catalog is ahead of the rows");
        }
    }

    #[test]
    fn a_read_is_no_older_than_its_level_allows() {
        assert!(!accepts([read(3, STRONG, &[])]));
        assert!(accepts([read(3, at(2), &[])]));
        assert!(!accepts([read(5, at(2), &[])]));
        assert!(accepts([read(5, EVENTUAL, &[])]));
        assert!(!accepts([Read { session: 0, ..read(5, EVENTUAL, &[]) }]), "its own write");
    }

    #[test]
    fn reads_go_forwards_and_agree() {
        let newer = |session| Read { session, ..read(3, EVENTUAL, &[X[0], X[1], U]) };
        assert!(accepts([read(2, STRONG, &X), newer(1)]));
        assert!(accepts([newer(2), read(4, EVENTUAL, &X)]));
        assert!(!accepts([newer(2), read(4, STRONG, &X)]), "backwards");
        assert!(!accepts([newer(1), read(4, EVENTUAL, &X)]), "backwards in one session");
        assert!(!accepts([read(1, EVENTUAL, &[U]), read(1, EVENTUAL, &X)]), "two histories");
    }
}
