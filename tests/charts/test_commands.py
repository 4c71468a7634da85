"""Run every command from install.md, the runbook, Helm's notes and the doctor verbatim.

One cluster follows the lifecycle in install.md: install, serve, upgrade, uninstall, abandon, get
stuck and reinstall. The API server, kubectl, Helm and the operator are real. Seldon, the registry,
clients and the Kubernetes controllers are simulated, and no Pod runs.
"""

import json
import re
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
import yaml
from sluice.services.doctor.crds import BEING_DELETED
from sluice.services.doctor.suggested_commands import SuggestedCommands
from sluice_pipelines.settings import parse_settings
from support.cli.command_terminal import Done, PlayedControllers, Terminal
from support.cli.doctor_commands import commands_of_doctor
from support.cli.page_command import Command, commands_of_notes, commands_of_page
from support.cli.real_commands import fault_of
from support.house import ROOT
from support.kube.shared_plane import borrow_control_plane
from support.operator import stage as operator_stage
from support.operator.stage import Stage

pytestmark = pytest.mark.timeout(1500)
"""All tests in the module share one lifecycle, and the first test waits for it."""
SPACE = "sluice"
FOREIGN = (ROOT / "tests" / "support" / "crds", ROOT / "tests" / "support" / "crds_of_charts")
EXAMINES = re.compile(r"^sluice doctor ")
"""The doctor prints a count and exits with 1 on findings, which is not a command failure."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Elsewhere:
    """Commands that cannot run here, and where they are tested instead."""

    pattern: str
    why: str


ELSEWHERE = (
    Elsewhere(pattern=r"^make ", why="needs Docker; tests/charts/test_kind.py plays it"),
    Elsewhere(pattern=r"seldonio\.github\.io", why="Seldon's charts lie on a server of its own"),
    Elsewhere(
        pattern=r"^kubectl .*\b(port-forward|exec|logs)\b", why="needs a Pod that runs: make stack"
    ),
    Elsewhere(pattern=r" statefulset/sluice$", why="Seldon's operator makes it: make stack"),
    Elsewhere(pattern=r"^sluice demo ", why="needs Pods that run: make stack"),
    Elsewhere(
        pattern=r"^sluice (open|ask|doctor .*--wait) ", why="needs Pods that run: make stack"
    ),
    Elsewhere(pattern=r"^sluice console ", why="runs until it is stopped: tests/browser"),
    Elsewhere(pattern=r"^curl ", why="needs a Pod that answers: make stack"),
    Elsewhere(
        pattern=r"^sluice train ",
        why="needs Pods that run: tests/contracts/kubeflow, tests/apiserver/test_pods.py",
    ),
)
INSTALL = tuple(commands_of_page("docs/get-started/install.md"))
RUNBOOK = tuple(commands_of_page("docs/operations/runbook.md"))


def is_elsewhere(text: str) -> bool:
    return any(re.search(one.pattern, text) for one in ELSEWHERE)


class _Registry(BaseHTTPRequestHandler):
    """An MLflow that has two versions of churn."""

    def do_GET(self) -> None:
        word = "better" if self.path.endswith("version=2") else "good"
        self.send_response(200)
        self.end_headers()
        answer = {"artifact_uri": f"s3://models/{word}", "model_version": {"tags": []}}
        self.wfile.write(json.dumps(answer).encode())

    def log_message(self, *_: object) -> None:
        """Log nothing."""


@dataclass
class Life:
    """The cluster, its user and the result of each command."""

    terminal: Terminal
    stage: Stage
    registry: str
    ended: dict[Command, Done] = field(default_factory=dict)
    """Commands from the docs, Helm's notes and the doctor."""
    marks: dict[str, Done] = field(default_factory=dict)
    """The actions between those commands, by name."""
    left_out: set[Command] = field(default_factory=set)
    """Commands that are tested elsewhere."""

    def run(self, *commands: Command) -> None:
        """Run commands verbatim, except those that are tested elsewhere."""
        for command in commands:
            if is_elsewhere(command.text):
                self.left_out.add(command)
            else:
                self.ended[command] = self.terminal.run(command.text)

    def do(self, mark: str, text: str) -> Done:
        """Run a command that is not in the docs."""
        self.marks[mark] = self.terminal.run(text)
        return self.marks[mark]

    def start_operator(self) -> None:
        login = str(self.terminal.plane.kubeconfig)
        self.stage.start_operator(KUBECONFIG=login, MLFLOW_URL=self.registry)

    def end_operator(self) -> None:
        self.stage.end_operator(self.stage.operators[-1])

    def install(self, mark: str) -> None:
        """Install the release again and run the operator process alongside it."""
        self.do(mark, AS_DOCUMENTED)
        self.start_operator()

    def serve(self) -> None:
        """Create a ModelDeployment that serves requests."""
        self.do("served", f"kubectl apply -n {SPACE} -f manifests/first-model.yaml")
        self.stage.until("churn", lambda status: status.get("phase") == "Healthy")


