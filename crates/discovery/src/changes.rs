//! The common output of all event sources: hints about which files may have changed.

/// An object in a bucket or an Azure container.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Object {
    pub bucket: String,
    /// The full key, including the corpus's prefix.
    pub key: String,
}

/// Names of files that may have been created, changed or deleted.
///
/// The kind of change is not recorded. A worker looks up each file's current state, so the order of events does not
/// matter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// Keys relative to the corpus's root.
    pub keys: Vec<Vec<u8>>,
    pub objects: Vec<Object>,
    /// Whether other files may have changed too, so that a full listing is needed.
    pub relist: bool,
}

impl Changes {
    /// Returns the number of keys and objects.
    pub fn len(&self) -> usize {
        self.keys.len() + self.objects.len()
    }

    /// Returns whether there is nothing to look up or list.
    pub fn is_empty(&self) -> bool {
        self.len() == 0 && !self.relist
    }

    pub fn append(&mut self, mut other: Self) {
        self.keys.append(&mut other.keys);
        self.objects.append(&mut other.objects);
        self.relist |= other.relist;
    }

    /// Splits the changes into batches of at most `size` keys and objects. Returns at least one batch.
    pub fn into_batches(self, size: usize) -> Vec<Self> {
        let (mut keys, mut objects) = (self.keys.into_iter(), self.objects.into_iter());
        let mut batches = Vec::new();
        while batches.is_empty() || keys.len() + objects.len() > 0 {
            let keys: Vec<_> = keys.by_ref().take(size.max(1)).collect();
            let objects = objects.by_ref().take(size.max(1) - keys.len()).collect();
            batches.push(Self { keys, objects, relist: self.relist && batches.is_empty() });
        }
        batches
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_keep_every_hint_once() {
        let objects = ["x", "y"].map(|key| Object { bucket: "b".to_owned(), key: key.to_owned() }).to_vec();
        let changes = Changes { keys: vec![vec![1], vec![2], vec![3]], objects, relist: true };
        let batches = changes.clone().into_batches(2);
        let shapes: Vec<_> = batches.iter().map(|batch| (batch.len(), batch.relist)).collect();
        assert_eq!(shapes, [(2, true), (2, false), (1, false)]);
        let mut joined = Changes::default();
        batches.into_iter().for_each(|batch| joined.append(batch));
        assert_eq!(joined, changes);
        assert_eq!(Changes::default().into_batches(2), [Changes::default()]);
    }
}
