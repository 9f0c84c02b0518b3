//! The options that `alerts add` and `alerts set` share, and how they change a destination's settings.

use std::path::PathBuf;

use anyhow::Result;
use clap::{
    ValueEnum,
    builder::{PossibleValuesParser, TypedValueParser as _},
};
use client::alerts::DestinationSettings;
use types::{AlertFormat, DestinationSpec, Name, Severity};

use super::secrets::read_ca;
use crate::report::UsageError;

#[derive(Debug, clap::Args)]
pub(super) struct SettingArgs {
    /// Format of the requests; json, ocsf and ecs are signed webhooks [default: json]
    #[arg(long, value_parser = PossibleValuesParser::new(AlertFormat::ALL.map(AlertFormat::as_str))
        .try_map(|text| text.parse::<AlertFormat>()))]
    format: Option<AlertFormat>,
    /// Include the matched bytes, which may be confidential
    #[arg(long)]
    include_matches: bool,
    /// Maximum alerts per rule per hour; the rest are held back. 0 means no cap [default: 10 for Slack, otherwise 0]
    #[arg(long, value_name = "N")]
    max_per_rule_per_hour: Option<u32>,
    /// Maximum number of alerts in one request [default: 1 for Slack, otherwise 100]
    #[arg(long, value_name = "N")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(DestinationSpec::MAX_BATCH_SIZE)))]
    batch_size: Option<u32>,
    /// PEM file with the CAs that may sign the receiver's certificate [default: the system's CAs]
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// URL of the web UI, to which alerts link [default: the orchestrator's --web-url]
    #[arg(long, value_name = "URL")]
    web_url: Option<String>,
    /// For s3-tags, the IAM role that the orchestrator assumes instead of using a secret. The external ID is
    /// dragnet-TENANT
    #[arg(long, value_name = "ARN", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    role_arn: Option<String>,

    /// Only findings of this ruleset. May be repeated
    #[arg(long = "ruleset", value_name = "NAME", help_heading = "Filter")]
    rulesets: Vec<Name>,
    /// Only findings in this corpus. May be repeated
    #[arg(long = "corpus", value_name = "NAME", help_heading = "Filter")]
    corpora: Vec<Name>,
    /// Only rules whose name matches this pattern, such as `Webshell_*`. May be repeated
    #[arg(long = "rule", value_name = "PATTERN", value_parser = parse_pattern, help_heading = "Filter")]
    rules: Vec<String>,
    /// Only rules with this tag. May be repeated
    #[arg(long = "tag", value_name = "TAG", value_parser = parse_tag, help_heading = "Filter")]
    tags: Vec<String>,
    /// Only rules with this severity or a higher one. Excludes rules that have no severity
    #[arg(long, value_name = "LEVEL", help_heading = "Filter")]
    #[arg(value_parser = PossibleValuesParser::new(Severity::ALL.map(Severity::as_str))
        .try_map(|text| text.parse::<Severity>()))]
    min_severity: Option<Severity>,
    /// Also alert on files that could not be scanned
    #[arg(long, help_heading = "Filter")]
    unscanned: bool,
    /// Also send each change to the state, note or assignee of a selected finding, so that tickets can close
    #[arg(long, help_heading = "Filter")]
    triage: bool,
    /// Also send the first verdict of each file, and every change. Of the filters, only --corpus applies to them
    #[arg(long, help_heading = "Filter")]
    verdicts: bool,
}

/// A setting that `--clear` can reset, named after its option.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum Setting {
    Ruleset,
    Corpus,
    Rule,
    Tag,
    MinSeverity,
    Unscanned,
    Triage,
    Verdicts,
    IncludeMatches,
    MaxPerRulePerHour,
    BatchSize,
    CaFile,
    WebUrl,
    RoleArn,
}

impl Setting {
    pub(super) fn reset(self, settings: &mut DestinationSettings) {
        match self {
            Self::Ruleset => settings.filter.rulesets.clear(),
            Self::Corpus => settings.filter.corpora.clear(),
            Self::Rule => settings.filter.rules.clear(),
            Self::Tag => settings.filter.tags.clear(),
            Self::MinSeverity => settings.filter.min_severity = None,
            Self::Unscanned => settings.unscanned = false,
            Self::Triage => settings.triage = false,
            Self::Verdicts => settings.verdicts = false,
            Self::IncludeMatches => settings.include_matches = false,
            Self::MaxPerRulePerHour => settings.max_per_rule_per_hour = None,
            Self::BatchSize => settings.batch_size = None,
            Self::CaFile => settings.ca_pem = None,
            Self::WebUrl => settings.web_url = None,
            Self::RoleArn => settings.role_arn = None,
        }
    }
}

