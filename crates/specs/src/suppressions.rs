//! The entries of a SuppressionList.

use crd::{SuppressionEntry, SuppressionListSpec, manifest::ValidationError};
use protocol::v1;
use types::{Name, SuppressionTarget, Timestamp};

/// The schema's limit on entries. It also bounds the work for a request that the API server has not checked.
const MAX_ENTRIES: usize = 256;

/// Validates an entry, and returns its target and its expiry. An entry that has expired is valid.
pub fn suppression(entry: &SuppressionEntry) -> Result<(SuppressionTarget, Option<Timestamp>), String> {
    let expires_at_ms = entry.expires_at.as_deref().map(expiry_ms).transpose()?;
    let request = v1::PutSuppressionRequest {
        target: Some(v1::SuppressionTarget::from(&target(entry)?)),
        reason: entry.reason.clone(),
        expires_at_ms,
        ..v1::PutSuppressionRequest::default()
    };
    let target = request.validate(Timestamp(0)).map_err(|error| error.to_string())?;
    findings::check_scope(&target)?;
    Ok((target, expires_at_ms.map(Timestamp)))
}

fn target(entry: &SuppressionEntry) -> Result<SuppressionTarget, String> {
    match (&entry.sha256, &entry.ruleset, &entry.rule, &entry.path) {
        (Some(sha256), None, None, None) => {
            sha256.parse().map(SuppressionTarget::Hash).map_err(|error| format!("sha256: {error}"))
        }
        (None, ruleset, Some(rule), Some(path)) => {
            let ruleset = ruleset.as_deref().map(Name::new).transpose().map_err(|error| format!("ruleset: {error}"))?;
            Ok(SuppressionTarget::Rule { ruleset, rule: rule.clone(), path: path.clone() })
        }
        _ => Err("set either sha256 alone, or rule and path".to_owned()),
    }
}

/// Parses an expiry. The result is at least 1, so that it passes validation at time 0.
fn expiry_ms(text: &str) -> Result<u64, &'static str> {
    let time: jiff::Timestamp =
        text.parse().map_err(|_| "expiresAt must be a time before the year 9999, such as 2030-01-31T00:00:00Z")?;
    Ok(time.as_millisecond().max(1).unsigned_abs())
}

pub(crate) fn check(spec: &SuppressionListSpec) -> Vec<ValidationError> {
    if spec.entries.len() > MAX_ENTRIES {
        let message = format!("a list can have at most {MAX_ENTRIES} entries; split it into several lists");
        return vec![ValidationError { field: "spec.entries".to_owned(), message }];
    }
    let error = |(index, entry): (usize, &SuppressionEntry)| {
        suppression(entry).err().map(|message| ValidationError { field: format!("spec.entries[{index}]"), message })
    };
    spec.entries.iter().enumerate().filter_map(error).collect()
}
