//! The details of a held feed update, and their conversion from protobuf messages.

use protocol::{ConvertError, v1};
use serde::Serialize;
use types::Digest;
use utoipa::ToSchema;

/// The rules of a held revision that matched the known-good corpus, and those that would lose files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct HeldReview {
    /// SHA-256 of the held sources.
    #[schema(value_type = String)]
    pub digest: Digest,
    /// Up to 200 rules, most findings first. Empty if the revision is held for another reason.
    pub rules: Vec<HeldRule>,
    /// Number of further rules that matched.
    pub rules_omitted: u32,
    /// Up to 200 rules that would lose findings or samples, most files first.
    pub losses: Vec<HeldRule>,
    /// Number of further rules that would.
    pub losses_omitted: u32,
}

/// A rule that matched known-good files, or that would lose files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct HeldRule {
    pub namespace: String,
    pub rule: String,
    /// Number of those files.
    pub findings: u64,
    /// Up to 5 of the files. Each list of a review has at most 50, so this may be empty.
    pub files: Vec<HeldFile>,
}

/// A known-good file that a rule matched, or a file that it would lose.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct HeldFile {
    /// Path of the stored file, escaped for display and cut to 256 characters.
    pub path: String,
    /// The path within the archive, if a member matched.
    #[schema(required)]
    pub member: Option<String>,
    /// SHA-256 of the stored file.
    #[schema(value_type = String)]
    pub sha256: Digest,
}

impl TryFrom<v1::HeldReview> for HeldReview {
    type Error = ConvertError;

    fn try_from(wire: v1::HeldReview) -> Result<Self, ConvertError> {
        let rules = wire.rules.into_iter().map(rule).collect::<Result<_, _>>()?;
        let losses = wire.losses.into_iter().map(rule).collect::<Result<_, _>>()?;
        Ok(Self {
            digest: digest("review.digest", &wire.digest)?,
            rules,
            rules_omitted: wire.rules_omitted,
            losses,
            losses_omitted: wire.losses_omitted,
        })
    }
}

fn rule(v1::HeldRule { namespace, rule, findings, files }: v1::HeldRule) -> Result<HeldRule, ConvertError> {
    Ok(HeldRule { namespace, rule, findings, files: files.into_iter().map(file).collect::<Result<_, _>>()? })
}

fn file(v1::HeldFile { path, member, sha256 }: v1::HeldFile) -> Result<HeldFile, ConvertError> {
    Ok(HeldFile { path, member: protocol::non_empty(member), sha256: digest("sha256", &sha256)? })
}

fn digest(field: &'static str, bytes: &[u8]) -> Result<Digest, ConvertError> {
    Digest::try_from(bytes).map_err(|source| ConvertError::Digest { field, source })
}
