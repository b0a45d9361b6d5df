//! Reads the checkpoints of a log: small files that are replaced as a whole.

use super::files::FileKind;
use super::item::Item;
use crate::checkpoint;
use crate::log::epochs::Epochs;
use crate::log::{RecoveryPoint, covered_size, snapshots};
use crate::producers::Producers;
use crate::vfs::Vfs;
use std::path::Path;

/// What is in the file; `None` if it is gone. Otherwise the reason why it cannot be read.
pub(super) fn read(
    vfs: &dyn Vfs,
    path: &Path,
    kind: FileKind,
) -> Result<Option<Vec<Item<'static>>>, String> {
    let read = match kind {
        FileKind::Epochs => checkpoint::read_plain(vfs, path),
        _ => checkpoint::read(vfs, path),
    };
    let Some(bytes) = read.map_err(|error| error.to_string())? else { return Ok(None) };
    let items = match kind {
        FileKind::Epochs => {
            let epochs = Epochs::decode(&bytes).ok_or("not a checkpoint of leader epochs")?;
            epochs.iter().map(|(epoch, start)| Item::Epoch { epoch, start }).collect()
        }
        FileKind::Snapshot(at) => {
            producers(&snapshots::decode(Ok(Some(bytes)), at)?.producers).collect()
        }
        FileKind::RecoveryPoint => {
            let point = RecoveryPoint::decode(&bytes).ok_or("not a recovery point")?;
            let RecoveryPoint { segment, position: at, next: offset, .. } = point;
            let point_item = Item::RecoveryPoint { segment, at, offset };
            std::iter::once(point_item).chain(producers(&point.producers)).collect()
        }
        FileKind::Checksums(_) => vec![Item::Text(match covered_size(&bytes) {
            Some(size) => format!("covers the first {size} bytes of its segment"),
            None => "is from an earlier release, and is ignored".to_owned(),
        })],
        _ => vec![Item::Text(String::from_utf8(bytes).map_err(|_| "not text")?)],
    };
    Ok(Some(items))
}

fn producers(state: &Producers) -> impl Iterator<Item = Item<'static>> + '_ {
    state.entries().map(Item::Producer)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::{BatchOptions, NewRecord, ProducerSequence, ValidBatch, encode_batch};
    use crate::producers::{ProducerEntry, Step};
    use crate::vfs::SimVfs;

    #[test]
    fn a_snapshot_tells_of_its_producers() {
        let producer = Some(ProducerSequence { id: 5, epoch: 1, base_sequence: 3 });
        let options = BatchOptions { producer, ..BatchOptions::default() };
        let two = [NewRecord::default(), NewRecord::default()];
        let batch = encode_batch(&two, &options).expect("encodes");
        let batch = ValidBatch::new(batch, 1 << 20).expect("valid");
        let mut state = Producers::default();
        state.apply(&Step::of(batch.header(), None).expect("has a producer"));

        let (vfs, path) = (SimVfs::new(), Path::new("/00000000000000000002.snapshot"));
        let kind = FileKind::Snapshot(2);
        assert!(read(&vfs, path, kind).expect("reads").is_none());
        checkpoint::write_atomically(&vfs, path, &state.encode(2)).expect("writes");
        let items = read(&vfs, path, kind).expect("reads").expect("is there");
        let [Item::Producer(found)] = items[..] else { panic!("{items:?}") };
        let expected = ProducerEntry {
            id: 5,
            epoch: 1,
            next_sequence: 5,
            last_offset: Some(1),
            open_since: None,
        };
        assert_eq!(found, expected);
        let of_another_offset = read(&vfs, path, FileKind::Snapshot(3)).expect_err("refused");
        assert_eq!(of_another_offset, "taken at offset 2");
    }
}
