//! Generates the values of a benchmark's records. Each is a slice of one block, stamped with the
//! run's id and the record's due time.

use std::collections::VecDeque;
use std::time::Duration;

/// The run's id and the due time, eight bytes each.
pub(super) const STAMP_BYTES: usize = 16;
/// Larger than a batch, so that the compression codec never sees the same value twice.
const BLOCK_BYTES: usize = 4 << 20;
const WORDS: [&str; 8] = [
    "order", "payment", "user", "cart", "item", "session", "query", "retry",
];

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(super) enum Content {
    /// Words and numbers, which compress about as well as JSON
    Text,
    /// Random bytes, which do not compress
    Random,
}

/// Distinguishes this run's records from others in the same topic.
#[derive(Clone, Copy, Debug)]
pub(super) struct Run([u8; 8]);

impl Run {
    /// When a record of this run was due; `None` for any other record.
    pub(super) fn due(self, value: &[u8]) -> Option<Duration> {
        let nanos = value.strip_prefix(&self.0)?.first_chunk()?;
        Some(Duration::from_nanos(u64::from_be_bytes(*nanos)))
    }
}

pub(super) struct Payloads {
    run: Run,
    block: Vec<u8>,
    position: usize,
    /// The value sizes, used in rotation. The next one is at the front.
    sizes: VecDeque<usize>,
    value: Vec<u8>,
}

impl Payloads {
    pub(super) fn new(content: Content, sizes: &[usize]) -> Self {
        let length = BLOCK_BYTES + sizes.iter().max().unwrap_or(&0);
        let mut block = Vec::with_capacity(length);
        while block.len() < length {
            match content {
                Content::Random => block.extend(rand::random::<[u8; 32]>()),
                Content::Text => {
                    let word = || WORDS[rand::random_range(..WORDS.len())];
                    let number = rand::random::<u16>();
                    block.extend(format!("\"{}\":\"{} {number}\",", word(), word()).bytes());
                }
            }
        }
        Self {
            run: Run(rand::random()),
            block,
            position: 0,
            sizes: sizes.iter().copied().collect(),
            value: Vec::new(),
        }
    }

    pub(super) fn run(&self) -> Run {
        self.run
    }

    /// Returns the next value. The stamp is truncated if the value is too short for it.
    pub(super) fn next(&mut self, due: Duration) -> &[u8] {
        let size = self.sizes.pop_front().unwrap_or_default();
        self.sizes.push_back(size);
        let nanos = u64::try_from(due.as_nanos()).unwrap_or(u64::MAX);
        let end = self.position + size.saturating_sub(STAMP_BYTES);
        self.value.clear();
        self.value.extend(self.run.0);
        self.value.extend(nanos.to_be_bytes());
        self.value
            .extend_from_slice(self.block.get(self.position..end).unwrap_or_default());
        self.value.truncate(size);
        self.position = end % BLOCK_BYTES;
        &self.value
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_take_turns_and_only_the_own_run_reads_a_stamp() {
        let sizes = [0, STAMP_BYTES, BLOCK_BYTES + 100];
        let mut payloads = Payloads::new(Content::Random, &sizes);
        let run = payloads.run();
        let due = Duration::from_micros(1234);
        for size in sizes.repeat(3) {
            let value = payloads.next(due);
            assert_eq!(value.len(), size);
            assert_eq!(run.due(value), (size > 0).then_some(due));
            assert_eq!(Run([0; 8]).due(value), None);
        }
    }
}
