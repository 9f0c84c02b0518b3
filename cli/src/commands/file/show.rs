//! `dragnet file show`.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};
use authoring::file::{FileArchive, FileDetails, FileFormat};
use client::{answer::FileAnswer, locate::Located, look_up::FilePlace};
use reports::SightingQuery;
use serde_json::json;
use types::{FileHash, MEMBER_SEPARATOR};

use super::{
    answer::{self, Detail, labelled},
    datasets, sightings,
};
use crate::{
    commands::{Context, lookup},
    render::{Align, Out, Table, count, one_line, plural, receipt::packed_programs, utc},
};

pub(super) async fn run(file: &Located, mut answer: FileAnswer, ctx: &mut Context) -> Result<()> {
    let read = FileDetails::read(&ctx.cluster, file.sha256, file.candidates());
    let values = datasets::look_up(&ctx.cluster, file.sha256, &file.result, file.is_finished);
    let (read, values) = futures::future::join(read, values).await;
    answer.set_datasets(values);
    let details = read.as_ref().ok();
    let hits = reports::sightings(&ctx.cluster, &SightingQuery::File(file.sha256)).await?;
    if ctx.out.is_json() {
        ctx.out.value(&json!({
            "sha256": file.sha256,
            "answer": answer,
            "lookup": file.result,
            "details": details,
            "datasets": answer.datasets,
            "sightings": hits,
        }))?;
    } else {
        print(file, details, &answer, &mut ctx.out)?;
        sightings::print(&hits, &mut ctx.out)?;
    }
    read.map(drop)
        .context("no copy of the file could be read, so only its result and its stored hashes and places are shown")
}

/// Prints where reports have found a hash that no file has, such as in a log of started programs.
pub(super) async fn print_recorded(hash: FileHash, ctx: &mut Context) -> Result<()> {
    let hits = reports::sightings(&ctx.cluster, &SightingQuery::Value(hash.to_string())).await?;
    sightings::print(&hits, &mut ctx.out)
}

fn print(file: &Located, details: Option<&FileDetails>, answer: &FileAnswer, out: &mut Out) -> Result<()> {
    for line in answer::describe(answer, Detail::Full) {
        out.styled(line)?;
    }
    out.line("")?;
    for (label, value) in summary(file, details) {
        if let Some(value) = value {
            out.line(labelled(label, &value))?;
        }
    }
    out.line(format!("\n{}", lookup::count_places(&file.result)))?;
    lookup::describe_places(&file.result).into_iter().try_for_each(|line| out.line(format!("  {line}")))?;
    let Some(details) = details else { return Ok(()) };
    details.format.iter().try_for_each(|format| print_format(format, out))?;
    details.archive.iter().try_for_each(|archive| print_archive(archive, out))
}

fn summary(file: &Located, details: Option<&FileDetails>) -> [(&'static str, Option<String>); 10] {
    let places = &file.result.places;
    let stored = |hash: fn(&FilePlace) -> Option<String>| places.iter().find_map(hash);
    let format = details.and_then(|it| it.format.as_ref());
    let hosts = BTreeSet::from_iter(places.iter().filter_map(|place| place.host.as_deref()));
    let is_partial = file.result.place_count > places.len() as u64 || file.result.copies_capped;
    let of_listed = if is_partial { " of the listed places" } else { "" };
    let hosts = (!hosts.is_empty())
        .then(|| format!("{}{}", if is_partial { "at least " } else { "" }, count(hosts.len() as u64)));
    // Workers of release 0.4 report only the time of the copy that they read.
    let modified = match places.iter().filter_map(|place| place.modified_at).min() {
        Some(earliest) if file.result.place_count > 1 => Some(format!("{} (earliest{of_listed})", utc(earliest.0))),
        Some(only) => Some(utc(only.0)),
        None => details.and_then(|it| Some(format!("{} ({})", utc(it.modified_at?.0), it.location.path))),
    };
    [
        ("SHA-256", Some(file.sha256.to_string())),
        ("SHA-1", details.map(|it| it.sha1.clone()).or_else(|| stored(|place| place.sha1.clone()))),
        ("MD5", details.map(|it| it.md5.clone()).or_else(|| stored(|place| place.md5.clone()))),
        ("size", places.first().map(|place| plural(place.size, "byte"))),
        ("type", format.map(|it| it.description.clone()).filter(|text| !text.is_empty())),
        ("media type", format.map(|it| it.mime_type.clone()).filter(|text| !text.is_empty())),
        ("packed", details.and_then(|details| packed_programs(details.packed_programs.into()))),
        ("first seen", Some(lookup::first_seen(&file.result))),
        ("modified", modified),
        ("hosts", hosts),
    ]
}

fn print_format(format: &FileFormat, out: &mut Out) -> Result<()> {
    if !format.properties.is_empty() {
        let mut table = Table::new(&[("header", Align::Left), ("value", Align::Left)]);
        format.properties.iter().for_each(|it| table.row([it.name.clone(), it.value.clone()]));
        out.line(format!("\n{table}"))?;
    }
    for list in format.tables.iter().filter(|list| list.total_rows > 0) {
        let columns: Vec<_> = list.columns.iter().map(|title| (title.as_str(), Align::Left)).collect();
        let mut table = Table::new(&columns);
        for row in &list.rows {
            // The rows come from a process that parsed an untrusted file.
            let mut cells = row.clone();
            cells.resize(columns.len(), String::new());
            table.cells(&cells);
        }
        out.line(format!("\n{}\n{table}", heading(&list.name, list.rows.len(), list.total_rows)))?;
    }
    format.error.iter().try_for_each(|error| out.line(format!("\nthe description is incomplete: {}", one_line(error))))
}

fn print_archive(archive: &FileArchive, out: &mut Out) -> Result<()> {
    let mut table = Table::new(&[("SHA-256", Align::Left), ("bytes", Align::Right), ("path", Align::Left)]);
    for member in &archive.members {
        table.row([member.sha256.clone(), count(member.size), member.path.join(MEMBER_SEPARATOR)]);
    }
    out.line(format!("\n{}\n{table}", heading("Archive members", archive.members.len(), archive.total_members)))?;
    archive.problems.iter().try_for_each(|problem| out.line(format!("not unpacked: {}", one_line(problem))))
}

/// Formats the title of a list with its length, as in `Imports (first 1,000 of 1,200)`.
pub(super) fn heading(name: &str, listed: usize, total: u64) -> String {
    let first = if (listed as u64) < total { format!("first {} of ", count(listed as u64)) } else { String::new() };
    format!("{} ({first}{})", one_line(name), count(total))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heading_says_if_rows_are_left_out() {
        assert_eq!(heading("Sections", 4, 4), "Sections (4)");
        assert_eq!(heading("Imports", 1_000, 1_200), "Imports (first 1,000 of 1,200)");
    }
}
