//! The demo's fictional intrusion: the files of a few hosts, a threat report, and the rules of a feed.
//!
//! An e-mail drops an implant on a workstation, which collects a deployment key. Web shells then appear on 2 web
//! servers. A later rule shows that the intruder was on a staging server a month before the e-mail, and a later list of
//! hashes finds the script that took the key. One variant of the web shell matches no rule, and is left for the user to
//! find as a similar file.

mod attachment;
mod files;

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use jiff::Timestamp;
use types::Digest;

use self::files::StoryFile;

/// The corpus that has the hosts' files, in one directory for each host.
pub(super) const CORPUS: &str = "fleet";
pub(super) const HOST_PATTERN: &str = "{host}/";

pub(super) const WEB_SHELL: &str = "web-01/var/www/shop/uploads/thumb.php";
pub(super) const EMAIL: &str = "ws-014/Users/accounts/Mail/overdue.eml";
pub(super) const IMPLANT: &str = "web-02/var/tmp/.cache/lanternd";
pub(super) const STOLEN_KEY: &str = "ws-014/ProgramData/SyncHelper/outbox/shop-deploy.pem";
pub(super) const EXAMPLE_PASSWORD: &str = "db-01/opt/backup/README";
/// The file that only the feed's update matches.
pub(super) const OLD_WEB_SHELL: &str = "staging-01/var/www/shop/lib/class-cache.php";
/// The file that only the second version of the list of bad hashes has. No rule matches it.
pub(super) const KEY_COLLECTOR: &str = "ws-014/ProgramData/SyncHelper/collect.cmd";
/// The file that the first version of that list has by mistake.
pub(super) const SUPPORT_TOOL: &str = "ws-022/Users/support/Tools/remote-help.cmd";
/// The address from which the intruder uses the web shell.
pub(super) const INTRUDER_ADDRESS: &str = "203.0.113.47";

/// Returns a text file of this directory. The binary has only a masked copy, so that no scanner matches the binary.
macro_rules! text {
    ($path:literal) => {{
        const TEXT: &[u8] = include_bytes!($path);
        static MASKED: [u8; TEXT.len()] = cli::examples::masked(TEXT);
        String::from_utf8_lossy(&cli::examples::unmasked(&MASKED)).into_owned()
    }};
}
use text;

/// The hosts' files, and the directory to which they are written.
#[derive(Debug)]
pub(super) struct Story {
    dir: PathBuf,
    existing: Vec<StoryFile>,
    arriving: Vec<StoryFile>,
}

impl Story {
    /// Generates the files with dates before `now`, for a directory in `root`. Writes nothing.
    pub(super) fn new(root: &Path, now: Timestamp) -> Result<Self> {
        let (existing, arriving) = files::generate(now)?.into_iter().partition(|file| file.modified.is_some());
        Ok(Self { dir: root.join(CORPUS), existing, arriving })
    }

    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(super) fn hosts(&self) -> u64 {
        let hosts: BTreeSet<_> = self.existing.iter().filter_map(|file| file.path.split('/').next()).collect();
        hosts.len() as u64
    }

    /// Writes the files that exist before the first scan. Returns their number.
    pub(super) fn write_existing(&self) -> Result<u64> {
        self.write(&self.existing)
    }

    /// Writes the files that arrive during the demo. Returns their number.
    pub(super) fn write_arriving(&self) -> Result<u64> {
        self.write(&self.arriving)
    }

    fn write(&self, files: &[StoryFile]) -> Result<u64> {
        // A listing could otherwise see a file while it is empty, and store it twice.
        let staged = self.dir.with_extension("new");
        for file in files {
            let path = self.dir.join(&file.path);
            file.write(&staged, &path).with_context(|| format!("failed to write {}", path.display()))?;
        }
        Ok(files.len() as u64)
    }

    /// Returns the hash of a host's file that exists before the first scan.
    pub(super) fn sha256(&self, path: &str) -> Result<Digest> {
        let file = self.existing.iter().find(|file| file.path == path).with_context(|| format!("{path} is missing"))?;
        Ok(Digest::of(file.content.as_bytes()))
    }

