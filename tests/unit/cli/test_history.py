"""`sluice rollout explain` and `replay` with only a RolloutRun as input."""

import copy
import json
import re
import subprocess
from pathlib import Path

import pytest
import yaml
from sluice.services.history.counterfactual import (
    decide_with_window,
    find_counterfactuals,
    possible_changes,
    smallest_change,
)
from sluice.services.history.source import load_attempt
from sluice_kube.resources import ROLLOUT_RUN
from sluice_operator.controller.journal_blocks import compress, decompress
from sluice_operator.simulation.behaviour import Behaviour
from support.cli import command_line
from support.cli.printed import assert_error, find_numbers
from support.messages import assert_message
from support.operator.world import OperatorWorld


def record(error_rate: float, seconds: int = 400) -> list[dict]:
    """The RolloutRuns of a rollout from beginning to end."""
    world = OperatorWorld()
    world.apply("s3://models/one")
    world.run(30)
    world.world.behaviours["s3://models/two"] = Behaviour(error_rate=error_rate)
    world.apply("s3://models/two")
    world.run(seconds)
    return [dict(run) for run in world.memory.list(ROLLOUT_RUN) if run["spec"]["attempt"] == 2]


@pytest.fixture(scope="module")
def bad() -> list[dict]:
    return record(0.05)


@pytest.fixture(scope="module")
def good() -> list[dict]:
    return record(0.005)


def sluice(folder: Path, runs: list[dict], *words: str) -> "subprocess.CompletedProcess[str]":
    (folder / "run.yaml").write_text(yaml.safe_dump_all(runs))
    return command_line.sluice(folder, "rollout", *words, "-f", "run.yaml")


@pytest.mark.slow
def test_a_record_from_a_cluster_replays_from_a_file(tmp_path, bad):
    done = sluice(tmp_path, bad, "replay")
    assert done.returncode == 0, done.stderr
    assert find_numbers(done.stdout)[-1] == 2
    assert_message(done.stdout)


def test_a_kubectl_list_is_accepted_as_a_record(tmp_path, bad):
    listed = [{"apiVersion": "v1", "kind": "List", "items": bad}]
    done = sluice(tmp_path, listed, "replay", "churn")
    assert done.returncode == 0, done.stderr
    assert_message(done.stdout)


def test_the_first_decision_that_differs_is_reported(tmp_path, bad):
    (run,) = bad
    lines = list(decompress(run["status"]["journal"]))
    number = next(n for n, line in enumerate(lines) if re.search(rb'"bad":[1-9]', line))
    lines[number] = re.sub(rb'"bad":[1-9]\d*', b'"bad":0', lines[number])
    forged = {**run, "status": {**run["status"], "journal": compress(lines)}}
    done = sluice(tmp_path, [forged], "replay")
    assert done.returncode == 1
    assert find_numbers(done.stdout)[0] == number + 1


def test_a_shown_decision_that_differs_from_the_replayed_one_is_reported(tmp_path, bad):
    (run,) = copy.deepcopy(bad)
    decision = next(one for one in run["status"]["decisions"] if one.get("gates"))
    honest, decision["weight"] = decision["weight"], 77
    done = sluice(tmp_path, [run], "replay")
    assert done.returncode == 1
    assert find_numbers(done.stdout)[-2:] == [77, honest]
    assert_message(done.stdout, "weight")


def test_a_decision_with_a_wrong_time_is_reported(tmp_path, bad):
    (run,) = copy.deepcopy(bad)
    decisions = run["status"]["decisions"]
    decisions[1]["at"] = decisions[1]["at"].replace(".000000Z", ".000001Z")
    done = sluice(tmp_path, [run], "replay")
    assert done.returncode == 1
    assert_message(done.stdout)


def test_a_decision_with_an_invalid_time_is_reported(tmp_path, bad):
    (run,) = copy.deepcopy(bad)
    run["status"]["decisions"][3]["at"] = "soon"
    done = sluice(tmp_path, [run], "replay")
    assert done.returncode == 1
    assert_error(done.stderr, "InvalidTimestamp", "status.decisions[3].at")


def test_fields_that_an_older_operator_omitted_are_not_a_difference(tmp_path, bad):
    (run,) = copy.deepcopy(bad)
    for decision in run["status"]["decisions"]:
        for gate in decision.get("gates", ()):
            gate.pop("candidate")
    assert sluice(tmp_path, [run], "replay").returncode == 0


