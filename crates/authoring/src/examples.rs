//! The example rules and samples from `examples`, embedded in the binary.

use std::collections::BTreeMap;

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

/// Returns the XOR mask for the byte at `offset`. A constant mask would not hide the text from rules that use YARA's
/// `xor` modifier.
const fn mask(offset: usize) -> u8 {
    (offset % 251).to_le_bytes()[0] ^ 0xa5
}

macro_rules! embed {
    ($($path:literal)*) => {
        &[$({
            const TEXT: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/", $path));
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

/// Returns the path and content of each file below `prefix`, which is a subdirectory of `examples` such as `rules/`.
/// Paths are relative to `prefix`.
pub fn files(prefix: &str) -> impl Iterator<Item = (&'static str, Vec<u8>)> {
    FILES.iter().filter_map(move |file| Some((file.path.strip_prefix(prefix)?, unmasked(file.masked))))
}

/// An example ruleset.
#[derive(Debug)]
pub struct Ruleset {
    pub name: &'static str,
    /// A description of the files that the ruleset detects.
    pub description: String,
    /// The path and text of each file.
    pub sources: Vec<(&'static str, String)>,
}

/// Returns the example rulesets, sorted by name. Their descriptions come from the table in their README.
pub fn rulesets() -> Vec<Ruleset> {
    let (mut readme, mut sources) = (String::new(), BTreeMap::<_, Vec<_>>::new());
    for (path, content) in files("rules/") {
        let text = String::from_utf8_lossy(&content).into_owned();
        match path.split_once('/') {
            Some((name, file)) => sources.entry(name).or_default().push((file, text)),
            None => readme = text,
        }
    }
    let describe = |name: &str| {
        let row = readme.lines().find(|line| line.starts_with(&format!("| `{name}` |")))?;
        Some(row.split('|').nth(3)?.trim().replace('`', ""))
    };
    let ruleset = |(name, sources)| Ruleset { name, description: describe(name).unwrap_or_default(), sources };
    sources.into_iter().map(ruleset).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_ruleset_has_a_description() {
        let rulesets = rulesets();
        assert_eq!(rulesets.len(), 12);
        assert!(rulesets.iter().all(|ruleset| ruleset.description.contains(' ')), "{rulesets:?}");
    }

    #[test]
    fn embedded_examples_contain_no_plain_text() {
        for file in FILES {
            let content = files("").find(|(path, _)| *path == file.path).unwrap().1;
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
