//! Lists the contents of a log's files.

use super::checkpoints;
use super::entries::Entries;
use super::files::{FileKind, segments};
use super::indexes::{offset_entry, time_entry};
use super::item::{AbortedEntry, Item};
use super::scan::{Found, Scan};
use crate::LogError;
use crate::vfs::Vfs;
use ottla_proto::Offset;
use std::io;
use std::ops::{ControlFlow, Range};
use std::path::Path;

/// What the callback returns for an item.
pub type Shown<E> = Result<ControlFlow<()>, E>;

/// Passes the batches of a log with offsets in `range` to `show`, segment by segment.
///
/// # Errors
/// `Io` if the directory cannot be listed; errors of `show`.
pub fn dump_log<E: From<LogError>>(
    vfs: &dyn Vfs,
    dir: &Path,
    range: &Range<Offset>,
    show: &mut impl FnMut(Item<'_>) -> Shown<E>,
) -> Shown<E> {
    let names = vfs.list(dir).map_err(|error| LogError::io("list", dir, error))?;
    let segments = segments(&names);
    let first = segments.range(..=range.start).next_back().map_or(0, |(base, _)| *base);
    for (base, name) in segments.range(first..).take_while(|(base, _)| **base < range.end) {
        let shown = dump_file(vfs, &dir.join(name), FileKind::Segment(*base), range, show)?;
        if shown.is_break() {
            return Ok(shown);
        }
    }
    Ok(ControlFlow::Continue(()))
}

/// Passes the contents of one file of a log to `show`; of a segment, the batches with offsets
/// in `range`. A disk error is an item, and ends the file.
///
/// # Errors
/// Errors of `show`.
pub fn dump_file<E: From<LogError>>(
    vfs: &dyn Vfs,
    path: &Path,
    kind: FileKind,
    range: &Range<Offset>,
    show: &mut impl FnMut(Item<'_>) -> Shown<E>,
) -> Shown<E> {
    let opened = vfs.open_read_only(path).and_then(|file| Ok((file.len()?, file)));
    let (bytes, file) = match opened {
        Ok(opened) => opened,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return show(Item::Gone { path }),
        Err(error) => return Err(LogError::io("open", path, error).into()),
    };
    if show(Item::File { path, kind, bytes })?.is_break() {
        return Ok(ControlFlow::Break(()));
    }
    match kind {
        FileKind::Segment(base) => {
            let mut scan = Scan::new(path, &*file, bytes);
            seek(vfs, path, base, range.start, &mut scan)?;
            batches(&mut scan, base, range, show)
        }
        FileKind::OffsetIndex(base) => entries(vfs, path, show, |position, entry| {
            let (relative, at) = offset_entry(entry);
            Item::OffsetEntry { position, offset: base + u64::from(relative), at: at.into() }
        }),
        FileKind::TimeIndex(base) => entries(vfs, path, show, |position, entry| {
            let (timestamp_ms, relative) = time_entry(entry);
            Item::TimeEntry { position, timestamp_ms, offset: base + u64::from(relative) }
        }),
        FileKind::TxnIndex(_) => entries(vfs, path, show, |position, entry| Item::TxnEntry {
            position,
            aborted: AbortedEntry::from_bytes(entry),
        }),
        _ => dump_checkpoint(vfs, path, kind, show),
    }
}

/// Moves the scan to a position shortly before `from`, if the index has one.
fn seek(
    vfs: &dyn Vfs,
    path: &Path,
    base: Offset,
    from: Offset,
    scan: &mut Scan<'_>,
) -> Result<(), LogError> {
    let index = Entries::<8>::open(vfs, &path.with_extension("index"));
    let Ok(Some(mut index)) = index else { return Ok(()) };
    let mut near = None;
    while let Ok(Some(entry)) = index.peek() {
        let (relative, at) = offset_entry(entry);
        let last = base + u64::from(relative);
        if last >= from {
            break;
        }
        near = Some((u64::from(at), last));
        index.step();
    }
    if let Some((position, last_offset)) = near {
        // The entry is false: the scan starts at the beginning.
        scan.resume(position, last_offset)?;
    }
    Ok(())
}

fn batches<E: From<LogError>>(
    scan: &mut Scan<'_>,
    base: Offset,
    range: &Range<Offset>,
    show: &mut impl FnMut(Item<'_>) -> Shown<E>,
) -> Shown<E> {
    loop {
        let position = scan.position();
        let item = match scan.next() {
            Ok(None) => return Ok(ControlFlow::Continue(())),
            Ok(Some(Found::Batch { header, position, bytes })) => {
                if header.base_offset >= range.end {
                    return Ok(ControlFlow::Continue(()));
                }
                if header.last_offset() < range.start {
                    continue;
                }
                Item::Batch { position, header, bytes }
            }
            Ok(Some(Found::Bad { header, position, torn, reason })) => {
                let has_more = header.is_none() && scan.skip_damage(position, base);
                Item::Bad { position, reason, header, torn: torn && !has_more }
            }
            Err(LogError::Io { source, .. }) => {
                let reason = format!("cannot be read: {source}");
                return show(Item::Bad { position, reason, header: None, torn: false });
            }
            Err(error) => return Err(error.into()),
        };
        if show(item)?.is_break() {
            return Ok(ControlFlow::Break(()));
        }
    }
}

fn entries<const N: usize, E>(
    vfs: &dyn Vfs,
    path: &Path,
    show: &mut impl FnMut(Item<'_>) -> Shown<E>,
    item: impl Fn(u64, [u8; N]) -> Item<'static>,
) -> Shown<E> {
    let bad = |position, reason| Item::Bad { position, reason, header: None, torn: false };
    let mut entries = match Entries::<N>::open(vfs, path) {
        Ok(Some(entries)) => entries,
        Ok(None) => return show(Item::Gone { path }),
        Err(error) => return show(bad(0, format!("cannot be read: {error}"))),
    };
    loop {
        let position = entries.position();
        let shown = match entries.peek() {
            Ok(Some(entry)) => show(item(position, entry))?,
            Ok(None) if entries.odd_bytes() == 0 => return Ok(ControlFlow::Continue(())),
            Ok(None) => {
                let reason = format!("{} bytes after the last complete entry", entries.odd_bytes());
                return show(bad(position, reason));
            }
            Err(error) => return show(bad(position, format!("cannot be read: {error}"))),
        };
        if shown.is_break() {
            return Ok(shown);
        }
        entries.step();
    }
}

fn dump_checkpoint<E>(
    vfs: &dyn Vfs,
    path: &Path,
    kind: FileKind,
    show: &mut impl FnMut(Item<'_>) -> Shown<E>,
) -> Shown<E> {
    let items = match checkpoints::read(vfs, path, kind) {
        Ok(Some(items)) => items,
        Ok(None) => return show(Item::Gone { path }),
        Err(reason) => {
            return show(Item::Bad { position: 0, reason, header: None, torn: false });
        }
    };
    for item in items {
        let shown = show(item)?;
        if shown.is_break() {
            return Ok(shown);
        }
    }
    Ok(ControlFlow::Continue(()))
}
