"""kafka-python reads every batch and record of a segment that Ottla wrote."""

import json

import pytest
from kafka.record import MemoryRecords

from system.harness.process import run
from system.harness.tools import binary


def found(path):
    records = MemoryRecords(path.read_bytes())
    while records.has_next():
        batch = records.next_batch()
        assert batch.validate_crc(), f"CRC of the batch at {batch.base_offset}"
        yield {
            "base_offset": batch.base_offset,
            "next_offset": batch.next_offset,
            "leader_epoch": batch.leader_epoch,
            "codec": batch.compression_type,
            "timestamp_type": batch.timestamp_type,
            "transactional": bool(batch.is_transactional),
            "control": bool(batch.is_control_batch),
            "producer_id": batch.producer_id,
            "producer_epoch": batch.producer_epoch,
            "records": [
                {
                    "offset": record.offset,
                    "timestamp": record.timestamp,
                    "key": None if record.key is None else bytes(record.key).hex(),
                    "value": None if record.value is None else bytes(record.value).hex(),
                    "headers": [
                        [name.encode().hex(), None if value is None else bytes(value).hex()]
                        for name, value in record.headers
                    ],
                }
                for record in batch
            ],
        }
    assert records.valid_bytes() == path.stat().st_size, "bytes behind the last batch"


@pytest.mark.quick
def test_kafka_python_reads_a_segment(tmp_path):
    written = run(binary("ottla-commitlog", example="segment_for_kafka"), tmp_path).stdout
    batches = list(found(tmp_path / "follower" / f"{0:020}.log"))
    assert batches == json.loads(written)
    assert len(batches) == 13
    assert {batch["codec"] for batch in batches} == {0, 1, 2, 3, 4}
