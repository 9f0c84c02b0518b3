//! Tells domains from file names and from other words with a dot.

use std::net::Ipv4Addr;

/// The extensions of files that reports name. Those that are also top-level domains, such as `zip` and `py`, are more
/// common as extensions.
const EXTENSIONS: &[&str] = &[
    "7z", "accdb", "ace", "apk", "appx", "arj", "ashx", "asmx", "asp", "aspx", "au3", "bak", "bat", "bin", "bmp",
    "bz2", "cab", "cfg", "cgi", "chm", "class", "cmd", "conf", "config", "cpl", "crx", "csv", "dat", "db", "deb",
    "dex", "dll", "dmg", "dmp", "doc", "docm", "docx", "dot", "dotm", "drv", "dylib", "efi", "elf", "eml", "exe",
    "gif", "gz", "hta", "htm", "html", "hwp", "ico", "img", "inf", "ini", "iqy", "iso", "jar", "java", "jpeg", "jpg",
    "js", "jse", "json", "jsp", "jspx", "ko", "lnk", "log", "lua", "md", "mov", "mp3", "mp4", "msc", "msg", "msi",
    "msix", "ocx", "odt", "one", "pdb", "pdf", "pem", "php", "phtml", "pif", "pkg", "plist", "png", "ppam", "ppt",
    "pptm", "pptx", "ps1", "psm1", "py", "pyc", "pyd", "pyw", "rar", "rb", "rdp", "reg", "rpm", "rtf", "scpt", "scr",
    "sct", "service", "sh", "so", "sql", "svg", "swf", "sys", "tar", "tgz", "tmp", "txt", "url", "vba", "vbe", "vbs",
    "vhd", "vhdx", "war", "wav", "wsf", "xlam", "xll", "xls", "xlsb", "xlsm", "xlsx", "xml", "xsl", "xz", "yaml",
    "yml", "zip",
];
/// Top-level domains that are not in the root zone.
const OTHER_TLDS: [&str; 8] = ["bit", "example", "i2p", "internal", "invalid", "local", "onion", "test"];
/// Top-level domains that more often end an expression in source code, such as `user.name`.
const MEMBER_NAMES: [&str; 14] =
    ["call", "data", "id", "map", "name", "new", "next", "now", "open", "read", "run", "save", "shell", "target"];
/// Words that look like a domain or a file name.
const PRODUCT_NAMES: [&str; 5] = ["ado.net", "asp.net", "node.js", "tar.gz", "vb.net"];
pub(crate) const MAX_NAME_BYTES: usize = 255;

/// The evidence that a name is a domain, apart from its spelling.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Evidence {
    None,
    /// The name is among domains. This decides between a domain and a file name.
    Likely,
    /// The name is defanged, or is given as a host. Its top-level domain need not be known.
    Certain,
}

/// A word with a dot.
pub(crate) struct DottedName<'a> {
    name: &'a str,
    /// The text before the last dot.
    stem: &'a str,
    /// The text after the last dot, in lower case.
    ending: String,
}

impl<'a> DottedName<'a> {
    pub(crate) fn new(name: &'a str) -> Option<Self> {
        let (stem, ending) = name.rsplit_once('.').filter(|_| name.len() <= MAX_NAME_BYTES)?;
        let is_name = stem.contains(char::is_alphanumeric)
            && ending.contains(char::is_alphabetic)
            && !PRODUCT_NAMES.iter().any(|product| name.eq_ignore_ascii_case(product));
        is_name.then(|| Self { name, stem, ending: ending.to_lowercase() })
    }

    pub(crate) fn is_file_name(&self) -> bool {
        EXTENSIONS.binary_search(&self.ending.as_str()).is_ok()
    }

    /// Returns whether the ending may be an extension, given that the name is that of a file.
    pub(crate) fn has_extension(&self) -> bool {
        self.is_file_name() || self.ending.len() <= 4
    }

    pub(crate) fn is_domain(&self, evidence: Evidence) -> bool {
        let is_label = |label: &str| {
            (1..=63).contains(&label.len()) && label.chars().all(|it| it.is_alphanumeric() || matches!(it, '-' | '_'))
        };
        let has_tld = tld::exist(&self.ending) || OTHER_TLDS.contains(&self.ending.as_str());
        let is_word = self.ending.len() > 1 && self.ending.chars().all(char::is_alphabetic);
        let is_plausible = match evidence {
            Evidence::Certain => has_tld || (is_word && !self.is_file_name()),
            Evidence::Likely => has_tld,
            Evidence::None if self.stem.starts_with("www.") => has_tld,
            Evidence::None => has_tld && !self.is_file_name() && !self.is_identifier(),
        };
        let is_masked_address = self.ending == "xxx" && format!("{}.0", self.stem).parse::<Ipv4Addr>().is_ok();
        is_plausible && !is_masked_address && self.name.split('.').all(is_label)
    }

    /// Returns whether a domain may instead be an expression in source code.
    pub(crate) fn may_be_code(&self) -> bool {
        MEMBER_NAMES.contains(&self.ending.as_str())
    }

    /// Returns whether the name is like `System.Net` or `com.vendor.app`, or joins two sentences.
    fn is_identifier(&self) -> bool {
        let is_capitalized = !self.name.ends_with(&self.ending) && self.name.contains(char::is_lowercase);
        self.ending != "com" && (is_capitalized || self.stem.starts_with("com."))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extensions_are_sorted_for_the_binary_search() {
        assert!(EXTENSIONS.is_sorted());
    }
}
