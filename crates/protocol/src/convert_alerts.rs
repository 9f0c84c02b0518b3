//! Converts alert destination settings between Protobuf messages and `types`.

use types::{AlertFilter, AlertFormat, DestinationSpec, Name, Sealed, Severity};

use crate::{ConvertError, names, non_empty, v1};

impl From<AlertFormat> for v1::AlertFormat {
    fn from(format: AlertFormat) -> Self {
        match format {
            AlertFormat::Json => Self::Json,
            AlertFormat::Ocsf => Self::Ocsf,
            AlertFormat::Ecs => Self::Ecs,
            AlertFormat::SplunkHec => Self::SplunkHec,
            AlertFormat::Slack => Self::Slack,
            AlertFormat::S3Tags => Self::S3Tags,
        }
    }
}

impl From<Severity> for v1::Severity {
    fn from(severity: Severity) -> Self {
        match severity {
            Severity::Informational => Self::Informational,
            Severity::Low => Self::Low,
            Severity::Medium => Self::Medium,
            Severity::High => Self::High,
            Severity::Critical => Self::Critical,
        }
    }
}

/// Parses a severity field. An unknown value is rejected, because ignoring it would select other findings than
/// intended.
pub(crate) fn severity(field: &'static str, value: i32) -> Result<Option<Severity>, ConvertError> {
    let severity = Severity::ALL.into_iter().find(|it| i32::from(v1::Severity::from(*it)) == value);
    if severity.is_none() && value != i32::from(v1::Severity::Unspecified) {
        return Err(ConvertError::Unknown { field, value });
    }
    Ok(severity)
}

impl From<&AlertFilter> for v1::AlertFilter {
    fn from(filter: &AlertFilter) -> Self {
        Self {
            rulesets: filter.rulesets.iter().map(Name::to_string).collect(),
            corpora: filter.corpora.iter().map(Name::to_string).collect(),
            rules: filter.rules.clone(),
            tags: filter.tags.clone(),
            min_severity: filter.min_severity.map_or(v1::Severity::Unspecified, v1::Severity::from).into(),
        }
    }
}

impl TryFrom<v1::AlertFilter> for AlertFilter {
    type Error = ConvertError;

    fn try_from(filter: v1::AlertFilter) -> Result<Self, ConvertError> {
        let v1::AlertFilter { rulesets, corpora, rules, tags, min_severity } = filter;
        let min_severity = severity("min_severity", min_severity)?;
        let (rulesets, corpora) = (names("rulesets", rulesets)?, names("corpora", corpora)?);
        Ok(Self { rulesets, corpora, rules, tags, min_severity })
    }
}

impl From<&DestinationSpec> for v1::DestinationSettings {
    fn from(spec: &DestinationSpec) -> Self {
        Self {
            format: v1::AlertFormat::from(spec.format).into(),
            filter: Some((&spec.filter).into()),
            unscanned: spec.unscanned,
            include_matches: spec.include_matches,
            max_per_rule_per_hour: Some(spec.max_per_rule_per_hour),
            batch_size: Some(spec.batch_size),
            ca_pem: spec.ca_pem.clone().unwrap_or_default(),
            web_url: spec.web_url.clone().unwrap_or_default(),
            paused: spec.paused,
            triage: Some(spec.triage),
            verdicts: Some(spec.verdicts),
            role_arn: spec.role_arn.clone(),
        }
    }
}

impl v1::DestinationSettings {
    /// Returns the alert format. Fails if it is missing or unknown.
    pub fn alert_format(&self) -> Result<AlertFormat, ConvertError> {
        let format = AlertFormat::ALL.into_iter().find(|it| i32::from(v1::AlertFormat::from(*it)) == self.format);
        format.ok_or(match self.format {
            0 => ConvertError::Missing { field: "format" },
            value => ConvertError::Unknown { field: "format", value },
        })
    }

    /// Converts these settings to a `DestinationSpec` with the given URL origin and encrypted secrets. Unset fields get
    /// the defaults for the destination's alert format. The caller must set `header_names`, and
    /// [validate](DestinationSpec::validate) the result.
    pub fn into_spec(self, origin: String, sealed: Sealed) -> Result<DestinationSpec, ConvertError> {
        let format = self.alert_format()?;
        Ok(DestinationSpec {
            format,
            origin,
            sealed,
            filter: self.filter.unwrap_or_default().try_into()?,
            unscanned: self.unscanned,
            include_matches: self.include_matches,
            max_per_rule_per_hour: self.max_per_rule_per_hour.unwrap_or(format.default_max_per_rule_per_hour()),
            batch_size: self.batch_size.unwrap_or(format.default_batch_size()),
            ca_pem: non_empty(self.ca_pem),
            web_url: non_empty(self.web_url),
            paused: self.paused,
            header_names: Vec::new(),
            triage: self.triage.unwrap_or(false),
            verdicts: self.verdicts.unwrap_or(false),
            role_arn: self.role_arn.and_then(non_empty),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec_of(settings: v1::DestinationSettings) -> Result<DestinationSpec, ConvertError> {
        settings.into_spec("https://example.org".to_owned(), Sealed::new([1]))
    }

    #[test]
    fn absent_settings_get_the_defaults_of_the_format() {
        for format in AlertFormat::ALL {
            let settings =
                v1::DestinationSettings { format: v1::AlertFormat::from(format).into(), ..Default::default() };
            let expected = DestinationSpec::new(format, "https://example.org".to_owned(), Sealed::new([1]));
            assert_eq!(spec_of(settings).unwrap(), expected);
        }
    }

    #[test]
    fn every_setting_round_trips() {
        for severity in Severity::ALL {
            let spec = DestinationSpec {
                filter: AlertFilter {
                    rulesets: vec!["apt".parse().unwrap()],
                    corpora: vec!["mail".parse().unwrap()],
                    rules: vec!["web*".to_owned()],
                    tags: vec!["shell".to_owned()],
                    min_severity: Some(severity),
                },
                unscanned: true,
                include_matches: true,
                max_per_rule_per_hour: 0,
                batch_size: 7,
                ca_pem: Some("ca".to_owned()),
                web_url: Some("https://ui".to_owned()),
                paused: true,
                triage: true,
                role_arn: Some("arn:a".to_owned()),
                ..DestinationSpec::new(AlertFormat::Slack, "https://example.org".to_owned(), Sealed::new([1]))
            };
            assert_eq!(spec_of((&spec).into()).unwrap(), spec);
        }
    }

    #[test]
    fn unknown_formats_and_severities_are_rejected() {
        let error = |format, min_severity| {
            let filter = Some(v1::AlertFilter { min_severity, ..Default::default() });
            spec_of(v1::DestinationSettings { format, filter, ..Default::default() }).unwrap_err().to_string()
        };
        assert_eq!(error(0, 0), "the field format is missing");
        assert_eq!(error(99, 0), "the field format has the unknown value 99");
        assert_eq!(error(1, 6), "the field min_severity has the unknown value 6");
    }
}
