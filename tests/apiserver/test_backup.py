"""The chart's backup and restore Jobs, with their own permissions, alongside the real operator.

No Pod runs. Each container's command runs locally, with directories for its volumes.
"""

import json
import os
import re
import subprocess
import sys
from base64 import b64encode
from contextlib import suppress
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
import yaml
from sluice.services.backup.catalog import open_backup
from sluice.services.backup.cluster import (
    CANNOT_CREATE,
    DURING_BAKE,
    DURING_ROLLOUT,
    EMPTY_NAMESPACE,
    PAGE_SIZE,
    ClusterStore,
)
from sluice.services.backup.repository import open_repository
from sluice_cli.backup import CREATED, RESTORED
from sluice_kube.client import KubernetesClient
from sluice_kube.errors import UnavailableError
from sluice_kube.login import login
from sluice_kube.resources import (
    CLUSTER_GATE_TEMPLATE,
    GATE_TEMPLATE,
    INCIDENT,
    MODEL_DEPLOYMENT,
    ROLLOUT_RUN,
    SELDON_MODEL,
    TRAINING_RUN,
    name_of,
)
from sluice_kube.resources import SECRET as SECRET_KIND
from sluice_monitor.retraining.runs import build_owner
from support.charts.helm import ChartValues, containers, named, profile, rendered
from support.cli.backup_site import BUCKET, PASSWORD, Site, database_server, new_site, write_answers
from support.cli.command_line import sluice
from support.cli.printed import assert_code
from support.eventually import eventually
from support.kube.shared_plane import borrow_control_plane
from support.ledger.postgres_server import _environment, programs
from support.operator.stage import BETTER, BROKEN, CANARY, GOOD, NAMESPACE, ROOT, Stage, stage_on
from support.servers.object_store import KEY, SECRET, object_store

EXAMPLES = "../../examples/production/backup"
RESTORE = f"{EXAMPLES}/restore.values.yaml"
BACKUP_NAME = r"\d{8}-\d{6}-\d{3}"
ONLY_CLUSTER = ("--skip", "ledger", "--skip", "mlflow", "--skip", "buckets")
SECRETS = {"password": PASSWORD, "accesskey": KEY, "secretkey": SECRET}
TOKENS = {"guarded": b64encode(b"digests").decode()}
WAITING = {"type": "Canary", "steps": [*CANARY["strategy"]["steps"][:2], {"pause": {}}]}
"""A strategy that proves the candidate safe and pauses before the promotion."""
KINDS = "modeldeployments,rolloutruns,incidents,trainingruns,gatetemplates"


@dataclass(frozen=True, kw_only=True)
class Story:
    stage: Stage
    folder: Path
    """The directory that holds the backups."""
    before: dict[tuple[str, str], dict]
    log: str


@pytest.fixture(scope="module")
def stage(tmp_path_factory):
    with (
        borrow_control_plane() as plane,
        pytest.MonkeyPatch.context() as patch,
        stage_on(plane, tmp_path_factory.mktemp("stage")) as stage,
    ):
        patch.setattr("support.operator.stage.PASS_SECONDS", 0.4)  # users and Seldon cost most CPU
        stage.start_operator(POLL_SECONDS="1")
        yield stage


@pytest.fixture(scope="module")
def story(stage, tmp_path_factory) -> Story:
    """Back up, delete and restore deployments in every state."""
    folder = tmp_path_factory.mktemp("story")
    deploy(stage)
    before = list_objects(stage)
    account = grant(stage, render(RESTORE), "create")
    options = (*ONLY_CLUSTER, "--kubeconfig", account)
    made = sluice(folder, "backup", "create", folder, "-n", NAMESPACE, *options)
    assert made.returncode == 0, made.stderr
    lose_everything(stage)
    done = sluice(folder, "backup", "restore", folder, "latest", *options)
    assert done.returncode == 0, done.stderr
    return Story(stage=stage, folder=folder, before=before, log=done.stderr)


