//! Prints the hits of threat reports, for `file show` and `host show`.

use anyhow::Result;
use reports::Sightings;
use types::MEMBER_SEPARATOR;

use super::show::heading;
use crate::{
    render::{Align, Out, Table, one_line},
    report::notify,
};

/// Prints a table of the hits, if there are any, and the notes.
pub(in crate::commands) fn print(sightings: &Sightings, out: &mut Out) -> Result<()> {
    let mut table = Table::new(&["report", "grade", "evidence", "indicator", "path"].map(|title| (title, Align::Left)));
    for hit in &sightings.items {
        let path = hit.member.iter().fold(hit.path.clone(), |path, name| path + MEMBER_SEPARATOR + name.as_str());
        table.row([
            hit.title.clone(),
            hit.grade.name().to_owned(),
            hit.evidence.name().replace('_', " "),
            hit.indicator.clone(),
            if hit.gone { path + " (gone)" } else { path },
        ]);
    }
    if !sightings.items.is_empty() {
        out.line(format!("\n{}\n{table}", heading("Hits of reports", sightings.items.len(), sightings.total)))?;
    }
    out.flush()?;
    print_notes(&sightings.notes);
    Ok(())
}

pub(in crate::commands) fn print_notes(notes: &[String]) {
    for note in notes {
        notify(format!("note: {}", one_line(note)));
    }
}
