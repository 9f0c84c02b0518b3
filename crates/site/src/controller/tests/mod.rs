//! Tests of the reconciler's decisions.

mod isolation;
mod membership;
mod recovery;

use protocol::v1;

use crate::{
    survey::{CellReport, Survey},
    testing::{file, name, tenant},
};

/// Returns a survey in which all cells have joined and respond, and have the given tenancies.
fn survey<const N: usize>(tenancies: [(&str, v1::Tenancy); N]) -> Survey {
    let mut survey = Survey::default();
    for cell in file().cells.into_keys() {
        let report =
            CellReport { site_id: "site".to_owned(), storage: format!("s3://{cell}"), ..CellReport::default() };
        survey.cells.insert(cell, report);
    }
    for (cell, tenancy) in tenancies {
        survey.cells.get_mut(&name(cell)).unwrap().tenancies.insert(tenant(&tenancy.tenant), tenancy);
    }
    survey
}

fn without(mut survey: Survey, cell: &str) -> Survey {
    survey.cells.remove(&name(cell));
    survey.failures.insert(name(cell), "stopped".to_owned());
    survey
}
