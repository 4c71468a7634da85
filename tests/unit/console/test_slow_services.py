"""A ledger or registry that hangs delays neither the pages nor Abort."""

import threading
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from sluice.services.audit_trail import questions
from sluice.services.installation.target import Target
from sluice.services.messages.notices import warn
from sluice_console import visit
from sluice_console.screens import history, review
from sluice_core.phase import Phase
from support.console.client import Html, open_console
from support.console.rollouts import ADDRESS, find_links
from support.eventually import eventually
from support.local.audited import AuditedLaptop
from support.local.simulated import NAME

HISTORY = f"{ADDRESS}/history"


class Hang:
    """Makes functions wait until they are released, and counts their calls."""

    def __init__(self, monkeypatch):
        self._monkeypatch, self.released, self.calls = monkeypatch, threading.Event(), []

    def add(self, module, name):
        original = getattr(module, name)

        def wait(*arguments):
            self.calls.append(name)
            self.released.wait()
            warn(f"{name} was late")
            return original(*arguments)

        self._monkeypatch.setattr(module, name, wait)


@pytest.fixture
def laptop(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    laptop = AuditedLaptop.at(tmp_path / ".sluice").deploy("1").until_stable("1")
    return laptop.deploy("2").until(Phase.PROGRESSING).run(1)


@pytest.fixture
def console(laptop):
    with open_console(Target()) as client:
        client.read("/")
        yield client


@pytest.fixture
def hang(console, monkeypatch):
    monkeypatch.setattr(visit, "WAIT_SECONDS", 0)
    hang = Hang(monkeypatch)
    hang.add(history, "add_logged_past")
    hang.add(questions, "list_inventory")
    hang.add(review, "open_namespace_queue")
    monkeypatch.setattr(history, "read_registry_metrics", lambda *_: {})
    hang.add(history, "read_registry_metrics")
    yield hang
    hang.released.set()
    eventually(lambda: not any(one.name == "read ledger" for one in threading.enumerate()))


def get_once(console, path):
    return httpx.Client.get(console, path)


@pytest.mark.slow
def test_pages_show_their_other_parts_and_abort_works(laptop, console, hang):
    paths = [HISTORY, "/audit", f"{ADDRESS}/review"] * 4
    with ThreadPoolExecutor(4) as tabs:
        responses = list(tabs.map(lambda path: get_once(console, path), paths))
    for response in responses:
        assert "Still loading The ledger has not responded yet." in Html(response)["content"]
        assert 'data-refresh="2"' in response.text
    assert "attempt-2" in Html(responses[0])

    (abort,) = find_links(console.get(ADDRESS).text, "/actions/abort")
    console.submit(console.read(abort), "confirm")
    assert [one.verb for one in laptop.home.actions(NAME)] == ["Abort"]


def test_a_late_result_is_shown_once_with_its_warnings(console, hang):
    for _ in range(3):
        assert "no-log" in Html(get_once(console, HISTORY))
    hang.released.set()
    response = console.get(HISTORY)
    assert "no-log" not in Html(response)
    assert "logged_past was late" in response.text
    assert 'data-refresh="30"' in response.text
    assert hang.calls.count("add_logged_past") == 1
    console.read(HISTORY)
    assert hang.calls.count("add_logged_past") == 2


def test_a_read_is_not_shared_with_another_user(console, hang, monkeypatch):
    get_once(console, "/audit")
    monkeypatch.setenv("SLUICE_ACTOR", "other@example.com")
    hang.released.set()
    console.read("/audit")
    eventually(lambda: hang.calls == ["list_inventory"] * 2)
