//! Step 2: shows how the intrusion appears in the inbox, and what was kept out of it.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use cli::render::{count, plural};

use super::Demo;
use crate::demo::{
    inbox::{self, Noise},
    package_dataset::PackageDataset,
    results, story,
};

impl Demo<'_> {
    pub(super) async fn show_findings(&mut self, noise: Noise, dataset: Option<&PackageDataset>) -> Result<()> {
        let open = inbox::read(self.cluster).await?;
        let hosts: BTreeSet<_> = open.iter().filter_map(|finding| finding.host.as_ref()).collect();
        let on_hosts = open.iter().filter(|finding| finding.host.is_some()).count();
        let (findings, hosts) = (plural(on_hosts as u64, "open finding"), plural(hosts.len() as u64, "host"));
        self.heading(2, &format!("Findings: {findings} on {hosts}, from an e-mail's attachment to an implant"))?;
        for path in [story::EMAIL, story::WEB_SHELL, story::IMPLANT] {
            match inbox::most_severe(&open, path) {
                Some(finding) => results::print_finding(finding, self.out)?,
                None => ensure!(!self.examples.is_bundled(), "no rule matched {path}"),
            }
        }

        let Noise { suppressed, packaged, open } = noise;
        let (suppressed, packaged, open) = (count(suppressed), count(packaged), count(open));
        self.print(format!(
            "in this machine's files: {open} open, {suppressed} suppressed as routine, {packaged} closed as part of a \
             package"
        ))?;
        let Some(PackageDataset { packages, .. }) = dataset else {
            return self.print("NOT SHOWN: the dataset of packages, because no dpkg database lists these files");
        };
        let files = plural(packages.files, "unmodified file");
        let packages = plural(packages.packages as u64, "package");
        self.print(format!("a dataset lists {files} of {packages}, and adds the package to their findings"))
    }
}
