//! Writes the test data as a partitioned source, as Spark does: Snappy-compressed Parquet, one directory per shard.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result};
use arrow_array::builder::BinaryBuilder;
use arrow_array::{ArrayRef, RecordBatch};
use parquet::arrow::ArrowWriter;
use parquet::basic::Compression;
use parquet::file::properties::WriterProperties;
use testkit::Rng;

use super::SEED;
use super::data::{KEY_BYTES, VALUE_BYTES, Version, write_key, write_value};

/// Number of rows per Parquet file. This gives files of about 64 MB, which is the target size of Spark's rebalancing.
const FILE_ROWS: usize = 300_000;

/// Writes `keys` rows to the new directory `dir`, and returns the paths of the Parquet files.
pub(super) fn write(dir: &Path, keys: u64, shards: u16) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for (shard, numbers) in shuffled_by_shard(keys, shards).iter().enumerate() {
        let shard_dir = dir.join(format!("dragnet_shard={shard}"));
        fs::create_dir_all(&shard_dir).with_context(|| format!("failed to create {}", shard_dir.display()))?;
        for (index, numbers) in numbers.chunks(FILE_ROWS).enumerate() {
            let file = shard_dir.join(format!("part-{index:05}.parquet"));
            write_file(&file, numbers).with_context(|| format!("failed to write {}", file.display()))?;
            files.push(file);
        }
    }
    File::create(dir.join("_SUCCESS")).context("failed to write the _SUCCESS marker")?;
    Ok(files)
}

/// Returns each shard's key numbers in random order, since sorted input would make the builder's sort cheaper.
fn shuffled_by_shard(keys: u64, shards: u16) -> Vec<Vec<u64>> {
    let mut by_shard = vec![Vec::new(); usize::from(shards)];
    let (mut key, mut random) = ([0; KEY_BYTES], Rng::at_step(SEED));
    for number in 0..keys {
        write_key(number, &mut key);
        let slot = usize::from(resp::hash_slot(&key));
        let numbers = &mut by_shard[((slot + 1) * usize::from(shards) - 1) / usize::from(resp::HASH_SLOTS)];
        let last = numbers.len();
        numbers.push(number);
        numbers.swap(last, usize::try_from(random.below(last as u64 + 1)).expect("at most `last`"));
    }
    by_shard
}

fn write_file(path: &Path, numbers: &[u64]) -> Result<()> {
    let (mut keys, mut values) = (BinaryBuilder::new(), BinaryBuilder::new());
    let (mut key, mut value) = ([0; KEY_BYTES], [0; VALUE_BYTES]);
    for number in numbers {
        write_key(*number, &mut key);
        write_value(*number, Version::First, &mut value);
        keys.append_value(key);
        values.append_value(value);
    }
    let columns: [(&str, ArrayRef); 2] = [("key", Arc::new(keys.finish())), ("value", Arc::new(values.finish()))];
    let batch = RecordBatch::try_from_iter(columns)?;
    let properties = WriterProperties::builder().set_compression(Compression::SNAPPY).build();
    let mut writer = ArrowWriter::try_new(File::create(path)?, batch.schema(), Some(properties))?;
    writer.write(&batch)?;
    writer.close()?;
    Ok(())
}
