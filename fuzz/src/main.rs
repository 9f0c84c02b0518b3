//! All fuzz targets in one executable. `DRAGNET_FUZZ_TARGET` selects one; without it, the program lists them.

#![no_main]

mod analysis;
mod catalog;
mod checksum_line;
mod clamd;
mod conventions;
mod cron;
mod csv_dialect;
mod ctimes;
mod dataset_values;
mod decoder;
mod document;
mod feed_lists;
#[path = "../../crates/documents/src/flow.rs"]
#[allow(dead_code)]
mod flow;
mod glob;
mod hash_index;
mod hash_list;
mod hashes;
mod header_name;
#[path = "../../crates/documents/src/hex.rs"]
#[allow(dead_code)]
mod hex;
mod host_path;
mod host_pattern;
#[path = "../../crates/documents/src/html.rs"]
#[allow(dead_code)]
mod html;
mod identities;
mod index;
mod indicator_reader;
#[path = "../../crates/documents/src/layout/mod.rs"]
mod layout;
mod notification;
mod replies;
mod rule_search;
mod sheets;
mod signer;
mod statements;
mod statsd;
#[path = "../../crates/archive/src/format/fuzz_templates.rs"]
mod templates;
mod unknown_names;
mod unpack;
mod vba;

use std::sync::LazyLock;
use std::{env, process};

use libfuzzer_sys::fuzz_target;

// The included XLS reader expects these at the root.
use crate::sheets::{Error, Result};

type Check = fn(&[u8]);

const TARGETS: &[(&str, Check)] = &[
    ("analysis", |data| analysis::check(text(data))),
    ("catalog", catalog::check),
    ("checksum_line", checksum_line::check),
    ("clamd", clamd::check),
    ("conventions", |data| conventions::check(text(data))),
    ("cron", |data| cron::check(text(data))),
    ("csv_dialect", csv_dialect::check),
    ("ctimes", ctimes::check),
    ("dataset_values", dataset_values::check),
    ("decoder", decoder::check),
    ("document", document::check),
    ("feed_lists", feed_lists::check),
    ("glob", glob::check),
    ("hash_list", hash_list::check),
    ("hash_index", hash_index::check),
    ("hashes", hashes::check),
    ("header_name", |data| header_name::check(text(data))),
    ("host_path", host_path::check),
    ("host_pattern", host_pattern::check),
    ("identities", identities::check),
    ("index", index::check),
    ("indicator_reader", indicator_reader::check),
    ("notification", notification::check),
    ("replies", replies::check),
    ("rule_search", |data| rule_search::check(text(data))),
    ("sheets", sheets::check),
    ("signer", signer::check),
    ("statements", |data| statements::check(text(data))),
    ("statsd", statsd::check),
    ("unknown_names", unknown_names::check),
    ("unpack", unpack::check),
    ("vba", vba::check),
];

static SELECTED: LazyLock<Check> = LazyLock::new(|| {
    let Ok(name) = env::var("DRAGNET_FUZZ_TARGET") else {
        TARGETS.iter().for_each(|(name, _)| println!("{name}"));
        process::exit(0);
    };
    if name == "unpack" {
        unpack::allow_decoder_panics();
    }
    TARGETS.iter().find(|target| target.0 == name).expect("DRAGNET_FUZZ_TARGET should name a target").1
});

fuzz_target!(init: { LazyLock::force(&SELECTED); }, |data: &[u8]| SELECTED(data));

/// Returns the longest prefix that is valid UTF-8.
fn text(data: &[u8]) -> &str {
    data.utf8_chunks().next().map_or("", |chunk| chunk.valid())
}
