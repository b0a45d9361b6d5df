"""What the S3 servers of the tests share."""

BUCKET, PREFIX = "records", "cluster"


def node_environment(endpoint: str, key: str, secret: str) -> dict[str, str]:
    """The variables with which nodes use a server on loopback."""
    return {
        "OTTLA_REMOTE_STORAGE_URL": f"s3://{BUCKET}/{PREFIX}",
        "OTTLA_REMOTE_STORAGE_ENDPOINT": endpoint,
        "NO_PROXY": "127.0.0.1",
        "AWS_ACCESS_KEY_ID": key,
        "AWS_SECRET_ACCESS_KEY": secret,
        "AWS_EC2_METADATA_DISABLED": "true",
    }
