//! Computes the key ranges that remain to be listed after a listing job stops. Does no I/O.

use protocol::v1::KeyRange;

/// Returns the parts of a job's `granted` key ranges that the job did not list.
///
/// The job stopped just before the key `rest[0]`; see [`corpus::SpanListing::rest`]. The remainder of that range is
/// split at the other keys in `rest`, and each piece inherits the range's catalog. Later ranges are returned whole.
pub(super) fn pending_ranges(granted: Vec<KeyRange>, rest: &[Vec<u8>]) -> Vec<KeyRange> {
    let Some(stop) = rest.first() else { return Vec::new() };
    let mut pending = Vec::new();
    for range in granted {
        if range.start >= *stop {
            pending.push(KeyRange { pending: true, ..range });
            continue;
        }
        let starts: Vec<_> = rest.iter().filter(|key| range.end.as_ref().is_none_or(|end| *key < end)).collect();
        for (part, start) in starts.iter().enumerate() {
            pending.push(KeyRange {
                start: (*start).clone(),
                end: starts.get(part + 1).map(|end| (*end).clone()).or_else(|| range.end.clone()),
                catalog: range.catalog.clone(),
                through: range.through,
                files: 0,
                skipped: None,
                pending: true,
            });
        }
    }
    pending
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(start: &str, end: Option<&str>, through: u8, files: u64) -> KeyRange {
        let (start, end, catalog) = (start.into(), end.map(Into::into), vec![through; 32]);
        KeyRange { start, end, catalog, through: through.into(), files, skipped: None, pending: true }
    }

    fn pending(rest: &[&str]) -> Vec<KeyRange> {
        let granted = vec![range("", Some("f"), 1, 5), range("f", Some("p"), 2, 6), range("p", None, 3, 7)];
        pending_ranges(granted, &rest.iter().map(|key| key.as_bytes().to_vec()).collect::<Vec<_>>())
    }

    #[test]
    fn only_the_interrupted_range_is_divided() {
        assert_eq!(pending(&[]), []);
        assert_eq!(pending(&["p", "t"]), [range("p", None, 3, 7)]);
        assert_eq!(pending(&["t", "x"]), [range("t", Some("x"), 3, 0), range("x", None, 3, 0)]);
        let expected = [range("h", Some("k"), 2, 0), range("k", Some("p"), 2, 0), range("p", None, 3, 7)];
        assert_eq!(pending(&["h", "k", "p", "t"]), expected);
    }
}
