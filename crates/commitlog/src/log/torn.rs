//! Distinguishes a write that a crash interrupted from corruption.
//!
//! An interrupted append leaves a short file, or sectors of zeros. Intact batches may follow those,
//! because a disk writes out of order. Any other invalid batch was complete once, and may have been
//! acknowledged.

use crate::format::{BatchHeader, CRC_START, HEADER_LEN};
use ottla_proto::{MAX_BATCH_BYTES, Offset};

/// The smallest unit that a disk writes atomically.
const SECTOR_BYTES: usize = 512;

/// In reversed bit order.
const CRC32C_POLYNOMIAL: u32 = 0x82F6_3B78;

/// How much of the tail [`is_torn`] needs.
pub(super) const EXAMINED_BYTES: usize = MAX_BATCH_BYTES + SECTOR_BYTES;

/// Whether a crash explains the invalid batch at the start of `tail`, which is at `position` in its
/// file and should start with `offset`.
pub(super) fn is_torn(tail: &[u8], position: u64, offset: Offset) -> bool {
    if tail.len() < HEADER_LEN || is_zero(&tail[..HEADER_LEN]) {
        return true;
    }
    let header = BatchHeader::parse(tail).ok().filter(|it| it.total_len() <= MAX_BATCH_BYTES);
    let len = match header {
        Some(header) if header.total_len() > tail.len() => return !ends_within(&header, tail),
        Some(header) => header.total_len(),
        None => HEADER_LEN,
    };
    let boundary = SECTOR_BYTES - (position % SECTOR_BYTES as u64) as usize;
    let (first, rest) = tail.split_at(boundary.min(tail.len()));
    let later_sectors = len.saturating_sub(boundary).div_ceil(SECTOR_BYTES);
    // The leading bytes of an offset are zeros anyway.
    if is_zero(first) && !offset.to_be_bytes().starts_with(first) {
        return true;
    }
    // Records may contain zeros too, so the CRC must not suggest another cause.
    rest.chunks(SECTOR_BYTES).take(later_sectors).any(is_zero)
        && !header.is_some_and(|it| ends_within(&it, tail) || is_bit_flip(&it, tail, boundary))
}

/// Whether one flipped bit explains the batch, other than in a sector that may be lost.
fn is_bit_flip(header: &BatchHeader, tail: &[u8], boundary: usize) -> bool {
    let len = header.total_len();
    let difference = crc32c::crc32c(&tail[CRC_START..len]) ^ header.crc;
    // The bit is outside the CRC's range, or in the CRC itself.
    if difference.count_ones() <= 1 {
        return true;
    }
    flipped_bit(difference, CRC_START..len).is_some_and(|bit| {
        let Some(at) = (bit / 8).checked_sub(boundary) else { return true };
        !tail[boundary..].chunks(SECTOR_BYTES).nth(at / SECTOR_BYTES).is_some_and(is_zero)
    })
}

/// Returns the bit of the `covered` bytes whose flip changes their CRC-32C by `difference`.
pub(super) fn flipped_bit(difference: u32, covered: std::ops::Range<usize>) -> Option<usize> {
    // A CRC is linear: the effect of a bit depends only on its distance from the end.
    let mut effect = 1;
    (8 * covered.start..8 * covered.end).rev().find(|_| {
        effect = (effect >> 1) ^ ((effect & 1) * CRC32C_POLYNOMIAL);
        effect == difference
    })
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}

/// Whether the batch is complete, and only its length is wrong, which the CRC does not cover.
fn ends_within(header: &BatchHeader, tail: &[u8]) -> bool {
    let next = header.next_offset().to_be_bytes();
    let (mut crc, mut covered) = (0, CRC_START);
    (HEADER_LEN..=tail.len())
        .filter(|&end| end == tail.len() || tail[end..].starts_with(&next))
        .any(|end| {
            (crc, covered) = (crc32c::crc32c_append(crc, &tail[covered..end]), end);
            crc == header.crc
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::{BatchOptions, NewRecord, encode_batch};

    const OFFSET: Offset = 260;

    fn batch(offset: Offset) -> Vec<u8> {
        batch_with(offset, vec![7; 600])
    }

    fn batch_with(offset: Offset, value: Vec<u8>) -> Vec<u8> {
        let record = NewRecord { value: Some(value.into()), ..NewRecord::default() };
        let mut bytes = encode_batch(&[record], &BatchOptions::default()).unwrap().to_vec();
        bytes[..8].copy_from_slice(&offset.to_be_bytes());
        bytes
    }

    #[test]
    fn lost_sectors_and_short_files_are_torn_at_every_alignment() {
        let (len, intact) = (batch(OFFSET).len(), [batch(OFFSET), batch(OFFSET + 1)].concat());
        for position in 0..SECTOR_BYTES {
            for lost in 0..16 {
                let is_lost = |at: usize| (lost >> ((position + at) / SECTOR_BYTES)) & 1 == 1;
                let bytes = intact.iter().enumerate();
                let tail = Vec::from_iter(bytes.map(|(at, it)| if is_lost(at) { 0 } else { *it }));
                let is_valid = tail[..len] == intact[..len];
                assert!(is_valid || is_torn(&tail, position as u64, OFFSET), "{position} {lost}");
            }
        }
        assert!((0..len).all(|kept| is_torn(&intact[..kept], 0, OFFSET)));
    }

    #[test]
    fn zeros_in_a_record_do_not_hide_a_flipped_bit() {
        let first = batch_with(OFFSET, vec![0; 2 * SECTOR_BYTES]);
        for bit in 0..8 * first.len() {
            let mut tail = [&first[..], &batch(OFFSET + 1)].concat();
            tail[bit / 8] ^= 1 << (bit % 8);
            assert!(!is_torn(&tail, 0, OFFSET), "bit {bit}");
            assert!(!is_torn(&tail[..first.len()], 0, OFFSET), "bit {bit} of the last batch");
        }
    }

    #[test]
    fn a_lost_sector_with_one_set_bit_is_torn() {
        let mut tail = batch_with(OFFSET, [vec![7; 600], vec![1]].concat());
        let lost = tail.len() - 2;
        assert_eq!(tail[lost..], [1, 0]);
        tail[lost] = 0;
        assert!(is_torn(&tail, (2 * SECTOR_BYTES - lost) as u64, OFFSET));
    }

    #[test]
    fn the_leading_zeros_of_an_offset_do_not_hide_corruption() {
        let mut tail = batch(OFFSET);
        tail[100] ^= 1;
        assert!((500..512).all(|position| !is_torn(&tail, position, OFFSET)));
    }
}
