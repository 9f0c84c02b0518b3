//! Collects the text that `yara` prints while it evaluates conditions: console messages and module data.
//!
//! The normal scan cannot do this. It skips rules that cannot match, and it may evaluate a rule several times. A trace
//! is a separate scan that evaluates each of its rules exactly once, in source order.

use std::{fs::File, io::Write as _, time::Duration};

use yara::{CallbackMsg, CallbackReturn, YrObject, YrObjectValue};

use crate::{Compiled, FileVars, ReadBuffer, Reporting, ScanError, bytes, deadline::Deadline};

/// Maximum trace output per file. A loop in a condition can log an unlimited amount.
const MAX_OUTPUT_BYTES: usize = 256 << 20;

/// Selects the output of a trace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TraceOptions {
    /// The messages of `console.log` and `console.hex`.
    pub console: bool,
    /// The fields of every imported module.
    pub module_fields: bool,
}

/// Runs [`trace`] on an open file whose size is accurate.
pub fn trace_file(
    rules: &Compiled,
    options: TraceOptions,
    reporting: Reporting,
    file: &File,
    timeout: Duration,
) -> Result<Vec<u8>, ScanError> {
    bytes::with_contents(file, &mut ReadBuffer::default(), |bytes| trace(rules, options, reporting, bytes, timeout))?
}

/// Evaluates `rules` on a file's bytes and returns the output, in the format of the `yara` command.
pub fn trace(
    rules: &Compiled,
    options: TraceOptions,
    reporting: Reporting,
    bytes: &[u8],
    timeout: Duration,
) -> Result<Vec<u8>, ScanError> {
    let deadline = Deadline::after(timeout);
    let mut scanner = rules.scanner()?.reporting(Reporting { unmatched: false, ..reporting });
    let mut output = Vec::new();
    let collect = |message: CallbackMsg<'_>| {
        if output.len() > MAX_OUTPUT_BYTES {
            return CallbackReturn::Continue;
        }
        match message {
            CallbackMsg::ConsoleLog(text) if options.console => output.extend(text.to_bytes()),
            CallbackMsg::ModuleImported(module) if options.module_fields => {
                output.extend(module.identifier().unwrap_or_default());
                write_value(&module, 0, &mut output);
            }
            _ => return CallbackReturn::Continue,
        }
        output.push(b'\n');
        CallbackReturn::Continue
    };
    scanner.run(bytes, &FileVars::new(b"", bytes.len() as u64), None, deadline, collect)?;
    if output.len() > MAX_OUTPUT_BYTES {
        let message = format!("the rules print more than {} MiB for this file", MAX_OUTPUT_BYTES >> 20);
        return Err(ScanError::Engine { message });
    }
    Ok(output)
}

/// Appends the value of a YARA module object to `out`. The caller writes the object's name first. The recursion goes
/// only as deep as the module's declarations are nested.
fn write_value(object: &YrObject<'_>, depth: usize, out: &mut Vec<u8>) {
    let child = |label: &[u8], child: &YrObject<'_>, out: &mut Vec<u8>| {
        out.push(b'\n');
        out.resize(out.len() + depth + 1, b'\t');
        out.extend(label);
        write_value(child, depth + 1, out);
    };
    // Writing to a vector cannot fail.
    match object.value() {
        YrObjectValue::Integer(value) => _ = write!(out, " = {value}"),
        YrObjectValue::Float(value) if value.is_nan() => out.extend(b" = nan"),
        YrObjectValue::Float(value) => _ = write!(out, " = {value:.6}"),
        YrObjectValue::String(text) => {
            out.extend(b" = \"");
            for byte in text {
                match byte {
                    b' '..=b'~' => out.push(*byte),
                    _ => _ = write!(out, "\\x{byte:02x}"),
                }
            }
            out.push(b'"');
        }
        YrObjectValue::Undefined => out.extend(b" = YR_UNDEFINED"),
        YrObjectValue::Structure(fields) => {
            for field in fields.iter().filter(|field| !matches!(field.value(), YrObjectValue::Function)) {
                child(field.identifier().unwrap_or_default(), field, out);
            }
        }
        YrObjectValue::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                if let Some(item) = item {
                    child(format!("[{index}]").as_bytes(), item, out);
                }
            }
        }
        YrObjectValue::Dictionary(entries) => {
            // Sort by key, because the bindings do not preserve libyara's order.
            let mut entries: Vec<_> = entries.into_iter().collect();
            entries.sort_unstable_by_key(|(key, _)| *key);
            for (key, value) in &entries {
                // Escape the keys, because they come from the untrusted file.
                child(key.escape_ascii().to_string().as_bytes(), value, out);
            }
        }
        YrObjectValue::Function => {}
    }
}
