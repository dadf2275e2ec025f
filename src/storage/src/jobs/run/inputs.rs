//! Opens and verifies the input segments of a job, so that damaged bytes are never written out again under a new checksum.

use super::Run;
use crate::objects::CopyState;
use crate::version::sealed::Sealed;
use quiver_base::{Error, Result, SegmentId};

impl Run<'_> {
    /// Runs `work` on segments whose files are verified before and after it. The segments are opened anew, because the values
    /// that queries have decoded may come from a damaged file that has left the cache since.
    pub(super) fn with_verified_inputs<T>(
        &self,
        segments: &[SegmentId],
        work: impl FnOnce(&[&Sealed]) -> Result<T>,
    ) -> Result<T> {
        let shared = segments.iter().map(|id| self.segment(*id)).collect::<Result<Vec<_>>>()?;
        let mut intact = Vec::new();
        for sealed in &shared {
            for object in sealed.meta().objects() {
                // A file that stays damaged fails when it is opened. The job may not need it, or may replace it.
                if !matches!(sealed.segment.check_copy(object)?, CopyState::Damaged(_)) {
                    intact.push((&sealed.segment, object));
                }
                self.control.advance(0)?;
            }
        }
        let open = |sealed: &&Sealed| Sealed::new(self.env, sealed.meta().clone(), sealed.deletes.clone());
        let inputs: Vec<Sealed> = shared.iter().map(open).collect();
        let result = work(&inputs.iter().collect::<Vec<_>>())?;
        for (segment, object) in intact {
            if !matches!(segment.check_copy(object)?, CopyState::Intact) {
                return Err(Error::corrupt(format!(
                    "object \"{}\": its file was damaged while a background job read it",
                    object.path
                )));
            }
        }
        Ok(result)
    }
}
