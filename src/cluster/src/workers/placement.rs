//! Assigns a table's segments to query nodes by rendezvous hashing with bounded loads. Gateways that know the same segments and
//! nodes agree without communicating. When a node joins or leaves, few segments other than its own move.

use quiver_storage::SegmentSize;
use std::cmp::Reverse;

/// A node takes up to this multiple of an even share of the rows. Plain rendezvous hashing gives the busiest of 8 nodes 7 of 32
/// segments.
const LOAD_FACTOR: f64 = 1.1;

/// Returns the owner of each segment, as a position in `seeds`, which has a number for each node and must not be empty.
pub(super) fn owners(segments: &[SegmentSize], seeds: &[u64]) -> Vec<usize> {
    let rows: u64 = segments.iter().map(|segment| u64::from(segment.rows)).sum();
    let load_max = (rows as f64 / seeds.len() as f64 * LOAD_FACTOR) as u64;
    let mut largest_first: Vec<usize> = (0..segments.len()).collect();
    // Sorting by order of magnitude keeps a segment's position stable among others of about its size.
    largest_first.sort_unstable_by_key(|at| (Reverse(segments[*at].rows.max(1).ilog2()), segments[*at].id));
    let (mut owners, mut loads) = (vec![0; segments.len()], vec![0; seeds.len()]);
    for at in largest_first {
        let SegmentSize { id, rows, .. } = segments[at];
        // A node with room is preferred. If none has room, the least loaded node is chosen.
        let rank = |node: &usize| {
            let excess = (loads[*node] + u64::from(rows)).saturating_sub(load_max);
            (Reverse(excess), mix(id.0 ^ seeds[*node]))
        };
        owners[at] = (0..seeds.len()).max_by_key(rank).unwrap_or_default();
        loads[owners[at]] += u64::from(rows);
    }
    owners
}

/// The finalizer of SplitMix64.
fn mix(mut value: u64) -> u64 {
    value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quiver_base::SegmentId;

    fn segments(count: u64) -> Vec<SegmentSize> {
        let segment =
            |at| SegmentSize { id: SegmentId(mix(at + 1)), rows: 100_000 + at as u32, vector_bytes: 0 };
        (0..count).map(segment).collect()
    }

    fn seeds(count: u64) -> Vec<u64> {
        (1_000..1_000 + count).map(mix).collect()
    }

    #[test]
    fn no_node_has_much_more_than_its_share() {
        for (count, nodes, most) in
            [(32, 8, 4), (8, 8, 1), (3, 8, 1), (250, 100, 3), (400, 10, 44), (5, 1, 5)]
        {
            let owners = owners(&segments(count), &seeds(nodes));
            let load = |node| owners.iter().filter(|owner| **owner == node).count();
            assert!((0..nodes as usize).all(|node| load(node) <= most), "{count} segments on {nodes} nodes");
        }
    }

    #[test]
    fn a_new_node_or_segment_moves_few_others() {
        let before = owners(&segments(400), &seeds(10));
        let moved = |after: Vec<usize>| before.iter().zip(after).filter(|(old, new)| **old != *new).count();
        assert!(moved(owners(&segments(400), &seeds(11))) <= 2 * 400 / 11);
        assert!(moved(owners(&segments(401), &seeds(10))) <= 20);
    }

    #[test]
    fn the_order_of_the_segments_does_not_matter() {
        let (mut segments, seeds) = (segments(50), seeds(4));
        let mut expected = owners(&segments, &seeds);
        segments.reverse();
        expected.reverse();
        assert_eq!(owners(&segments, &seeds), expected);
    }
}
