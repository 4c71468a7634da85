"""`sluice rollout explain` and `replay` of records in a real API server.

The rollouts are simulated and then copied there. test_operator.py replays those of a real process.
"""

import copy
import json
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml
from sluice.services.history.explain import DIFFERENCE_LABEL
from sluice.services.history.source import DIFFERS
from sluice_cli.history import ALL_EQUAL
from sluice_kube.client import UNKNOWN_OUTCOME, KubernetesClient
from sluice_kube.login import login
from sluice_kube.resources import MODEL_DEPLOYMENT, ROLLOUT_RUN, Kind, Object
from sluice_operator.controller.journal_blocks import compress, decompress
from support.cli import command_line
from support.cli.printed import assert_code, find_line, find_numbers
from support.kube.control_plane import ControlPlane
from support.kube.sluice_kinds import install_kinds
from support.operator.simulated_stage import SimulatedStage
from support.operator.stage import BAD, BETTER, NAMESPACE
from support.operator.statuses import has_tried_twice
from support.serving.process import free_ports

SECOND = {"good": BETTER, "bad": BAD}
"""The second model of each deployment."""


@dataclass(frozen=True)
class Told:
    """The outcomes of the simulated rollouts."""

    plane: ControlPlane
    cluster: KubernetesClient
    folder: Path
    ends: dict[str, dict[str, Any]]
    """The final status of each deployment."""

    def sluice(
        self, *words: str, where: tuple[str, ...] = (), user: Path | None = None
    ) -> "subprocess.CompletedProcess[str]":
        """Run a `sluice rollout` subcommand as a user with these credentials."""
        login = ("--kubeconfig", str(user or self.plane.kubeconfig))
        return command_line.sluice(
            self.folder, "rollout", *words, *(where or (*login, "-n", NAMESPACE))
        )

    def explained(self, *words: str) -> dict[str, Any]:
        """Return the machine-readable output of `explain`."""
        done = self.sluice("explain", *words, "-o", "json")
        assert done.returncode == 0, done.stderr
        return dict(json.loads(done.stdout))

    def record(self, name: str) -> dict[str, Any]:
        """Return the RolloutRun of the second attempt."""
        return dict(self.cluster.get(ROLLOUT_RUN, NAMESPACE, f"{name}-2"))

    def file(self, run: dict[str, Any]) -> tuple[str, str]:
        """Save a record to a file and return the arguments that select it."""
        path = self.folder / "saved.yaml"
        path.write_text(yaml.safe_dump(run))
        return ("--file", str(path))


@pytest.fixture(scope="module")
def told(control_plane: ControlPlane, tmp_path_factory: pytest.TempPathFactory) -> Told:
    """An API server with the records of one promoted and one rejected candidate."""
    stage = SimulatedStage()
    for name, uri in SECOND.items():
        stage.serving(name)
        stage.apply(name, uri)
    ends = {name: stage.until(name, has_tried_twice) for name in SECOND}
    install_kinds(control_plane)
    control_plane.kubectl("create", "namespace", NAMESPACE)
    cluster = KubernetesClient(login(control_plane.kubeconfig))
    for kind in (MODEL_DEPLOYMENT, ROLLOUT_RUN):
        for body in stage.cluster.list(kind):
            copy_object(cluster, kind, body)
    return Told(control_plane, cluster, tmp_path_factory.mktemp("past"), ends)


def copy_object(cluster: KubernetesClient, kind: Kind, body: Object) -> None:
    kept = {"name", "namespace", "labels"}
    metadata = {key: value for key, value in body["metadata"].items() if key in kept}
    made = cluster.create(kind, {"metadata": metadata, "spec": body["spec"]})
    status = dict(body["status"])
    if "observedGeneration" in status:
        status["observedGeneration"] = made["metadata"]["generation"]
    cluster.replace_status(kind, {**made, "status": status})


def test_every_rollout_is_listed_and_a_pipeline_can_read_each_outcome(told):
    listed = json.loads(told.sluice("list", "-o", "json").stdout)
    assert {one["name"]: one["phase"] for one in listed if one["name"] in SECOND} == {
        "good": "Healthy",
        "bad": "RolledBack",
    }
    codes = {name: told.sluice("watch", name, "--exit-code").returncode for name in SECOND}
    assert codes == {"good": 0, "bad": 2}
    assert told.sluice("get", "bad").returncode == 0


