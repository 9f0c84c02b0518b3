//! The buffer into which a member is unpacked.

use std::{cell::Cell, rc::Rc};

use crate::{Region, error::Fault};

/// Maximum number of bytes that are read between two checks of the limits.
const STEP_BYTES: usize = 256 << 10;
const MIN_STEP_BYTES: usize = 16 << 10;
/// Maximum size of a buffer that is kept for reuse. Larger buffers are freed to leave memory for scanning later
/// members.
const MAX_REUSED_BYTES: usize = 8 << 20;

/// The content of an archive member. It may be incomplete if reading failed.
pub(crate) struct Content {
    /// Storage for the bytes. It may be longer than `length`, so that a reused buffer need not be zeroed again.
    buffer: Vec<u8>,
    length: usize,
    /// The bytes of an oversized container, which replace the buffer.
    pub(crate) spilled: Option<Box<dyn Region>>,
    /// The total length of all buffers allocated for unpacking the top-level file, including this buffer.
    memory: Rc<Cell<usize>>,
    /// The reason why the member is incomplete.
    pub(crate) fault: Option<Fault>,
}

impl Content {
    pub(crate) fn new(memory: Rc<Cell<usize>>) -> Self {
        Self { buffer: Vec::new(), length: 0, spilled: None, memory, fault: None }
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        match &self.spilled {
            Some(region) => region.bytes(),
            None => &self.buffer[..self.length],
        }
    }

    /// Returns a non-empty slice of unused buffer space for the next read.
    pub(crate) fn spare(&mut self) -> Result<&mut [u8], Fault> {
        if self.length == self.buffer.len() {
            let step = self.length.clamp(MIN_STEP_BYTES, STEP_BYTES);
            if self.buffer.capacity() - self.length < step {
                // Grow by 25% instead of doubling, because unused capacity counts against the scanner's memory limit.
                let growth = step.max(self.length / 4);
                self.buffer.try_reserve_exact(growth).map_err(|_| Fault::out_of_memory())?;
            }
            self.buffer.resize(self.length + step, 0);
            self.memory.update(|total| total + step);
        }
        let end = self.buffer.len().min(self.length + STEP_BYTES);
        Ok(&mut self.buffer[self.length..end])
    }

    /// Extends the content by `count` bytes that the caller has written to the start of [`Self::spare`].
    pub(crate) fn advance(&mut self, count: usize) {
        self.length += count;
    }

    /// Removes the bytes and the fault.
    pub(crate) fn clear(&mut self) {
        if self.buffer.capacity() > MAX_REUSED_BYTES {
            *self = Self::new(Rc::clone(&self.memory));
        }
        self.length = 0;
        self.spilled = None;
        self.fault = None;
    }
}

impl Drop for Content {
    fn drop(&mut self) {
        self.memory.update(|total| total - self.buffer.len());
    }
}
