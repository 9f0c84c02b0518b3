//! Derives the seed of the randomized tests from the commit, so that every commit tries other cases and a run can be
//! repeated.

use std::env;
use std::hash::{DefaultHasher, Hash, Hasher};

use crate::process::{Process, program};

const VARIABLE: &str = "DRAGNET_SEED";

/// The seed of one run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Seed(pub(crate) u64);

impl Seed {
    /// Returns `DRAGNET_SEED`, or else the first 7 hex digits of the commit. Without a repository, the seed is 1.
    pub(crate) fn current() -> Self {
        let of_commit = || {
            let commit = program("git", &["rev-parse", "HEAD"]).output().ok()?;
            u64::from_str_radix(str::from_utf8(commit.get(..7)?).ok()?, 16).ok()
        };
        Self(env::var(VARIABLE).ok().and_then(|text| text.parse().ok()).or_else(of_commit).unwrap_or(1))
    }

    /// Seeds the property tests and simulations of `process`, unless its environment already does.
    pub(crate) fn apply(self, process: Process) -> Process {
        let seed = self.0.to_string();
        // The seed repeats a failure, so proptest need not save it in the source tree.
        let process = process.with_default_env("PROPTEST_DISABLE_FAILURE_PERSISTENCE", "1");
        process.with_default_env("PROPTEST_RNG_SEED", &seed).with_default_env("DRAGNET_SIM_SEED", &seed)
    }

    /// Returns a key that sorts names in an order that depends on the seed.
    pub(crate) fn rank(self, name: &str) -> u64 {
        let mut hasher = DefaultHasher::new();
        (self.0, name).hash(&mut hasher);
        hasher.finish()
    }

    /// Returns the shell command that runs `cargo xtask ARGUMENTS` with this seed, in the build directory of `make`.
    pub(crate) fn command(self, arguments: &str) -> String {
        format!("{VARIABLE}={} make xtask ARGS='{arguments}'", self.0)
    }
}
