import pytest
from sluice_console import visit
from support.console.browser import launch_browser


@pytest.fixture(scope="module")
def browser():
    with launch_browser() as launched:
        yield launched


@pytest.fixture(autouse=True)
def _wait_for_reads(monkeypatch):
    """On a busy machine, a test would otherwise see a page that is still loading."""
    monkeypatch.setattr(visit, "WAIT_SECONDS", 50)
