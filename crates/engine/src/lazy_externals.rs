//! Computes expensive external variables only if a rule in the program uses them.

use std::{cell::LazyCell, collections::BTreeSet, ffi::CString, fmt::Write as _};

use md5::{Digest as _, Md5};
use rules::InternalVariable;

use crate::{
    FileVars,
    externals::{FILETYPE, MD5, OWNER, alias, c_string, extension_of},
    filetype, filetype_thor,
    host_path::HostPath,
};

/// The expensive variables that a program uses.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LazyExternals {
    filetype: bool,
    md5: bool,
    owner: bool,
    /// Whether the program uses each of [`InternalVariable::ALL`].
    internal: [bool; InternalVariable::ALL.len()],
}

impl LazyExternals {
    /// Adds the variables that one source uses.
    pub(crate) fn add(&mut self, names: &BTreeSet<&str>) {
        self.filetype |= names.contains(FILETYPE);
        self.md5 |= names.contains(MD5);
        self.owner |= names.contains(OWNER);
        for (is_used, variable) in self.internal.iter_mut().zip(InternalVariable::ALL) {
            *is_used |= names.contains(variable.name());
        }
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
        let host = LazyCell::new(|| HostPath::new(vars.filepath.as_bytes()));
        for (variable, _) in InternalVariable::ALL.into_iter().zip(self.internal).filter(|(_, is_used)| *is_used) {
            let value = match variable {
                InternalVariable::HostDirectory => c_string(host.directory()),
                InternalVariable::HostPrefix => c_string(host.prefix()),
                InternalVariable::HostName => c_string(host.name()),
                InternalVariable::HostExtension => c_string(&extension_of(host.name())),
                InternalVariable::HostOwner => vars.recorded_owner.as_ref().unwrap_or(&vars.owner).clone(),
                InternalVariable::ThorFileType => text(filetype_thor::detect(bytes)),
                InternalVariable::Known => text(vars.known()),
            };
            values.push((alias(variable.name()), value));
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
