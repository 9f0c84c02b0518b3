//! Compares the records of two shards.

use std::{cmp::Ordering, ops::ControlFlow};

use rocksdb::DBRawIterator;

use super::Shard;
use crate::Error;

impl Shard {
    /// Calls `visit` in key order for each key that only one of two shards has, or that has another value in each.
    ///
    /// Compares up to `max_keys` keys, starting at the key `from`. Returns `Break` with the key at which to resume if
    /// more remain. Does not fill the block cache.
    pub fn compare(
        &self,
        other: &Self,
        from: &[u8],
        max_keys: usize,
        visit: impl FnMut(&[u8]),
    ) -> Result<ControlFlow<Vec<u8>>, Error> {
        // A fault marks only the innermost guard, so each shard is read under its own.
        let mut ours = Cursor::new(self, from)?;
        let mut theirs = Cursor::new(other, from)?;
        merge(&mut ours, &mut theirs, max_keys, visit)
    }
}

fn merge(
    ours: &mut Cursor<'_>,
    theirs: &mut Cursor<'_>,
    max_keys: usize,
    mut visit: impl FnMut(&[u8]),
) -> Result<ControlFlow<Vec<u8>>, Error> {
    let mut compared = 0;
    loop {
        let order = match (ours.is_at_end, theirs.is_at_end) {
            (true, true) => return Ok(ControlFlow::Continue(())),
            (false, true) => Ordering::Less,
            (true, false) => Ordering::Greater,
            (false, false) => ours.key.cmp(&theirs.key),
        };
        let key = if order.is_le() { &ours.key } else { &theirs.key };
        if compared == max_keys {
            return Ok(ControlFlow::Break(key.clone()));
        }
        compared += 1;
        if order.is_ne() || ours.value != theirs.value {
            visit(key);
        }
        if order.is_le() {
            ours.advance(DBRawIterator::next)?;
        }
        if order.is_ge() {
            theirs.advance(DBRawIterator::next)?;
        }
    }
}

/// A position in a shard, with a copy of the record there.
struct Cursor<'s> {
    shard: &'s Shard,
    records: DBRawIterator<'s>,
    key: Vec<u8>,
    value: Vec<u8>,
    is_at_end: bool,
}

impl<'s> Cursor<'s> {
    fn new(shard: &'s Shard, from: &[u8]) -> Result<Self, Error> {
        let mut read_options = shard.options.read_options();
        read_options.fill_cache(false);
        let records = shard.guarded(|| shard.database.raw_iterator_cf_opt(shard.family(), read_options))?;
        let mut cursor = Self { shard, records, key: Vec::new(), value: Vec::new(), is_at_end: false };
        cursor.advance(|records| records.seek(from))?;
        Ok(cursor)
    }

    fn advance(&mut self, step: impl FnOnce(&mut DBRawIterator<'s>)) -> Result<(), Error> {
        let Self { shard, records, key, value, is_at_end } = self;
        shard.guarded(|| {
            step(records);
            let Some((next_key, next_value)) = records.item() else {
                *is_at_end = true;
                return records.status().map_err(|source| shard.read_error(source));
            };
            next_key.clone_into(key);
            next_value.clone_into(value);
            Ok(())
        })?
    }
}
