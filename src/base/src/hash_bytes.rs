//! PostgreSQL's hash of a byte string on a little-endian machine.

/// Bob Jenkins's lookup3, with PostgreSQL's initial state and treatment of the last block.
pub fn hash_bytes(bytes: &[u8], seed: u64) -> u64 {
    let mut state = [0x9E37_79B9_u32.wrapping_add(bytes.len() as u32).wrapping_add(3_923_095); 3];
    if seed != 0 {
        add(&mut state, [(seed >> 32) as u32, seed as u32, 0]);
        mix(&mut state);
    }
    let (blocks, rest) = bytes.as_chunks::<12>();
    for block in blocks {
        add(&mut state, words(block));
        mix(&mut state);
    }
    let mut last = [0; 12];
    last[..rest.len()].copy_from_slice(rest);
    let [first, second, third] = words(&last);
    add(&mut state, [first, second, third << 8]);
    for (step, rotation) in [14, 11, 25, 16, 4, 14, 24].into_iter().enumerate() {
        let (changed, other) = ((step + 2) % 3, state[(step + 1) % 3]);
        state[changed] = (state[changed] ^ other).wrapping_sub(other.rotate_left(rotation));
    }
    (u64::from(state[1]) << 32) | u64::from(state[2])
}

fn words(block: &[u8; 12]) -> [u32; 3] {
    std::array::from_fn(|at| u32::from_le_bytes(block.as_chunks().0[at]))
}

fn add(state: &mut [u32; 3], words: [u32; 3]) {
    state.iter_mut().zip(words).for_each(|(own, word)| *own = own.wrapping_add(word));
}

fn mix(state: &mut [u32; 3]) {
    for (step, rotation) in [4, 6, 8, 16, 19, 4].into_iter().enumerate() {
        let (changed, next, previous) = (step % 3, (step + 1) % 3, (step + 2) % 3);
        state[changed] = state[changed].wrapping_sub(state[previous]) ^ state[previous].rotate_left(rotation);
        state[previous] = state[previous].wrapping_add(state[next]);
    }
}
