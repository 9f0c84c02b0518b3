//! Holds one entry in a temporary file, and encodes it chunk by chunk. The work runs on blocking threads.

use std::{
    fs::File,
    io::{self, BufWriter, Seek as _, Write as _},
    mem,
    os::unix::fs::FileExt as _,
    sync::Arc,
};

use protocol::files::DOWNLOAD_CHUNK_BYTES;
use serde::Serialize;
use sha2::{Digest as _, Sha256};
use tokio::task::spawn_blocking;
use types::Digest;

use super::ProtectedZip;

pub(super) struct Spool {
    file: Arc<File>,
    /// The hash of the bytes that were appended since the file was cleared.
    hasher: Sha256,
    zip: ProtectedZip,
    /// The position of the next chunk, while the file is being encoded.
    offset: Option<u64>,
}

impl Spool {
    pub(super) fn new(file: File) -> Self {
        Self { file: Arc::new(file), hasher: Sha256::new(), zip: ProtectedZip::default(), offset: None }
    }

    pub(super) async fn clear(&mut self) -> io::Result<()> {
        self.hasher = Sha256::new();
        self.with_file(|mut file| file.set_len(0).and_then(|()| file.rewind())).await
    }

    pub(super) async fn append(&mut self, data: Vec<u8>) -> io::Result<()> {
        let mut hasher = mem::take(&mut self.hasher);
        let write = move |mut file: &File| {
            hasher.update(&data);
            file.write_all(&data).map(|()| hasher)
        };
        self.hasher = self.with_file(write).await?;
        Ok(())
    }

    pub(super) async fn replace_with_json(&mut self, value: impl Serialize + Send + 'static) -> io::Result<()> {
        self.clear().await?;
        let write = move |file: &File| {
            let mut writer = BufWriter::new(file);
            serde_json::to_writer_pretty(&mut writer, &value)?;
            writer.write_all(b"\n")?;
            writer.flush()
        };
        self.with_file(write).await
    }

    /// Returns the hash of the appended bytes.
    pub(super) fn sha256(&self) -> Digest {
        Digest::from_bytes(self.hasher.clone().finalize().into())
    }

    /// Makes the file the archive's next entry, and returns the bytes that precede its content.
    pub(super) fn start_entry(&mut self, name: &str) -> io::Result<Vec<u8>> {
        self.offset = Some(0);
        self.zip.start_entry(name)
    }

    /// Returns the next encoded bytes of the current entry, or `None` if there are none.
    pub(super) async fn next_chunk(&mut self) -> io::Result<Option<Vec<u8>>> {
        let Some(offset) = self.offset else { return Ok(None) };
        let mut zip = mem::take(&mut self.zip);
        let encode = move |file: &File| {
            let mut data = vec![0; DOWNLOAD_CHUNK_BYTES];
            let length = file.read_at(&mut data, offset)?;
            let chunk = zip.write(&data[..length])?;
            Ok((zip, length, chunk))
        };
        let (zip, length, chunk) = self.with_file(encode).await?;
        self.zip = zip;
        self.offset = (length > 0).then_some(offset + length as u64);
        Ok(Some(chunk))
    }

    /// Returns the end of the archive.
    pub(super) fn finish(&mut self) -> io::Result<Vec<u8>> {
        mem::take(&mut self.zip).finish()
    }

    async fn with_file<T: Send + 'static>(
        &self,
        work: impl FnOnce(&File) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let file = Arc::clone(&self.file);
        spawn_blocking(move || work(&file)).await?
    }
}
