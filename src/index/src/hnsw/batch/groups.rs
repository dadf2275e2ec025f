//! Items grouped by a small number, in one array.

pub(super) struct Groups<T> {
    items: Vec<T>,
    /// The position of each group's first item, followed by the number of items.
    starts: Vec<usize>,
}

impl<T: Copy + Default> Groups<T> {
    /// Sorts items into `count` groups by counting. Within a group, items keep their order.
    pub(super) fn new(count: usize, keyed: impl Iterator<Item = (u32, T)> + Clone) -> Groups<T> {
        // The cursor of a group begins at its start, and ends where the start of the next group belongs.
        let mut starts = vec![0; count + 2];
        keyed.clone().for_each(|(group, _)| starts[group as usize + 2] += 1);
        (2..starts.len()).for_each(|at| starts[at] += starts[at - 1]);
        let mut items = vec![T::default(); starts.pop().unwrap_or(0)];
        keyed.for_each(|(group, item)| {
            let cursor = &mut starts[group as usize + 1];
            items[*cursor] = item;
            *cursor += 1;
        });
        Groups { items, starts }
    }

    pub(super) fn get(&self, group: u32) -> &[T] {
        &self.items[self.starts[group as usize]..self.starts[group as usize + 1]]
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = &[T]> {
        self.starts.windows(2).map(|bounds| &self.items[bounds[0]..bounds[1]])
    }

    /// Returns the items of all groups, group after group.
    pub(super) fn items(&self) -> &[T] {
        &self.items
    }
}