    /// Returns the number of whole days since a host's file was modified.
    pub(super) fn age_in_days(&self, path: &str) -> Result<u64> {
        let path = self.dir.join(path);
        let modified = fs::metadata(&path).and_then(|metadata| metadata.modified());
        let modified = modified.with_context(|| format!("failed to read the time of {}", path.display()))?;
        let age = modified.elapsed().context("the clock was set back")?;
        Ok(age.as_secs() / (24 * 60 * 60))
    }

    /// Returns the text of a threat report that names some of the files, and some indicators that no host has.
    pub(super) fn advisory(&self) -> Result<String> {
        Ok(text!("advisory.txt")
            .replace("{{dropper_sha256}}", &Digest::of(attachment::dropper().as_bytes()).to_string())
            .replace("{{web_shell_sha256}}", &self.sha256(WEB_SHELL)?.to_string())
            .replace("{{unseen_sha256}}", &Digest::of(b"a file that no host has").to_string()))
    }
}

/// Returns the first rules of the feed.
pub(super) fn feed_rules() -> String {
    text!("feed.yar")
}

/// Returns the feed's rules after its update, which adds a rule for [`OLD_WEB_SHELL`].
pub(super) fn updated_feed_rules() -> String {
    feed_rules() + &text!("feed-update.yar")
}

#[cfg(test)]
mod tests {
    use std::{net::Ipv4Addr, os::unix::fs::PermissionsExt as _};

    use super::*;
    use crate::demo::corpus_dirs::files_below;

    fn story(root: &Path) -> Story {
        Story::new(root, Timestamp::now()).unwrap()
    }

    #[test]
    fn files_are_dated_and_not_executable() {
        let root = tempfile::tempdir().unwrap();
        let story = story(root.path());
        let written = story.write_existing().unwrap() + story.write_arriving().unwrap();
        let files = files_below(root.path());
        assert_eq!(files.len() as u64, written);
        for (path, _) in files {
            assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o111, 0, "{}", path.display());
        }
        let ages = [OLD_WEB_SHELL, EMAIL, STOLEN_KEY, WEB_SHELL, IMPLANT].map(|path| story.age_in_days(path).unwrap());
        assert!(ages.is_sorted_by(|earlier, later| earlier >= later) && ages[0] > ages[1] + 30, "{ages:?}");
    }

    #[test]
    fn web_shells_exit_first_and_read_no_request() {
        let story = story("/nowhere".as_ref());
        let files = story.existing.iter().chain(&story.arriving);
        let shells: Vec<_> = files.filter(|file| file.content.contains("$lantern")).collect();
        assert_eq!(shells.len(), 6);
        for StoryFile { path, content, .. } in shells {
            let (_, code) = content.split_once("<?php").unwrap();
            assert!(code.starts_with(" exit;") && !code.contains("$_") && !code.contains("php://"), "{path}");
        }
    }

    #[test]
    fn every_address_and_link_is_reserved_for_documentation() {
        let story = story("/nowhere".as_ref());
        let mut texts = vec![attachment::dropper(), story.advisory().unwrap().replace("[.]", ".")];
        texts.extend(story.existing.iter().chain(&story.arriving).map(|file| file.content.clone()));
        let text = texts.join("\n");
        assert!(!text.contains("{{"), "a placeholder is left in {text}");

        let is_separator = |letter: char| !letter.is_ascii_alphanumeric() && !".-".contains(letter);
        let addresses: Vec<Ipv4Addr> = text.split(is_separator).filter_map(|word| word.parse().ok()).collect();
        assert!(addresses.len() > 5 && addresses.iter().all(Ipv4Addr::is_documentation), "{addresses:?}");
        let hosts: Vec<_> = text.split("https://").skip(1).filter_map(|url| url.split(is_separator).next()).collect();
        assert!(hosts.len() > 5 && hosts.iter().all(|host| host.ends_with(".example")), "{hosts:?}");
    }
}
