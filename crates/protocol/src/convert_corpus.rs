//! Converts the requests that change a corpus to patches.

use types::{ArchiveLimits, ArchivePatch, CorpusPatch, CorpusSpec, HostPattern};

use crate::{ConvertError, convert_budget::read_budget, names, v1};

impl<T: ToString> FromIterator<T> for v1::StringList {
    fn from_iter<I: IntoIterator<Item = T>>(values: I) -> Self {
        Self { values: values.into_iter().map(|value| value.to_string()).collect() }
    }
}

impl TryFrom<v1::UpdateCorpusRequest> for CorpusPatch {
    type Error = ConvertError;
    fn try_from(request: v1::UpdateCorpusRequest) -> Result<Self, ConvertError> {
        let archives = |v1::ArchiveSetting { enabled, limits }| {
            let v1::ArchiveLimits { max_depth, max_members, max_total_bytes } = limits.unwrap_or_default();
            let limits = ArchiveLimits { max_depth, max_members, max_total_bytes };
            if enabled { ArchivePatch::On(limits) } else { ArchivePatch::Off }
        };
        Ok(Self {
            max_file_bytes: request.max_file_bytes,
            listing_interval_ms: request.listing_interval_ms,
            datasets: request.datasets.map(|list| names("datasets", list.values)).transpose()?,
            include: request.include.map(|list| list.values),
            exclude: request.exclude.map(|list| list.values),
            archives: request.archives.map(archives),
            adaptive_listing: request.adaptive_listing,
            events: request.events.map(|source| source.to_source()).transpose()?,
            index_percent: request.index_percent,
            no_compaction: request.no_compaction,
            all_hashes: request.all_hashes,
            read_budget: read_budget(request.read_budget.as_deref())?,
            host_pattern: host_pattern(request.host_pattern.as_deref())?,
            gating_rulesets: request.gating_rulesets.map(|list| names("gating_rulesets", list.values)).transpose()?,
        })
    }
}

impl v1::PutCorpusRequest {
    /// Converts the settings to a patch. `before` holds the corpus's current settings, and is `None` for a new corpus.
    ///
    /// This request cannot tell an omitted size limit, interval, list or archive limit from an empty one, so the patch
    /// resets those.
    pub fn into_patch(self, before: Option<&CorpusSpec>) -> Result<CorpusPatch, ConvertError> {
        // An unchanged interval must not turn adaptive listing off, because older clients resend the current interval
        // whenever they change another setting.
        let interval_ms = CorpusSpec::effective_interval_ms(self.listing_interval_ms);
        let is_new_interval = before.is_none_or(|before| before.listing_interval_ms != interval_ms);
        let archives = self.archives.map(v1::ArchiveSetting::to_limits).transpose()?;
        Ok(CorpusPatch {
            max_file_bytes: Some(self.max_file_bytes),
            listing_interval_ms: Some(interval_ms),
            datasets: Some(names("datasets", self.datasets)?),
            include: Some(self.include),
            exclude: Some(self.exclude),
            archives: archives.map(|limits| limits.map_or(ArchivePatch::Off, ArchivePatch::On)),
            adaptive_listing: self.adaptive_listing.or(is_new_interval.then_some(self.listing_interval_ms == 0)),
            events: self.events.map(|source| source.to_source()).transpose()?,
            index_percent: self.index_percent,
            no_compaction: self.no_compaction,
            all_hashes: self.all_hashes,
            read_budget: read_budget(self.read_budget.as_deref())?,
            host_pattern: host_pattern(self.host_pattern.as_deref())?,
            gating_rulesets: self.gating_rulesets.map(|list| names("gating_rulesets", list.values)).transpose()?,
        })
    }
}

/// Parses a pattern that a request may omit. `Some(None)` means no pattern.
fn host_pattern(text: Option<&str>) -> Result<Option<Option<HostPattern>>, ConvertError> {
    text.map(HostPattern::parse_setting).transpose().map_err(ConvertError::Invalid)
}

/// Returns a host pattern as messages have it: empty if there is none.
pub fn host_pattern_text(pattern: Option<&HostPattern>) -> String {
    pattern.map(ToString::to_string).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use types::{EventSource, IndexSpec};

    use super::*;

    fn put(request: v1::PutCorpusRequest, before: Option<CorpusSpec>) -> CorpusSpec {
        let patch = request.into_patch(before.as_ref()).unwrap();
        patch.apply(before.unwrap_or_else(|| CorpusSpec::new(String::new()))).unwrap()
    }

    #[test]
    fn put_resets_the_older_settings_and_keeps_the_newer_ones() {
        let kept = CorpusSpec {
            archives: Some(ArchiveLimits::MAX),
            events: Some(EventSource::Webhook),
            index: Some(IndexSpec::DEFAULT),
            no_compaction: true,
            all_hashes: false,
            read_budget: Some(types::ReadBudget::Bytes(7)),
            host_pattern: Some("{host}".parse().unwrap()),
            gating_rulesets: vec!["gate".parse().unwrap()],
            ..CorpusSpec::new(String::new())
        };
        let before = CorpusSpec {
            max_file_bytes: 1,
            listing_interval_ms: 100,
            datasets: vec!["packages".parse().unwrap()],
            include: vec!["*.exe".to_owned()],
            exclude: vec!["*.tmp".to_owned()],
            ..kept.clone()
        };
        assert_eq!(put(v1::PutCorpusRequest::default(), Some(before)), kept);
        let archives = Some(v1::ArchiveSetting { enabled: true, limits: None });
        let after = put(v1::PutCorpusRequest { archives, ..Default::default() }, Some(kept));
        assert_eq!(after.archives, Some(ArchiveLimits::DEFAULT));
    }

    #[test]
    fn all_hashes_is_on_unless_a_request_turns_it_off() {
        let on = put(v1::PutCorpusRequest::default(), None);
        assert!(v1::CorpusFeatures::from(&on).all_hashes);
        let off = put(v1::PutCorpusRequest { all_hashes: Some(false), ..Default::default() }, None);
        assert!(!off.all_hashes);
        let patch = CorpusPatch::try_from(v1::UpdateCorpusRequest { all_hashes: Some(false), ..Default::default() });
        assert_eq!(patch.unwrap().apply(on), Ok(off));
    }

    #[test]
    fn listing_is_adaptive_unless_the_request_chooses_an_interval() {
        for (before, listing_interval_ms, adaptive_listing, expected) in [
            (None, 0, None, true),
            (None, 5_000, None, false),
            (None, 60_000, Some(true), true),
            (Some(true), 5_000, None, true),
            (Some(true), 60_000, None, false),
            (Some(true), 5_000, Some(false), false),
            (Some(false), 0, None, false),
        ] {
            let old = |adaptive_listing| CorpusSpec { adaptive_listing, ..CorpusSpec::new(String::new()) };
            let request = v1::PutCorpusRequest { listing_interval_ms, adaptive_listing, ..Default::default() };
            assert_eq!(put(request.clone(), before.map(old)).adaptive_listing, expected, "{before:?} {request:?}");
        }
    }
}
