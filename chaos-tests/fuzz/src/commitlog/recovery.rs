//! Recovers a damaged data directory, and copies a key index from a replica.

use super::seal_checkpoint;
use bytes::{Buf as _, Bytes};
use ottla_commitlog::format::{
    BatchOptions, NewRecord, ValidBatch, batch_headers, decode_records, encode_batch,
};
use ottla_commitlog::vfs::{SimVfs, Vfs as _, create_dir_durably};
use ottla_commitlog::{
    Direction, Expected, Journal, JournalOptions, KeyIndexCopy, KeyIndexPart, KeySpace, Log,
    LogConfig, LogError, OpenMode, Salvaged, Shared, checkpoint, write_recovery_points,
};
use ottla_proto::{LeaderEpoch, Partitioner};
use std::path::Path;
use std::sync::{Arc, LazyLock};

const LOG: &str = "/data/partitions/t";
const RECORDS: u64 = 12;
const FRAME_HEADER_BYTES: usize = 16;

/// An edit selects a file by its position, so new files go at the end.
const FILES: [&str; 11] = [
    "/data/journal-0",
    "/data/journal-1",
    "/data/journal-volume",
    "/data/partitions/t/00000000000000000000.log",
    "/data/partitions/t/00000000000000000007.log",
    "/data/partitions/t/00000000000000000007.index",
    "/data/partitions/t/00000000000000000007.timeindex",
    "/data/partitions/t/00000000000000000007.txnindex",
    "/data/partitions/t/recovery-point",
    "/data/partitions/t/leader-epoch-checkpoint",
    "/data/partitions/t/purge-horizon",
];

/// The contents of [`FILES`] when the node was killed.
static IMAGE: LazyLock<[Vec<u8>; FILES.len()]> = LazyLock::new(|| {
    let vfs = disk();
    let (journal, log) = open(&vfs, None).expect("opens");
    for offset in 0..RECORDS {
        append(&log, LeaderEpoch(1 + offset as u32 / 5)).expect("appends");
        if journal.commit(std::slice::from_ref(&log)).synced[0].is_none() {
            log.sync().expect("syncs");
        }
        assert!(offset != 8 || write_recovery_points(&[&log]));
    }
    log.write_back().expect("writes");
    log.update_purge_horizon(|_| 2).expect("writes");
    let read = |path| checkpoint::read_plain(&vfs, Path::new(path)).expect("reads");
    let mut image = FILES.map(|path| read(path).unwrap_or_default());
    // Sequences start at a random value, which would make failures irreproducible.
    let mut sequence = 0_u64;
    let len = seal_frames(&mut image[0], |frame| {
        sequence += 1;
        frame[4..12].copy_from_slice(&sequence.to_be_bytes());
    });
    image[0].truncate(len);
    let link = [&1_u64.to_be_bytes()[..], &sequence.to_be_bytes(), b"/data\0/data"];
    image[2] = seal_checkpoint(&link.concat());
    for file in [0, 4, 8] {
        assert!(!image[file].is_empty(), "{} is missing", FILES[file]);
    }
    image
});

/// The first byte selects the case: `K` for a key index, `S` for edits that get valid checksums,
/// and any other for plain edits.
pub(crate) fn recovery(input: &[u8]) {
    match input {
        [b'K', part @ ..] => copy_key_index(part),
        [mode, edits @ ..] => recover(edits, *mode == b'S'),
        [] => {}
    }
}

/// An edit is `file u8, position u16, length u8, bytes`. One without bytes truncates the file.
fn recover(mut edits: &[u8], seals: bool) {
    let (vfs, mut image, mut count) = (disk(), IMAGE.clone(), 0);
    while let [file, high, low, len, rest @ ..] = edits {
        let file = &mut image[usize::from(*file) % FILES.len()];
        let start = usize::from(u16::from_be_bytes([*high, *low])) % (file.len() + 1);
        let (bytes, rest) = rest.split_at(rest.len().min(usize::from(*len)));
        let end = if bytes.is_empty() { file.len() } else { file.len().min(start + bytes.len()) };
        file.splice(start..end, bytes.iter().copied());
        (edits, count) = (rest, count + 1);
    }
    for (index, mut bytes) in image.into_iter().enumerate() {
        if seals && index < 2 {
            seal_frames(&mut bytes, |frame| _ = limit_positions(&mut frame[FRAME_HEADER_BYTES..]));
        } else if seals && let [contents @ .., _, _, _, _, b'O', b'C', b'K', b'1'] = &bytes[..] {
            bytes = seal_checkpoint(contents);
        }
        let file = vfs.create(Path::new(FILES[index])).expect("creates");
        file.write_all_at(0, &[&bytes]).and_then(|()| file.sync_data()).expect("writes");
    }
    drop(Log::verify(&vfs, Path::new(LOG)));
    // Several edits, or one with a valid checksum, can forge a different but consistent log.
    let is_detectable = count == 0 || count == 1 && !seals;
    let log = match open(&vfs, None) {
        Ok((_, log)) => log,
        Err(error) => return assert!(!is_detectable, "{error}"),
    };
    let (mut next, mut found) = (log.bounds().start, 0);
    while next < log.bounds().end {
        let end = match log.salvage(next, 256) {
            Ok(Salvaged::HoleUntil(end)) => end,
            Ok(Salvaged::Batches(bytes)) => {
                for record in decode_records(&bytes).filter(|_| is_detectable) {
                    let record = record.expect("a salvaged batch is intact");
                    assert_eq!(record.key.as_deref(), Some(&record.offset.to_be_bytes()[..]));
                    found += 1;
                }
                batch_headers(&bytes).last().expect("a batch").expect("whole").0.next_offset()
            }
            Err(error) => return assert!(!is_detectable, "{error}"),
        };
        assert!(end > next, "a repair makes no progress at {next}");
        next = end;
    }
    assert!(count > 0 || found == RECORDS);
    drop(append(&log, LeaderEpoch(9)));
}

