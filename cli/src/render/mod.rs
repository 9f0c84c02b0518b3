//! Output formatting (numbers, times, tables, bytes and progress) and the output streams.

pub mod archives;
pub mod awaited_datasets;
mod bar;
mod bytes;
pub mod coverage;
mod diff;
mod escape;
pub mod export;
pub mod findings;
mod number;
mod out;
mod progress;
pub mod receipt;
mod shell_quote;
pub mod skipped;
mod styled;
mod table;
mod tone;
pub mod unreadable;

pub use bar::{HuntBars, ScanBar, StatusLine};
pub use bytes::hex_dump;
pub use client::text::{count, escape_bytes, file_name, plural};
pub use diff::unified_diffs;
pub use escape::{escape_control, escape_control_bytes, escape_control_json, one_line};
pub use number::{bytes, elapsed, percent, rate, utc};
pub use out::{
    Out, StdoutClosed, eprint_bytes, eprint_colored, eprint_json, eprint_line, eprint_styled, print_bytes,
    stderr_has_color, stderr_is_terminal, stdout_is_terminal,
};
pub use progress::{Progress, Speed};
pub use shell_quote::shell_quote;
pub use styled::Styled;
pub use table::{Align, Table};
pub use tone::Tone;
