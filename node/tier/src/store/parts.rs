//! Collects a download in several buffers, so that each can be freed on its own.

use bytes::Bytes;

/// The length that a response announces is trusted up to this size.
const MAX_RESERVED_BYTES: u64 = 16 << 20;

pub(super) struct PartsBuilder {
    sizes: Vec<usize>,
    parts: Vec<Vec<u8>>,
    current: usize,
}

impl PartsBuilder {
    /// Makes one part of each size, and a last one for the rest of about `length` bytes.
    pub(super) fn new(mut sizes: Vec<usize>, length: u64) -> Self {
        sizes.push(usize::MAX);
        let mut left = length.min(MAX_RESERVED_BYTES) as usize;
        let reserve = |size: &usize| {
            let capacity = left.min(*size);
            left -= capacity;
            Vec::with_capacity(capacity)
        };
        Self { parts: sizes.iter().map(reserve).collect(), sizes, current: 0 }
    }

    pub(super) fn push(&mut self, mut chunk: &[u8]) {
        while !chunk.is_empty() {
            let part = &mut self.parts[self.current];
            let (head, tail) =
                chunk.split_at(chunk.len().min(self.sizes[self.current] - part.len()));
            part.extend_from_slice(head);
            self.current += usize::from(!tail.is_empty());
            chunk = tail;
        }
    }

    pub(super) fn finish(self) -> Vec<Bytes> {
        self.parts.into_iter().map(Bytes::from).collect()
    }
}

/// Splits a download that arrived in one piece.
pub(super) fn split(bytes: Bytes, sizes: Vec<usize>) -> Vec<Bytes> {
    if sizes.is_empty() {
        return vec![bytes];
    }
    let mut parts = PartsBuilder::new(sizes, bytes.len() as u64);
    parts.push(&bytes);
    parts.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_do_not_depend_on_chunks_or_the_announced_length() {
        for (chunk, length) in [(1, 7), (2, 0), (3, 4), (7, u64::MAX)] {
            let mut parts = PartsBuilder::new(vec![2, 0, 3], length);
            b"0123456".chunks(chunk).for_each(|it| parts.push(it));
            assert_eq!(parts.finish(), ["01", "", "234", "56"]);
        }
        assert_eq!(split("012".into(), vec![2, 2, 2]), ["01", "2", "", ""]);
    }
}
