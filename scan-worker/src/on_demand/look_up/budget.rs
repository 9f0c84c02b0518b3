//! Limits the memory and the threads that concurrent look-ups use together.

use std::{num::NonZero, sync::Arc, thread::available_parallelism};

use tokio::{
    sync::{Semaphore, SemaphorePermit},
    task::{JoinError, spawn_blocking},
};

/// Limit on the total size of the identities and index ranges that are being read. A larger object is read alone.
const MAX_BYTES: u32 = 256 << 20;
/// Number of objects per core that are decoded at once. With 1, a core would be idle between two objects.
const DECODERS_PER_CORE: usize = 2;

/// Limits that all clones share. Each order also limits its own reads, so that it cannot starve the others.
#[derive(Clone)]
pub(in crate::on_demand) struct Budget {
    bytes: Arc<Semaphore>,
    decoders: Arc<Semaphore>,
}

impl Budget {
    /// Creates a budget that uses all cores.
    pub(in crate::on_demand) fn for_look_ups() -> Self {
        Self::with_decoders(DECODERS_PER_CORE * available_parallelism().map_or(1, NonZero::get))
    }

    pub(super) fn with_decoders(decoders: usize) -> Self {
        Self { bytes: Arc::new(Semaphore::new(MAX_BYTES as usize)), decoders: Arc::new(Semaphore::new(decoders)) }
    }

    /// Waits until this many bytes are free, and holds them until the permit is dropped.
    pub(super) async fn reserve(&self, bytes: u64) -> SemaphorePermit<'_> {
        let permits = u32::try_from(bytes).unwrap_or(u32::MAX).min(MAX_BYTES);
        self.bytes.acquire_many(permits).await.expect("the semaphore is never closed")
    }

    /// Runs `work` on a blocking thread. It counts as a decoder until it ends, even if its order is cancelled.
    pub(super) async fn decode<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, JoinError> {
        let permit = Arc::clone(&self.decoders).acquire_owned().await;
        let decoding = spawn_blocking(move || {
            let _permit = permit;
            work()
        });
        decoding.await
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn orders_share_bytes_and_a_cancelled_one_keeps_its_decoder() {
        let first = Budget::with_decoders(1);
        let (second, all) = (first.clone(), first.reserve(u64::MAX).await);
        assert!(second.reserve(1).now_or_never().is_none());
        drop(all);
        assert!(second.reserve(1).now_or_never().is_some());

        let (finish, finished) = std::sync::mpsc::channel::<()>();
        assert!(first.decode(move || finished.recv()).now_or_never().is_none());
        assert_eq!(second.decoders.available_permits(), 0);
        drop(finish);
        assert_eq!(second.decode(|| 7).await.unwrap(), 7);
    }
}
