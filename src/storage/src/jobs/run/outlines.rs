//! Writes the [outlines](crate::indexes::ranged) of the index files that a job has put in a remote store.

use super::Run;
use crate::indexes::lookup::LookupIndex;
use crate::indexes::ordered::{ORDERED, OrderIndex};
use crate::indexes::ranged::{OUTLINE_COLUMN, OUTLINE_SUFFIX, encode_outline, if_memory_allows};
use crate::jobs::publish::Change;
use crate::objects::ObjectRef;
use crate::segment::{LookupFile, is_text_file};
use crate::{Indexed, LookupCode, VectorForm};
use quiver_base::{IndexId, Result};
use quiver_index::bm25::Bm25Index;
use quiver_index::{BuildControl, Mapped, MaxSimIndex, SparseIndex};

/// A smaller file is downloaded whole, which saves a round trip.
const RANGED_BYTES_MIN: u64 = 256 << 10;

impl Run<'_> {
    /// Writes the outlines of a change's new files, and adds them to the change.
    pub(super) fn add_outlines(&self, change: &mut Change) -> Result<()> {
        match change {
            _ if self.env.objects.is_local() => Ok(()),
            Change::Flush { add, .. } | Change::Spill { add, .. } | Change::Merge { add, .. } => {
                add.iter_mut().try_for_each(|meta| self.outline_files(&meta.graphs, &mut meta.lookups))
            }
            Change::Graphs { add, lookups, .. } => self.outline_files(add, lookups),
            Change::Deletes { .. } => Ok(()),
        }
    }

    fn outline_files(&self, graphs: &[(IndexId, ObjectRef)], lookups: &mut Vec<LookupFile>) -> Result<()> {
        // An outline has the id and the code of its file, so that a publish replaces or removes both together.
        let mut outlines = Vec::new();
        for entry @ (id, column, code, file) in lookups.iter() {
            let outline = self.write_outline(file, |content| match (*column, *code) {
                ORDERED => OrderIndex::directory(&content),
                _ if is_text_file(entry) => Ok(Bm25Index::open(content)?.range_directory()),
                _ => LookupIndex::directory(&content, *code),
            })?;
            outlines.extend(outline.map(|outline| (*id, OUTLINE_COLUMN, *code, outline)));
        }
        for (id, file) in graphs {
            let outline = match self.form(*id) {
                VectorForm::Dense => None,
                VectorForm::Sparse => {
                    self.write_outline(file, |content| Ok(SparseIndex::open(content)?.range_directory()))?
                }
                VectorForm::Several => {
                    let (cancel, memory) = (self.control.cancel.clone(), self.env.memory.clone());
                    let control = BuildControl {
                        cancel,
                        done_rows: Default::default(),
                        threads: self.control.threads,
                        memory,
                    };
                    // Without an outline, the file is downloaded whole.
                    if_memory_allows(
                        self.write_outline(file, |content| MaxSimIndex::range_directory(&content, &control)),
                    )?
                    .flatten()
                }
            };
            outlines.extend(outline.map(|outline| (*id, OUTLINE_COLUMN, LookupCode::Items, outline)));
        }
        lookups.extend(outlines);
        Ok(())
    }

    fn form(&self, index: IndexId) -> VectorForm {
        match self.layout.vector_index(index).map(|index| &index.of) {
            Some(Indexed::Computed(vectors)) => vectors.form(),
            _ => VectorForm::Dense,
        }
    }

    fn write_outline(
        &self,
        file: &ObjectRef,
        directory: impl FnOnce(Mapped) -> Result<Vec<u8>>,
    ) -> Result<Option<ObjectRef>> {
        if file.bytes < RANGED_BYTES_MIN {
            return Ok(None);
        }
        let map = self.env.objects.map(file)?;
        let outline = encode_outline(file, &map.mapped(), &directory(map.mapped())?);
        map.intact()?;
        self.env.objects.put(&format!("{}{OUTLINE_SUFFIX}", file.path), &outline).map(Some)
    }
}