def deploy(stage: Stage) -> None:
    specs = {
        "trial": {"model": {"uri": BETTER}, "strategy": WAITING},
        "baking": {
            "model": {"uri": BETTER},
            "strategy": {"type": "Immediate"},
            "rollback": {"bake": "1h"},
        },
        "rejected": {"model": {"uri": BROKEN}},
    }
    first = ({"name": name, "spec": CANARY | {"model": {"uri": GOOD}}} for name in specs)
    stage.apply_all("first", *first, how="--server-side")
    for name in specs:
        stage.until(name, lambda status: status.get("phase") == "Healthy")
    second = ({"name": name, "spec": CANARY | spec} for name, spec in specs.items())
    stage.apply_all("second", *second, how="--server-side")
    add_records(stage)
    for name, phase in zip(specs, ("Paused", "Baking", "RolledBack"), strict=True):
        stage.until(name, lambda status, phase=phase: status["phase"] == phase)
    eventually(lambda: stage.run_of("rejected", 2).get("outcome"), within=60, every=0.2)
    eventually(lambda: "checkpoint" in stage.run_of("trial", 2), within=60, every=0.2)


def add_records(stage: Stage) -> None:
    """Create the records of the monitor and of users, then the policy that limits who may do so."""

    def post(kind, name, status=None, owner=None, **fields):
        metadata = {"name": name, "namespace": NAMESPACE, "ownerReferences": owner and [owner]}
        body = stage.cluster.post(kind, {"metadata": metadata, **fields})
        return status and stage.cluster.replace_status(kind, {**body, "status": status})

    owner = build_owner(MODEL_DEPLOYMENT, stage.get(MODEL_DEPLOYMENT, "trial"))
    about = {"deployment": "trial"}
    incident = about | {"number": 1, "revision": "trial-a"}
    post(INCIDENT, "trial-1", {"state": "Closed"}, owner, spec=incident)
    post(TRAINING_RUN, "trial-1", {"state": "Running"}, owner, spec=about | {"by": "jo"})
    run = eventually(lambda: stage.get(ROLLOUT_RUN, "baking-1"), within=60, every=0.2)
    page = run["spec"] | {"page": 1}
    post(ROLLOUT_RUN, "baking-1-page-1", None, build_owner(ROLLOUT_RUN, run), spec=page)
    for number in range(PAGE_SIZE + 1):
        post(GATE_TEMPLATE, f"gates-{number}", spec={"gates": CANARY["gates"]})
    post(
        MODEL_DEPLOYMENT,
        "guarded",
        spec=CANARY | {"model": {"uri": GOOD}, "access": {"tokens": {}}},
    )
    post(SECRET_KIND, "sluice-tokens", data=TOKENS)
    post(SECRET_KIND, "password", data=TOKENS)
    stage.plane.kubectl("apply", "-f", str(ROOT / "manifests" / "policy" / "rolloutactions.yaml"))


def list_objects(stage: Stage) -> dict[tuple[str, str], dict]:
    kinds = (MODEL_DEPLOYMENT, ROLLOUT_RUN, INCIDENT, TRAINING_RUN, GATE_TEMPLATE, SECRET_KIND)
    found = (body for kind in kinds for body in stage.cluster.list(kind, NAMESPACE))
    return {(body["kind"], name_of(body)): dict(body) for body in found}


def lose_everything(stage: Stage) -> None:
    for kinds in ("modeldeployments", f"{KINDS},secrets"):
        done = stage.plane.kubectl("delete", kinds, "--all", "-n", NAMESPACE, "--wait=false")
        assert done.returncode == 0, done.stderr
        eventually(lambda: not stage.cluster.list(MODEL_DEPLOYMENT, NAMESPACE), 60, every=0.2)
    assert not stage.cluster.list(SELDON_MODEL, NAMESPACE)


