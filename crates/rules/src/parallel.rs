//! An order-preserving parallel map.

use std::{
    iter,
    num::NonZeroUsize,
    panic,
    sync::atomic::{AtomicUsize, Ordering},
    thread,
};

/// Minimum number of items that justifies starting threads.
const MIN_PARALLEL_ITEMS: usize = 16;
/// Maximum number of threads. More threads would not help, because memory access becomes the bottleneck.
const MAX_THREADS: usize = 16;
/// Stack size, equal to that of a main thread because rules can be deeply nested.
const STACK_BYTES: usize = 8 << 20;

/// Applies `work` to each item and returns the results in order.
pub(crate) fn map<T: Sync, R: Send>(items: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let cores =
        if items.len() < MIN_PARALLEL_ITEMS { 1 } else { thread::available_parallelism().map_or(1, NonZeroUsize::get) };
    if cores == 1 {
        return items.iter().map(work).collect();
    }
    let next = AtomicUsize::new(0);
    let take = || {
        let index = next.fetch_add(1, Ordering::Relaxed);
        Some((index, work(items.get(index)?)))
    };
    let drain = || iter::from_fn(take).collect::<Vec<_>>();
    let mut done = thread::scope(|scope| {
        let start = |_| thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, drain).ok();
        let threads: Vec<_> = (1..cores.min(MAX_THREADS)).filter_map(start).collect();
        let mut done = drain();
        let joined =
            threads.into_iter().map(|thread| thread.join().unwrap_or_else(|reason| panic::resume_unwind(reason)));
        done.extend(joined.flatten());
        done
    });
    done.sort_unstable_by_key(|(index, _)| *index);
    done.into_iter().map(|(_, result)| result).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn preserves_item_order() {
        for count in [0, 1, MIN_PARALLEL_ITEMS, 1000] {
            let items: Vec<usize> = (0..count).collect();
            assert_eq!(map(&items, |item| item * 2), items.iter().map(|item| item * 2).collect::<Vec<_>>());
        }
    }
}