/// Takes the coverage, a line break and the entries.
fn copy_key_index(input: &[u8]) {
    let mut sections = input.splitn(2, |byte| *byte == b'\n');
    let [coverage, entries] = [(); 2].map(|()| sections.next().unwrap_or_default().to_vec());
    let space = KeySpace { partition: 0, partitions: 1, partitioner: Partitioner::default() };
    let (_, log) = open(&disk(), Some(space)).expect("opens");
    let uploaded = Some((RECORDS, LeaderEpoch(1)));
    log.reset_to(RECORDS).expect("resets");
    log.advance_key_index(&|| 0, RECORDS, uploaded, None).expect("creates the index");
    let mut copy = KeyIndexCopy::new(&log, uploaded).expect("the epoch is known");
    let part = KeyIndexPart { coverage, entries, cursor: Vec::new() };
    if copy.add(&part, 0).is_ok() {
        for direction in [Direction::OldestFirst, Direction::NewestFirst] {
            log.find_key(b"key", 0..RECORDS, direction, 5).expect("the copy is searchable");
        }
        log.export_key_index(RECORDS, &part.entries).expect("the copy is readable");
    }
}

/// Edits each frame and corrects its CRC. Returns the end of the last one.
fn seal_frames(file: &mut [u8], mut edit: impl FnMut(&mut [u8])) -> usize {
    let mut at = 0;
    while let Some(len) = file.get(at + 12..at + 16).map(|mut it| it.get_u32() as usize)
        && let Some(frame) = file.get_mut(at..at + FRAME_HEADER_BYTES + len)
        && *frame != [0; FRAME_HEADER_BYTES]
    {
        edit(frame);
        let crc = crc32c::crc32c(&frame[4..]);
        frame[..4].copy_from_slice(&crc.to_be_bytes());
        at += frame.len();
    }
    at
}

/// Keeps the appends of a frame below 64 KiB, because the simulated disk has no sparse files.
fn limit_positions(mut records: &mut [u8]) -> Option<()> {
    const FORGET: u8 = 2;
    const EPOCHS: u8 = 3;
    loop {
        let mut fields = &*records.split_off_mut(..3)?;
        let kind = fields.get_u8();
        records.split_off_mut(..usize::from(fields.get_u16()))?;
        match kind {
            FORGET => continue,
            EPOCHS => {}
            _ => records.split_off_mut(..16)?[8..14].fill(0),
        }
        let len = (&*records.split_off_mut(..4)?).get_u32();
        records.split_off_mut(..len as usize)?;
    }
}

fn disk() -> SimVfs {
    let vfs = SimVfs::new();
    create_dir_durably(&vfs, Path::new(LOG)).expect("creates");
    vfs
}

fn open(vfs: &SimVfs, key_index: Option<KeySpace>) -> Result<(Arc<Journal>, Arc<Log>), LogError> {
    let options = JournalOptions { bytes: 1 << 20, volume: None };
    let journal =
        Journal::open(&Shared::new(Arc::new(vfs.clone())), Path::new("/data"), options, 9)?;
    let config = LogConfig {
        segment_bytes: 560,
        index_interval_bytes: 64,
        extends_checkpoints: true,
        tracks_purges: true,
        journaled: true,
        journals_epochs: true,
        key_index,
        ..LogConfig::default()
    };
    let (log, _) =
        journal.open_log(Path::new(LOG), config, OpenMode::Recover, Expected::default())?;
    Ok((journal, Arc::new(log)))
}

/// Appends a record whose key is its offset.
fn append(log: &Log, epoch: LeaderEpoch) -> Result<(), LogError> {
    let key = Some(Bytes::copy_from_slice(&log.bounds().end.to_be_bytes()));
    let record = NewRecord { key, timestamp_ms: 1000, ..NewRecord::default() };
    let batch = encode_batch(&[record], &BatchOptions::default()).expect("encodes");
    log.append_as_leader(vec![ValidBatch::new(batch, 1024).expect("valid")], epoch, 1000).map(drop)
}