AS_DOCUMENTED = next(one.text for one in INSTALL if "--install sluice " in one.text)


def seldon_is_there(life: Life) -> None:
    """Simulate the installation of Seldon's own charts."""
    for place in FOREIGN:
        life.do("seldon", f"kubectl apply --server-side --force-conflicts -f {place}")
    life.do("namespace", f"kubectl create namespace {SPACE}")


def the_operator_runs(life: Life) -> None:
    life.run(*commands_of_notes(life.do("notes", GET_NOTES).said, "notes of production"))
    life.do("none yet", f"kubectl delete modeldeployments --all -n {SPACE}")
    life.stage.open()
    life.start_operator()


def a_candidate_is_tried(life: Life) -> None:
    """Run the runbook's commands while version 2 has part of the traffic."""
    text = (ROOT / "manifests" / "first-model.yaml").read_text()
    slow = "strategy: {type: Canary, steps: [{setWeight: 10}, {pause: {}}]}"
    text = text.replace("models:/churn/1}", "models:/churn/2}").replace(STRATEGY, slow)
    (life.terminal.folder / "second.yaml").write_text(text)
    life.do("candidate", f"kubectl apply -n {SPACE} -f second.yaml")
    life.stage.until("churn", lambda status: status.get("phase") == "Paused")
    life.run(*RUNBOOK)
    life.stage.until("churn", lambda status: status.get("phase") == "RolledBack")


def somebody_forgets(life: Life) -> None:
    """Simulate a user who forgets the installation's values."""
    life.do("forgotten profile", f"helm upgrade sluice helm/sluice -n {SPACE} --values mine.yaml")


def the_release_is_to_be_replaced(life: Life) -> None:
    life.do("installed a second time", AS_DOCUMENTED)
    life.serve()
    life.end_operator()


def the_next_release_goes_on(life: Life) -> None:
    life.install("replaced")
    life.stage.until("churn", lambda status: status.get("phase") == "Healthy")
    life.do("deleted", f"kubectl delete modeldeployments --all -n {SPACE}")
    life.end_operator()
    life.do("uninstalled", UNINSTALL)


def the_operator_went_first(life: Life) -> None:
    life.install("installed a third time")
    life.serve()
    life.end_operator()
    life.do("uninstalled by force", f"{UNINSTALL} --no-hooks")
    life.do("deleted without operator", f"kubectl delete mdep --all -n {SPACE} --wait=false")
    life.do("hangs", "kubectl delete crd modeldeployments.sluice.dev --timeout=2s")
    life.do("examined while it hangs", f"sluice doctor --namespace {SPACE}")
    life.do("installed while it hangs", f"{AS_DOCUMENTED} --dry-run=server")


SCENES: dict[str, Callable[[Life], None]] = {
    r"^kubectl create secret generic ledger-database": seldon_is_there,
    r"^kubectl apply .*first-model": the_operator_runs,
    r"^kubectl port-forward": a_candidate_is_tried,
    r"^kubectl delete modeldeployments": somebody_forgets,
    r"--no-hooks$": the_release_is_to_be_replaced,
    r"^kubectl delete pvc": the_next_release_goes_on,
    r"^kubectl get modeldeployments .*xargs": the_operator_went_first,
}
"""What has already happened when a reader of install.md reaches a command."""
STRATEGY = "strategy: {type: Canary}"
GET_NOTES = f"helm get notes sluice -n {SPACE}"
UNINSTALL = f"helm uninstall sluice --namespace {SPACE}"
KIND = f"helm upgrade --install sluice helm/sluice -n {SPACE} --values helm/sluice/values-kind.yaml"
PODS = f"{KIND} --set kfp.enabled=false"
ALL_NOTES = f"{KIND} --set grafana-dashboards.enabled=true --render-subchart-notes"


def live(life: Life) -> None:
    """Run every command in order."""
    for command in INSTALL:
        for pattern, scene in SCENES.items():
            if re.search(pattern, command.text, re.DOTALL):
                scene(life)
        life.run(command)
    life.do("keys of production", f"kubectl delete secret sluice-pipeline -n {SPACE}")
    notes = life.do("installed after all", ALL_NOTES).said
    life.do("accepted again", f"kubectl apply -n {SPACE} -f manifests/first-model.yaml")
    life.do("deleted after all", f"kubectl delete modeldeployments --all -n {SPACE}")
    life.run(*commands_of_notes(notes, "notes of all parts"))
    life.run(*commands_of_notes(life.do("without Kubeflow", PODS).said, "notes without Kubeflow"))
    life.run(*DOCTOR)


