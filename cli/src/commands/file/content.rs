//! `dragnet file strings` and `hex`.

use anyhow::{Context as _, Result, ensure};
use authoring::file::{FileBytes, FileDetails, FileString, FileStrings};
use client::locate::{Located, read_first};
use protocol::{files::MAX_READ_BYTES, v1};

use crate::{
    commands::Context,
    render::{Out, hex_dump, one_line, plural},
    report::notify,
};

const BYTES_PER_LINE: usize = 16;

/// Prints the first page of strings, which needs only the analyst role.
pub(super) async fn first_strings(file: &Located, ctx: &mut Context) -> Result<()> {
    let details = FileDetails::read(&ctx.cluster, file.sha256, file.candidates()).await?;
    let strings = details.strings.context("the worker runs an older release, which lists no strings; upgrade it")?;
    print_strings(&strings, &mut ctx.out)?;
    if let Some(offset) = strings.next_offset {
        notify(format!("note: stopped at offset {offset:#x}; --all lists the remaining strings"));
    }
    Ok(())
}

pub(super) async fn all_strings(file: &Located, ctx: &mut Context) -> Result<()> {
    let Context { cluster, out } = ctx;
    let read = |stored, offset| cluster.read_strings(stored, file.sha256, offset);
    let (stored, mut page) = read_first(copies(file), |stored| read(stored, 0)).await?;
    loop {
        let next_offset = page.next_offset;
        print_strings(&page.into(), out)?;
        let Some(offset) = next_offset else { return Ok(()) };
        page = read(stored.clone(), offset).await?;
        ensure!(page.next_offset.is_none_or(|next| next > offset), "the worker repeated a page of strings");
    }
}

fn print_strings(strings: &FileStrings, out: &mut Out) -> Result<()> {
    for string in &strings.items {
        if out.is_json() { out.object(string) } else { out.line(describe(string)) }?;
    }
    out.flush()
}

fn describe(FileString { offset, text, wide, truncated }: &FileString) -> String {
    let (encoding, rest) = (if *wide { "wide" } else { "ascii" }, if *truncated { "…" } else { "" });
    format!("{offset:#010x}  {encoding:<5}  {}{rest}", one_line(text))
}

pub(super) async fn hex(file: &Located, mut offset: u64, length: u64, ctx: &mut Context) -> Result<()> {
    let Context { cluster, out } = ctx;
    let end = offset.saturating_add(length);
    let read = |stored, offset: u64| {
        let length = u32::try_from(end - offset).unwrap_or(u32::MAX).min(MAX_READ_BYTES);
        cluster.read_bytes(stored, file.sha256, offset, length)
    };
    let (stored, (size, mut data)) = read_first(copies(file), |stored| read(stored, offset)).await?;
    ensure!(offset < size || offset == 0, "--offset is past the end of the file, which has {}", plural(size, "byte"));
    loop {
        if out.is_json() {
            out.object(&FileBytes::new(offset, size, &data))?;
        } else {
            dump(offset, &data).try_for_each(|line| out.line(line))?;
        }
        out.flush()?;
        offset += data.len() as u64;
        if offset >= end.min(size) {
            return Ok(());
        }
        ensure!(!data.is_empty(), "the worker returned no bytes at offset {offset:#x}");
        data = read(stored.clone(), offset).await?.1;
    }
}

/// Formats the bytes that start at `offset`, 16 on each line.
fn dump(offset: u64, data: &[u8]) -> impl Iterator<Item = String> {
    data.chunks(BYTES_PER_LINE).enumerate().map(move |(line, bytes)| {
        let padding = "   ".repeat(BYTES_PER_LINE - bytes.len());
        let text = hex_dump(bytes, BYTES_PER_LINE).replacen('|', &format!("{padding}|"), 1);
        format!("{:#010x}  {text}", offset + (line * BYTES_PER_LINE) as u64)
    })
}

/// Returns the candidates for [`read_first`], each labelled with itself, so that later reads use the same copy.
fn copies(file: &Located) -> Vec<(v1::StoredFile, v1::StoredFile)> {
    file.candidates().into_iter().map(|(_, stored)| (stored.clone(), stored)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_line_of_a_dump_is_aligned() {
        let expected = [
            "0x00000400  30 31 32 33 34 35 36 37 38 39 61 62 63 64 65 66 |0123456789abcdef|",
            "0x00000410  7c 1b                                           ||.|",
        ];
        assert_eq!(dump(0x400, b"0123456789abcdef|\x1b").collect::<Vec<_>>(), expected);
    }
}
