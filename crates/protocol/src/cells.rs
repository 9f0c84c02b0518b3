//! gRPC statuses and metadata for sites with several cells (clusters). They report that a tenant is in another cell, or
//! that a response lacks data from some cells.

use tonic::{
    Code, Status,
    metadata::{MetadataMap, MetadataValue},
};

use crate::{MISSING_CELLS_METADATA, MOVED_METADATA, MOVING};

/// The location of a tenant, as reported by a cell that does not serve the tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Moved {
    /// The tenant has moved to the cell with this name.
    To(String),
    /// No cell is known to serve the tenant. The caller should retry.
    Pending,
}

/// Returns the gRPC status that tells a caller that `tenant` has moved to `cell`.
pub fn moved(tenant: &str, cell: &str) -> Status {
    let message = format!("tenant {tenant} has moved to cell {cell}; connect to the site's router instead of a cell");
    not_here(message, cell)
}

/// Returns the gRPC status for a tenant whose location is unknown. A cell sends this status if it neither serves
/// `tenant` nor knows the tenant's current cell.
pub fn moving(tenant: &str) -> Status {
    let message = format!(
        "tenant {tenant} is being moved, or is not placed on this cell; try again through the site's router, and see \
         `dragnet tenant list`"
    );
    not_here(message, MOVING)
}

fn not_here(message: String, cell: &str) -> Status {
    let mut status = Status::failed_precondition(message);
    status.metadata_mut().insert(MOVED_METADATA, cell.parse().unwrap_or(MetadataValue::from_static(MOVING)));
    status
}

/// Returns the tenant's location if `status` was created by [`moved`] or [`moving`].
pub fn moved_hint(status: &Status) -> Option<Moved> {
    let cell = status.metadata().get(MOVED_METADATA).filter(|_| status.code() == Code::FailedPrecondition)?;
    Some(match cell.to_str() {
        Ok(MOVING) | Err(_) => Moved::Pending,
        Ok(cell) => Moved::To(cell.to_owned()),
    })
}

/// Returns the names of the cells whose data is missing from a router's merged response.
pub fn missing_cells(metadata: &MetadataMap) -> Vec<String> {
    let names = metadata.get(MISSING_CELLS_METADATA).map(|names| String::from_utf8_lossy(names.as_encoded_bytes()));
    names.unwrap_or_default().split(',').filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

/// Records that a router's merged response lacks the data of `cells`. Does nothing if `cells` is empty.
pub fn set_missing_cells(metadata: &mut MetadataMap, cells: &[impl AsRef<str>]) {
    if !cells.is_empty() {
        let names = cells.iter().map(AsRef::as_ref).collect::<Vec<_>>().join(",");
        // A name that cannot be encoded must not make the response look complete.
        metadata.insert(MISSING_CELLS_METADATA, names.parse().unwrap_or(MetadataValue::from_static("unknown")));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::{is_retryable, not_leader};

    #[test]
    fn not_here_status_is_not_a_leader_redirect() {
        assert_eq!(moved_hint(&moved("red", "b")), Some(Moved::To("b".to_owned())));
        assert_eq!(moved_hint(&moving("red")), Some(Moved::Pending));
        assert_eq!(moved_hint(&not_leader(Some("a:1"))), None);
        assert!(!is_retryable(&moved("red", "b")) && !is_retryable(&moving("red")));
    }

    #[test]
    fn missing_cells_round_trip() {
        for cells in [&[][..], &["a"], &["a", "b"]] {
            let mut metadata = MetadataMap::new();
            set_missing_cells(&mut metadata, cells);
            assert_eq!(missing_cells(&metadata), cells);
        }
    }
}