def the_one(decisions: list[dict[str, Any]], reason: str) -> dict[str, Any]:
    """Return the decision that has an event with this reason."""
    (found,) = [one for one in decisions if reason in {e["reason"] for e in one["events"]}]
    return found


def test_a_rollback_is_explained_with_its_gate_and_its_cause(told):
    shown = told.sluice("explain", "bad", "--verbose")
    assert shown.returncode == 0, shown.stderr
    assert told.ends["bad"]["history"][-1]["cause"] in shown.stdout
    assert re.search(r"(errors|slo)\b.*ErrorRate.* bad-\w+", shown.stdout)
    assert "'roll back on harm'" in shown.stdout
    back = the_one(told.explained("bad")["decisions"], "RollingBack")
    assert all(
        gate["asked"] in shown.stdout and gate["source"] in shown.stdout for gate in back["gates"]
    )


def test_json_output_shows_the_evidence_that_caused_the_rollback(told):
    back = the_one(told.explained("bad")["decisions"], "RollingBack")
    assert back["rule"]["name"] == "take_back_when_harmful"
    proven = [gate for gate in back["gates"] if gate["verdict"] == "Harm"]
    assert proven
    assert all(gate["eHarm"] >= gate["eHarmNeeded"] for gate in proven)
    assert all(gate["source"] and gate["name"] in {"errors", "slo"} for gate in back["gates"])


def test_a_promotion_is_explained_with_the_gate_that_passed_each_step(told):
    decisions = told.explained("good")["decisions"]
    promoting = the_one(decisions, "Promoting")
    assert [gate["verdict"] for gate in promoting["gates"] if gate["name"] == "slo"] == ["Safe"]
    assert any("GateSafe" in {e["reason"] for e in one["events"]} for one in decisions)
    assert all(one["equal"] for one in decisions)


@pytest.mark.parametrize("how", ["a number", "a time of the day", "a whole moment"])
def test_only_the_decision_at_the_requested_time_is_explained(how, told):
    wanted = the_one(told.explained("bad")["decisions"], "RollingBack")
    clock = wanted["at"].partition("T")[2].partition("+")[0]
    at = {"a number": str(wanted["number"]), "a time of the day": clock}.get(how, wanted["at"])
    assert told.explained("bad", "--at", at)["decisions"] == [wanted]


def test_an_earlier_attempt_is_explained_on_request(told):
    first = told.explained("bad", "--attempt", "1")
    assert first["attempt"] == 1
    assert first["decisions"][-1]["phase"] == "Healthy"


@pytest.mark.parametrize("name", SECOND)
def test_every_decision_of_an_operator_is_replayed(name, told):
    done = told.sluice("replay", name)
    assert (done.returncode, find_numbers(done.stdout)[-1:]) == (0, [2]), done
    assert ALL_EQUAL in done.stdout


def test_an_edited_record_is_reported_at_the_first_differing_decision(told):
    number, gate, decision = counted(told.record("bad")["status"]["decisions"])
    place = f"/status/decisions/{number}/gates/{gate}/candidate/bad"
    honest = decision["gates"][gate]["candidate"]["bad"]
    patch(told.plane, "bad-2", place, honest + 1)
    forged = told.sluice("replay", "bad")
    explained = told.sluice("explain", "bad", "--at", decision["at"])
    as_json = told.sluice("explain", "bad", "--at", decision["at"], "-o", "json")
    patch(told.plane, "bad-2", place, honest)
    which = f"gates[{decision['gates'][gate]['name']}].candidate.bad"
    assert forged.returncode == 1
    assert decision["at"][11:26] in forged.stdout
    assert find_numbers(find_line(forged.stdout, which))[-2:] == [honest + 1, honest]
    find_line(explained.stdout, DIFFERENCE_LABEL, which)
    (replayed,) = json.loads(as_json.stdout)["decisions"]
    assert (replayed["equal"], which in replayed["difference"]) == (False, True)
    assert told.sluice("replay", "bad").returncode == 0


def counted(decisions: list[dict[str, Any]]) -> tuple[int, int, dict[str, Any]]:
    """Find the first decision with a gate that counted failures, and the index of that gate."""
    return next(
        (number, place, decision)
        for number, decision in enumerate(decisions)
        for place, gate in enumerate(decision.get("gates", ()))
        if gate["candidate"]["bad"]
    )