impl SettingArgs {
    /// Overwrites the settings that were given on the command line. Changing the format also resets the batch size and
    /// the hourly cap to the new format's defaults.
    pub(super) fn apply(self, settings: &mut DestinationSettings) -> Result<()> {
        if let Some(format) = self.format.filter(|format| *format != settings.format) {
            (settings.format, settings.batch_size, settings.max_per_rule_per_hour) = (format, None, None);
        }
        if let Some(path) = self.ca_file {
            settings.ca_pem = Some(read_ca(&path)?);
        }
        let (format, max) = (settings.format, formats::max_batch_size(settings.format));
        if self.batch_size.is_some_and(|size| size as usize > max) {
            return Err(UsageError(format!("--batch-size can be at most {max} for {format}")).into());
        }
        settings.unscanned |= self.unscanned;
        settings.triage |= self.triage;
        settings.verdicts |= self.verdicts;
        settings.include_matches |= self.include_matches;
        settings.max_per_rule_per_hour = self.max_per_rule_per_hour.or(settings.max_per_rule_per_hour);
        settings.batch_size = self.batch_size.or(settings.batch_size);
        settings.web_url = self.web_url.or(settings.web_url.take());
        settings.role_arn = self.role_arn.or(settings.role_arn.take());

        let filter = &mut settings.filter;
        replace(&mut filter.rulesets, self.rulesets);
        replace(&mut filter.corpora, self.corpora);
        replace(&mut filter.rules, self.rules);
        replace(&mut filter.tags, self.tags);
        filter.min_severity = self.min_severity.or(filter.min_severity);
        Ok(())
    }
}

/// Parses a wildcard pattern for rule names. Rejects patterns that no rule name can match, because such a pattern would
/// filter out every alert.
fn parse_pattern(text: &str) -> Result<String, String> {
    types::check_rule_pattern(text).map(|()| text.to_owned())
}

fn parse_tag(text: &str) -> Result<String, String> {
    types::check_tag(text).map(|()| text.to_owned())
}

fn replace<T>(list: &mut Vec<T>, given: Vec<T>) {
    if !given.is_empty() {
        *list = given;
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: SettingArgs,
    }

    fn apply(line: &str, mut settings: DestinationSettings) -> DestinationSettings {
        Line::parse_from(format!("set {line}").split(' ')).args.apply(&mut settings).unwrap();
        settings
    }

    fn configured() -> DestinationSettings {
        let line = "--ruleset a --corpus b --rule c* --tag d --min-severity high --unscanned --include-matches \
                    --max-per-rule-per-hour 5 --batch-size 7 --web-url https://ui --triage --verdicts --role-arn arn:a";
        apply(line, DestinationSettings::new(AlertFormat::Json))
    }

    #[test]
    fn options_replace_only_their_own_settings() {
        let mut expected = configured();
        expected.filter.tags = ["e", "f"].map(str::to_owned).into();
        assert_eq!(apply("--tag e --tag f --format json", configured()), expected);
    }

    #[test]
    fn new_format_resets_the_batch_size_and_the_cap() {
        let slack = apply("--format slack", configured());
        assert_eq!((slack.format, slack.batch_size, slack.max_per_rule_per_hour), (AlertFormat::Slack, None, None));
        assert_eq!(apply("--format ecs --batch-size 2", configured()).batch_size, Some(2));
    }

    #[test]
    fn every_setting_can_be_cleared() {
        let mut settings = DestinationSettings { ca_pem: Some("pem".to_owned()), ..configured() };
        Setting::value_variants().iter().for_each(|setting| setting.reset(&mut settings));
        assert_eq!(settings, DestinationSettings::new(AlertFormat::Json));
    }

    #[test]
    fn filters_that_can_never_match_are_rejected() {
        assert_eq!(parse_pattern("Web?hell_*").unwrap(), "Web?hell_*");
        assert!(["", "a,b", "[ab]*", "ns:rule"].iter().all(|text| parse_pattern(text).is_err()));
        assert!(parse_tag("apt_29").is_ok() && parse_tag("apt*").is_err());
    }
}
