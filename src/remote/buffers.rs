//! Reuses the memory of downloads. The page faults of a new buffer cost about as much as filling
//! it.
//!
//! Only the buffers that are in use keep the spare ones alive, so an idle broker holds none.

use std::cell::RefCell;
use std::sync::{Arc, Weak};

use ottla_platform::sync::Mutex;

type Spare = Mutex<Vec<Vec<u8>>>;

#[derive(Default)]
pub(crate) struct Buffers(RefCell<Weak<Spare>>);

/// Memory that goes back to the spare buffers when it is dropped.
pub(crate) struct Buffer {
    pub(crate) bytes: Vec<u8>,
    spare: Arc<Spare>,
}

impl Buffers {
    /// An empty buffer.
    pub(crate) fn take(&self) -> Buffer {
        let spare = self.0.borrow().upgrade().unwrap_or_default();
        self.0.replace(Arc::downgrade(&spare));
        let bytes = spare.lock().pop().unwrap_or_default();
        Buffer { bytes, spare }
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        self.bytes.clear();
        self.spare.lock().push(std::mem::take(&mut self.bytes));
    }
}
