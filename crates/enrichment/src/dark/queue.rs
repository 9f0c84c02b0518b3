//! A queue of answers that are waiting to be compared, with a size limit in bytes.
//!
//! Enqueueing adds to a lookup's latency. To keep it cheap, all answers of a lookup are copied into one buffer instead
//! of being allocated per key.

use std::{collections::VecDeque, sync::Mutex};

use tokio::sync::Notify;
use types::Lock as _;

use super::comparison::Reply;
use crate::{Lookup, Variants, Version};

/// An estimate of the memory that a chunk takes besides its entries, including the allocator's overhead.
const CHUNK_OVERHEAD: usize = 2 * size_of::<Chunk>() + 32;

pub(super) struct Queue {
    max_bytes: usize,
    state: Mutex<State>,
    not_empty: Notify,
}

#[derive(Default)]
struct State {
    chunks: VecDeque<Chunk>,
    /// Total size of the chunks in the queue, plus the dequeued chunks that have not been released yet.
    bytes: usize,
}

/// The answers of one lookup.
pub(super) struct Chunk {
    /// Generates the alternative spellings to try if a key is missing. Kept so that the comparison tries the same
    /// spellings as the original lookup.
    pub(super) variants: Variants,
    /// Each entry's key, followed by its value.
    data: Vec<u8>,
    entries: Vec<Entry>,
}

struct Entry {
    key_len: usize,
    value_len: Option<usize>,
    version: Version,
}

impl Queue {
    pub(super) fn new(max_bytes: usize) -> Self {
        Self { max_bytes, state: Mutex::default(), not_empty: Notify::new() }
    }

    /// Enqueues the answers that fit within the size limit, and returns the number of answers dropped. `answers` must
    /// not contain [`Lookup::Unavailable`].
    pub(super) fn push(&self, mut answers: Vec<(&[u8], &Lookup)>, variants: Variants) -> usize {
        let offered = answers.len();
        let mut state = self.state.locked();
        let mut room = self.max_bytes.saturating_sub(state.bytes + CHUNK_OVERHEAD);
        answers.retain(|(key, lookup)| {
            let rest = room.checked_sub(size_of::<Entry>() + data_len(key, lookup));
            room = rest.unwrap_or(room);
            rest.is_some()
        });
        if !answers.is_empty() {
            let chunk = Chunk::new(&answers, variants);
            state.bytes += chunk.bytes();
            state.chunks.push_back(chunk);
            self.not_empty.notify_one();
        }
        offered - answers.len()
    }

    /// Returns whether no answer is queued or being compared.
    pub(super) fn is_idle(&self) -> bool {
        self.state.locked().bytes == 0
    }

    /// Waits until the queue has a chunk.
    pub(super) async fn wait(&self) {
        while self.state.locked().chunks.is_empty() {
            self.not_empty.notified().await;
        }
    }

    /// Dequeues the oldest chunks until they total at least `keys` keys or the queue is empty. The chunks still count
    /// towards the size limit until they are passed to [`Self::release`].
    pub(super) fn take(&self, keys: usize) -> Vec<Chunk> {
        let (mut state, mut chunks, mut taken) = (self.state.locked(), Vec::new(), 0);
        while taken < keys
            && let Some(chunk) = state.chunks.pop_front()
        {
            taken += chunk.entries.len();
            chunks.push(chunk);
        }
        chunks
    }

    pub(super) fn release(&self, chunks: Vec<Chunk>) {
        let bytes: usize = chunks.into_iter().map(|chunk| chunk.bytes()).sum();
        self.state.locked().bytes -= bytes;
    }
}

fn data_len(key: &[u8], lookup: &Lookup) -> usize {
    key.len() + Reply::of(lookup).and_then(|reply| reply.value).map_or(0, <[u8]>::len)
}

impl Chunk {
    fn new(answers: &[(&[u8], &Lookup)], variants: Variants) -> Self {
        let mut data = Vec::with_capacity(answers.iter().map(|(key, lookup)| data_len(key, lookup)).sum());
        let mut entries = Vec::with_capacity(answers.len());
        for (key, lookup) in answers {
            let (value, version) = match lookup {
                Lookup::Found { value, version } => (Some(value.as_slice()), version),
                Lookup::Missing { version } => (None, version),
                Lookup::Unavailable(_) => continue,
            };
            data.extend_from_slice(key);
            data.extend_from_slice(value.unwrap_or_default());
            entries.push(Entry { key_len: key.len(), value_len: value.map(<[u8]>::len), version: version.clone() });
        }
        Self { variants, data, entries }
    }

    pub(super) fn keys(&self) -> usize {
        self.entries.len()
    }

    /// Returns each key with its answer.
    pub(super) fn answers(&self) -> impl Iterator<Item = (&[u8], Reply<'_>)> {
        let mut rest = self.data.as_slice();
        self.entries.iter().map(move |Entry { key_len, value_len, version }| {
            let (key, after_key) = rest.split_at(*key_len);
            let (value, after_value) = after_key.split_at(value_len.unwrap_or(0));
            rest = after_value;
            (key, Reply { value: value_len.map(|_| value), version: version.as_deref() })
        })
    }

    fn bytes(&self) -> usize {
        CHUNK_OVERHEAD + self.data.len() + self.entries.len() * size_of::<Entry>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::datasets::no_variants;

    fn found(bytes: usize) -> Lookup {
        Lookup::Found { value: vec![b'v'; bytes], version: Some("000001-0000000a".into()) }
    }

    #[test]
    fn returns_answers_in_order() {
        let queue = Queue::new(1 << 20);
        let answers = [(&b"a"[..], &found(3)), (b"", &Lookup::Missing { version: None }), (b"cc", &found(0))];
        assert_eq!(
            (queue.push(answers[..2].to_vec(), no_variants), queue.push(answers[2..].to_vec(), no_variants)),
            (0, 0)
        );
        let chunks = queue.take(3);
        let expected = answers.map(|(key, lookup)| (key, Reply::of(lookup).unwrap()));
        assert_eq!(Vec::from_iter(chunks.iter().flat_map(Chunk::answers)), expected);
        assert!(queue.take(1).is_empty());
    }

    #[test]
    fn answers_count_towards_the_limit_until_released() {
        let (queue, large, small) = (Queue::new(10_000), found(6_000), found(10));
        assert_eq!(queue.push(vec![(b"a", &large), (b"b", &large), (b"c", &small)], no_variants), 1);
        let chunks = queue.take(1);
        assert_eq!(Vec::from_iter(chunks[0].answers().map(|(key, _)| key)), [b"a", b"c"]);
        assert_eq!(queue.push(vec![(b"d", &large)], no_variants), 1);
        queue.release(chunks);
        assert_eq!(queue.push(vec![(b"d", &large)], no_variants), 0);
    }
}
