//! Tests a rarely written group beside a busy one. The log files with its last records are removed, but nothing may be lost.

use super::*;

const QUIET: GroupId = GroupId(1);

#[tokio::test]
async fn a_quiet_group_goes_on_after_every_start() {
    let dir = tempfile::tempdir().unwrap();
    let config = RaftConfig {
        log_bytes_max: 32 << 10,
        log_file_bytes: 8 << 10,
        ..RaftConfig::for_tests(NodeId(1), dir.path())
    };
    let mut said = Vec::new();
    for start in 0..4 {
        let (node, _busy) = open_with(config.clone(), Arc::new(DiskFs)).unwrap();
        let quiet = Journal::default();
        if start == 0 {
            node.create_group(QUIET, &[peer(1)], Box::new(quiet.clone())).unwrap();
        } else {
            node.open_group(QUIET, Box::new(quiet.clone())).unwrap();
        }
        leads(&node).await;
        eventually("the quiet one leads", || node.is_leader(QUIET)).await;
        // First cover entries that are rewritten to another file, then entries that are truncated in place.
        for says_more in [true, false, false] {
            said.push(format!("{start}-{}", said.len()));
            node.propose(QUIET, bytes(&said[said.len() - 1])).await.unwrap();
            if says_more {
                say_much(&node).await;
            }
        }
        node.checkpoint(QUIET).await.unwrap();
        say_much(&node).await;
        assert_eq!(quiet.texts(), said);
        node.stop();
    }
}

/// Writes enough entries to fill several log files.
async fn say_much(node: &RaftNode) {
    for i in 0..60 {
        node.propose(GROUP, bytes(&format!("{i}-{}", "x".repeat(1000)))).await.unwrap();
    }
    node.checkpoint(GROUP).await.unwrap();
}
