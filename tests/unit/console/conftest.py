import pytest
from sluice_console import visit


@pytest.fixture(autouse=True)
def _wait_for_reads(monkeypatch):
    """On a busy machine, a test would otherwise see a page that is still loading."""
    monkeypatch.setattr(visit, "WAIT_SECONDS", 50)
