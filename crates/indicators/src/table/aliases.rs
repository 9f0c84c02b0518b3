//! Decides whether the hashes in a row belong to one file, or each column is a list of its own.

use crate::{
    IndicatorKind, IndicatorRole, ReadError,
    collector::{Collector, Item},
};

/// The relation between the hashes of a row, as far as the header shows it.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Rows {
    Files,
    Unrelated,
    /// The rows are files unless the columns end at different rows.
    #[default]
    Unknown,
}

/// The aliases of one table.
#[derive(Default)]
pub(super) struct Aliases {
    rows: Rows,
    /// The aliases that are listed after all if the rows turn out not to be files.
    provisional: Vec<(IndicatorKind, String)>,
    /// One bit for each hash column that had a hash in any row.
    used_columns: u32,
    /// The same for the last row that had a hash.
    last_columns: u32,
}

impl Aliases {
    pub(super) fn new(rows: Rows) -> Self {
        Self { rows, ..Self::default() }
    }

    /// Leaves only the strongest hash of a file listed, so that the file gets one finding.
    ///
    /// `columns` are the positions of the hashes in `cells`, strongest first, and `role` is that of the row.
    pub(super) fn mark(&mut self, columns: &[usize], cells: &mut [Vec<Item>], role: IndicatorRole) {
        if self.rows == Rows::Unrelated {
            return;
        }
        let (mut strongest, mut filled) = (None, 0_u32);
        for (bit, &at) in columns.iter().enumerate() {
            let Some(cell) = cells.get_mut(at) else { continue };
            let first = cell.iter().find_map(Item::listed_hash);
            filled |= u32::from(first.is_some()) << bit;
            let Some(best) = strongest else {
                strongest = first;
                continue;
            };
            for item in cell.iter_mut().filter(|item| item.listed_hash().is_some_and(|kind| kind != best)) {
                item.demote_hash(IndicatorRole::Alias);
                if let Item::Value { kind, value, .. } = item
                    && self.rows == Rows::Unknown
                    && role.is_listed()
                {
                    self.provisional.push((*kind, value.clone()));
                }
            }
        }
        if filled != 0 {
            (self.used_columns, self.last_columns) = (self.used_columns | filled, filled);
        }
    }

    /// Ends the table, and lists the aliases if its columns ended at different rows.
    pub(super) fn finish(self, out: &mut Collector) -> Result<(), ReadError> {
        if self.used_columns == self.last_columns {
            return Ok(());
        }
        self.provisional.into_iter().try_for_each(|hash| out.list_alias(hash))
    }
}
