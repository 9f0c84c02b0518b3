//! The demo's inputs: example rules, samples and generated files.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use cli::{
    examples::{self, masked, unmasked},
    report::UsageError,
};

/// A directory of rulesets, their next versions, and samples.
#[derive(Debug)]
pub(super) struct Examples {
    root: PathBuf,
}

/// The EICAR antivirus test file (eicar.org, "Anti Malware Testfile").
///
/// The content is split in two so that antivirus scanners do not quarantine this source file. The parts are also
/// XOR-masked, because the linker could place them next to each other and so reassemble the content in the binary.
static EICAR: ([u8; 43], [u8; 25]) =
    (masked(br"X5O!P%@AP[4\PZX54(P^)7CC)7}$EICAR-STANDARD-"), masked(b"ANTIVIRUS-TEST-FILE!$H+H*"));
pub(super) const EICAR_FILE: &str = "eicar.com";

/// An encrypted ZIP file that contains the EICAR file, made with `zip -X -0 -P infected sample.zip eicar.com`.
///
/// Encryption does not hide the content from antivirus scanners, because they also try the password `infected`. The
/// bytes are therefore escaped in the source and XOR-masked in the binary.
static ENCRYPTED_ZIP: [u8; 212] = masked(
    b"\x50\x4b\x03\x04\x0a\x00\x09\x00\x00\x00\x00\x00\x21\x5c\x3c\xcf\x51\x68\x50\x00\x00\x00\x44\x00\x00\x00\x09\x00\
      \x00\x00\x65\x69\x63\x61\x72\x2e\x63\x6f\x6d\x79\x77\x05\x19\x95\x23\x16\x99\x29\x6b\xda\x06\x0a\x9c\x33\x7a\xd9\
      \x9d\xce\x91\x86\xa4\xdb\xc5\xdf\x33\x2e\x36\x45\x97\x02\xc6\x73\x2c\x21\x3c\xe6\x11\xe6\xbf\xce\xd3\xd9\x3a\x98\
      \xb1\xb0\xe5\x17\x31\x11\x00\xb3\xdd\xdd\x71\x9d\xed\xf8\x85\xcf\x1f\xa0\x87\xc4\xcf\xee\x12\x24\x37\xe3\x22\x7a\
      \x6d\xcf\x7c\x64\xdd\x95\x2b\x50\x4b\x07\x08\x3c\xcf\x51\x68\x50\x00\x00\x00\x44\x00\x00\x00\x50\x4b\x01\x02\x1e\
      \x03\x0a\x00\x09\x00\x00\x00\x00\x00\x21\x5c\x3c\xcf\x51\x68\x50\x00\x00\x00\x44\x00\x00\x00\x09\x00\x00\x00\x00\
      \x00\x00\x00\x00\x00\x00\x00\xa4\x81\x00\x00\x00\x00\x65\x69\x63\x61\x72\x2e\x63\x6f\x6d\x50\x4b\x05\x06\x00\x00\
      \x00\x00\x01\x00\x01\x00\x37\x00\x00\x00\x87\x00\x00\x00\x00\x00",
);
pub(super) const ENCRYPTED_ZIP_FILE: &str = "sample.zip";

/// The file name of a sample program that belongs to no package. The demo's rule for unpackaged programs must match
/// this file.
pub(super) const UNPACKAGED_FILE: &str = "unpackaged-program";
/// The file name of another such program, which arrives after the dataset was replaced.
pub(super) const LATE_UNPACKAGED_FILE: &str = "unpackaged-program-2";
/// An x86-64 ELF header without segments or sections, so it cannot be executed. See elf(5).
const UNPACKAGED: [u8; 64] = {
    let mut header = [0; 64];
    let start = *b"\x7fELF\x02\x01\x01";
    let mut at = 0;
    while at < start.len() {
        header[at] = start[at];
        at += 1;
    }
    header[16] = 2; // e_type: an executable
    header[18] = 62; // e_machine: x86-64
    header[20] = 1; // e_version
    header[52] = 64; // e_ehsize
    header
};

impl Examples {
    /// Uses a directory that is laid out like `examples` in the source tree.
    pub(super) fn from_dir(root: &Path) -> Result<Self> {
        let rules = root.join("rules");
        if !rules.is_dir() {
            return Err(UsageError(format!(
                "--examples {}: directory {} does not exist",
                root.display(),
                rules.display()
            ))
            .into());
        }
        Ok(Self { root: fs::canonicalize(root).context("failed to open the examples directory")? })
    }

    /// Writes the bundled examples to `root` and uses them.
    pub(super) fn bundled(root: PathBuf) -> Result<Self> {
        examples::write_all(&root)?;
        Ok(Self { root })
    }

