//! Detects the file types that rules for THOR name, and that have no fixed signature.
//!
//! THOR's own signatures for these types are not published, so these are Dragnet's.

use crate::filetype::{self, HEADER_BYTES};

/// Starts of text files in lower case, and their type names.
const TEXT_STARTS: &[(&str, &str)] = &[
    ("#requires -", "PowerShell"),
    ("<#", "PowerShell"),
    ("[cmdletbinding(", "PowerShell"),
    ("param(", "PowerShell"),
    ("param (", "PowerShell"),
    ("powershell ", "PowerShell"),
    ("powershell.exe ", "PowerShell"),
    ("# -*- coding", "Python"),
    ("from __future__ import", "Python"),
    ("import os", "Python"),
    ("import sys", "Python"),
];

/// Words after `<%@` that ASP and ASP.NET have, and JSP does not, in lower case.
const ASP_DIRECTIVES: [&str; 6] = ["codepage", "control", "import", "language", "webhandler", "webservice"];

/// The first bytes of the usual PE and ELF headers in Base64.
const ENCODED_PROGRAMS: [&[u8]; 5] = [b"TVqQAA", b"TVpQAA", b"TVp4AA", b"TVoAAA", b"f0VMR"];

/// Returns the value of `filetype` under THOR's conventions.
pub(crate) fn detect(bytes: &[u8]) -> &'static str {
    let header = &bytes[..bytes.len().min(HEADER_BYTES)];
    match filetype::detect(header) {
        "MDMP" if is_lsass_dump(bytes) == Some(true) => "LSASS Dump File",
        general @ ("JSP" | "UNIX SCRIPT" | "Script" | filetype::UNKNOWN) => text_type(header).unwrap_or(general),
        general => general,
    }
}

fn text_type(header: &[u8]) -> Option<&'static str> {
    let header = header.strip_prefix("\u{feff}".as_bytes()).unwrap_or(header).trim_ascii_start();
    if ENCODED_PROGRAMS.iter().any(|start| header.starts_with(start)) {
        return Some("Base64 Encoded Executable");
    }
    let text = String::from_utf8_lossy(header);
    let lower = text.to_ascii_lowercase();
    if let Some(interpreter) = lower.lines().next().and_then(|line| line.strip_prefix("#!")) {
        let interpreters = [("python", "Python"), ("pwsh", "PowerShell")];
        return interpreters.into_iter().find(|(program, _)| interpreter.contains(program)).map(|(_, name)| name);
    }
    if let Some(directive) = lower.strip_prefix("<%@") {
        let directive = directive.trim_start();
        // Both have a directive `page`, which JSP must write in lower case.
        let is_asp = ASP_DIRECTIVES.iter().any(|word| directive.starts_with(word))
            || text["<%@".len()..].trim_start().starts_with('P')
            || ["\"c#\"", "\"vb", "\"jscript\""].iter().any(|language| directive.contains(language));
        return is_asp.then_some("ASP");
    }
    TEXT_STARTS.iter().find(|(start, _)| lower.starts_with(start)).map(|(_, name)| *name)
}

/// Returns whether the first module of a minidump is `lsass.exe`, or `None` if the file is damaged.
fn is_lsass_dump(bytes: &[u8]) -> Option<bool> {
    const MODULE_LIST_STREAM: usize = 4;
    const DIRECTORY_ENTRY_BYTES: usize = 12;
    /// The offset of the first module's name in the module list.
    const NAME_OFFSET: usize = 24;
    /// Real dumps have fewer than 30 streams.
    const MAX_STREAMS: usize = 256;
    let read = |at: usize| Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?) as usize);
    let (streams, directory) = (read(8)?, read(12)?);
    let mut entries = (0..streams.min(MAX_STREAMS)).map(|index| directory + index * DIRECTORY_ENTRY_BYTES);
    let entry = entries.find(|entry| read(*entry) == Some(MODULE_LIST_STREAM))?;
    let name_at = read(read(entry + 8)? + NAME_OFFSET)?;
    let name = bytes.get(name_at + 4..)?.get(..read(name_at)?)?;
    let wanted: Vec<u8> = "\\lsass.exe".bytes().flat_map(|byte| [byte, 0]).collect();
    Some(name[name.len().saturating_sub(wanted.len())..].eq_ignore_ascii_case(&wanted))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_get_the_names_that_published_rules_use() {
        for (text, name) in [
            ("#!/usr/bin/env python3\n", "Python"),
            ("import os, sys\n", "Python"),
            ("#!/bin/sh\npython a.py", "UNIX SCRIPT"),
            ("\u{feff}<%@ Page Language=\"C#\" %>", "ASP"),
            ("<%@LANGUAGE=VBScript%>", "ASP"),
            ("<%@ page import=\"java.io.*\" %>", "JSP"),
            ("#Requires -Version 5", "PowerShell"),
            ("TVqQAAMAAAAEAAAA", "Base64 Encoded Executable"),
            ("MZ", "EXE"),
            ("", "UNKNOWN"),
        ] {
            assert_eq!(detect(text.as_bytes()), name, "{text}");
        }
    }

    #[test]
    fn only_a_dump_of_lsass_has_its_own_name() {
        let dump = |module: &str| {
            let name: Vec<u8> = module.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let fields: [u32; 14] = [0, 1, 16, 4, 0, 28, 1, 0, 0, 0, 0, 0, 56, name.len().try_into().unwrap()];
            [&b"MDMP"[..], &fields.map(u32::to_le_bytes).concat(), &name].concat()
        };
        let lsass = dump(r"C:\Windows\System32\LSASS.exe");
        assert_eq!(detect(&lsass), "LSASS Dump File");
        assert_eq!(detect(&dump(r"C:\Windows\explorer.exe")), "MDMP");
        assert!((4..lsass.len()).all(|length| detect(&lsass[..length]) == "MDMP"));
    }
}
