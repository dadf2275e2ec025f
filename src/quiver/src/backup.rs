//! The backup commands: `quiver backup` takes a backup through a server, `quiver backups` lists backups, and `quiver restore`
//! creates a data directory from a backup.

use crate::client::{self, Address};
use crate::config::{Config, Options};
use crate::server::cluster_config;
use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use quiver_base::{Error, MemoryBudget, Result};
use quiver_cluster::{ClusterConfig, Wanted, list_backups, show_moment};
use std::time::Duration;

/// The interval between queries for a backup's progress.
const POLL: Duration = Duration::from_millis(500);

/// Where a backup goes.
#[derive(Debug, Args)]
pub(crate) struct Backup {
    /// A directory on the server's machine, s3://bucket/prefix, gs://bucket/prefix or az://container/prefix
    #[arg(value_name = "PLACE")]
    place: String,
    #[command(flatten)]
    address: Address,
}

/// Where backups are listed.
#[derive(Debug, Args)]
pub(crate) struct Backups {
    /// A directory, s3://bucket/prefix, gs://bucket/prefix or az://container/prefix
    #[arg(value_name = "PLACE")]
    place: String,
}

/// What is restored, and where to.
#[derive(Debug, Args)]
pub(crate) struct Restore {
    /// The backup destination to restore from: a directory, s3://bucket/prefix, gs://bucket/prefix or az://container/prefix
    #[arg(value_name = "PLACE")]
    place: String,
    /// A time after the backup, as '2026-12-22 14:05' (UTC unless it names a zone), or `latest`; needs the archived log
    /// [default: the moment of the backup]
    #[arg(long, value_name = "TIME")]
    to: Option<String>,
    /// The backup, as SHOW BACKUPS names it [default: the newest that fits]
    #[arg(long, value_name = "ID")]
    backup: Option<String>,
    /// Suspend the time to live of all tables, so that rows which have expired since the backup are kept
    #[arg(long)]
    suspend_expiry: bool,
    #[command(flatten)]
    pub(crate) options: Options,
}

/// Takes a backup through a connection to a running server, and shows its progress.
pub(crate) fn back_up(backup: &Backup) -> Result<()> {
    client::block_on(async {
        let (client, watcher) =
            (client::connect(&backup.address).await?, client::connect(&backup.address).await?);
        let bar = bar();
        let watch = async {
            loop {
                tokio::time::sleep(POLL).await;
                let sql = "SELECT backup_streamed, backup_total FROM pg_stat_progress_basebackup";
                // A failed progress query is ignored, because the next poll repeats it.
                let rows = client::query(&watcher, sql).await.unwrap_or_default();
                if let Some([done, total]) = rows.get(1).map(Vec::as_slice) {
                    bar.set_length(total.parse().unwrap_or_default());
                    bar.set_position(done.parse().unwrap_or_default());
                }
            }
        };
        let sql = format!("BACKUP TO '{}'", backup.place.replace('\'', "''"));
        let taken = tokio::select! {
            taken = client::query(&client, &sql) => taken,
            () = watch => Ok(Vec::new()),
        };
        bar.finish_and_clear();
        print!("{}", client::table(&taken?));
        Ok(())
    })
}

/// Prints the backups in a backup destination. This needs no server.
pub(crate) fn list(backups: &Backups) -> Result<()> {
    let scratch =
        tempfile::tempdir().map_err(|cause| Error::io("could not create a temporary directory", cause))?;
    let header = ["backup", "time", "archived_until", "bytes", "version", "cluster"];
    let mut rows = vec![header.map(str::to_owned).to_vec()];
    for backup in list_backups(&backups.place, scratch.path())? {
        let until = backup.archived_until.map(show_moment).unwrap_or_default();
        let (time, bytes) = (show_moment(backup.at), backup.bytes.to_string());
        rows.push(vec![backup.id, time, until, bytes, backup.release, backup.cluster]);
    }
    print!("{}", client::table(&rows));
    Ok(())
}

/// Creates a data directory from a backup.
pub(crate) async fn restore(restore: &Restore, config: &Config) -> Result<()> {
    let until = restore.to.as_deref().map(quiver_sql::parse_moment).transpose()?;
    let memory = MemoryBudget::new(config.memory_limit_bytes);
    let cluster = ClusterConfig { nodes: None, archive: None, ..cluster_config(config, memory) };
    let bar = bar();
    let note = {
        let bar = bar.clone();
        move |done, total| {
            bar.set_length(total);
            bar.set_position(done);
        }
    };
    let wanted = Wanted { backup: restore.backup.clone(), until, suspends_expiry: restore.suspend_expiry };
    let restored = quiver_cluster::restore(&restore.place, wanted, cluster, note).await;
    bar.finish_and_clear();
    let report = restored?;
    println!(
        "{} now contains the data as of {} (backup {}, {} objects, {} MB)",
        config.data_dir.display(),
        show_moment(report.at),
        report.backup,
        report.objects.0,
        report.objects.1 >> 20
    );
    if let Some(warning) = &report.gap_warning {
        eprintln!("warning: {warning}");
    } else if until.is_some_and(|until| until > report.archived_until && until != u64::MAX) {
        match report.next_backup {
            Some(next) => println!("the archive contains no later changes before backup {next}"),
            None => println!("the archive contains no later changes"),
        }
    }
    match (report.expiring_tables, restore.suspend_expiry) {
        (0, _) => {}
        (tables, true) => println!("tables whose time to live is now suspended: {tables}"),
        (tables, false) => println!(
            "tables with a time to live: {tables}; the server will delete the rows that have expired since, \
             unless you restore with --suspend-expiry"
        ),
    }
    Ok(())
}

fn bar() -> ProgressBar {
    let style = ProgressStyle::with_template("{bytes} of {total_bytes} {wide_bar} {bytes_per_sec}");
    ProgressBar::new(0).with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
}