def locate(site: Site, endpoint: str) -> dict[str, object]:
    """Return the chart values that point to a site and to its backup store."""
    server = {"host": "127.0.0.1", "port": site.server.port, "user": "owner"}
    return {
        "ledger.database": server | {"name": site.ledger},
        "mlflow.database": server | {"name": site.mlflow},
        "mlflow.artifacts.endpoint": site.store.endpoint,
        "backup.s3.endpoint": endpoint,
    }


def render(*files: str, **values: object):
    values["operator.settings.namespaces"] = [NAMESPACE]
    chart = ChartValues(
        chart="sluice",
        files=(*profile("kind").files, f"{EXAMPLES}/s3.values.yaml", *files),
        sets=tuple(f"{key}={json.dumps(value)}" for key, value in values.items()),
    )
    name = "app.kubernetes.io/name"
    return [
        one for one in rendered(chart) if one["metadata"].get("labels", {}).get(name) == "backup"
    ]


def grant(stage: Stage, objects, verb: str) -> Path:
    """Apply the chart's objects and return its account's kubeconfig once it has permission."""
    applied = stage.plane.kubectl("apply", "-f", "-", stdin=yaml.safe_dump_all(objects))
    assert applied.returncode == 0, applied.stderr
    account = stage.plane.kubeconfig_for_service_account("sluice", "sluice-backup")
    client = KubernetesClient(login(account))
    eventually(lambda: client.allowed(verb, INCIDENT, NAMESPACE), every=0.2)
    return account


