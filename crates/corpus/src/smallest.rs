//! Selects the smallest items of a stream, using bounded memory.

/// Approximate number of samples to keep for every `capacity` discarded items.
const SAMPLES_PER_CAPACITY: usize = 64;

/// Keeps the smallest items that were pushed, and a sample of the others. Each push takes amortized constant time.
#[derive(Debug)]
pub struct Smallest<T> {
    items: Vec<T>,
    capacity: usize,
    samples: Vec<T>,
    stride: usize,
    discarded: usize,
}

/// The result of a [`Smallest`].
#[derive(Debug)]
pub struct Selection<T> {
    /// The smallest items, sorted.
    pub items: Vec<T>,
    /// A sorted sample of the larger items.
    pub samples: Vec<T>,
    /// The number of items that each sample represents.
    pub stride: u64,
}

impl<T: Ord> Smallest<T> {
    pub fn new(capacity: usize) -> Self {
        let stride = (capacity / SAMPLES_PER_CAPACITY).max(1);
        Self { items: Vec::new(), capacity, samples: Vec::new(), stride, discarded: 0 }
    }

    pub fn push(&mut self, item: T) {
        self.items.push(item);
        if self.items.len() > self.capacity.saturating_add(self.capacity / 4) {
            self.discard_excess();
        }
    }

    pub fn finish(mut self) -> Selection<T> {
        self.discard_excess();
        self.items.sort_unstable();
        self.samples.sort_unstable();
        Selection { items: self.items, samples: self.samples, stride: self.stride as u64 }
    }

    fn discard_excess(&mut self) {
        if self.items.len() <= self.capacity {
            return;
        }
        self.items.select_nth_unstable(self.capacity);
        for item in self.items.drain(self.capacity..) {
            if self.discarded.is_multiple_of(self.stride) {
                self.samples.push(item);
            }
            self.discarded += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_the_smallest_and_samples_the_rest() {
        let mut smallest = Smallest::new(640);
        (0..10_000_u32).for_each(|number| smallest.push(number * 7_919 % 10_000));
        let Selection { items, samples, stride } = smallest.finish();
        assert_eq!(items, (0..640).collect::<Vec<_>>());
        assert_eq!((samples.len(), stride), (936, 10));
        assert!(samples.is_sorted() && samples[0] >= 640);
    }
}
