//! The alerts that a sender holds in memory: those at its cursor, and a bounded number after them.

use scheduling::Cursor;

use crate::reader::Item;

/// Maximum number of items in a round: enough for 4 requests of the largest batch size. The queue is refilled only
/// while it is below this size, so it exceeds the size by at most the items of one read.
pub(crate) const WINDOW: usize = 4_000;

#[derive(Default)]
pub(crate) struct Queue {
    items: Vec<Item>,
    /// The position up to which the outbox has been read.
    end: Cursor,
}

impl Queue {
    /// Drops the items before the destination's cursor.
    pub(crate) fn advance_to(&mut self, cursor: Cursor) {
        self.items.drain(..self.items.partition_point(|item| item.position < cursor));
        if self.items.is_empty() {
            self.items = Vec::new(); // frees the buffer of a large entry
        }
        self.end = self.end.max(cursor);
    }

    /// Appends the items that were read from [`Self::end`] up to `end`.
    pub(crate) fn extend(&mut self, items: Vec<Item>, end: Cursor) {
        self.items.extend(items);
        self.end = end;
    }

    pub(crate) fn end(&self) -> Cursor {
        self.end
    }

    pub(crate) fn is_full(&self) -> bool {
        self.items.len() >= WINDOW
    }

    /// Returns the items for the next round.
    pub(crate) fn window(&self) -> &[Item] {
        &self.items[..self.items.len().min(WINDOW)]
    }

    /// Returns the cursor position after the first `handled` items. The position also skips any filtered-out alerts
    /// that directly follow those items.
    pub(crate) fn position_after(&self, handled: usize) -> Cursor {
        self.items.get(handled).map_or(self.end, |item| item.position)
    }
}
