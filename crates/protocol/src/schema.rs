//! Lists the RPCs, and inspects an encoded request without decoding it. `build.rs` generates the tables.

use prost::encoding::decode_varint;

/// prost rejects messages that are nested more deeply.
const MAX_DEPTH: usize = 100;
/// The size of a `Vec` or a `String`, without its content.
const VEC_BYTES: usize = 24;
/// The allocator's overhead for a small block.
const ALLOCATION_BYTES: usize = 32;
/// A growing `Vec` has up to twice the capacity that it needs.
const GROWTH: usize = 2;

include!(concat!(env!("OUT_DIR"), "/schema.rs"));

/// One RPC.
#[derive(Debug)]
pub struct Method {
    /// The service and the method, such as `Scan/ListHunts`.
    pub name: &'static str,
    pub streams_requests: bool,
    pub streams_responses: bool,
    /// The index of the request in [`MESSAGES`].
    request: usize,
}

struct Message {
    struct_bytes: usize,
    fields: &'static [Field],
}

struct Field {
    number: u64,
    kind: Kind,
    is_repeated: bool,
}

enum Kind {
    Varint,
    Fixed,
    Bytes,
    /// A string field that is named `tenant`.
    Tenant,
    /// A message, with its index in [`MESSAGES`].
    Message(usize),
}

impl Method {
    /// Estimates the memory that decoding `request` allocates. That can be 100 times its size, if it has many empty
    /// items. Runs in linear time, and does not allocate.
    pub fn decoded_bytes(&self, request: &[u8]) -> usize {
        MESSAGES[self.request].heap_bytes(request, MAX_DEPTH)
    }

    /// Returns the tenant that a request names, directly or in its key. `start` may be only the start of the request.
    pub fn tenant<'a>(&self, start: &'a [u8]) -> Option<&'a str> {
        MESSAGES[self.request].tenant(start, 1)
    }
}

impl Message {
    fn heap_bytes(&self, encoded: &[u8], depth: usize) -> usize {
        let mut total = 0;
        for (field, value) in self.values(encoded) {
            let (item_bytes, items, heap_bytes) = match field.kind {
                Kind::Varint => (8, value.iter().filter(|byte| **byte < 0x80).count(), 0),
                Kind::Fixed => (1, value.len(), 0),
                Kind::Bytes | Kind::Tenant => (VEC_BYTES, 1, ALLOCATION_BYTES + value.len()),
                Kind::Message(_) if depth == 0 => break,
                Kind::Message(index) => (MESSAGES[index].struct_bytes, 1, MESSAGES[index].heap_bytes(value, depth - 1)),
            };
            total += heap_bytes;
            if field.is_repeated {
                total += GROWTH * item_bytes * items;
            }
        }
        total
    }

    fn tenant<'a>(&self, encoded: &'a [u8], depth: usize) -> Option<&'a str> {
        self.values(encoded).find_map(|(field, value)| match field.kind {
            Kind::Tenant => std::str::from_utf8(value).ok(),
            Kind::Message(index) if depth > 0 && !field.is_repeated => MESSAGES[index].tenant(value, depth - 1),
            Kind::Message(_) | Kind::Varint | Kind::Fixed | Kind::Bytes => None,
        })
    }

    /// Returns the known fields with their encoded values, up to the first malformed field.
    fn values<'a>(&self, mut encoded: &'a [u8]) -> impl Iterator<Item = (&'static Field, &'a [u8])> {
        let fields = self.fields;
        let values = std::iter::from_fn(move || next_value(&mut encoded));
        values.filter_map(move |(number, value)| Some((fields.iter().find(|field| field.number == number)?, value)))
    }
}

/// Removes the next field from `encoded`, and returns its number and its value.
fn next_value<'a>(encoded: &mut &'a [u8]) -> Option<(u64, &'a [u8])> {
    if encoded.is_empty() {
        return None;
    }
    let key = decode_varint(encoded).ok()?;
    let length = match key & 7 {
        0 => encoded.iter().position(|byte| *byte < 0x80)? + 1,
        1 => 8,
        2 => usize::try_from(decode_varint(encoded).ok()?).ok()?,
        // Decoders skip a group and continue, so its start and its end must not hide what follows.
        3 | 4 => 0,
        5 => 4,
        _ => return None,
    };
    let (value, rest) = encoded.split_at_checked(length)?;
    *encoded = rest;
    Some((key >> 3, value))
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::v1;

    fn method(name: &str) -> &'static Method {
        METHODS.iter().find(|method| method.name == name).unwrap()
    }

    #[test]
    fn estimate_covers_empty_items_and_does_not_inflate_plain_bytes() {
        let batch = v1::BatchWriteRequest { writes: vec![v1::BatchWrite::default(); 1_000] }.encode_to_vec();
        let estimate = method("Batch/Write").decoded_bytes(&batch);
        assert!(batch.len() == 2_000 && estimate >= 1_000 * size_of::<v1::BatchWrite>(), "{estimate}");
        let after_group = [&[0x7b, 0x7c], batch.as_slice()].concat();
        assert_eq!(method("Batch/Write").decoded_bytes(&after_group), estimate);

        let push = v1::PutRulesetRequest { artifact: vec![0; 100_000], ..Default::default() }.encode_to_vec();
        assert_eq!(method("Scan/PutRuleset").decoded_bytes(&push), 100_000 + ALLOCATION_BYTES);
    }

    #[test]
    fn tenant_is_found_in_a_request_or_at_the_start_of_one() {
        let list = v1::ListCorporaRequest { tenant: "red".to_owned() }.encode_to_vec();
        assert_eq!(method("Scan/ListCorpora").tenant(&list), Some("red"));
        assert_eq!(method("Scan/ListCorpora").tenant(&[0xff; 20]), None);

        let key = Some(v1::Key { tenant: "blue".to_owned(), name: "rules".to_owned() });
        let push = v1::PutRulesetRequest { key, artifact: vec![0; 1_000], ..Default::default() }.encode_to_vec();
        assert_eq!(method("Scan/PutRuleset").tenant(&push[..100]), Some("blue"));
    }
}
