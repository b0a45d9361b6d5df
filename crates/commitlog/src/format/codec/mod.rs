//! Compressed records, framed as Kafka's clients and brokers frame them, so that each side can
//! read the other's.
//!
//! Reading is bounded: no compressed input can produce, or reserve memory for, more than
//! [`MAX_INFLATED_BYTES`].

mod inflate;
mod lz4;
mod snappy;

pub(super) use inflate::{Inflated, decompress};

use super::{Compression, FormatError};
use std::io::{Read, Write};

/// Most bytes of a batch's records after decompression. The largest record may be compressed, and
/// no compressed batch takes more memory than the largest uncompressed one.
pub(super) const MAX_INFLATED_BYTES: usize = ottla_proto::MAX_BATCH_BYTES;

/// Most bytes of a batch's records that releases below feature level 5 can decompress.
pub const STANDARD_INFLATED_BYTES: usize = 64 * 1024 * 1024;

/// The default of zstd and of Kafka.
const ZSTD_LEVEL: i32 = 3;

/// Largest window of a zstd frame, as a power of two: the decoder's default maximum, and the
/// largest that any level uses (22, in a stream of unknown size). Pages of it that the content
/// does not reach are never touched.
const ZSTD_WINDOW_LOG_MAX: u32 = 27;

/// Compresses `records`; `None` if `codec` is no compression.
pub(super) fn compress(codec: Compression, records: &[u8]) -> Option<Vec<u8>> {
    const MEMORY: &str = "writing to memory does not fail";
    Some(match codec {
        Compression::None => return None,
        Compression::Gzip => {
            let mut encoder =
                flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
            encoder.write_all(records).expect(MEMORY);
            encoder.finish().expect(MEMORY)
        }
        Compression::Snappy => snappy::compress(records),
        Compression::Lz4 => lz4::compress(records),
        Compression::Zstd => zstd::bulk::compress(records, ZSTD_LEVEL).expect(MEMORY),
    })
}

/// Reads `compressed` from its beginning. An error says what is wrong with it, if that is
/// visible at once.
fn reader<'a>(codec: Compression, compressed: &'a [u8]) -> Result<Box<dyn Read + 'a>, String> {
    Ok(match codec {
        Compression::None => Box::new(compressed),
        Compression::Gzip => Box::new(flate2::bufread::MultiGzDecoder::new(compressed)),
        Compression::Snappy => Box::new(snappy::Blocks::new(compressed)?),
        Compression::Lz4 => Box::new(lz4::reader(compressed)?),
        Compression::Zstd => {
            let mut decoder =
                zstd::Decoder::with_buffer(compressed).map_err(|error| error.to_string())?;
            decoder.window_log_max(ZSTD_WINDOW_LOG_MAX).map_err(|error| error.to_string())?;
            Box::new(decoder)
        }
    })
}
