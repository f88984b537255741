//! A queue that takes one item from each partition in rotation, so that a busy partition cannot
//! starve the others.

use std::collections::{BTreeMap, VecDeque};

use ottla_metadata::PartitionIndex;

/// One FIFO queue for each partition.
#[derive(Debug)]
pub(super) struct RoundRobinQueue<T> {
    queues: BTreeMap<PartitionIndex, VecDeque<T>>,
    /// The partitions with queued items, in the order in which they are served.
    order: VecDeque<PartitionIndex>,
    count: usize,
}

impl<T> RoundRobinQueue<T> {
    pub(super) const fn new() -> Self {
        Self {
            queues: BTreeMap::new(),
            order: VecDeque::new(),
            count: 0,
        }
    }

    pub(super) const fn item_count(&self) -> usize {
        self.count
    }

    pub(super) fn push(&mut self, partition: PartitionIndex, item: T) {
        let queue = self.queues.entry(partition).or_default();
        if queue.is_empty() {
            self.order.push_back(partition);
        }
        queue.push_back(item);
        self.count += 1;
    }

    pub(super) fn pop(&mut self) -> Option<T> {
        let partition = self.order.pop_front()?;
        let queue = self.queues.get_mut(&partition)?;
        let item = queue.pop_front()?;
        if queue.is_empty() {
            self.queues.remove(&partition);
        } else {
            self.order.push_back(partition);
        }
        self.count -= 1;
        Some(item)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_partition_delays_another_by_only_one_item() {
        let index = |number| PartitionIndex::from_wire(number).unwrap();
        let mut queue = RoundRobinQueue::new();
        for item in 0..4 {
            queue.push(index(0), item);
        }
        assert_eq!(queue.pop(), Some(0));
        queue.push(index(7), 70);
        assert_eq!(queue.item_count(), 4);
        let rest: Vec<_> = std::iter::from_fn(|| queue.pop()).collect();
        assert_eq!(rest, [1, 70, 2, 3]);
        assert_eq!(queue.item_count(), 0);
    }
}
