//! Describes container formats, and identifies the format that a file starts with.

mod ends;
#[cfg(test)]
mod fuzz_templates;
mod signatures;
mod table;

use sniff::name::Hint;

use self::table::FORMATS;
pub(crate) use self::{
    signatures::ZLIB_START,
    table::{BROTLI, COMPRESSED, DISK, NSIS, SEVENZ, TAR, ZIP},
};
use crate::{
    error::{Fault, Result},
    long_pass::Poll,
    walker::Walker,
};

type Unpack = fn(&[u8], &mut Walker<'_>) -> Result;

/// A container format, or several that share a module.
pub(crate) struct Format {
    /// The name for reports and for the documentation. Several names are separated by commas.
    name: &'static str,
    detector: Detector,
    /// The function that passes the members to the walker. A format without one is reported as unsupported.
    unpack: Option<Unpack>,
    pub(crate) appended_zip: AppendedZip,
    /// Returns the offset from which to search a file of this format for other archives.
    pub(crate) search_from: fn(&[u8]) -> usize,
}

/// A test for a format. It runs on every file, so it must fail quickly.
enum Detector {
    /// Any of these signatures at this offset.
    Magic(usize, &'static [&'static [u8]]),
    Content(fn(&[u8]) -> bool),
    /// A test that may read or copy the whole file, and its variant for oversized content.
    Search(fn(&[u8]) -> bool, fn(&[u8], Poll<'_>) -> bool),
    /// The hint that the file's name must give, and then a test of its content, for a format without a signature.
    Named(Hint, fn(&[u8], &str) -> bool),
}

/// The way to open a ZIP file that follows a container. It determines the paths of the ZIP file's members, which are
/// part of a finding's identity, so it must not change for a released format.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum AppendedZip {
    /// The format's module passes on all data after the container.
    Handled,
    /// The ZIP file is the member `[trailing data]`.
    Trailing,
    /// The ZIP file's members belong to the file itself, as they do if a ZIP file follows unrecognized data.
    Direct,
}

impl Format {
    /// Returns the first format in the table that matches. `name` is the last component of the file's path.
    pub(crate) fn detect(bytes: &[u8], name: &str) -> Option<&'static Self> {
        FORMATS.iter().find(|format| format.matches(bytes, name))
    }

    /// Like [`Self::detect`], for oversized content. Searches a text with bounded memory, and polls meanwhile.
    pub(crate) fn detect_large(bytes: &[u8], name: &str, poll: Poll<'_>) -> Option<&'static Self> {
        FORMATS.iter().find(|format| match format.detector {
            Detector::Search(_, detect) => detect(bytes, poll),
            _ => format.matches(bytes, name),
        })
    }

    pub(crate) fn is(&self, other: &Self) -> bool {
        self.name == other.name
    }

    pub(crate) fn matches(&self, bytes: &[u8], name: &str) -> bool {
        match self.detector {
            Detector::Magic(offset, signatures) => signatures
                .iter()
                .any(|signature| bytes.get(offset) == signature.first() && bytes[offset..].starts_with(signature)),
            Detector::Content(detect) | Detector::Search(detect, _) => detect(bytes),
            Detector::Named(hint, detect) => Hint::of(name) == Some(hint) && detect(bytes, name),
        }
    }

    /// Passes the members of the container in `bytes` to the walker.
    pub(crate) fn unpack(&self, bytes: &[u8], walker: &mut Walker<'_>) -> Result {
        self.unpack.ok_or_else(|| Fault::unsupported(self.name))?(bytes, walker)
    }

    const fn reported(name: &'static str, detector: Detector) -> Self {
        Self { name, detector, unpack: None, appended_zip: AppendedZip::Direct, search_from: ends::anywhere }
    }

    const fn opened(name: &'static str, detector: Detector, unpack: Unpack) -> Self {
        Self { unpack: Some(unpack), ..Self::reported(name, detector) }
    }

    /// Declares that the format's module passes on all data after the container.
    const fn with_known_end(self) -> Self {
        Self { appended_zip: AppendedZip::Handled, search_from: <[u8]>::len, ..self }
    }

    const fn with_trailing_zip(self) -> Self {
        Self { appended_zip: AppendedZip::Trailing, ..self }
    }

    const fn searched_from(self, search_from: fn(&[u8]) -> usize) -> Self {
        Self { search_from, ..self }
    }
}

#[cfg(test)]
mod tests {
    use std::{env, fs};

    use super::*;

    const GUIDE: &str = "../../docs/reference/archives.md";
    const START: &str = "<!-- Generated from crates/archive/src/format/table.rs. -->\n";
    const END: &str = "<!-- End of the generated lists. -->\n";
    const LINE_BYTES: usize = 120;

    /// Returns a paragraph that lists the formats that are opened, or the others.
    fn paragraph(heading: &str, is_opened: bool) -> String {
        let formats = FORMATS.iter().filter(|format| format.unpack.is_some() == is_opened);
        let mut names: Vec<_> = formats.flat_map(|format| format.name.split(", ")).collect();
        names.sort_by_key(|name| name.to_lowercase());
        let mut lines = vec![heading.to_owned()];
        for word in format!("{}.", names.join(", ")).split(' ') {
            match lines.last_mut().filter(|line| line.len() + word.len() < LINE_BYTES) {
                Some(line) => *line += &format!(" {word}"),
                None => lines.push(word.to_owned()),
            }
        }
        lines.join("\n")
    }

    #[test]
    fn guide_lists_every_format() {
        let guide = fs::read_to_string(testkit::package_path(GUIDE)).unwrap();
        let (before, rest) = guide.split_once(START).unwrap();
        let (listed, after) = rest.split_once(END).unwrap();
        let (opened, reported) = (paragraph("**Opened:**", true), paragraph("**Reported as `unsupported`:**", false));
        let expected = format!("\n{opened}\n\n{reported}\n\n");
        if env::var_os("DRAGNET_UPDATE_GOLDEN").is_some() {
            fs::write(testkit::package_path(GUIDE), [before, START, &expected, END, after].concat()).unwrap();
        } else {
            assert_eq!(listed, expected, "run this test with DRAGNET_UPDATE_GOLDEN=1 to update the guide");
        }
    }

    #[test]
    fn fuzzer_has_a_template_for_every_opened_format() {
        let detect = |selector| Format::detect(&fuzz_templates::build(selector, &[]), fuzz_templates::NAME);
        let reached: Vec<_> = (0..=u8::MAX).filter_map(detect).map(|format| format.name).collect();
        let opened = FORMATS.iter().filter(|format| format.unpack.is_some()).map(|format| format.name);
        assert_eq!(opened.filter(|name| !reached.contains(name)).collect::<Vec<_>>(), [""; 0]);
    }

    #[test]
    fn every_signature_selects_its_own_format() {
        for format in FORMATS {
            let Detector::Magic(offset, signatures) = format.detector else { continue };
            for signature in signatures {
                let file = [&vec![0; offset][..], signature, &[0; 1024]].concat();
                assert_eq!(Format::detect(&file, "").map(|found| found.name), Some(format.name));
            }
        }
    }
}
