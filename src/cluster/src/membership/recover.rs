//! Recovers from the permanent loss of most nodes, by making a surviving node the only node of a new cluster. Changes that had
//! not reached that node are lost.

use crate::Cluster;
use crate::cluster::open::{FIRST_REPLICA, Seat, StoreUse};
use crate::config::ClusterConfig;
use crate::data_directory::{DataDirectory, Joined};
use crate::threads::blocking;
use quiver_base::{Error, NodeId, Result, SqlState};
use quiver_raft::{DiskFs, Incarnations};
use quiver_storage::ObjectRef;
use std::sync::Arc;

/// Fails if [`recover_as_single_node`] would lose objects of a store outside the data directory: either objects that the
/// directory needs are gone, or a later history has written others. It works on a copy of the log, so after a refusal the node
/// can still rejoin its cluster.
pub async fn refuse_lossy_recovery(config: &ClusterConfig) -> Result<()> {
    if config.object_store.is_none() {
        return Ok(());
    }
    let directory = open_filled(config)?;
    let rehearsal = directory.copy_for_rehearsal()?;
    let trial = ClusterConfig {
        data_dir: rehearsal.path().to_owned(),
        archive: None,
        disk_reserve: Some(0),
        ..config.clone()
    };
    let cluster =
        lead_without_others(trial, DataDirectory::open(rehearsal.path())?, StoreUse::Inspect).await?;
    let inspected = cluster.clone();
    let loss = blocking(move || inspected.history.loss_by_taking_store_over()).await;
    cluster.shutdown().await?;
    let Some(loss) = loss? else { return Ok(()) };
    let message = format!(
        "data directory \"{}\" is older than its object store; nothing was changed",
        config.data_dir.display()
    );
    Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_detail(loss).with_hint(
        "Recover the node that ran last instead, or restore a backup into a new directory and an \
         empty prefix with \"quiver restore\". To continue from this directory, add --accept-missing: \
         the later objects then stay in the store and are listed under \"kept/\", and a table with \
         missing objects can only be truncated or dropped.",
    ))
}

/// Makes a data directory the only node of a new cluster. Its server must not be running. Returns the objects that it lacks,
/// whose contents are lost unless they are copied from another node's directory. Objects in the store that the directory does not
/// know are kept.
pub async fn recover_as_single_node(config: ClusterConfig) -> Result<Vec<String>> {
    let mut directory = open_filled(&config)?;
    let replica = directory.joined.map_or(FIRST_REPLICA, |joined| joined.replica);
    // A new cluster id keeps the other nodes from rejoining.
    let cluster = uuid::Uuid::new_v4().as_u64_pair().0.max(1);
    directory.set_joined(Joined { cluster, replica })?;
    Incarnations::forget(&DiskFs, &directory.raft())?;
    let own = directory.node;
    let cluster = lead_without_others(config, directory, StoreUse::TakeOver).await?;
    let members = cluster.replica.meta.view().members;
    let others: Vec<NodeId> = members.present().map(|(node, _)| node).filter(|node| *node != own).collect();
    for node in others {
        cluster.membership.mark_removed(node).await?;
    }
    let recovered = cluster.clone();
    let missing = blocking(move || gather_objects(&recovered)).await;
    cluster.shutdown().await?;
    missing
}

async fn lead_without_others(
    config: ClusterConfig,
    directory: DataDirectory,
    store_use: StoreUse,
) -> Result<Arc<Cluster>> {
    let seat = Seat { tune: |raft| raft.alone = true, store_use, ..Seat::alone() };
    let cluster = Cluster::open_directory(config, directory, seat).await?;
    cluster.election().lead().await?;
    Ok(cluster)
}

/// Takes the store over, and returns the objects that the manifests name and that cannot be found. Blocks.
fn gather_objects(cluster: &Cluster) -> Result<Vec<String>> {
    let (objects, not_stored) = (cluster.replica.objects(), cluster.history.take_store_over()?);
    let is_missing = |object: &ObjectRef| -> Result<bool> {
        if objects.is_local() {
            return Ok(objects.file_of(&object.path)?.is_none());
        }
        if not_stored.binary_search(&object.path).is_err() {
            return Ok(false);
        }
        // A later history has deleted it from the store, but this node's cache may still have it.
        let Ok(cached) = objects.map(object) else { return Ok(true) };
        objects.put(&object.path, &cached).map(|_| false)
    };
    let mut missing = Vec::new();
    for object in cluster.replica.shards().into_iter().flat_map(|shard| shard.objects()) {
        if is_missing(&object)? {
            missing.push(object.path);
        }
    }
    Ok(missing)
}

fn open_filled(config: &ClusterConfig) -> Result<DataDirectory> {
    if !config.data_dir.exists() {
        let message = format!("data directory \"{}\" does not exist", config.data_dir.display());
        return Err(Error::new(SqlState::UNDEFINED_FILE, message));
    }
    let directory = DataDirectory::open(&config.data_dir)?;
    if directory.groups == 0 {
        let message = format!("data directory \"{}\" was never initialized", config.data_dir.display());
        return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    Ok(directory)
}
