//! Verifies the live objects of a shard against their checksums.

use super::Shard;
use crate::ObjectRef;
use crate::objects::CopyState;
use quiver_base::{Error, Result, SegmentId, Timestamp};

/// The damage that a verification has found.
#[derive(Debug, Default)]
pub struct Findings {
    /// The number of damaged files that were fetched again.
    pub replaced: u64,
    /// The objects of which no intact copy was found.
    pub damaged: Vec<Error>,
}

impl Shard {
    /// Checks this node's copy of every live object, and downloads and checks those objects of a remote store that
    /// `is_downloaded` selects. `pace` receives the number of bytes read, and may wait or end the check with an error. Blocks.
    pub fn check_objects(
        &self,
        findings: &mut Findings,
        is_downloaded: &dyn Fn(&ObjectRef) -> bool,
        pace: &dyn Fn(u64) -> Result<()>,
    ) -> Result<()> {
        let ids: Vec<SegmentId> = self.version().all_segments().map(|sealed| sealed.meta().id).collect();
        for id in ids {
            // Only one segment is pinned at a time, so that a slow check does not delay the deletion of merged segments.
            let Some(sealed) = self.version().segment(id).cloned() else { continue };
            for object in sealed.meta().objects() {
                let mut bytes = if self.env.objects.is_at_hand(&object.path) { object.bytes } else { 0 };
                match sealed.segment.check_copy(object)? {
                    CopyState::Intact if is_downloaded(object) && !self.env.objects.is_local() => {
                        findings.damaged.extend(self.env.objects.check_in_bucket(object)?);
                        bytes += object.bytes;
                    }
                    CopyState::Intact => {}
                    CopyState::Replaced => findings.replaced += 1,
                    CopyState::Damaged(error) => findings.damaged.push(error),
                }
                pace(bytes)?;
            }
        }
        Ok(())
    }

    /// Whether a commit after `ts` has inserted or deleted rows.
    pub fn has_changed_since(&self, ts: Timestamp) -> bool {
        self.version().newest_ts > ts
    }
}
