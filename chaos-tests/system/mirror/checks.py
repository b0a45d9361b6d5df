"""Checks of a mirror's progress and state."""

from system.harness.wait import wait_until


def wait_for_copy(source, target):
    """Waits until the target has all offsets of an idle source, and starts where it does."""

    def differences():
        theirs, ours = source.ranges(), target.ranges()
        if not theirs:
            return "the source is unavailable"
        return {key: (it, ours.get(key)) for key, it in theirs.items() if ours.get(key) != it}

    wait_until("the partitions whose offsets differ", differences, {})


def assert_rejected(cli, *arguments, cause):
    error = cli.run(*arguments, status=1).stderr.decode()
    assert cause in error, f"the error does not mention {cause!r}: {error}"


def mirror_health(cli, mirror):
    """The mirror's state, and all its problems and partition errors."""
    found = cli.json("mirror", "describe", mirror)
    errors = [one["error"] for topic in found["topics"] for one in topic["partitions"]]
    return found["state"], found["problems"] + [error for error in errors if error]
