//! Computes expensive external variables only if a rule in the program uses them.

use std::{collections::BTreeSet, ffi::CString, fmt::Write as _};

use md5::{Digest as _, Md5};

use crate::{
    FileVars,
    externals::{FILETYPE, MD5, OWNER, alias},
    filetype,
};

/// The expensive variables that a program uses.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LazyExternals {
    filetype: bool,
    md5: bool,
    owner: bool,
}

impl LazyExternals {
    /// Adds the variables that one source uses.
    pub(crate) fn add(&mut self, names: &BTreeSet<&str>) {
        self.filetype |= names.contains(FILETYPE);
        self.md5 |= names.contains(MD5);
        self.owner |= names.contains(OWNER);
    }

    /// Computes a file's values for the variables that the program uses. Returns each variable's alias and value.
    pub(crate) fn compute(self, bytes: &[u8], vars: &FileVars) -> Vec<(&'static str, CString)> {
        let mut values = Vec::new();
        if self.filetype {
            values.push((alias(FILETYPE), text(filetype::detect(&bytes[..bytes.len().min(filetype::HEADER_BYTES)]))));
        }
        if self.md5 {
            values.push((alias(MD5), text(&md5(bytes))));
        }
        if self.owner {
            values.push((alias(OWNER), vars.owner.clone()));
        }
        values
    }
}

fn text(text: &str) -> CString {
    CString::new(text).unwrap_or_default()
}

fn md5(bytes: &[u8]) -> String {
    let mut hex = String::new();
    for byte in Md5::digest(bytes) {
        write!(hex, "{byte:02x}").expect("writing to a String cannot fail");
    }
    hex
}
