//! The archive options of `dragnet corpus`.

use anyhow::{Result, bail};
use protocol::v1;
use types::{ArchiveLimits, Name};

use super::find;
use crate::{archive_args::ArchiveLimitArgs, commands::Context};

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Archives")]
pub(super) struct ArchiveArgs {
    /// Scan the files inside archives. This is the default for a new corpus, and each --max-archive option implies it.
    /// For an existing corpus, omitted archive options keep their current values
    #[arg(long)]
    archives: bool,
    /// Scan each archive as a single file, without unpacking it
    #[arg(long, conflicts_with_all = ["archives", "ArchiveLimitArgs"])]
    no_archives: bool,
    #[command(flatten)]
    limits: ArchiveLimitArgs,
}

impl ArchiveArgs {
    fn turns_on(&self) -> bool {
        self.archives || self.limits.is_set()
    }

    /// Returns the archive setting to request for a corpus, or `None` to let the cluster choose.
    pub(super) async fn request(&self, name: &Name, ctx: &Context) -> Result<Option<v1::ArchiveSetting>> {
        let existing = if self.turns_on() { find(name, ctx).await? } else { None };
        Ok(self.applied_to(existing.as_ref().and_then(limits_of)))
    }

    /// Returns the archive setting for `UpdateCorpus`, in which a limit of 0 keeps its current value.
    pub(super) fn change(&self) -> Option<v1::ArchiveSetting> {
        self.applied_to(Some(ArchiveLimits { max_depth: 0, max_members: 0, max_total_bytes: 0 }))
    }

    pub(super) fn applied_to(&self, current: Option<ArchiveLimits>) -> Option<v1::ArchiveSetting> {
        let limits = self.turns_on().then(|| self.limits.apply(current.unwrap_or_default()));
        (self.turns_on() || self.no_archives).then(|| limits.into())
    }

    /// Returns the corpus's archive limits from the cluster's response. Fails if the user enabled archives but the
    /// cluster's release does not support them.
    pub(super) fn confirmed(&self, response: &v1::PutCorpusResponse) -> Result<Option<ArchiveLimits>> {
        match response.archives {
            Some(setting) => Ok(setting.to_limits()?),
            None if self.turns_on() => {
                bail!(
                    "the corpus was saved, but the cluster runs an older release that cannot open archives; upgrade it"
                )
            }
            None => Ok(None),
        }
    }

    /// Returns a warning if archive unpacking is off for a new corpus although `--no-archives` was not given.
    pub(super) fn warning(&self, name: &Name, response: &v1::PutCorpusResponse) -> Option<String> {
        let is_off = !response.archives.is_some_and(|setting| setting.enabled);
        (response.created && is_off && !self.no_archives).then(|| {
            format!(
                "warning: archives are not opened, because a member runs an older release; after the upgrade, \
                 run `dragnet corpus set {name} --archives`"
            )
        })
    }
}

/// Returns a corpus's archive limits, or `None` if it does not unpack archives.
pub(super) fn limits_of(corpus: &v1::Corpus) -> Option<ArchiveLimits> {
    let v1::ArchiveLimits { max_depth, max_members, max_total_bytes } = corpus.archives?;
    Some(ArchiveLimits { max_depth, max_members, max_total_bytes })
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        archives: ArchiveArgs,
    }

    fn parse(options: &str) -> Result<ArchiveArgs, clap::Error> {
        Ok(CommandLine::try_parse_from(["corpus"].into_iter().chain(options.split_whitespace()))?.archives)
    }

    #[test]
    fn options_change_only_what_they_name() {
        let current = ArchiveLimits { max_members: 7, ..ArchiveLimits::DEFAULT };
        let request = |options, current| parse(options).unwrap().applied_to(current).map(|it| it.to_limits().unwrap());
        assert_eq!(request("", Some(current)), None);
        assert_eq!(request("--no-archives", Some(current)), Some(None));
        assert_eq!(request("--archives", Some(current)), Some(Some(current)));
        assert_eq!(request("--archives", None), Some(Some(ArchiveLimits::DEFAULT)));
        let deeper = ArchiveLimits { max_depth: 64, ..current };
        assert_eq!(request("--max-archive-depth 64", Some(current)), Some(Some(deeper)));
    }

    #[test]
    fn contradictions_and_limits_out_of_range_are_rejected() {
        for options in [
            "--archives --no-archives",
            "--no-archives --max-archive-depth 2",
            "--max-archive-depth 0",
            "--max-archive-depth 65",
            "--max-archive-members 10000001",
            "--max-archive-size 1025GiB",
        ] {
            assert!(parse(options).is_err(), "{options}");
        }
    }

    #[test]
    fn older_cluster_is_reported() {
        let (name, response) =
            (Name::new("files").unwrap(), v1::PutCorpusResponse { created: true, ..Default::default() });
        assert!(parse("--archives").unwrap().confirmed(&response).is_err());
        assert!(parse("").unwrap().warning(&name, &response).unwrap().contains("corpus set files --archives"));
        assert_eq!(parse("--no-archives").unwrap().warning(&name, &response), None);
    }
}
