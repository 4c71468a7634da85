"""`sluice incidents` in local mode."""

import json
import re

import pytest
from sluice_core.api.incident import MAX_ACTIONS
from sluice_kube.resources import INCIDENT
from sluice_operator.kube.folder import FolderApiServer
from sluice_operator.local_mode.home import Home
from support.cli.command_line import sluice
from support.cli.printed import assert_error, assert_line
from support.monitor.objects import hours_ago, write_incident


@pytest.fixture
def home(tmp_path):
    home = Home(root=tmp_path / ".sluice")
    home.create()
    write_incident(home.objects)
    write_incident(home.objects, number=2, state="Closed", openedAt=hours_ago(1))
    return home


def run(home, *words):
    return sluice(home.root.parent, "incidents", *words, LOGNAME="ann")


def note(home, text):
    done = run(home, "note", "churn-1", "-m", text)
    assert done.returncode == 0, done.stderr


def read_actions(home):
    return home.objects.get(INCIDENT, "default", "churn-1")["spec"].get("actions", [])


def test_open_incidents_are_listed_first_and_damaged_ones_are_reported(home):
    home.objects.path(INCIDENT, ("default", "churn-3")).write_text("{")
    done = run(home)
    assert re.findall(r"(churn-\d) +(\w+)", done.stdout) == [
        ("churn-1", "Open"),
        ("churn-2", "Closed"),
    ]
    assert "churn-3.json" in done.stderr
    assert_line(done.stderr, "sluice up")
    listed = json.loads(run(home, "--open", "--deployment", "churn", "-o", "json").stdout)
    assert [one["name"] for one in listed] == ["churn-1"]


def test_an_action_is_shown_with_its_author_before_the_monitor_processes_it(home):
    run(home, "ack", "churn-1", "-m", "[red]mine\nnow")
    said = re.sub(" +", " ", run(home, "get", "churn-1").stdout)
    assert_line(said, "plan alarm", "20.0")
    assert "monitor InputDrift plan has drifted" in said
    assert_line(said, r"ann Acknowledge [red]mine\nnow")
    assert_line(said, "sluice incidents close churn-1")


def test_an_incident_shows_its_runbook(home):
    write_incident(home.objects, number=3, runbook="https://wiki.example/churn")
    assert_line(run(home, "get", "churn-3").stdout, "runbook", "https://wiki.example/churn")


def test_a_repeated_ack_counts_once_unless_the_incident_was_opened_again(home):
    run(home, "ack", "churn-1")
    run(home, "ack", "churn-1")
    assert len(read_actions(home)) == 1
    write_incident(home.objects, actionsSeen=1)
    run(home, "ack", "churn-1")
    assert len(read_actions(home)) == 2


@pytest.mark.parametrize(
    ("words", "code", "names"),
    [
        (["ack", "churn"], "IncidentNotFound", ["churn-"]),
        (["ack", "churn-2"], "IncidentClosed", ["churn-2"]),
        (["note", "churn-1"], "MissingOption", ["-m"]),
        (["note", "churn-1", "-m", "x" * 1025], "MessageTooLong", ["1,024"]),
        (["--home", "other", "close", "churn-1"], None, ["`close`"]),
        (["--deployment", "chrun"], "DeploymentNotFound", ["chrun"]),
    ],
)
def test_an_invalid_action_is_refused(home, words, code, names):
    done = run(home, *words)
    assert done.returncode
    if code:
        assert_error(done.stderr, code, *names)
    else:
        assert_line(done.stderr, *names)
    assert not read_actions(home)


def test_an_incident_full_of_notes_can_still_be_closed(home):
    note(home, "first")
    body = home.objects.get(INCIDENT, "default", "churn-1")
    body["spec"]["actions"] *= MAX_ACTIONS - 2
    home.objects.replace(INCIDENT, body)
    note(home, "last")
    assert_error(run(home, "note", "churn-1", "-m", "more").stderr, "TooManyActions", "`close`")
    assert run(home, "close", "churn-1").returncode == 0
    assert_error(run(home, "note", "churn-1", "-m", "more").stderr, "TooManyActions", MAX_ACTIONS)


def test_a_conflicting_write_is_retried(home, monkeypatch):
    write = FolderApiServer.replace

    def overtake(*arguments):
        monkeypatch.setattr(FolderApiServer, "replace", write)
        note(home, "faster")
        return write(*arguments)

    monkeypatch.setattr(FolderApiServer, "replace", overtake)
    note(home, "slower")
    assert [one["reason"] for one in read_actions(home)] == ["faster", "slower"]
