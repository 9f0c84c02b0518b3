//! Adds console messages and module data to the result of a scan.

use std::{fs::File, time::Duration};

use engine::{CompileFailure, Compiled, Part, ReadBuffer, Reporting, ScanError, TraceOptions};
use scanner::{
    content,
    wire::{ScanOutcome, Trace},
};

use super::file::failed;

pub(super) struct Tracer {
    rules: Compiled,
    options: TraceOptions,
}

impl Tracer {
    pub(super) fn new(trace: &Trace) -> Result<Self, CompileFailure> {
        let Trace { sources, console, module_fields } = trace;
        let rules = engine::compile(&[Part { name: "the rules", sources }])?;
        Ok(Self { rules, options: TraceOptions { console: *console, module_fields: *module_fields } })
    }

    /// Adds trace output (console messages and module data) to the outcome of a scan. If tracing fails, the outcome
    /// becomes a failure, unless it already reports an error or a failed rule.
    pub(super) fn add_output(&self, outcome: &mut ScanOutcome, file: &File, reporting: Reporting, timeout: Duration) {
        let ScanOutcome::Scanned { size, output, rule_failures, .. } = outcome else { return };
        // `File::metadata` calls `statx`, which the sandbox rejects.
        let traced = if rustix::fs::fstat(file).is_ok_and(|stat| stat.st_size.cast_unsigned() == *size) {
            engine::trace_file(&self.rules, self.options, reporting, file, timeout)
        } else {
            // Kernel files, such as those in `/proc`, report a wrong size.
            match content::read_to_end(file, 0, &mut ReadBuffer::default()) {
                Ok(bytes) => engine::trace(&self.rules, self.options, reporting, bytes, timeout),
                Err(_) => Err(ScanError::Unreadable),
            }
        };
        match traced {
            Ok(text) => *output = text,
            Err(error) if rule_failures.is_empty() => *outcome = failed(error),
            Err(_) => {}
        }
    }
}
