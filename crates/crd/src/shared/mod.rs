//! Types that several kinds share.

mod metadata;
mod pods;
mod quantity;
mod reference;
mod span;
mod storage;
mod volume;

pub use metadata::CommonMetadata;
pub use pods::{PodOverrides, Resources};
pub use quantity::bytes_of;
pub(crate) use quantity::millicores_of;
pub use reference::{LocalRef, OrchestratorRef, SiteRef};
pub use span::{Span, SpanError};
pub use storage::{ObjectCredentials, StorageLocation};
pub use volume::{RetainPolicy, Volume, VolumePolicy};
