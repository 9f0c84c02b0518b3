//! Converts the settings of a corpus between Protobuf messages and `types`.

use types::{ArchiveLimits, ArchivePatch, CorpusPatch, CorpusSpec, HostPattern, IndexSpec, ReadBudget};

use crate::{ConvertError, convert_budget::read_budget, names, read_budget_text, v1};

impl<T: ToString> FromIterator<T> for v1::StringList {
    fn from_iter<I: IntoIterator<Item = T>>(values: I) -> Self {
        Self { values: values.into_iter().map(|value| value.to_string()).collect() }
    }
}

impl TryFrom<v1::UpdateCorpusRequest> for CorpusPatch {
    type Error = ConvertError;
    fn try_from(request: v1::UpdateCorpusRequest) -> Result<Self, ConvertError> {
        let archives = |v1::ArchiveSetting { enabled, limits }| {
            if enabled { ArchivePatch::On(unchecked_limits(limits.unwrap_or_default())) } else { ArchivePatch::Off }
        };
        Ok(Self {
            max_file_bytes: request.max_file_bytes,
            max_container_bytes: request.max_container_bytes,
            scan_large_files: request.scan_large_files,
            default_containers: false,
            listing_interval_ms: request.listing_interval_ms,
            datasets: request.datasets.map(|list| names("datasets", list.values)).transpose()?,
            dataset_roles: request.dataset_roles.map(|roles| roles.to_roles()).transpose()?,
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

/// Returns a request without a key.
impl From<CorpusPatch> for v1::UpdateCorpusRequest {
    fn from(patch: CorpusPatch) -> Self {
        Self {
            key: None,
            max_file_bytes: patch.max_file_bytes,
            max_container_bytes: patch.max_container_bytes,
            scan_large_files: patch.scan_large_files,
            listing_interval_ms: patch.listing_interval_ms,
            datasets: patch.datasets.map(v1::StringList::from_iter),
            dataset_roles: patch.dataset_roles.as_ref().map(Into::into),
            include: patch.include.map(v1::StringList::from_iter),
            exclude: patch.exclude.map(v1::StringList::from_iter),
            archives: patch.archives.map(|archives| match archives {
                ArchivePatch::Off => v1::ArchiveSetting::default(),
                ArchivePatch::On(limits) => Some(limits).into(),
            }),
            adaptive_listing: patch.adaptive_listing,
            events: patch.events.map(|source| source.as_ref().into()),
            index_percent: patch.index_percent,
            no_compaction: patch.no_compaction,
            all_hashes: patch.all_hashes,
            read_budget: patch.read_budget.map(read_budget_text),
            host_pattern: patch.host_pattern.map(|pattern| host_pattern_text(pattern.as_ref())),
            gating_rulesets: patch.gating_rulesets.map(v1::StringList::from_iter),
        }
    }
}

/// Completes a `PutCorpusRequest` or an `UpdateCorpusRequest` with the fields that are the same in the other.
macro_rules! with_common_fields {
    ($other:ident, $request:ident { $($field:ident: $value:expr,)* }) => {
        v1::$request {
            $($field: $value,)*
            key: $other.key,
            max_container_bytes: $other.max_container_bytes,
            scan_large_files: $other.scan_large_files,
            events: $other.events,
            index_percent: $other.index_percent,
            no_compaction: $other.no_compaction,
            all_hashes: $other.all_hashes,
            read_budget: $other.read_budget,
            host_pattern: $other.host_pattern,
            gating_rulesets: $other.gating_rulesets,
            dataset_roles: $other.dataset_roles,
        }
    };
}

impl v1::PutCorpusRequest {
    /// Returns a request without a key. It [resets](Self::into_patch) some of the settings that `patch` omits.
    pub fn new(location: String, patch: CorpusPatch) -> Self {
        let wants_default = patch.default_containers;
        let update = v1::UpdateCorpusRequest::from(patch);
        with_common_fields!(
            update,
            PutCorpusRequest {
                url: location,
                default_containers: wants_default,
                max_file_bytes: update.max_file_bytes.unwrap_or_default(),
                listing_interval_ms: update.listing_interval_ms.unwrap_or_default(),
                datasets: update.datasets.unwrap_or_default().values,
                include: update.include.unwrap_or_default().values,
                exclude: update.exclude.unwrap_or_default().values,
                archives: update.archives,
                adaptive_listing: update.adaptive_listing,
            }
        )
    }

    /// Returns the settings that the cluster stored for this request.
    pub fn stored(self, response: &v1::PutCorpusResponse) -> Result<CorpusSpec, ConvertError> {
        let base = CorpusSpec::new(self.url.clone());
        let sent = self.into_patch(None)?.apply(base).map_err(ConvertError::Invalid)?;
        let archives = response.archives.unwrap_or_default().to_limits()?;
        Ok(with_features(CorpusSpec { archives, ..sent }, response.features.clone()))
    }

    /// Converts the settings to a patch. `before` holds the corpus's current settings, and is `None` for a new corpus.
    ///
    /// This request cannot tell an omitted size limit, interval, list or archive limit from an empty one, so the patch
    /// resets those. It asks for the default container size only if the corpus is new and the request limits no size.
    pub fn into_patch(self, before: Option<&CorpusSpec>) -> Result<CorpusPatch, ConvertError> {
        // An unchanged interval must not turn adaptive listing off, because older clients resend the current interval
        // whenever they change another setting.
        let interval_ms = CorpusSpec::effective_interval_ms(self.listing_interval_ms);
        let is_new_interval = before.is_none_or(|before| before.listing_interval_ms != interval_ms);
        let archives = self.archives.map(v1::ArchiveSetting::to_limits).transpose()?;
        let limits = self.archives.and_then(|setting| setting.limits).unwrap_or_default();
        let has_limit = self.max_container_bytes.is_some()
            || self.scan_large_files == Some(true)
            || [self.max_file_bytes, limits.max_members, limits.max_total_bytes] != [0; 3];
        let default_containers = self.default_containers && before.is_none() && !has_limit;
        let patch = CorpusPatch::try_from(with_common_fields!(
            self,
            UpdateCorpusRequest {
                max_file_bytes: Some(self.max_file_bytes),
                listing_interval_ms: Some(interval_ms),
                datasets: Some(v1::StringList { values: self.datasets }),
                include: Some(v1::StringList { values: self.include }),
                exclude: Some(v1::StringList { values: self.exclude }),
                archives: archives.map(Into::into),
                adaptive_listing: self.adaptive_listing.or(is_new_interval.then_some(self.listing_interval_ms == 0)),
            }
        ))?;
        Ok(CorpusPatch { default_containers, ..patch })
    }
}

impl From<&CorpusSpec> for v1::CorpusFeatures {
    fn from(spec: &CorpusSpec) -> Self {
        Self {
            adaptive_listing: spec.adaptive_listing,
            events: spec.events.as_ref().map(|source| Some(source).into()),
            index_percent: spec.index.map_or(0, |index| index.percent.into()),
            no_compaction: spec.no_compaction,
            all_hashes: spec.all_hashes,
            read_budget: read_budget_text(spec.read_budget),
            host_pattern: host_pattern_text(spec.host_pattern.as_ref()),
            gating_rulesets: spec.gating_rulesets.iter().map(ToString::to_string).collect(),
            dataset_roles: v1::DatasetRoles::if_any(&spec.dataset_roles),
        }
    }
}

impl v1::Corpus {
    /// Returns the corpus's settings. One with a value that only a later release knows counts as off.
    pub fn spec(&self) -> CorpusSpec {
        let spec = CorpusSpec {
            url: self.url.clone(),
            max_file_bytes: self.max_file_bytes,
            listing_interval_ms: self.listing_interval_ms,
            datasets: self.datasets.iter().flat_map(|name| name.parse()).collect(),
            include: self.include.clone(),
            exclude: self.exclude.clone(),
            archives: self.archives.map(unchecked_limits),
            ..CorpusSpec::default()
        };
        with_features(spec, self.features.clone())
    }
}

/// Completes `spec` with `features`. A release that reports none has none, and never merges segments.
fn with_features(spec: CorpusSpec, features: Option<v1::CorpusFeatures>) -> CorpusSpec {
    let features = features.unwrap_or(v1::CorpusFeatures { no_compaction: true, ..Default::default() });
    CorpusSpec {
        adaptive_listing: features.adaptive_listing,
        events: features.events.and_then(|source| source.to_source().ok()?),
        index: IndexSpec::new(features.index_percent).ok(),
        no_compaction: features.no_compaction,
        all_hashes: features.all_hashes,
        read_budget: ReadBudget::parse_setting(&features.read_budget).unwrap_or_default(),
        host_pattern: HostPattern::parse_setting(&features.host_pattern).unwrap_or_default(),
        gating_rulesets: features.gating_rulesets.iter().flat_map(|name| name.parse()).collect(),
        dataset_roles: features.dataset_roles.and_then(|roles| roles.to_roles().ok()).unwrap_or_default(),
        ..spec
    }
}

fn unchecked_limits(limits: v1::ArchiveLimits) -> ArchiveLimits {
    let v1::ArchiveLimits { max_depth, max_members, max_total_bytes, max_container_bytes, scan_large_files } = limits;
    ArchiveLimits { max_depth, max_members, max_total_bytes, max_container_bytes, scan_large_files }
}

/// Parses a pattern that a request may omit. `Some(None)` means no pattern.
fn host_pattern(text: Option<&str>) -> Result<Option<Option<HostPattern>>, ConvertError> {
    text.map(HostPattern::parse_setting).transpose().map_err(ConvertError::Invalid)
}

/// Returns a host pattern as messages have it: empty if there is none.
fn host_pattern_text(pattern: Option<&HostPattern>) -> String {
    pattern.map(ToString::to_string).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use types::EventSource;

    use super::*;
    use crate::corpus_settings::{changes, ignored, values};

    fn put(request: v1::PutCorpusRequest, before: Option<CorpusSpec>) -> CorpusSpec {
        let patch = request.into_patch(before.as_ref()).unwrap();
        patch.apply(before.unwrap_or_else(|| CorpusSpec::new(String::new()))).unwrap()
    }

    /// Returns a patch that changes every default.
    fn full_patch() -> CorpusPatch {
        CorpusPatch {
            max_file_bytes: Some(1),
            max_container_bytes: Some(2),
            scan_large_files: Some(true),
            default_containers: false,
            listing_interval_ms: Some(100),
            datasets: Some(vec!["packages".parse().unwrap()]),
            include: Some(vec!["*.exe".to_owned()]),
            exclude: Some(vec!["*.tmp".to_owned()]),
            archives: Some(ArchivePatch::On(ArchiveLimits::MAX)),
            adaptive_listing: Some(false),
            events: Some(Some(EventSource::Webhook)),
            index_percent: Some(8),
            no_compaction: Some(true),
            all_hashes: Some(false),
            read_budget: Some(Some(ReadBudget::Share(1_001))),
            host_pattern: Some(Some("{host}".parse().unwrap())),
            gating_rulesets: Some(vec!["gate".parse().unwrap()]),
            dataset_roles: Some([("packages".parse().unwrap(), types::DatasetRole::Good)].into()),
        }
    }

    #[test]
    fn every_setting_survives_each_message_and_has_a_name() {
        let default = CorpusSpec::new(String::new());
        let spec = full_patch().apply(default.clone()).unwrap();
        assert_eq!(CorpusPatch::try_from(v1::UpdateCorpusRequest::from(full_patch())).unwrap(), full_patch());
        assert_eq!(put(v1::PutCorpusRequest::new(String::new(), full_patch()), None), spec);
        let corpus = v1::Corpus {
            max_file_bytes: 1,
            listing_interval_ms: 100,
            datasets: vec!["packages".to_owned()],
            include: spec.include.clone(),
            exclude: spec.exclude.clone(),
            archives: spec.archives.map(Into::into),
            features: Some((&spec).into()),
            ..Default::default()
        };
        assert_eq!(corpus.spec(), spec);
        // The settings for containers and large files are fields of `archives`. The roles are part of `datasets`.
        let fields = format!("{:#?}", CorpusSpec::default()).matches(": ").count() + 2 - 1;
        assert_eq!((values(&spec).len(), changes(&default, &spec).len()), (fields, fields - 1));
    }

    #[test]
    fn settings_that_an_older_release_drops_are_named() {
        let request = v1::PutCorpusRequest::new(String::new(), full_patch());
        let names = |response| ignored(&full_patch(), &request.clone().stored(&response).unwrap()).unwrap();
        let spec = put(request.clone(), None);
        let (archives, features) = (Some(spec.archives.into()), Some((&spec).into()));
        assert!(names(v1::PutCorpusResponse { archives, features, ..Default::default() }).is_empty());
        let expected = [
            "max_container_bytes",
            "scan_large_files",
            "datasets",
            "archives",
            "events",
            "index",
            "read_budget",
            "gating_rulesets",
            "host_pattern",
        ];
        assert_eq!(names(v1::PutCorpusResponse::default()), expected);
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
            dataset_roles: [("packages".parse().unwrap(), types::DatasetRole::Bad)].into(),
            include: vec!["*.exe".to_owned()],
            exclude: vec!["*.tmp".to_owned()],
            ..kept.clone()
        };
        assert_eq!(put(v1::PutCorpusRequest::default(), Some(before)), kept);
        let archives = Some(v1::ArchiveSetting { enabled: true, limits: None });
        let after = put(v1::PutCorpusRequest { archives, ..Default::default() }, Some(kept));
        assert_eq!(after.archives, Some(ArchiveLimits { max_container_bytes: 1 << 40, ..ArchiveLimits::DEFAULT }));
    }

    #[test]
    fn default_container_size_is_for_a_new_corpus_without_size_limits() {
        let asking = || CorpusPatch { default_containers: true, ..CorpusPatch::default() };
        let limited = |max_depth, max_members, max_total_bytes| {
            let limits = ArchiveLimits {
                max_depth,
                max_members,
                max_total_bytes,
                max_container_bytes: 0,
                scan_large_files: false,
            };
            CorpusPatch { archives: Some(ArchivePatch::On(limits)), ..asking() }
        };
        for (patch, before, expected) in [
            (asking(), None, true),
            (limited(2, 0, 0), None, true),
            (CorpusPatch::default(), None, false),
            (asking(), Some(CorpusSpec::default()), false),
            (limited(0, 7, 0), None, false),
            (limited(0, 0, 7), None, false),
            (CorpusPatch { max_file_bytes: Some(512 << 20), ..asking() }, None, false),
            (CorpusPatch { max_container_bytes: Some(0), ..asking() }, None, false),
        ] {
            let received = v1::PutCorpusRequest::new(String::new(), patch.clone()).into_patch(before.as_ref());
            assert_eq!(received.unwrap().default_containers, expected, "{patch:?}");
        }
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
