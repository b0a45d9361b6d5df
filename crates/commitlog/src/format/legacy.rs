//! Converts the message formats 0 and 1, of Kafka before 0.11, which old topics still contain.
//!
//! ```text
//! i64 offset, i32 size, u32 CRC-32, i8 magic, i8 attributes, i64 timestamp (format 1), key, value
//! ```
//! A compressed message has further messages as its value, and the offset of the last of them.

use super::encode::blank;
use super::header::APPEND_TIME;
use super::{
    BatchHeader, Compression, FormatError, MAX_RECORDS_PER_BATCH, Record, codec, encode_kept,
};
use bytes::{Buf as _, Bytes, BytesMut};

const CODEC_MASK: u16 = 0x07;

struct Message {
    magic: u8,
    attributes: u16,
    record: Record,
}

fn invalid(field: &'static str, value: i64) -> FormatError {
    FormatError::Field { field, value }
}

/// Converts one message, which may be compressed, to a batch with the same offsets and records.
///
/// # Errors
/// The message is malformed, or fails its checksum.
pub fn upgrade_message(message: &[u8]) -> Result<BytesMut, FormatError> {
    let Message { magic, attributes, record: outer } = parse(&mut Bytes::copy_from_slice(message))?;
    let mut records = match Compression::from_code(attributes & CODEC_MASK)? {
        Compression::None => vec![outer.clone()],
        codec => inner_records(codec, magic, outer.value.clone().unwrap_or_default())?,
    };
    let (first, last) = records.first().zip(records.last()).ok_or(FormatError::NoRecords)?;
    // Inner offsets are relative in format 1, and absolute in format 0.
    let (first, span) = (first.offset, last.offset.wrapping_sub(first.offset));
    let base_offset = outer.offset.checked_sub(span).filter(|_| i32::try_from(span).is_ok());
    let base_offset = base_offset.ok_or(invalid("last offset delta", span.cast_signed()))?;
    let attributes = attributes & (CODEC_MASK | if magic == 1 { APPEND_TIME } else { 0 });
    for record in &mut records {
        record.offset = base_offset.wrapping_add(record.offset.wrapping_sub(first));
    }
    let header = BatchHeader {
        base_offset,
        attributes,
        last_offset_delta: span as u32,
        max_timestamp: outer.timestamp_ms.max(-1),
        // It selects the size limit.
        batch_length: i32::MAX as u32,
        ..blank(None)
    };
    encode_kept(&header, &records, None)
}

fn inner_records(codec: Compression, magic: u8, value: Bytes) -> Result<Vec<Record>, FormatError> {
    let mut value = BytesMut::from(value);
    // Format 0 computed the checksum of an LZ4 frame's header over the wrong bytes (KIP-57).
    if let (Compression::Lz4, 0, [_, _, _, _, flags, block, checksum, ..]) =
        (codec, magic, &mut *value)
    {
        *checksum = twox_hash::XxHash32::oneshot(0, &[*flags, *block]).to_le_bytes()[1];
    }
    let (mut rest, mut records) = (codec::decompress(codec, value.freeze())?, Vec::new());
    while !rest.is_empty() {
        let inner = parse(&mut rest)?;
        if inner.attributes & CODEC_MASK != 0 {
            return Err(invalid("inner compression", inner.attributes.into()));
        }
        records.push(inner.record);
        if records.len() > MAX_RECORDS_PER_BATCH as usize {
            return Err(FormatError::TooManyRecords { count: records.len() });
        }
    }
    Ok(records)
}

fn parse(input: &mut Bytes) -> Result<Message, FormatError> {
    let offset = take(input, 8)?.get_i64();
    let offset = u64::try_from(offset).map_err(|_| invalid("offset", offset))?;
    let mut body = nullable(input)?.unwrap_or_default();
    let (stated, mut crc) = (take(&mut body, 4)?.get_u32(), flate2::Crc::new());
    crc.update(&body);
    if stated != crc.sum() {
        return Err(invalid("CRC", stated.into()));
    }
    let (magic, attributes) = (take(&mut body, 1)?.get_u8(), take(&mut body, 1)?.get_u8().into());
    let timestamp_ms = match magic {
        0 => -1,
        1 => take(&mut body, 8)?.get_i64(),
        _ => return Err(invalid("magic", magic.into())),
    };
    let (key, value) = (nullable(&mut body)?, nullable(&mut body)?);
    Ok(Message {
        magic,
        attributes,
        record: Record { offset, timestamp_ms, key, value, headers: Vec::new() },
    })
}

fn nullable(input: &mut Bytes) -> Result<Option<Bytes>, FormatError> {
    usize::try_from(take(input, 4)?.get_i32()).ok().map(|length| take(input, length)).transpose()
}

fn take(input: &mut Bytes, needed: usize) -> Result<Bytes, FormatError> {
    let have = input.len();
    if have < needed {
        Err(FormatError::Truncated { needed, have })
    } else {
        Ok(input.split_to(needed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::{ValidBatch, decode_records};
    use proptest::prelude::*;

    fn message(offset: u64, (magic, attributes): (u8, u8), time: i64, value: &[u8]) -> Vec<u8> {
        let (time, length) = (time.to_be_bytes(), (value.len() as u32).to_be_bytes());
        let body =
            [&[magic, attributes], &time[..8 * usize::from(magic)], &[255; 4], &length, value]
                .concat();
        let mut crc = flate2::Crc::new();
        crc.update(&body);
        [
            &offset.to_be_bytes()[..],
            &(body.len() as u32 + 4).to_be_bytes(),
            &crc.sum().to_be_bytes(),
            &body,
        ]
        .concat()
    }

    #[test]
    fn compacted_and_compressed_messages_keep_their_offsets_and_times() {
        for codec in [Compression::Gzip, Compression::Snappy, Compression::Lz4] {
            for (magic, flags, base, time) in [(0, 0, 100, -1), (1, 0, 0, 7), (1, 8, 0, 9)] {
                let inner = [1, 4].map(|delta| message(base + delta, (magic, 0), 7, b"v")).concat();
                let mut value = codec::compress(codec, &inner).unwrap();
                value[6] ^= u8::from(magic == 0 && codec == Compression::Lz4);
                let batch =
                    upgrade_message(&message(104, (magic, flags | codec.code()), 9, &value))
                        .unwrap()
                        .freeze();
                ValidBatch::mirrored(&batch).unwrap();
                let records = decode_records(&batch)
                    .flatten()
                    .map(|it| (it.offset, it.timestamp_ms, it.key, it.value));
                assert!(records.eq([101, 104].map(|offset| (
                    offset,
                    time,
                    None,
                    Some("v".into())
                ))));
            }
        }
    }

    proptest! {
        #[test]
        fn any_offsets_are_converted_or_rejected(outer: u64, inner: [u8; 3], cut in 0..40_usize) {
            let all = inner.map(|offset| message(offset.into(), (1, 0), 7, b"v")).concat();
            let value = codec::compress(Compression::Gzip, &all).unwrap();
            let whole = message(outer >> 2 | 256, (1, 1), 9, &value);
            prop_assert_eq!(upgrade_message(&whole).is_ok(), inner.is_sorted_by(|a, b| a < b));
            prop_assert!(upgrade_message(&whole[..cut]).is_err());
        }
    }
}
