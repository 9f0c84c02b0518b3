//! The example rules and samples from `examples`, embedded in the binary.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};

struct EmbeddedFile {
    path: &'static str,
    masked: &'static [u8],
}

/// Obfuscates embedded text. Otherwise the binary would contain the strings that malware rules look for.
pub const fn masked<const N: usize>(text: &[u8]) -> [u8; N] {
    let mut bytes = [0; N];
    let mut offset = 0;
    while offset < N {
        bytes[offset] = text[offset] ^ mask(offset);
        offset += 1;
    }
    bytes
}

/// Reverses `masked`.
pub fn unmasked(masked: &[u8]) -> Vec<u8> {
    masked.iter().enumerate().map(|(offset, byte)| byte ^ mask(offset)).collect()
}

/// Returns the XOR mask for an offset. It varies because rules also detect single-byte XOR.
const fn mask(offset: usize) -> u8 {
    (offset % 251).to_le_bytes()[0] ^ 0xa5
}

macro_rules! embed {
    ($($path:literal)*) => {
        &[$({
            const TEXT: &[u8] = include_bytes!(concat!("../../examples/", $path));
            static MASKED: [u8; TEXT.len()] = masked(TEXT);
            EmbeddedFile { path: $path, masked: &MASKED }
        }),*]
    };
}

const FILES: &[EmbeddedFile] = embed! {
    "rules-next/elf-abilities/abilities.yar"
    "rules/README.md"
    "rules/bundles/bundles.yar"
    "rules/droppers/documents.yar"
    "rules/droppers/programs.yar"
    "rules/droppers/scripts.yar"
    "rules/elf-abilities/abilities.yar"
    "rules/elf-layout/layout.yar"
    "rules/miners/configurations.yar"
    "rules/miners/programs.yar"
    "rules/packers/native.yar"
    "rules/persistence/linux.yar"
    "rules/ransomware/traits.yar"
    "rules/remote-access/reverse-shells.yar"
    "rules/remote-access/tools.yar"
    "rules/secrets/keys.yar"
    "rules/secrets/tokens.yar"
    "rules/test-files/test-files.yar"
    "rules/web-shells/other.yar"
    "rules/web-shells/php.yar"
    "samples/README.md"
    "samples/miner-config.txt"
    "samples/private-key.txt"
    "samples/ransom-note.txt"
    "samples/reverse-shell.txt"
    "samples/web-shell.txt"
};

/// Writes all examples in the layout of `examples`. Overwrites existing files.
pub fn write_all(dir: &Path) -> Result<()> {
    write("", dir)
}

/// Writes the rulesets, one per directory, and their README. Overwrites existing files.
pub fn write_rules(dir: &Path) -> Result<()> {
    write("rules/", dir)
}

fn write(prefix: &str, dir: &Path) -> Result<()> {
    for (path, text) in files(prefix) {
        let path = dir.join(path);
        let written = path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(&path, text));
        written.with_context(|| format!("failed to write {}", path.display()))?;
    }
    Ok(())
}

/// Returns the files below a subdirectory of `examples`, with paths relative to it.
fn files(prefix: &str) -> impl Iterator<Item = (PathBuf, Vec<u8>)> {
    FILES.iter().filter_map(move |file| Some((file.path.strip_prefix(prefix)?.into(), unmasked(file.masked))))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// The directories of Kubernetes manifests and of the Spark module, which are not embedded.
    const NOT_EMBEDDED: [&str; 3] = ["quickstart", "site", "spark"];

    fn list(root: &Path, dir: &Path, into: &mut BTreeMap<PathBuf, Vec<u8>>) {
        for entry in fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                list(root, &path, into);
            } else {
                into.insert(path.strip_prefix(root).unwrap().to_owned(), fs::read(&path).unwrap());
            }
        }
    }

    #[test]
    fn embedded_examples_match_the_repository() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples");
        let mut on_disk = BTreeMap::new();
        list(&root, &root, &mut on_disk);
        on_disk.retain(|path, _| !NOT_EMBEDDED.iter().any(|dir| path.starts_with(dir)));
        let dir = tempfile::tempdir().unwrap();
        write_all(dir.path()).unwrap();
        let mut written = BTreeMap::new();
        list(dir.path(), dir.path(), &mut written);
        assert_eq!(written.keys().collect::<Vec<_>>(), on_disk.keys().collect::<Vec<_>>());
        assert_eq!(written, on_disk);
    }

    #[test]
    fn embedded_examples_contain_no_plain_text() {
        for file in FILES {
            let content = files("").find(|(path, _)| path == Path::new(file.path)).unwrap().1;
            let words = content.split(|byte| !byte.is_ascii_alphanumeric()).filter(|word| word.len() > 7);
            for word in words {
                assert!(
                    !file.masked.windows(word.len()).any(|part| part == word),
                    "{} is in {}",
                    word.escape_ascii(),
                    file.path
                );
            }
        }
    }
}
