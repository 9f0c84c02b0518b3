//! Disposable on-disk indexes of findings.
//!
//! ```text
//! ListFindings ──► Changes ──► Index::apply ───────┐
//! objects ──► Batch ──► Index::add ──► run files ──┴──► Snapshot ──► pages, facets, groups
//!                                  Triage and policy ──────┘
//! ```
//! An [`Index`] stores one tenant's findings in immutable column files, called runs. A query scans the columns that it
//! needs, a small block at a time. It returns only findings from the objects in the leader's latest listing. That
//! listing is the source of truth, so the index files can be deleted at any time.
//!
//! A [`RuleIndex`] records only which rules have findings in which objects. It is for short-lived clients that read
//! the objects anyway, because they need the matched bytes. An [`OutlineCache`] lets them skip objects by any other
//! condition. None of the three stores those bytes.
//!
//! All calls block, and none uses the network.

mod batch;
mod by_id;
mod cache_file;
mod compaction;
mod directory;
mod error;
mod hosts;
mod index;
mod join;
mod listed;
mod object;
mod outline;
mod query;
mod rule;
mod rule_index;
mod run;
mod snapshot;
mod suppressed;
mod triage;
mod undo;

pub use batch::Batch;
pub use directory::Directory;
pub use error::{Error, Result};
pub use index::Index;
pub use listed::{Changes, ListedObject};
pub use outline::OutlineCache;
pub use query::{
    Counts, Cursor, DayCounts, Facets, Filter, Group, GroupBy, HashPrefix, Histogram, Hit, InvalidCursor,
    InvalidHashPrefix, Page, SortBy, StateCounts, Summary,
};
pub use rule::Rule;
pub use rule_index::RuleIndex;
pub use snapshot::{Coverage, Entry, Snapshot};
pub use triage::Triage;
pub use undo::{TriageValues, UndoPlan, UndoStep};

type HashMap<K, V> = std::collections::HashMap<K, V, foldhash::fast::RandomState>;
