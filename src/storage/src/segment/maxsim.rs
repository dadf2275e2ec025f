//! Builds a segment's index over lists of vectors.

use super::vector_spill::VectorSpill;
use super::{Segment, unique_path};
use crate::objects::ObjectRef;
use crate::vectors::vector_lists;
use crate::{ComputedVectors, JobControl, TableLayout, VectorIndexDef};
use arrow::array::Array;
use arrow::compute::{filter, is_not_null};
use quiver_base::{Error, Result, ShardId, SqlState};
use quiver_index::{ItemRanges, Mapped, MaxSimIndex};
use std::io::{BufWriter, Write};

impl Segment {
    pub(super) fn build_maxsim(
        &self,
        shard: ShardId,
        layout: &TableLayout,
        index: &VectorIndexDef,
        computed: &dyn ComputedVectors,
        job: &JobControl,
    ) -> Result<ObjectRef> {
        let objects = &self.parts.env.objects;
        let (mut spill, mut ranges) = (VectorSpill::of_computed(objects, computed)?, ItemRanges::default());
        for lists in self.computed_batches(layout, computed) {
            for items in vector_lists(&lists?)?.iter() {
                let items = items.map(|items| filter(&items, &is_not_null(&items)?)).transpose()?;
                ranges.push(items.as_ref().map(|items| items.len()))?;
                items.map_or(Ok(()), |items| spill.append(&items))?;
            }
            job.advance(0)?;
        }
        let mut scratch = BufWriter::new(objects.scratch_file()?);
        spill.write(&mut scratch)?;
        scratch.flush().map_err(|e| Error::io("writing vectors to a scratch file", e))?;
        let column = Mapped::from_file(scratch.get_ref().path())?;

        let mut object =
            objects.create(&unique_path(shard, self.meta.id, &index.id.to_string(), "maxsim"))?;
        let control = self.begin_build(index, ranges.items().into(), job);
        let built = MaxSimIndex::build(index.kind, &ranges, &column, &control, &mut object);
        *job.building.lock() = None;
        built?;
        if !column.is_whole() {
            return Err(Error::new(SqlState::IO_ERROR, "vectors in a scratch file could not be read back"));
        }
        object.finish()
    }
}
