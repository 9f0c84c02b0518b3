//! Compares every implementation with the libraries.

use super::*;
use crate::tests::{expected, random_bytes};

/// Hashes messages in pieces of at most `piece_bytes`. A lane that finishes takes the next message.
fn hash_all(lanes: Lanes, messages: &[&[u8]], width: usize, piece_bytes: usize) -> Vec<Option<Hashes>> {
    let mut hashes = vec![None; messages.len()];
    let mut waiting = messages.iter().enumerate().map(|(number, message)| (number, Partial::default(), *message));
    let mut busy = Vec::new();
    loop {
        busy.extend(waiting.by_ref().take(width - busy.len()));
        if busy.is_empty() {
            return hashes;
        }
        let pieces = busy.iter_mut().map(|(_, partial, rest)| (partial, &rest[..rest.len().min(piece_bytes)]));
        let bytes = lanes.update(&mut pieces.collect::<Vec<_>>());
        busy.retain_mut(|(number, partial, rest)| {
            *rest = &rest[bytes..];
            if rest.len() < BLOCK_BYTES {
                hashes[*number] = Some(lanes.finish(*partial, rest));
            }
            hashes[*number].is_none()
        });
    }
}

fn assert_equals_the_libraries(all: CompressAll, break_even: usize) {
    let bytes = random_bytes(80_000);
    // All lengths around the padding's boundaries, and all numbers of blocks that share a schedule.
    let near_boundaries = (5..20).flat_map(|blocks| [0, 1, 55, 56, 63].map(|rest| blocks * BLOCK_BYTES + rest));
    let lengths = (0..300).chain(near_boundaries).chain([65_535, 65_536, 70_001]);
    let messages: Vec<_> = lengths.map(|length| &bytes[length % 1009..][..length]).collect();
    let hashes: Vec<_> = messages.iter().map(|message| Some(expected(message))).collect();
    let lanes = Lanes { all, one: single_code(), break_even };
    for width in 1..=LANES {
        for piece_bytes in [3 * BLOCK_BYTES + 1, usize::MAX] {
            assert!(hash_all(lanes, &messages, width, piece_bytes) == hashes, "{width} lanes, pieces of {piece_bytes}");
        }
    }
}

#[test]
fn portable_code_equals_the_libraries() {
    assert_equals_the_libraries(compress_each, 1);
}

#[test]
fn message_can_move_between_the_lanes_and_the_code_for_one() {
    assert_equals_the_libraries(Lanes::forced().all, 4);
}

#[cfg(target_arch = "x86_64")]
#[test]
fn avx2_equals_the_libraries() {
    let Some(all) = x86::avx2() else { return testkit::skip_for_cpu("AVX2") };
    assert_equals_the_libraries(all, 1);
}

#[cfg(target_arch = "x86_64")]
#[test]
fn avx2_with_sha_equals_the_libraries() {
    let Some(all) = x86::avx2_with_sha() else { return testkit::skip_for_cpu("AVX2 or the SHA extensions") };
    assert_equals_the_libraries(all, 1);
}

#[cfg(target_arch = "x86_64")]
#[test]
fn avx512_equals_the_libraries() {
    let Some(all) = x86::avx512() else { return testkit::skip_for_cpu("AVX-512VL") };
    assert_equals_the_libraries(all, 1);
}

#[test]
fn whole_messages_get_their_hashes_in_order() {
    let bytes = random_bytes(5000);
    let messages: Vec<_> = (0..50).map(|number| &bytes[number..][..number * 769 % 4000]).collect();
    for count in [0, 1, LANES, messages.len()] {
        let hashes: Vec<_> = messages[..count].iter().map(|message| expected(message)).collect();
        assert_eq!(Lanes::forced().hash_each(&messages[..count]), hashes);
    }
}

#[test]
fn finishing_hashes_the_whole_blocks_of_the_rest() {
    let message = random_bytes(1000);
    assert_eq!(Lanes::forced().finish(Partial::default(), &message), expected(&message));
}
