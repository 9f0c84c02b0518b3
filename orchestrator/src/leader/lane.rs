//! Divides a worker's on-demand requests (orders) into lanes, so that long ones do not delay short ones.

use protocol::v1::{self, read_file_order::Action, scan_order::Part};

/// A class of orders that has its own slots on each worker that supports [`v1::OrderKind::Lanes`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    /// Orders that scan, compile or transfer a file. On a worker without lanes, all orders.
    Main,
    /// Reads of one file's details, strings or bytes.
    Inspection,
    /// Look-ups by path or name, which visit every segment, and previews of a location.
    PathLookUp,
    HashLookUp,
    /// Lookups of one hash in datasets, which may wait for a server that is down.
    Datasets,
    /// Comparisons of two versions of a dataset, which may read both in full.
    DatasetChanges,
}

impl Lane {
    /// Returns the lane of the order that starts with `part`.
    pub(crate) fn of(part: &Part) -> Self {
        match part {
            Part::HashIndex(_) => Self::HashLookUp,
            Part::LookUpFiles(order) if order.query.as_ref().is_some_and(|it| it.hashes.is_empty()) => Self::PathLookUp,
            Part::LookUpDatasets(_) => Self::Datasets,
            Part::DatasetChanges(_) => Self::DatasetChanges,
            Part::Preview(_) => Self::PathLookUp,
            Part::LookUpFiles(_) => Self::HashLookUp,
            Part::ReadFile(v1::ReadFileOrder { action: Some(Action::Inspect(_) | Action::Read(_)), .. }) => {
                Self::Inspection
            }
            Part::ReadFile(_)
            | Part::Begin(_)
            | Part::Chunk(_)
            | Part::Credit(_)
            | Part::Dropped(_)
            | Part::TestRules(_)
            | Part::CompileFeed(_)
            | Part::Search(_)
            | Part::EstimateReads(_) => Self::Main,
        }
    }

    /// Returns the number of orders that one worker runs at once in this lane. Workers rely on the single slots of
    /// `Main` and `Inspection`. Their look-ups share one memory budget.
    pub(crate) fn slots(self) -> usize {
        match self {
            Self::Main | Self::Inspection | Self::PathLookUp => 1,
            Self::HashLookUp => 2,
            // Each order holds at most 16 values of 64 KiB.
            Self::Datasets => 4,
            // Each order holds at most 100,000 hashes, in about 13 MB.
            Self::DatasetChanges => 2,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_orders_share_no_lane_with_hash_look_ups_or_inspections() {
        let read = |action| Part::ReadFile(v1::ReadFileOrder { action: Some(action), ..Default::default() });
        let look_up = |query| Part::LookUpFiles(v1::LookUpFilesOrder { query: Some(query), ..Default::default() });
        for (part, lane) in [
            (Part::TestRules(Default::default()), Lane::Main),
            (Part::Search(Default::default()), Lane::Main),
            (read(Action::DownloadCredits(4)), Lane::Main),
            (read(Action::Inspect(Default::default())), Lane::Inspection),
            (look_up(v1::FileQuery { path: b"tmp".to_vec(), ..Default::default() }), Lane::PathLookUp),
            (look_up(v1::FileQuery { hashes: vec![vec![0; 32]], ..Default::default() }), Lane::HashLookUp),
            (Part::HashIndex(Default::default()), Lane::HashLookUp),
        ] {
            assert_eq!(Lane::of(&part), lane, "{part:?}");
        }
    }
}
