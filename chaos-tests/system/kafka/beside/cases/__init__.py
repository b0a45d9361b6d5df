"""What both servers are asked. Each module registers its cases."""

from ..peer import CASES
from . import (
    acl_scenarios,
    acls,
    cluster,
    configs,
    fetch,
    groups,
    members,
    offsets,
    produce,
    tools,
    topics,
)

ALL = CASES

__all__ = [
    "ALL",
    "acl_scenarios",
    "acls",
    "cluster",
    "configs",
    "fetch",
    "groups",
    "members",
    "offsets",
    "produce",
    "tools",
    "topics",
]
