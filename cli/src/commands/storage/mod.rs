//! `dragnet storage check`: tests whether a location works as a corpus and as cluster storage, without a cluster.

mod as_cluster_storage;
mod as_corpus;
mod identity;
mod location;
mod report;

use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use store::profiles::Profiles;
use types::Tenant;

use self::{location::Location, report::Report};
use crate::{commands::corpus::bucket_url, render::Out};

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Test whether a bucket or directory works as a corpus and as cluster storage
    Check(CheckArgs),
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Lists the location, requests a second page, and reads a file. It uses this machine's credentials and needs no cluster. \
Each failure comes with a remedy, and the exit code is 1 if any check fails.

Examples:
  dragnet storage check s3://samples/incoming
  dragnet storage check s3://lab --storage-profiles profiles.yaml --tenant red
  dragnet storage check s3://dragnet/blue --cluster-storage
  dragnet storage check /mnt/samples --json")]
pub struct CheckArgs {
    /// A directory, or a URL that begins with file://, s3://, gs:// or az://
    #[arg(value_name = "URL")]
    location: PathBuf,

    /// Also test writes, conditional writes and deletes, in a temporary folder below the URL
    #[arg(long)]
    cluster_storage: bool,

    /// Read with the profile that this file has for the URL, as a worker does. Profiles never apply to cluster storage
    #[arg(long, value_name = "FILE", conflicts_with = "cluster_storage")]
    storage_profiles: Option<PathBuf>,
}

pub async fn run(Command::Check(args): Command, tenant: &Tenant, out: &mut Out) -> Result<()> {
    let url = args.location.to_string_lossy();
    // The report repeats the URL.
    let has_secret = |url: url::Url| url.password().is_some() || url.query().is_some();
    ensure!(!url.parse().is_ok_and(has_secret), "a URL cannot have a password or a query; write '?' in a key as %3F");
    // URL parsers drop both, so the test objects would be written outside of the folder that is removed.
    let has_fragment = url.parse().is_ok_and(|url: url::Url| url.fragment().is_some());
    let ends_with_space = bucket_url(&args.location).is_some_and(|url| url.ends_with(|last: char| last <= ' '));
    ensure!(!has_fragment && !ends_with_space, "a URL cannot have '#' or end with a space; write them as %23 and %20");
    let profiles = args.storage_profiles.as_deref().map(Profiles::read).transpose();
    let profiles = profiles.context("--storage-profiles: failed to load the file")?.unwrap_or_default();

    let mut report = Report::new(&url);
    match Location::open(&args.location, &profiles, tenant, &mut report.identity) {
        Ok(location) => {
            // Without a listing, the test objects could not be removed.
            if as_corpus::check(&location, &mut report).await && args.cluster_storage {
                as_cluster_storage::check(&location, &mut report).await?;
            }
        }
        Err(failure) => _ = report.add("open", Err(failure)),
    }
    report.print(args.cluster_storage, out)
}
