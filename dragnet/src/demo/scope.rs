//! Describes the limits of the demo's results: the share of the files that it scans, and the speed of the build.

use cli::render::{bytes, count};

use super::corpus_dirs::{Amount, CorpusDir};

/// The command that scans all installed programs instead of a sample.
pub(super) const SCAN_EVERYTHING: &str = "dragnet up --demo --corpus-dir /usr";

/// Describes a sample, as in `1,500 of 3,203 files, 110 MiB of 1.2 GiB`.
pub(super) fn share(dirs: &[CorpusDir]) -> String {
    let scanned: Amount = dirs.iter().map(|dir| dir.scanned).sum();
    let total: Amount = dirs.iter().map(|dir| dir.total).sum();
    let files = format!("{} of {} files", count(scanned.files), count(total.files));
    format!("{files}, {} of {}", bytes(scanned.bytes), bytes(total.bytes))
}

/// Returns the caveat that must accompany this build's speeds, if it needs one.
pub(super) fn speed_caveat() -> Option<&'static str> {
    speed_caveat_for(env!("DRAGNET_BUILD_PROFILE"))
}

/// Takes the value of Cargo's `PROFILE`, which is `release` for every optimized profile.
fn speed_caveat_for(profile: &str) -> Option<&'static str> {
    (profile == "debug").then_some("this build is only partly optimized; `make install` builds a much faster one")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn share_adds_up_all_directories() {
        let dir = CorpusDir {
            source: "/usr/bin".into(),
            total: Amount { files: 1_600, bytes: 1 << 30 },
            path: "/copy".into(),
            scanned: Amount { files: 750, bytes: 60 << 20 },
            originals: Vec::new(),
        };
        assert_eq!(share(&[dir.clone(), dir]), "1,500 of 3,200 files, 120 MiB of 2.0 GiB");
    }

    #[test]
    fn only_a_development_build_has_a_speed_caveat() {
        assert!(speed_caveat_for("debug").unwrap().contains("`make install`"));
        assert_eq!(speed_caveat_for("release"), None);
    }
}
