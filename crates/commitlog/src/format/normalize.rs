//! Corrects the fields that some clients get wrong, and that Kafka overwrites or ignores.

use super::encode::{compress, seal};
use super::header::{COMPRESSION, CONTROL, TRANSACTIONAL};
use super::records::parse_record;
use super::varint::{Cursor, Input as _, put_varint, put_varlong, varlong_len};
use super::{BatchHeader, CRC_START, FormatError, HEADER_LEN, codec};
use bytes::{Bytes, BytesMut};

/// Clears the attributes that are not the producer's to set, and makes a negative producer id -1.
/// A damaged batch stays as it is, so that it does not get a valid CRC.
pub(super) fn normalize_header(batch: &mut BytesMut) {
    let Ok(header) = BatchHeader::parse(batch) else { return };
    let normal = BatchHeader {
        attributes: header.attributes & (COMPRESSION | TRANSACTIONAL | CONTROL),
        producer_id: header.producer_id.max(-1),
        ..header
    };
    if normal != header
        && batch.len() == header.total_len()
        && crc32c::crc32c(&batch[CRC_START..]) == header.crc
    {
        let mut encoded = BytesMut::new();
        normal.put(&mut encoded);
        batch[..HEADER_LEN].copy_from_slice(&encoded);
        seal(batch);
    }
}

/// Returns a batch whose CRC was checked, with the offset deltas 0, 1, 2, …
pub(super) fn renumber(header: &BatchHeader, batch: Bytes) -> Result<BytesMut, FormatError> {
    let records = codec::decompress(header.compression()?, batch.slice(HEADER_LEN..))?;
    let (mut cursor, mut out) = (Cursor::new(&records), BytesMut::new());
    BatchHeader { attributes: header.attributes & !COMPRESSION, ..*header }.put(&mut out);
    for index in 0..header.record_count {
        let start = cursor.position();
        parse_record(&mut cursor, index)?;
        let record = &records[start..cursor.position()];
        let mut fields = Cursor::new(record);
        let (_length, attributes) = (fields.varint()?, fields.u8()?);
        let (timestamp_delta, _offset_delta) = (fields.varlong()?, fields.varint()?);
        let rest = &record[fields.position()..];
        let length = 1 + varlong_len(timestamp_delta) + varlong_len(index.into()) + rest.len();
        put_varlong(&mut out, length as i64);
        out.extend_from_slice(&[attributes]);
        put_varlong(&mut out, timestamp_delta);
        put_varint(&mut out, index.cast_signed());
        out.extend_from_slice(rest);
    }
    cursor.end()?;
    compress(&mut out, header.compression()?);
    seal(&mut out);
    Ok(out)
}