def run_job(stage: Stage, objects, name: str, folder: Path) -> str:
    """Run the Pod of a CronJob as the kubelet would, and return its log."""
    account = grant(stage, objects, "create" if name == "sluice-restore" else "list")
    (folder / "files").mkdir(parents=True)
    for file, text in named(objects, "ConfigMap", "sluice-backup")["data"].items():
        (folder / "files" / file).write_text(text)
    pod = named(objects, "CronJob", name)["spec"]["jobTemplate"]["spec"]["template"]["spec"]
    images = {"clients": build_postgres_image(), "sluice": build_sluice_image(folder / "bin")}
    for container in containers(pod):
        words = [*container["command"], *container.get("args", ())]
        for mount in (one for one in container["volumeMounts"] if one["name"] != "tmp"):
            words = [
                word.replace(mount["mountPath"], f"{folder}/{mount['name']}") for word in words
            ]
        variables = {
            one["name"]: one.get("value") or SECRETS[one["valueFrom"]["secretKeyRef"]["key"]]
            for one in container.get("env", ())
        }
        environment = images[container["name"]] | variables | {"KUBECONFIG": str(account)}
        done = subprocess.run(words, env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
    return done.stdout + done.stderr


def build_postgres_image() -> dict[str, str]:
    libraries = _environment()["LD_LIBRARY_PATH"]
    return {"PATH": f"{programs()}:{os.defpath}", "LD_LIBRARY_PATH": libraries}


def build_sluice_image(folder: Path) -> dict[str, str]:
    """Simulate the Sluice image, which has a shell and `sluice` but no PostgreSQL tools."""
    folder.mkdir()
    (folder / "sh").symlink_to("/bin/sh")
    (folder / "sluice").symlink_to(Path(sys.executable).with_name("sluice"))
    return {"PATH": str(folder), "AWS_EC2_METADATA_DISABLED": "true"}


def restore_cluster(story: Story, user: Path):
    words = ("backup", "restore", story.folder, "latest", *ONLY_CLUSTER, "--kubeconfig", user)
    return sluice(story.folder, *words)


def await_rollback(stage: Stage, name: str) -> dict:
    """Return the status once the first model has all traffic again."""
    status = stage.until(name, lambda status: status.get("phase") == "RolledBack")
    assert status["stable"]["uri"] == GOOD
    eventually(lambda: stage.weights(name) == {status["stable"]["name"]: 100}, within=60, every=0.2)
    return status


def test_objects_are_restored_with_new_owners_and_without_unrelated_secrets(story):
    after = list_objects(story.stage)
    assert story.before.keys() - after.keys() == {("Secret", "password")}
    assert after["Secret", "sluice-tokens"]["data"] == TOKENS
    for key in story.before.keys() & after.keys():
        old, new = (
            one[key]["metadata"].get("ownerReferences", []) for one in (story.before, after)
        )
        assert new == [o | {"uid": after[o["kind"], o["name"]]["metadata"]["uid"]} for o in old]
    for key in (("Incident", "trial-1"), ("RolloutRun", "rejected-2")):
        for field in ("state", "decisions", "journal", "outcome"):
            assert after[key]["status"].get(field) == story.before[key]["status"].get(field)


def test_a_running_training_is_restored_as_interrupted_and_keeps_its_requester(story):
    run = story.stage.get(TRAINING_RUN, "trial-1")
    assert run["status"]["state"] == "Interrupted"
    assert run["metadata"]["annotations"]["sluice.dev/requested-by"] == "jo"


@pytest.mark.parametrize(
    ("name", "outcome", "cause"),
    [
        ("trial", "RolledBack", DURING_ROLLOUT),
        ("baking", "Undone", DURING_BAKE),
        ("rejected", "RolledBack", "digest differs"),
    ],
    ids=["trial", "baking", "rejected"],
)
def test_the_last_proven_revision_serves(story, name, outcome, cause):
    status = await_rollback(story.stage, name)
    assert [one["outcome"] for one in status["history"]] == ["Promoted", outcome]
    assert cause in re.sub(BACKUP_NAME, "{backup}", status["history"][-1]["cause"])
    assert (f"sluice rollout retry {name} -n {NAMESPACE}" in story.log) == (name != "rejected")


def test_the_record_of_a_rollout_in_progress_can_be_replayed(story):
    eventually(lambda: story.stage.run_of("trial", 2).get("outcome"), within=60, every=0.2)
    where = ("-n", NAMESPACE, "--kubeconfig", story.stage.plane.kubeconfig)
    done = sluice(story.folder, "rollout", "replay", "trial", *where)
    assert done.returncode == 0, done.stdout + done.stderr


def test_a_retry_is_a_new_attempt_and_the_spec_keeps_its_field_manager(story):
    stage = story.stage
    await_rollback(stage, "trial")
    where = ("-n", NAMESPACE, "--kubeconfig", stage.plane.kubeconfig)
    assert sluice(story.folder, "rollout", "retry", "trial", *where).returncode == 0
    assert stage.until("trial", lambda status: status["attempt"] == 3)["candidate"]["uri"] == BETTER
    file = stage.written("third", {"name": "trial", "spec": CANARY | {"model": {"uri": GOOD}}})
    applied = stage.plane.kubectl("apply", "--server-side", "-f", str(file))
    assert applied.returncode == 0, applied.stderr


def test_an_existing_deployment_or_a_missing_permission_stops_the_restore(story):
    stage = story.stage
    lose_everything(stage)
    stranger = restore_cluster(story, stage.plane.kubeconfig_for("stranger"))
    assert 'User "stranger" cannot get resource "modeldeployments"' in stranger.stderr
    stage.apply("trial", GOOD)
    done = restore_cluster(story, stage.plane.kubeconfig)
    assert_code(done.stderr, "LiveData", f"ModelDeployment {NAMESPACE}/trial")
    assert {key for key in list_objects(stage) if key[0] != "RolloutRun"} == {
        ("ModelDeployment", "trial")
    }


def test_a_team_is_warned_about_cluster_templates_that_it_may_not_restore(stage, tmp_path):
    template = {"metadata": {"name": "shared"}, "spec": {"gates": CANARY["gates"]}}
    stage.cluster.post(CLUSTER_GATE_TEMPLATE, template)
    options = (*ONLY_CLUSTER, "--kubeconfig", stage.plane.kubeconfig)
    made = sluice(tmp_path, "backup", "create", tmp_path, "-n", "mistyped", *options)
    assert EMPTY_NAMESPACE.format(name="mistyped") in " ".join(made.stderr.split())
    stage.plane.kubectl("delete", "clustergatetemplate", "shared")
    account = grant(stage, render(RESTORE, **{"operator.policy.roles": False}), "create")
    client = KubernetesClient(login(account))
    eventually(lambda: not client.allowed("create", CLUSTER_GATE_TEMPLATE, ""), every=0.2)
    options = (*ONLY_CLUSTER, "--kubeconfig", account)
    done = sluice(tmp_path, "backup", "restore", tmp_path, "latest", *options)
    note = CANNOT_CREATE.format(kind="ClusterGateTemplate", name="shared")
    assert (done.returncode, note in done.stderr) == (0, True)


class CutOffClient(KubernetesClient):
    """A client that loses the response to one write, and then the connection."""

    writes_left = 0

    def request(self, method, path, **options):
        answer = super().request(method, path, **options)
        self.writes_left -= method != "GET" and "gatetemplates" not in path
        if not self.writes_left:
            raise UnavailableError("cut off")
        return answer


def test_an_interrupted_restore_never_makes_a_candidate_the_first_model(story):
    stage = story.stage
    lose_everything(stage)
    backup = open_backup(open_repository(str(story.folder)), "latest", print)
    client = CutOffClient(login(stage.plane.kubeconfig))
    for writes in count(1, 4):
        client.writes_left = writes
        with suppress(UnavailableError):
            ClusterStore(client, (), print).restore(backup, backup.manifest.files[0])
            break
        if writes == 1:  # one deployment exists, without its status
            stage.serving("witness")
            held = stage.get(MODEL_DEPLOYMENT, "baking")
            assert not held.get("status")
            where = (*ONLY_CLUSTER, "--kubeconfig", stage.plane.kubeconfig)
            early = sluice(story.folder, "backup", "create", "early", *where)
            assert_code(early.stderr, "RestoreInProgress", "stage/baking")
    assert writes > 10
    assert restore_cluster(story, stage.plane.kubeconfig).returncode == 0
    for name in ("trial", "baking", "rejected"):
        assert await_rollback(stage, name)["attempt"] == 2
    assert story.before.keys() - list_objects(stage).keys() == {("Secret", "password")}


def test_the_job_containers_restore_every_component(stage, tmp_path):
    lose_everything(stage)
    stage.apply("churn", GOOD)
    with (
        database_server() as server,
        object_store(tmp_path / "safe") as safe,
        new_site(server, tmp_path / "source") as source,
        new_site(server, tmp_path / "target") as target,
        TemporaryDirectory() as volumes,
    ):
        (safe.root / "backups").mkdir()
        with source.open_ledger() as ledger:
            write_answers(ledger, range(100))
        with source.connect(source.mlflow) as connection:
            connection.execute("CREATE TABLE alembic_version AS SELECT 'a1' AS version_num")
        source.store.put(BUCKET, "model.pkl", b"a model")
        objects = render(**locate(source, safe.endpoint))
        Path(volumes).chmod(0o755)  # the temporary server never runs as root
        made = run_job(stage, objects, "sluice-backup", Path(volumes))
        (name,) = set(re.findall(BACKUP_NAME, made))
        assert CREATED.format(name=name) in made
        (record,) = safe.root.rglob("verification.json")
        verification = json.loads(record.read_text())
        assert (verification["method"], verification["passed"]) == ("restore", True), made
        lose_everything(stage)
        objects = render(RESTORE, **locate(target, safe.endpoint))
        restored = run_job(stage, objects, "sluice-restore", tmp_path / "restore")
        assert RESTORED.format(name=name) in restored
        assert target.read_all() == source.read_all()
        assert len(target.read_rows(target.ledger)["label"]) == 100
    assert stage.get(MODEL_DEPLOYMENT, "churn")["spec"]["model"]["uri"] == GOOD
