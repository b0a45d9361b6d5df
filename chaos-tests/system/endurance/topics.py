"""Options that turn the data over quickly, and schemas."""

# A record stays for at most the sum of the two.
EXPIRING = ("retention.ms=5m", "segment.ms=3m")
COMPACTED = ("cleanup.policy=compact", "segment.ms=1m", "min.compaction.lag.ms=3m")
TIERED = (*EXPIRING, "remote.storage.enable=true", "local.retention.ms=1")

# No topic removes a younger record, even during a slow read.
KEPT_SECONDS = 2 * 60

# Ten times in 90 minutes.
TURNOVER_SECONDS = 9 * 60


def create(cli, topic, partitions, options):
    flags = (f"--config={option}" for option in options)
    cli("topic", "create", topic, f"--partitions={partitions}", *flags)


def register(cli, topic, schema_file):
    return cli.json("schema", "register", f"{topic}-value", schema_file)["id"]


def validate(cli, topic, mode):
    cli("topic", "alter", topic, f"--config=schema.value.validation={mode}")