@pytest.mark.parametrize(
    "text", ["hello", "- 1", "kind: RolloutRun", "items: [{kind: RolloutRun}]"]
)
def test_a_file_that_is_not_a_record_is_reported(text, tmp_path):
    (tmp_path / "run.yaml").write_text(text)
    done = command_line.sluice(tmp_path, "rollout", "replay", "-f", "run.yaml")
    assert (done.returncode, "Traceback" in done.stderr, "run.yaml" in done.stderr) == (
        1,
        False,
        True,
    )


def test_a_record_without_a_journal_is_reported(tmp_path, bad):
    (run,) = bad
    status = {key: value for key, value in run["status"].items() if key != "journal"}
    done = sluice(tmp_path, [{**run, "status": status}], "replay")
    assert done.returncode == 1
    assert_error(done.stderr, "EmptyJournal")


def test_a_rollback_is_explained_with_what_would_have_prevented_it(tmp_path, bad):
    done = sluice(tmp_path, bad, "explain", "-o", "json")
    told = json.loads(done.stdout)
    back = next(
        one
        for one in told["decisions"]
        if any(event["reason"] == "RollingBack" for event in one["events"])
    )
    assert back["rule"]["name"] == "take_back_when_harmful"
    errors = next(gate for gate in back["gates"] if gate["name"] == "errors")
    assert errors["eHarm"] >= errors["eHarmNeeded"] == 100
    assert errors["lower"] > 1
    assert_message("\n".join(back["otherwise"]), "errors")


def test_by_default_only_the_rollback_has_evidence_and_only_of_its_cause(tmp_path, bad):
    brief, complete = (sluice(tmp_path, bad, "explain", *more).stdout for more in ((), ["-v"]))
    titles = [re.findall(r"^decision .*", text, re.MULTILINE) for text in (brief, complete)]
    assert titles[0] == titles[1]
    assert re.findall(r"^  gate (\S+):", brief, re.MULTILINE) == ["errors"]
    assert re.findall(r"^  rule '(.*?)'", brief, re.MULTILINE) == ["roll back on harm"]
    assert ("what if" in brief, "--verbose" in brief) == (True, True)
    assert complete.count("  gate errors:") > 1
    for internal in ("e-value", " e=", "this poll:", r"\w-[0-9a-f]{8}\b"):
        assert [bool(re.search(internal, one)) for one in (brief, complete)] == [False, True]


def test_one_count_less_than_reported_changes_nothing(tmp_path, bad):
    """The reported change is minimal: the decision is recomputed with one count less."""
    past = load_attempt(where(tmp_path, bad), "", 0)
    replayed = next(
        replayed
        for replayed in past.replay
        if any(event.reason == "RollingBack" for event in replayed.decision.events)
    )
    (window,) = [window for window in replayed.seen.windows if window.gate == "errors"]
    (fewer,), _ = possible_changes(replayed.spec.gate("errors"), window, None)
    count = smallest_change(replayed, fewer)
    assert decide_with_window(replayed, fewer.apply(count)) is not None
    assert count == 1 or decide_with_window(replayed, fewer.apply(count - 1)) is None
    assert any(fewer.describe(count) in change for change in find_counterfactuals(replayed))


def where(folder: Path, runs: list[dict]) -> Path:
    path = folder / "run.yaml"
    path.write_text(yaml.safe_dump_all(runs))
    return path


@pytest.mark.slow
def test_a_number_or_a_time_selects_one_decision(tmp_path, good):
    by_number = json.loads(sluice(tmp_path, good, "explain", "--at", "9", "-o", "json").stdout)
    (decision,) = by_number["decisions"]
    assert decision["number"] == 9
    by_time = sluice(tmp_path, good, "explain", "--at", decision["at"], "-o", "json")
    assert json.loads(by_time.stdout)["decisions"][0]["at"] == decision["at"]
    lost = sluice(tmp_path, good, "explain", "--at", "soon")
    assert lost.returncode == 1
    assert_error(lost.stderr, "InvalidTimestamp", "--at", "soon")


@pytest.mark.slow
def test_the_page_shows_weight_and_evidence_over_time(tmp_path, good):
    done = sluice(tmp_path, good, "explain", "--html", "page.html")
    assert done.returncode == 0, done.stderr
    page = (tmp_path / "page.html").read_text()
    assert "<svg" in page
    assert_message("\n".join(re.findall(r"<p [^>]*>(.*?)</p>", page)[:2]))
    assert "Promoting" in page


def test_explain_requires_a_name_or_a_file(tmp_path):
    done = command_line.sluice(tmp_path, "rollout", "explain")
    assert done.returncode == 1
    assert_error(done.stderr, "MissingArgument", "ModelDeployment")
