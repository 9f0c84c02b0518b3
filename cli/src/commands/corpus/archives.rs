//! The archive options of `dragnet corpus`, and `dragnet corpus set`, which changes only those.

use anyhow::{Result, bail};
use protocol::v1;
use types::{ArchiveLimits, Name};

use super::{find, find_existing};
use crate::{archive_args::ArchiveLimitArgs, commands::Context, render::archives::setting};

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Archives")]
pub(super) struct ArchiveArgs {
    /// Scan the files inside archives. This is the default for a new corpus, and each --max-archive option implies it.
    /// An existing corpus keeps the archive settings that are not given
    #[arg(long)]
    archives: bool,
    /// Scan archives only as they are, without unpacking them
    #[arg(long, conflicts_with_all = ["archives", "ArchiveLimitArgs"])]
    no_archives: bool,
    #[command(flatten)]
    limits: ArchiveLimitArgs,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Turning archives on or off rescans the corpus. Raising a limit rescans only the archives that reached it. In \
Kubernetes, change the Corpus resource instead.

Examples:
  dragnet corpus set programs --archives
  dragnet corpus set incoming --max-archive-depth 12 --max-archive-size 16GiB")]
pub struct Set {
    /// Name of the corpus
    name: Name,
    #[command(flatten)]
    archives: ArchiveArgs,
}

impl ArchiveArgs {
    fn turns_on(&self) -> bool {
        self.archives || self.limits.is_set()
    }

    /// Returns the setting to request for a corpus, or `None` to leave it to the cluster.
    pub(super) async fn request(&self, name: &Name, ctx: &Context) -> Result<Option<v1::ArchiveSetting>> {
        let existing = if self.turns_on() { find(name, ctx).await? } else { None };
        Ok(self.applied_to(existing.as_ref().and_then(limits_of)))
    }

    fn applied_to(&self, current: Option<ArchiveLimits>) -> Option<v1::ArchiveSetting> {
        let limits = self.turns_on().then(|| self.limits.apply(current.unwrap_or_default()));
        (self.turns_on() || self.no_archives).then(|| limits.into())
    }

    /// Returns the limits that the corpus now has. Fails if the cluster ignored a request to open archives.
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

    /// Returns a warning if a new corpus did not get the default.
    pub(super) fn warning(&self, name: &Name, response: &v1::PutCorpusResponse) -> Option<String> {
        let is_off = !response.archives.is_some_and(|setting| setting.enabled);
        (response.created && is_off && !self.no_archives).then(|| {
            format!(
                "warning: archives are not opened, because a member runs an older release or is unreachable; later, \
                 run `dragnet corpus set {name} --archives`"
            )
        })
    }
}

/// Returns a corpus's limits, or `None` if it does not open archives.
pub(super) fn limits_of(corpus: &v1::Corpus) -> Option<ArchiveLimits> {
    let v1::ArchiveLimits { max_depth, max_members, max_total_bytes } = corpus.archives?;
    Some(ArchiveLimits { max_depth, max_members, max_total_bytes })
}

pub(super) async fn set(Set { name, archives: args }: Set, ctx: &mut Context) -> Result<()> {
    let corpus = find_existing(&name, ctx).await?;
    let before = limits_of(&corpus);
    let Some(requested) = args.applied_to(before) else {
        bail!("nothing to change; pass --archives, --no-archives or a --max-archive option");
    };
    let v1::Corpus { key, url, max_file_bytes, listing_interval_ms, datasets, include, exclude, .. } = corpus;
    let archives = Some(requested);
    let request =
        v1::PutCorpusRequest { key, url, max_file_bytes, listing_interval_ms, datasets, include, exclude, archives };
    let after = args.confirmed(&ctx.cluster.put_corpus(request).await?)?;
    if ctx.out.is_json() {
        return ctx.out.object(&serde_json::json!({ "name": name, "archives": after }));
    }
    let rescan = if before.is_some() == after.is_some() { "" } else { "; its files will be rescanned" };
    ctx.out.line(format!("corpus {name}: archives are {}{rescan}", setting(after)))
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
