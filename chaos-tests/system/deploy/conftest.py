import pytest

from system.harness.tools import binary

from .engine import Engine, is_there


@pytest.fixture(scope="module")
def engine():
    """Fails without Docker, so that a run cannot pass with its containers untested."""
    if missing := is_there():
        pytest.fail(missing, pytrace=False)
    with Engine(binary()) as engine:
        engine.build()
        yield engine
