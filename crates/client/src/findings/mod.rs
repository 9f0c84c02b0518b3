//! Reads findings from the objects that the leader lists.

mod cursor;
mod download;
mod history;
pub mod incomplete;
mod listing;
mod objects;
mod outline;
mod pass;
mod read;
mod read_ahead;
mod skipped;
mod superseded;
mod unknown_ids;
mod unseen;

pub use cursor::{Cursor, CursorError, ObjectId};
pub use download::{Download, storage_key};
pub use history::{ReplacedFinding, RuleCatalog, RuleStatus, find_in_history};
pub use listing::Listing;
pub use objects::ObjectReader;
pub use outline::{Interest, Outlines};
pub use pass::{Batch, Pass, list_objects};
pub use read::{Condition, Filter, Glob, ReadSummary, RuleNames, presence_of, quote, read, read_indexed, read_pass};
pub use skipped::{SkippedObjects, is_lost_object, report_lost_object};
pub use superseded::remove_found_in_history;
pub use unknown_ids::{unknown_ids, unknown_ids_warning};
pub use unseen::{LastPass, UnseenBatch, UnseenReader};