    /// Returns the ruleset directories, sorted by name.
    pub(super) fn rulesets(&self) -> Result<Vec<PathBuf>> {
        subdirs(&self.root.join("rules"))
    }

    /// Returns the directories with newer versions of some rulesets.
    pub(super) fn next_versions(&self) -> Result<Vec<PathBuf>> {
        subdirs(&self.root.join("rules-next"))
    }

    /// Returns the samples, which are harmless files that the rules match.
    pub(super) fn samples(&self) -> Result<Vec<PathBuf>> {
        let samples = entries(&self.root.join("samples"))?;
        Ok(samples.into_iter().filter(|path| path.is_file()).collect())
    }
}

fn subdirs(dir: &Path) -> Result<Vec<PathBuf>> {
    Ok(entries(dir)?.into_iter().filter(|path| path.is_dir()).collect())
}

fn entries(dir: &Path) -> Result<Vec<PathBuf>> {
    let failed = || format!("failed to list {}", dir.display());
    let entries: std::io::Result<Vec<_>> =
        fs::read_dir(dir).with_context(failed)?.map(|entry| entry.map(|entry| entry.path())).collect();
    let mut entries = entries.with_context(failed)?;
    entries.sort();
    Ok(entries)
}

fn eicar_bytes() -> Vec<u8> {
    [unmasked(&EICAR.0), unmasked(&EICAR.1)].concat()
}

/// Writes the samples, the EICAR file, the encrypted ZIP file and the unpackaged program to a directory.
pub(super) fn write_samples(incoming: &Path, samples: &[PathBuf]) -> Result<()> {
    fs::create_dir_all(incoming).with_context(|| format!("failed to create {}", incoming.display()))?;
    for sample in samples {
        let name = sample.file_name().context("a sample has no file name")?;
        fs::copy(sample, incoming.join(name)).with_context(|| format!("failed to copy {}", sample.display()))?;
    }
    for (name, content) in [
        (EICAR_FILE, eicar_bytes()),
        (ENCRYPTED_ZIP_FILE, unmasked(&ENCRYPTED_ZIP)),
        (UNPACKAGED_FILE, UNPACKAGED.to_vec()),
    ] {
        let file = incoming.join(name);
        fs::write(&file, content).with_context(|| format!("failed to write {}", file.display()))?;
    }
    Ok(())
}

/// Adds a second program that belongs to no package.
pub(super) fn add_unpackaged(incoming: &Path) -> Result<()> {
    let file = incoming.join(LATE_UNPACKAGED_FILE);
    let content = [UNPACKAGED.as_slice(), b"2"].concat();
    fs::write(&file, content).with_context(|| format!("failed to write {}", file.display()))
}

/// Adds new files to simulate arrivals. Returns their number.
pub(super) fn add_new_files(incoming: &Path, samples: &[PathBuf]) -> Result<u64> {
    let dir = incoming.join("later");
    fs::create_dir_all(&dir).with_context(|| format!("failed to create {}", dir.display()))?;
    let mut added = 0;
    for (number, sample) in samples.iter().cycle().take(20).enumerate() {
        let text = fs::read(sample).with_context(|| format!("failed to read {}", sample.display()))?;
        // Make each file's content unique, so that no earlier result could apply to it.
        let text = [text, format!("\n# arrived as number {number}\n").into_bytes()].concat();
        let to = dir.join(format!("arrived-{number:02}.txt"));
        // A listing could otherwise see the file while it is empty, and store it twice.
        let staged = incoming.with_extension("new");
        let written = fs::write(&staged, text).and_then(|()| fs::rename(&staged, &to));
        written.with_context(|| format!("failed to write {}", to.display()))?;
        added += 1;
    }
    Ok(added)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn eicar_file_has_the_published_hash() {
        let expected = "275a021bbfb6489e54d471899f7db9d1663fc695ec2fe2a2c4538aabf651fd0f"; // published by eicar.org
        assert_eq!(types::Digest::of(&eicar_bytes()).to_string(), expected);
    }

    #[test]
    fn examples_come_from_the_bundle_or_a_directory() {
        let dir = tempfile::tempdir().unwrap();
        let bundled = Examples::bundled(dir.path().join("examples")).unwrap();
        let given = Examples::from_dir(&dir.path().join("examples")).unwrap();
        assert_eq!(given.rulesets().unwrap().len(), bundled.rulesets().unwrap().len());
        assert!(!bundled.samples().unwrap().is_empty() && !bundled.next_versions().unwrap().is_empty());
        assert!(Examples::from_dir("/nowhere".as_ref()).unwrap_err().to_string().contains("--examples /nowhere"));
    }
}
