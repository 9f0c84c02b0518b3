//! Records the build options that determine a dataset version's content, so that builds can be compared.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::json;
use types::Digest;

use super::{Build, Listing, OnDuplicate, Value};

/// The build options that determine how keys are divided among shards, and whether they come from RocksDB. All steps of
/// a build must use the same values, or the version would be corrupt or misdescribed.
const LAYOUT_OPTIONS: [&str; 4] = ["partitioned", "shards", "prefix", "format"];

/// The values of the build options, keyed by command-line name. Options that are not set are null.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Parameters(BTreeMap<String, serde_json::Value>);

/// An option that differs between two steps of a build.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("--{option} was {earlier}, but is now {current}")]
pub struct ParameterMismatch {
    option: String,
    earlier: String,
    current: String,
}

impl Build {
    pub(super) fn parameters(&self) -> Parameters {
        let (value, columns) = match &self.value {
            Value::Column(column) => (Some(column), None),
            Value::Json | Value::Record { .. } => (None, None),
            Value::Columns(columns) => (None, Some(columns)),
        };
        let on_duplicate = match self.on_duplicate {
            // The two give the same version whenever both succeed.
            OnDuplicate::Auto | OnDuplicate::Error => "error",
            OnDuplicate::First => "first",
            OnDuplicate::Last => "last",
        };
        let mut options = vec![
            ("partitioned", json!(self.partitioned)),
            ("shards", json!(self.shards)),
            ("prefix", json!(self.key_prefix)),
            ("key", json!(self.key)),
            ("value", json!(value)),
            ("columns", json!(columns)),
            ("on-duplicate", json!(on_duplicate)),
        ];
        // Other formats omit these options, so that their digests match those that earlier releases recorded.
        if let Value::Record { column_family } = &self.value {
            options.extend([("format", json!("rocksdb")), ("column-family", json!(column_family))]);
        }
        Parameters(options.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
    }

    pub(super) fn fingerprint(&self) -> Option<Digest> {
        self.listing.as_ref().and_then(Listing::fingerprint)
    }

    pub(super) fn marked_dirs(&self) -> u32 {
        self.listing.as_ref().map_or(0, |listing| listing.marked_dirs)
    }

    /// Returns a digest of the build options and the source's file listing, or `None` if the listing has no
    /// fingerprint.
    pub(super) fn input_digest(&self) -> Option<Digest> {
        Some(self.parameters().input_digest(self.fingerprint()?))
    }

    /// Checks that this step of a distributed build uses the same options as an earlier step.
    ///
    /// For an unpartitioned source, only [`LAYOUT_OPTIONS`] are compared, because a separate check confirms that all
    /// steps read the same rows.
    pub(super) fn check_parameters(&self, earlier: &Parameters) -> Result<(), ParameterMismatch> {
        let describe = |value: &serde_json::Value| match value {
            serde_json::Value::Null | serde_json::Value::Bool(false) => "not set".to_owned(),
            serde_json::Value::Bool(true) => "set".to_owned(),
            value => value.to_string(),
        };
        let current = self.parameters();
        for option in current.0.keys().chain(earlier.0.keys()).collect::<BTreeSet<_>>() {
            let (earlier, current) = (earlier.get(option), current.get(option));
            if earlier != current && (self.partitioned || LAYOUT_OPTIONS.contains(&option.as_str())) {
                let option = option.clone();
                return Err(ParameterMismatch { option, earlier: describe(earlier), current: describe(current) });
            }
        }
        Ok(())
    }
}

impl Parameters {
    fn get(&self, option: &str) -> &serde_json::Value {
        self.0.get(option).unwrap_or(&serde_json::Value::Null)
    }

    /// Returns a digest of these parameters and the fingerprint of the source listing. Builds with the same input have
    /// the same digest.
    pub(super) fn input_digest(&self, fingerprint: Digest) -> Digest {
        Digest::of(json!([self, fingerprint]).to_string().as_bytes())
    }
}