def patch(plane: ControlPlane, run: str, path: str, value: int) -> None:
    """Change the status as `kubectl edit` would, without an editor."""
    change = json.dumps([{"op": "replace", "path": path, "value": value}])
    words = ("patch", "rolloutrun", run, "-n", NAMESPACE, "--subresource=status")
    done = plane.kubectl(*words, "--type=json", "-p", change)
    assert done.returncode == 0, done.stderr


def test_a_saved_record_with_one_changed_count_is_reported_at_the_first_differing_decision(told):
    run = told.record("bad")
    whole = told.sluice("replay", "bad", where=told.file(run))
    assert (whole.returncode, ALL_EQUAL in whole.stdout) == (0, True), whole
    lines = list(decompress(run["status"]["journal"]))
    number = next(n for n, line in enumerate(lines) if re.search(rb'"bad":[1-9]', line))
    lines[number] = re.sub(rb'"bad":[1-9]\d*', b'"bad":0', lines[number], count=1)
    forged = copy.deepcopy(run)
    forged["status"]["journal"] = compress(lines)
    found = told.sluice("replay", "bad", where=told.file(forged))
    assert found.returncode == 1
    assert find_numbers(find_line(found.stdout, DIFFERS))[0] == number + 1


@pytest.mark.parametrize("verb", ["explain", "replay"])
def test_an_unknown_name_is_reported_with_the_recorded_names(verb, told):
    done = told.sluice(verb, "baad")
    assert (done.returncode, done.stdout) == (1, "")
    assert_code(done.stderr, "RolloutRunNotFound", "baad", NAMESPACE, "bad, good")
    assert "kubectl get rrun --all-namespaces" in done.stderr


def test_an_unknown_attempt_is_reported_with_the_recorded_attempts(told):
    done = told.sluice("explain", "bad", "--attempt", "7")
    assert done.returncode == 1
    assert_code(done.stderr, "RolloutRunNotFound", " 7")
    assert find_numbers(done.stderr) == [7, 1, 2]


def test_the_namespace_defaults_to_the_context_as_in_kubectl(told):
    bare = told.plane.kubeconfig
    elsewhere = told.sluice("replay", "bad", where=("--kubeconfig", str(bare)))
    assert "good" not in assert_code(elsewhere.stderr, "RolloutRunNotFound", "default")
    login = json.loads(bare.read_text())
    login["contexts"][0]["context"]["namespace"] = NAMESPACE
    placed = told.folder / "placed.kubeconfig"
    placed.write_text(json.dumps(login))
    assert told.sluice("replay", "bad", where=("--kubeconfig", str(placed))).returncode == 0


@pytest.mark.parametrize("verb", ["explain", "replay"])
def test_an_unavailable_server_is_reported_with_what_to_check(verb, told):
    (port,) = free_ports(1)
    plane = told.plane
    away = told.folder / "away.kubeconfig"
    away.write_text(plane.kubeconfig.read_text().replace(plane.url, f"https://127.0.0.1:{port}"))
    done = told.sluice(verb, "bad", user=away)
    assert (done.returncode, "Traceback" in done.stderr) == (1, False)
    names = (f"https://127.0.0.1:{port}", f"`kubectl get rrun --namespace {NAMESPACE}`")
    assert_code(done.stderr, "ConnectionFailed", *names)
    assert UNKNOWN_OUTCOME not in done.stderr


@pytest.mark.parametrize("verb", ["explain", "replay"])
def test_a_user_without_permissions_sees_which_to_request(verb, told):
    done = told.sluice(verb, "bad", user=told.plane.kubeconfig_for("jo"))
    assert (done.returncode, "Traceback" in done.stderr) == (1, False)
    assert 'User "jo" cannot list resource "rolloutruns"' in done.stderr
    assert_code(done.stderr, "Forbidden", "rolloutruns.sluice.dev", NAMESPACE)
    assert "ClusterRole" not in done.stderr


def test_an_unknown_context_is_reported(told):
    login = str(told.plane.kubeconfig)
    done = told.sluice("explain", "bad", where=("--kubeconfig", login, "--context", "other"))
    assert (done.returncode, "other" in done.stderr, "Traceback" in done.stderr) == (1, True, False)
