import pytest
from sluice.services.messages.notices import listen_to_process
from sluice_cli.group import TERMINAL


@pytest.fixture(autouse=True)
def print_notices():
    """Print notices as a command does, also in tests that call its implementation directly."""
    with listen_to_process(TERMINAL):
        yield