@pytest.fixture(scope="module")
def life(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Life]:
    """The whole lifecycle of the cluster."""
    registry = ThreadingHTTPServer(("127.0.0.1", 0), _Registry)
    threading.Thread(target=registry.serve_forever, daemon=True).start()
    patch = pytest.MonkeyPatch()
    patch.setattr(operator_stage, "NAMESPACE", SPACE)
    with borrow_control_plane(bare=True) as plane:
        played = PlayedControllers(plane=plane, namespace=SPACE)
        stage = Stage(plane, tmp_path_factory.mktemp("stage"))
        try:
            played.start()
            terminal = Terminal(plane=plane, folder=tmp_path_factory.mktemp("checkout"))
            url = f"http://127.0.0.1:{registry.server_port}"
            found = Life(terminal=terminal, stage=stage, registry=url)
            live(found)
            yield found
        finally:
            stage.close()
            played.close()
            registry.shutdown()
            patch.undo()


DOCTOR = tuple(commands_of_doctor(SuggestedCommands(namespace=SPACE, release="sluice")))


def fault_in(command: Command, life: Life) -> str:
    """Return what went wrong with a command, or an empty string."""
    if is_elsewhere(command.text):
        plain = re.sub(r"^kubectl -n \S+ ", "kubectl ", command.text.removesuffix("&").strip())
        return fault_of(plain) if plain.startswith(("kubectl", "helm")) else ""
    done = life.ended[command]
    examined = EXAMINES.match(command.text) and re.search(r"\d+ ok, ", done.said)
    fine = {0, 1} if examined else {0}
    return "" if done.code in fine else f"{command.text}\nends with {done.code}: {done.said}"


@pytest.mark.parametrize("command", [*INSTALL, *RUNBOOK, *DOCTOR], ids=str)
def test_a_documented_command_works_verbatim(command: Command, life: Life) -> None:
    assert fault_in(command, life) == ""


@pytest.mark.parametrize(
    ("notes", "least"),
    [("notes of production", 5), ("notes of all parts", 20), ("notes without Kubeflow", 5)],
)
def test_every_command_that_helm_prints_works(notes: str, least: int, life: Life) -> None:
    found = [one for one in (*life.ended, *life.left_out) if one.source == notes]
    assert len(found) >= least
    assert [fault for one in found if (fault := fault_in(one, life))] == []


def test_commands_tested_elsewhere_are_still_documented(life: Life) -> None:
    told = [command.text for command in (*INSTALL, *DOCTOR, *life.left_out)]
    assert [one for one in ELSEWHERE if not any(re.search(one.pattern, t) for t in told)] == []


def test_an_upgrade_without_the_production_values_adds_no_database(life: Life) -> None:
    refused = life.marks["forgotten profile"]
    assert refused.code != 0
    assert "postgresql.enabled: this release uses an external PostgreSQL" in refused.said


def test_a_release_can_replace_another_without_a_new_rollout(life: Life) -> None:
    assert life.marks["replaced"].code == 0
    assert life.marks["deleted"].code == life.marks["uninstalled"].code == 0


def test_a_stuck_deletion_can_be_released_and_a_reinstall_works(life: Life) -> None:
    assert life.marks["hangs"].code != 0
    assert life.marks["installed after all"].code == 0
    assert life.marks["accepted again"].said.strip().endswith("churn created")


def test_helm_and_the_doctor_report_a_kind_that_is_being_deleted(life: Life) -> None:
    warned = re.findall(
        r"the CRD (\S+) is being deleted", life.marks["installed while it hangs"].said
    )
    assert warned == ["modeldeployments.sluice.dev"]
    assert "is being deleted" not in life.marks["installed after all"].said
    assert BEING_DELETED in " ".join(life.marks["examined while it hangs"].said.split())


def test_without_kubeflow_the_release_has_what_training_needs(life: Life) -> None:
    stored = life.terminal.run(f"kubectl get configmap sluice-training -n {SPACE} -o json").said
    settings = parse_settings(yaml.safe_load(json.loads(stored)["data"]["cluster.yaml"]), "chart")
    account = life.terminal.run(f"kubectl get serviceaccount {settings.service_account} -n {SPACE}")
    assert account.code == 0, account.said


def test_an_existing_account_for_steps_is_left_unchanged(life: Life) -> None:
    """The account does not belong to this release, so Helm would refuse to adopt it."""
    there = "kubectl create namespace lab && kubectl create serviceaccount pipeline-runner -n lab"
    assert life.terminal.run(there).code == 0
    done = life.terminal.run(f"{PODS} --set operator.enabled=false -n lab --dry-run=server")
    assert done.code == 0, done.said
    assert "kind: ConfigMap" in done.said
    assert "name: pipeline-runner" not in done.said
