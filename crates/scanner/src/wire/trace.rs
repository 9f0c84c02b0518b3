//! The parts of [`super::Settings`] that only the `yara` command uses.

use serde::{Deserialize, Serialize};
use types::RulesetSource;

/// Requests an [`engine::trace()`] of every file, in addition to its scan.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Trace {
    /// The rules to evaluate, in order.
    pub sources: Vec<RulesetSource>,
    /// This field and `module_fields` are described in [`engine::TraceOptions`].
    pub console: bool,
    pub module_fields: bool,
}

/// The serialised form of [`engine::ModuleData`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ModuleData {
    pub module: String,
    #[serde(with = "rules::as_bytes")]
    pub bytes: Vec<u8>,
}
