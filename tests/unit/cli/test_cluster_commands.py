"""Commands with `-n`, on an API server double with a real ledger, MLflow and S3 behind it."""

import json
import os
import shutil
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import replace
from types import SimpleNamespace
from uuid import uuid4

import httpx
import joblib
import pandas as pd
import pytest
import yaml
from sluice import Client, InvalidInputError, ModelVersion, WaitTimeoutError, load_model
from sluice.services.audit_trail.trail import AuditSource, open_trail
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.cluster_services import connect
from sluice.services.installation.component import PORTS, Component
from sluice.services.installation.ledger_access import open_named_ledger
from sluice.services.installation.registry import tracking_uri
from sluice.services.installation.target import Target
from sluice_components.materialize.stage import fill_package_plain
from sluice_components.project.load import load_project
from sluice_components.register.stage import RegistryLocation, register
from sluice_components.registry import KUBEFLOW_POD_TAG
from sluice_components.registry import connect as connect_registry
from sluice_components.registry_address import find_addresses
from sluice_core.api.load import load
from sluice_core.user import find_login
from sluice_features.online import open_store
from sluice_kube.resources import (
    CONFIG_MAP,
    DEPLOYMENT,
    GATE_TEMPLATE,
    JOB,
    MODEL_DEPLOYMENT,
    POD,
    SERVICE,
)
from sluice_ledger.audit import AuditKind, AuditQuery
from sluice_ledger.audit.folder import EventFolder
from sluice_ledger.batch import digest_user
from sluice_ledger.erasure_files import read_folder
from sluice_ledger.records import Label
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_pipelines.verification import Verification
from support.charts import helm
from support.cli.forwarded_installation import (
    ADDRESSES,
    NAMESPACE,
    ForwardedInstallation,
    build_gateway,
    build_objects,
    serve_wsgi,
)
from support.cli.printed import assert_code, assert_error, assert_line, find_line, find_numbers
from support.data.people import ERASED, KEPT, build_index
from support.eventually import eventually
from support.features.projects import write_package, write_project
from support.kube.forwarding_api import ADMIN, EXPIRED, build_pod, forwarding_api
from support.kubeflow.double import kubeflow_double
from support.ledger.audit import build_event
from support.ledger.outcomes import arm_outcomes, kpi_outcomes
from support.ledger.review_rows import enqueue, review_row
from support.ledger.rows import answered
from support.ledger.service import service, token_of
from support.ledger.world import new_database
from support.messages import assert_message
from support.models.mlflow_app import mlflow_in_process
from support.models.package_making import trip_package
from support.models.packages import loan_model, loans
from support.servers.object_store import object_store
from support.serving.process import free_ports
from werkzeug import Request, Response

LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
pytestmark = pytest.mark.slow

MODEL = "late-trips"
MANIFEST = """\
apiVersion: sluice.dev/v1alpha1
kind: ModelDeployment
metadata: {name: churn, labels: {tier: gold}}
spec:
  model: {uri: "models:/churn/1"}
  strategy: {type: Immediate}
  gateTemplates: [{name: house}]
  fallback: {}
"""
TEMPLATE = """\
apiVersion: sluice.dev/v1alpha1
kind: GateTemplate
metadata: {name: house}
spec:
  gates: [{name: house-slo, metric: ErrorRate, comparison: Absolute, margin: "0.05"}]
"""


@pytest.fixture(scope="module")
def api(tmp_path_factory):
    with forwarding_api(tmp_path_factory.mktemp("api")) as running:
        yield running


@pytest.fixture(scope="module")
def ledger_service(tmp_path_factory):
    with service(new_database(), tmp_path_factory.mktemp("ledger")) as address:
        yield address


@pytest.fixture
def ledger(cluster, ledger_service):
    """A client of the ledger behind the cluster's Service. It needs PostgreSQL."""
    cluster.connect("sluice-ledger", ledger_service.url)
    with ledger_service.ledger() as client:
        yield client


@pytest.fixture
def cluster(api, tmp_path, monkeypatch):
    for name in [name for name in os.environ if name.startswith(("AWS_", "MLFLOW_TRACKING_"))]:
        monkeypatch.delenv(name)
    # If a command misses the cluster's store, it must fail on loopback instead of reaching AWS.
    (tmp_path / "aws.ini").write_text("[default]\nendpoint_url = http://127.0.0.1:1\n")
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "aws.ini"))
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    api.reset()
    installed = ForwardedInstallation(api=api, folder=tmp_path)
    installed.install(build_objects())
    (tmp_path / "labels.csv").write_text("request_id,label\nunknown,1\n")
    return installed


@pytest.fixture(scope="module")
def registry(tmp_path_factory):
    """MLflow with one version, whose package is in the object store."""
    folder = tmp_path_factory.mktemp("registry")
    with ExitStack() as running:
        store = running.enter_context(object_store(folder))
        (store.root / "mlflow").mkdir()
        patch = running.enter_context(pytest.MonkeyPatch.context())
        patch.setenv("_MLFLOW_SERVER_ARTIFACT_ROOT", "s3://mlflow/artifacts")
        patch.setenv("MLFLOW_ENABLE_ARTIFACTS_PROGRESS_BAR", "false")
        url = running.enter_context(serve_wsgi(running.enter_context(mlflow_in_process(folder))))
        digest = trip_package(folder)
        with patch.context() as keys:
            for name, value in store.environment.items():
                keys.setenv(name, value)
            place = RegistryLocation(tracking_uri=url, name=MODEL, alias="challenger")
            version = register(folder / "package", place)
        assert version.source.startswith("s3://mlflow/")
        yield SimpleNamespace(url=url, store=store, digest=digest, source=version.source)


@pytest.fixture
def trained(cluster, registry):
    cluster.connect("sluice-mlflow", registry.url)
    cluster.connect("sluice-object-store", registry.store.endpoint)
    return cluster


def succeed(cluster, line, *user, **variables):
    done = cluster.run(line, *user, **variables)
    assert done.returncode == 0, done.stdout + done.stderr
    return done


def fail(cluster, line, *user, **variables):
    done = cluster.run(line, *user, **variables)
    assert done.returncode == 1, done.stdout + done.stderr
    return done.stderr


def deploy(cluster, name, uri):
    kind = {"apiVersion": MODEL_DEPLOYMENT.api_version, "kind": MODEL_DEPLOYMENT.kind}
    status = {"phase": "Healthy", "stable": {"name": f"{name}-1", "uri": uri}}
    spec = {"model": {"uri": uri}, "strategy": {"type": "Canary"}}
    body = {"metadata": {"name": name}, "spec": spec, "status": status}
    cluster.api.add([kind | body], NAMESPACE)


def set_operator(cluster, **variables):
    def change(body):
        env = [{"name": name, "value": value} for name, value in variables.items()]
        body["spec"]["template"]["spec"]["containers"][0]["env"] = env

    cluster.api.objects.edit(DEPLOYMENT, NAMESPACE, "sluice-operator", change)


def break_pod(cluster, name):
    cluster.api.objects.delete(POD, NAMESPACE, name)
    cluster.api.add([build_pod(name, {"app": name}, [], "ImagePullBackOff")], NAMESPACE)


@pytest.mark.integration
def test_labels_and_events_reach_the_ledger_and_leave_nothing_behind(cluster, ledger, tmp_path):
    (tmp_path / "labels.csv").write_text("request_id,label\na,0\nb,1\n")
    (tmp_path / "events.csv").write_text("event_id,request_id,name,value\ne,a,purchase,2.5\n")
    variables = dict(os.environ)
    ledger.append_predictions([answered(one, "churn-1") for one in "ab"])
    assert find_numbers(succeed(cluster, "ledger label labels.csv -n shop").stdout) == [2]
    succeed(cluster, "ledger event events.csv -n shop")
    assert arm_outcomes(ledger, "churn", "churn-1", 0).wrong == 1
    assert kpi_outcomes(ledger, "churn", "churn-1", "purchase", 0).total == 2.5
    assert (dict(os.environ), (tmp_path / ".sluice").exists()) == (variables, False)
    (tmp_path / "labels.csv").write_text("request_id,label\na,1\n")
    corrected = succeed(cluster, "ledger label labels.csv --correct -n shop")
    assert "`sluice rollout retry -n shop`" in corrected.stdout


def erase(cluster, words, **variables):
    done = succeed(cluster, f"erase {words} -n shop -o json", **variables)
    receipt = json.loads(done.stdout)
    return receipt | {one["name"]: one for one in receipt.get("stores", ())}


@pytest.mark.integration
def test_erasure_deletes_kubeflow_runs_and_keeps_its_list_in_a_bucket(trained, ledger, registry):
    def add_run(pipeline, task, content=b"rows", subjects=()):
        """Kubeflow 2.17 stores each output as ROOT/PIPELINE/RUN_ID/TASK/UUID/OUTPUT."""
        run = registry.store.root / "runs" / "v2" / "artifacts" / pipeline / str(uuid4())
        outputs = {f"{task}/{uuid4()}/executor-logs-0": content}
        if subjects:
            outputs[f"index-subjects/{uuid4()}/subjects"] = build_index(*subjects).to_bytes()
        for name, stored in outputs.items():
            registry.store.put("runs", f"v2/artifacts/{pipeline}/{run.name}/{name}", stored)
        return run

    runs = [add_run("train-loans", "split", subjects=one) for one in ([ERASED, KEPT], [], [KEPT])]
    runs += [add_run("predict-loans", "predict", one.encode()) for one in (ERASED, KEPT)]
    runs.append(add_run("train-weather", "split"))
    launcher = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "kfp-launcher"}}
    root = {"defaultPipelineRoot": "s3://runs/v2/artifacts"}
    trained.api.add([launcher | {"data": root}], NAMESPACE)
    ledger.append_predictions([answered("of-erased", "churn-9", subject=digest_user(ERASED))])
    (backups := registry.store.root / "backups").mkdir()
    keys = registry.store.environment.items()
    copy = {name.replace("AWS", "SLUICE_BACKUP").replace("DEFAULT_", ""): one for name, one in keys}
    copy["SLUICE_ERASURE_LIST"] = "s3://backups/sluice"

    receipt = erase(trained, f"{ERASED} --yes", **copy)

    kept = [any(one.is_file() and one.read_bytes() for one in run.rglob("*")) for run in runs]
    assert kept == [False, False, True, False, True, True]
    assert (receipt["status"], receipt["kubeflow"]["counts"]) == ("Partial", {"runs": 3})
    assert "of train-weather have no subject index" in receipt["kubeflow"]["gaps"][0]
    assert receipt["ledger"]["counts"]["predictions"] == 1
    (file,) = (backups / "sluice" / "erasures").iterdir()
    assert ERASED not in file.read_text()
    assert erase(trained, f"{ERASED} --dry-run", **copy)["kubeflow"]["counts"] == {}

    ledger.allow_subjects([ERASED])  # like a restore
    assert erase(trained, "--reapply", **copy)["ledger"]["counts"] == {"subjects": 1}
    assert erase(trained, f"{ERASED} --undo", **copy)["allowed"] == 1
    assert ERASED not in ledger.read_erasures()
    assert ERASED not in read_folder(file.parent)


def schedule_backups(cluster, location):
    """Add the chart's backup CronJob, which writes to the store of the pipeline steps."""
    keys = {"name": "sluice-pipeline", "accessKey": "AWS_ACCESS_KEY_ID"}
    keys["secretKey"] = "AWS_SECRET_ACCESS_KEY"
    store = {"url": location, "endpoint": ADDRESSES["AWS_ENDPOINT_URL"], "credentials": keys}
    values = helm.profile(
        "kind",
        "backup.enabled=true",
        *(f"backup.s3.{key}={json.dumps(one)}" for key, one in store.items()),
    )
    cluster.api.add(
        [helm.named(helm.rendered(values, NAMESPACE), "CronJob", "sluice-backup")], NAMESPACE
    )


@pytest.mark.integration
def test_an_erasure_reaches_the_scheduled_backups_at_once(trained, ledger, registry):
    schedule_backups(trained, "s3://vault/nightly")
    assert "[ErasureIncomplete]" in fail(trained, "erase client-31 --yes -n shop")  # no bucket
    (vault := registry.store.root / "vault").mkdir()

    assert erase(trained, "client-31 --yes")["erasure list"]["gaps"] == []
    assert "client-31" in read_folder(vault / "nightly" / "erasures")
    ledger.allow_subjects(["client-31"])  # like a restore
    erase(trained, "--reapply")
    assert "client-31" in ledger.read_erasures()
    erase(trained, "client-31 --undo")
    assert "client-31" not in read_folder(vault / "nightly" / "erasures")


@pytest.mark.integration
@pytest.mark.parametrize(("outcome", "gaps"), [("Complete", 0), ("Failed", 1)])
def test_a_job_copies_an_erasure_to_the_volume_of_the_backups(trained, ledger, outcome, gaps):
    schedule_backups(trained, "")
    objects = trained.api.objects

    def finish_job():
        (job,) = eventually(lambda: objects.list(JOB, NAMESPACE))
        assert "client-33" in ledger.read_erasures()
        status = {"conditions": [{"type": outcome, "status": "True"}]}
        return objects.replace_status(JOB, {**job, "status": status})

    assert erase(trained, "client-33 --dry-run")["erasure list"]["gaps"] == []
    assert not objects.list(JOB, NAMESPACE)
    with ThreadPoolExecutor() as pool:
        finished = pool.submit(finish_job)
        receipt = erase(trained, "client-33 --yes")

    assert len(receipt["erasure list"]["gaps"]) == gaps
    (container,) = finished.result()["spec"]["template"]["spec"]["containers"]
    command, location, database = container["args"]
    assert (command, database.partition("=")[0]) == ("copy-erasures", "--ledger")
    assert {"name": "backups", "mountPath": location} in container["volumeMounts"]


@pytest.mark.integration
@pytest.mark.parametrize(("location", "cause"), [("", "volume"), ("s3://vault/x", "cronjobs")])
def test_an_erasure_that_a_restore_would_undo_is_partial(trained, ledger, location, cause):
    schedule_backups(trained, location)
    trained.api.denied["admin"] = {"cronjobs"} if location else {"jobs"}

    receipt = erase(trained, "client-32 --yes")

    assert (receipt["status"], cause in receipt["erasure list"]["gaps"][0]) == ("Partial", True)


@pytest.mark.integration
def test_erasure_masks_the_log_and_names_objects_and_missing_permissions(trained, ledger):
    spec = {"decision": "Approve", "reason": "complaint by customer-1842"}
    ledger.in_namespace("bank").append_audit([build_event(1842, data=spec)])
    named = {"metadata": {"name": "one"}}
    approval = {"apiVersion": "sluice.dev/v1alpha1", "kind": "ModelApproval", "spec": spec}
    event = {"apiVersion": "events.k8s.io/v1", "kind": "Event", "note": spec["reason"]}
    trained.api.add([approval | named, event | named], "bank")
    trained.api.denied["admin"].add("incidents")

    limited = erase(trained, "customer-1842 --yes", SLUICE_LEDGER_TOKEN=token_of("privacy"))
    assert (limited["status"], "audit-token" in limited["audit log"]["gaps"][0]) == (
        "Partial",
        True,
    )

    receipt = erase(trained, "customer-1842 --yes")
    gaps = "\n".join(receipt["objects"]["gaps"])
    assert "kubectl delete modelapprovals.sluice.dev one -n bank" in gaps
    assert "Event bank/one" in gaps
    assert "may not list incidents in shop" in gaps
    original, copy = ledger.in_namespace("bank").read_audit(AuditQuery()).entries
    assert (original.is_redacted, copy.data["reason"]) == (True, "complaint by " + "*" * 13)


@pytest.mark.integration
def test_fills_of_a_new_store_use_the_erasure_list_of_the_cluster(
    trained, ledger, ledger_service, tmp_path, monkeypatch
):
    shop = write_project(tmp_path / "shop")
    erase(trained, "1 --key customer --yes")

    succeed(replace(trained, folder=shop), "features fill -n shop --store sqlite:///cli.db")
    monkeypatch.setenv("SLUICE_FEATURE_STORE", f"sqlite:///{shop}/step.db")
    monkeypatch.setenv("SLUICE_LEDGER_URL", ledger_service.url)
    monkeypatch.setenv("SLUICE_LEDGER_TOKEN", token_of("training"))
    package = write_package(tmp_path / "package", load_project(shop / "sluice.yaml"))
    fill_package_plain(str(package), str(shop))

    for name in ("cli.db", "step.db"):
        with open_store(f"sqlite:///{shop / name}") as store:
            assert store.find_entities("customer", ["1", "2"]) == {"2"}


@pytest.mark.integration
def test_threads_of_one_client_use_the_ledger_with_different_roles(cluster, ledger):
    client = Client(namespace=NAMESPACE, kubeconfig=cluster.api.write_kubeconfig())
    ledger.append_predictions([answered("threaded", "churn-2")])
    assert client.label("threaded", 1).new == 1
    with open_named_ledger(client._target, None, "label"), ThreadPoolExecutor() as pool:
        labelled = pool.submit(client.labelled_predictions, "churn", "churn-2")
        totals = pool.submit(client.event_totals, "churn", "churn-2", "purchase")
        assert (labelled.result().label.tolist(), totals.result().count) == (["1"], 0)


@pytest.mark.integration
def test_labels_go_to_the_namespace_unless_it_only_hosts_the_ledger(cluster, ledger, tmp_path):
    bank, shop = ledger.in_namespace("bank"), ledger.in_namespace(NAMESPACE)
    bank.append_predictions([answered(one, deployment="twin") for one in ("same", "own")])
    shop.append_predictions([answered("same", deployment="twin")])
    (tmp_path / "labels.csv").write_text("request_id,label\nown,1\n")
    succeed(cluster, "ledger label labels.csv -n shop")
    kind = {"apiVersion": MODEL_DEPLOYMENT.api_version, "kind": MODEL_DEPLOYMENT.kind}
    cluster.api.add([{**kind, "metadata": {"name": "twin"}}], NAMESPACE)
    (tmp_path / "labels.csv").write_text("request_id,label\nsame,0\n")
    succeed(cluster, "ledger label labels.csv -n shop")
    counts = [arm_outcomes(one, "twin", "churn-a", 0) for one in (bank, shop)]
    assert [(one.total, one.wrong) for one in counts] == [(1, 0), (1, 1)]


@pytest.mark.integration
def test_the_review_queue_is_exported_and_labelled(cluster, ledger, tmp_path):
    enqueue(ledger, [review_row("queued", {"age": 30})])
    exported = succeed(cluster, "review export loans queue.csv -n shop")
    assert "`sluice review import -n shop`" in exported.stdout
    table = pd.read_csv(tmp_path / "queue.csv", dtype=str).assign(label="0")
    table.to_csv(tmp_path / "queue.csv", index=False)
    succeed(cluster, "review import queue.csv --by ann -n shop")
    listed = succeed(cluster, "review list loans --labelled -n shop -o json")
    assert [row["labelled_by"] for row in json.loads(listed.stdout)["rows"]] == ["ann"]
    assert "--labelled -n shop`" in succeed(cluster, "review list loans -n shop").stdout


def test_labels_without_a_ledger_are_refused_and_create_nothing(cluster, tmp_path):
    assert_error(fail(cluster, "ledger label labels.csv"), "LedgerNotFound", "-n NAMESPACE")
    assert not (tmp_path / ".sluice").exists()


def test_labels_may_precede_the_first_start_of_a_local_deployment(cluster, tmp_path):
    (tmp_path / "all.yaml").write_text(f"{TEMPLATE}---\n{MANIFEST}")
    assert_message(succeed(cluster, "apply -f all.yaml").stderr, ".sluice", "-n NAMESPACE")
    assert not succeed(cluster, "apply -f all.yaml").stderr
    assert "-n NAMESPACE" in succeed(cluster, "ledger label labels.csv").stderr
    succeed(cluster, "ledger label labels.csv", SLUICE_HOME="other")
    assert len(list(tmp_path.glob("*/ledger.db"))) == 2


@pytest.mark.parametrize(
    ("line", "option"),
    [
        ("ledger label labels.csv -n shop --home .sluice", "--home"),
        ("ledger label labels.csv --namespace=", "--namespace"),
        ("review list churn --context tests --ledger sqlite:///a.db", "--ledger"),
        ("runs -n shop -w build/sluice", "--workspace"),
        ("delete churn --home a -n shop", "--home"),
        ("rollout list -n shop --home a", "--home"),
        ("ask churn -n shop --url 127.0.0.1:1", "--url"),
        ("package --from m --data d --register a --register-in b -n shop", "--register-in"),
        ("package --from m.pkl --data d -n shop", "--register"),
        ("package -n shop verify models:/a/1", "`verify`"),
        ("package verify folder -n shop", "models:/"),
        ("open -n shop --port 8000", "--port"),
    ],
)
def test_contradicting_options_are_a_usage_error(cluster, line, option):
    done = cluster.run(line)
    assert (done.returncode, cluster.api.requests) == (2, [])
    assert_line(done.stderr, "Error", option)


def test_a_cluster_overrides_the_state_directory_in_the_environment(cluster):
    assert not succeed(cluster, "rollout list -n shop", SLUICE_HOME="a").stderr


@pytest.mark.parametrize(
    "line", ["ledger label labels.csv", "runs", "ask churn", "open", "rollout init churn"]
)
def test_a_wrong_namespace_is_reported_with_the_right_one(cluster, line):
    assert_code(fail(cluster, f"{line} -n shoop"), "NotInstalled", "shoop", "`-n shop`")


@pytest.mark.parametrize("line", ["monitor", "token list churn"])
def test_an_empty_list_in_a_wrong_namespace_has_a_warning(cluster, line):
    assert "`-n shop`" in succeed(cluster, f"{line} -n shoop").stderr
    assert "`-n" not in succeed(cluster, f"{line} -n shop").stderr


@pytest.mark.parametrize(
    ("denied", "code", "name"),
    [
        ("secrets/sluice-ledger", "SecretForbidden", "SLUICE_LEDGER_TOKEN"),
        ("pods/portforward", "Forbidden", "pods/portforward"),
        ("shop:*", "Forbidden", "--context"),
    ],
)
def test_a_missing_permission_is_named(cluster, denied, code, name):
    cluster.api.denied["ann"].add(denied)
    assert_error(fail(cluster, "ledger label labels.csv -n shop", "ann"), code, name)


@pytest.mark.integration
@pytest.mark.usefixtures("ledger")
def test_a_team_member_uses_an_own_token(cluster):
    cluster.api.denied["ann"].add("secrets/sluice-ledger")
    line = "ledger label labels.csv -n shop"
    succeed(cluster, line, "ann", SLUICE_LEDGER_TOKEN=token_of("business"))
    assert "scope" in fail(cluster, line, SLUICE_LEDGER_TOKEN=token_of("operator"))


def test_an_expired_login_is_reported_after_one_renewal(cluster):
    assert_error(fail(cluster, "runs -n shop", EXPIRED), "Unauthorized", "kubeconfig")
    assert len(cluster.api.requests) == 2


def test_an_unreachable_api_server_is_reported_with_its_address(cluster):
    url = f"https://127.0.0.1:{free_ports(1)[0]}"
    said = fail(cluster, f"runs --kubeconfig {cluster.api.write_kubeconfig(url=url)}")
    assert_code(said, "ConnectionFailed", url)


def test_an_invalid_namespace_name_is_not_sent(cluster):
    assert_error(fail(cluster, "runs -n shop/pods"), "InvalidName", "'shop/pods'")
    assert not cluster.api.requests


def test_a_component_without_a_ready_pod_is_reported_with_its_state(cluster):
    break_pod(cluster, "sluice-ledger")
    said = fail(cluster, "review list churn -n shop --context tests")
    assert_error(said, "NoReadyPod", "ImagePullBackOff", "`sluice doctor --context tests -n shop`")


def test_a_component_that_is_not_installed_is_reported(cluster):
    cluster.api.objects.delete(SERVICE, NAMESPACE, "sluice-ledger")
    assert_error(fail(cluster, "review list a -n shop"), "ServiceNotFound", "sluice-ledger")
    cluster.api.objects.delete(CONFIG_MAP, NAMESPACE, "sluice-pipeline")
    assert_error(fail(cluster, "review list a -n shop"), "ComponentNotInstalled", "ledger")


def test_apply_replaces_the_spec_and_keeps_the_metadata_of_others(cluster, tmp_path):
    (tmp_path / "all.yaml").write_text(f"{MANIFEST}---\n{TEMPLATE}")
    assert_message(succeed(cluster, "apply -f all.yaml -n shop").stdout, "watch churn -n shop")
    objects, where = cluster.api.objects, (MODEL_DEPLOYMENT, NAMESPACE, "churn")
    assert objects.get(*where)["spec"] == yaml.safe_load(MANIFEST)["spec"]
    objects.edit(*where, lambda body: body["metadata"]["labels"].update(team="risk"))
    changed = MANIFEST.replace("  fallback: {}\n", "").replace(", labels: {tier: gold}", "")
    (tmp_path / "new.yaml").write_text(changed)
    succeed(cluster, "apply -f new.yaml -n shop")
    found = objects.get(*where)
    assert (found["metadata"]["labels"], "fallback" in found["spec"]) == ({"team": "risk"}, False)
    assert json.loads(found["metadata"]["annotations"][LAST_APPLIED])["spec"] == found["spec"]
    assert not (tmp_path / ".sluice").exists()


@pytest.mark.parametrize(
    ("model", "is_replaceable"),
    [
        ({"uri": "s3://models/churn"}, True),
        ({"uri": "s3://models/churn", "digest": "sha256:" + "a" * 64}, False),
        ({"uri": "models:/churn/1"}, False),
    ],
)
def test_apply_warns_about_files_that_can_be_replaced(cluster, tmp_path, model, is_replaceable):
    document = yaml.safe_load(MANIFEST)
    document["spec"]["model"] = model
    (tmp_path / "all.yaml").write_text(f"{yaml.safe_dump(document)}---\n{TEMPLATE}")
    said = succeed(cluster, "apply -f all.yaml -n shop").stderr
    assert ("set spec.model.digest" in said) == is_replaceable


def test_apply_refuses_a_missing_template_and_another_namespace(cluster, tmp_path):
    (tmp_path / "a.yaml").write_text(MANIFEST)
    (tmp_path / "b.yaml").write_text(TEMPLATE.replace("house}", "house, namespace: prod}"))
    assert "house" in fail(cluster, "apply -f a.yaml -n shop")
    assert_error(fail(cluster, "apply -f b.yaml -n shop"), "NamespaceMismatch", "prod", "shop")
    assert [one for one in cluster.api.requests if not one.startswith("GET")] == []


def test_apply_refuses_a_deployment_that_is_being_deleted(cluster, tmp_path):
    (tmp_path / "all.yaml").write_text(f"{MANIFEST}---\n{TEMPLATE}")
    succeed(cluster, "apply -f all.yaml -n shop")
    objects = cluster.api.objects
    objects.set_finalizers(
        MODEL_DEPLOYMENT, objects.get(MODEL_DEPLOYMENT, NAMESPACE, "churn"), ["a/b"]
    )
    succeed(cluster, "delete churn -n shop")
    assert_error(fail(cluster, "apply -f all.yaml -n shop"), "ObjectBeingDeleted", "churn")


def test_plan_uses_the_templates_of_the_cluster(cluster, tmp_path):
    cluster.api.add([yaml.safe_load(TEMPLATE)], NAMESPACE)
    (tmp_path / "a.yaml").write_text(MANIFEST)
    plan = json.loads(succeed(cluster, "rollout plan -f a.yaml -n shop -o json").stdout)
    assert "house-slo" in [gate["name"] for gate in plan["gates"]]


def test_a_template_is_deleted_only_after_its_deployments(cluster):
    cluster.api.add(map(yaml.safe_load, (TEMPLATE, MANIFEST)), NAMESPACE)
    assert_error(fail(cluster, "delete gatetemplate/house -n shop"), "TemplateInUse", "shop/churn")
    assert_error(fail(cluster, "delete chrun -n shop"), "DeploymentNotFound", "shop", "churn")
    succeed(cluster, "delete churn -n shop")
    succeed(cluster, "delete gatetemplate/house -n shop")
    assert not any(map(cluster.api.objects.list, (GATE_TEMPLATE, MODEL_DEPLOYMENT)))


@pytest.fixture
def visit(monkeypatch):
    """Instead of waiting for Ctrl-C, request the default ports and record the responses."""
    pages = {}
    for component, port in zip(Component, free_ports(len(Component)), strict=True):
        monkeypatch.setitem(PORTS, component, port)

    def request_pages():
        for component in pages:
            url = f"http://127.0.0.1:{PORTS[component]}"
            pages[component] = httpx.get(url, trust_env=False).text
        raise KeyboardInterrupt

    monkeypatch.setattr("sluice_cli.commands.open_ui.wait_for_interrupt", request_pages)
    return pages


def test_open_forwards_the_installed_uis_to_their_default_ports(cluster, visit):
    cluster.api.objects.delete(SERVICE, NAMESPACE, "sluice-prometheus")
    break_pod(cluster, "sluice-mlflow")
    visit[Component.KUBEFLOW] = None
    with serve_wsgi(Response("pipelines")) as url:
        cluster.connect("ml-pipeline-ui", url)
        done = succeed(cluster, "open -n shop -o json")
    assert json.loads(done.stdout) == {"kubeflow": f"http://127.0.0.1:{PORTS['kubeflow']}"}
    assert visit == {Component.KUBEFLOW: "pipelines"}
    assert_message(done.stderr, "sluice-mlflow", "Ctrl-C")


@pytest.mark.usefixtures("visit")
def test_open_avoids_a_default_port_in_use_but_not_a_requested_one(cluster):
    cluster.api.denied["ann"].add("secrets")
    port = PORTS[Component.LEDGER]
    with socket.create_server(("127.0.0.1", port)):
        done = succeed(cluster, "open ledger -n shop", "ann")
        assert_code(fail(cluster, f"open ledger -n shop --port {port}"), "PortTaken", port)
    assert str(port) in done.stderr
    assert not find_line(done.stdout, "ledger http://127.0.0.1:").endswith(f":{port}")


def test_open_prints_an_external_url_and_does_not_wait(cluster):
    cluster.api.objects.delete(SERVICE, NAMESPACE, "sluice-prometheus")
    set_operator(cluster, SLUICE_PROMETHEUS_URL="https://metrics.example.org/{namespace}")
    printed = succeed(cluster, "open prometheus -n shop").stdout
    assert printed.split() == ["prometheus", "https://metrics.example.org/shop"]


def test_rehearse_measures_only_the_traffic_of_the_namespace(cluster, tmp_path):
    queries = []

    @Request.application
    def prometheus(request):
        queries.extend([*request.args.values(), *request.form.values()])
        time = {"resultType": "scalar", "result": [1.7e9, "1700000000"]}
        data = time if queries[-1] == "time()" else {"resultType": "vector", "result": []}
        return Response(json.dumps({"status": "success", "data": data}))

    cluster.api.add([yaml.safe_load(TEMPLATE)], NAMESPACE)
    (tmp_path / "a.yaml").write_text(MANIFEST)
    set_operator(cluster, SLUICE_PROMETHEUS_NAMESPACE_LABEL="team")
    with serve_wsgi(prometheus) as url:
        cluster.connect("sluice-prometheus", url)
        assert_error(fail(cluster, "rehearse -f a.yaml -n shop"), "NoBaselineTraffic", "--rate")
    assert any('team="shop"' in query for query in queries), queries
    succeed(cluster, "rehearse -f a.yaml -n shop --rate 1 --runs 1 --candidate equal -j 1")


def test_a_scheduled_batch_needs_no_cluster_yaml(cluster):
    with kubeflow_double() as double:
        cluster.connect("ml-pipeline", double.url)
        line = "predict churn s3://a/in.csv -o s3://a/out.csv --cluster --no-wait --json -n shop"
        assert json.loads(succeed(cluster, line).stdout)["run"] in double.runs


def test_a_followed_run_reports_its_model_without_a_project_file(trained, registry):
    with kubeflow_double() as double:
        trained.connect("ml-pipeline", double.url)
        line = "predict churn s3://a/in.csv -o s3://a/out.csv --cluster --no-wait --json -n shop"
        run = json.loads(succeed(trained, line).stdout)["run"]
        double.paint(run, "SUCCEEDED", {"register": "SUCCEEDED"})
        assert "no model version" in succeed(trained, f"train --run {run} -n shop").stderr
        pod = f"train-{run[:5]}-register-1"
        connect_registry(registry.url).set_model_version_tag(MODEL, "1", KUBEFLOW_POD_TAG, pod)
        done = succeed(trained, f"train --run {run} -n shop -o json")
    assert json.loads(done.stdout)["model"] == f"models:/{MODEL}/1"
    assert f"models:/{MODEL}/1  {registry.digest[:19]}" in done.stderr


def test_runs_and_versions_come_from_the_registry_of_the_cluster(trained, tmp_path):
    runs = json.loads(succeed(trained, "runs -n shop -o json").stdout)
    assert (MODEL, "1") in [(run["model"], run["version"]) for run in runs]
    said = fail(trained, f"verify {MODEL}/7 -n shop")
    assert_error(said, "ModelVersionNotFound", "`sluice runs -n shop`")
    assert_error(fail(trained, "rollout init other -n shop"), "ModelNotRegistered", "-n shop`")
    assert not (tmp_path / "build").exists()


def test_the_users_registry_variable_wins_with_a_warning(cluster, registry):
    done = succeed(cluster, "runs -n shop", MLFLOW_TRACKING_URI=registry.url)
    assert MODEL in done.stdout
    assert_message(done.stderr, "MLFLOW_TRACKING_URI")
    assert MODEL in succeed(cluster, "runs", MLFLOW_TRACKING_URI=registry.url).stdout


def test_verify_reproduces_the_downloaded_package(trained, registry, monkeypatch):
    same = Verification(step="", differences=(), changes=(), unrecorded=(), digest="")
    monkeypatch.setattr(
        "sluice_pipelines.verification.make_again",
        lambda recorded, **_: replace(same, digest=recorded.digest),
    )
    found = json.loads(succeed(trained, f"verify {MODEL}/1 -n shop -o json").stdout)
    assert found["digest"] == {"recorded": registry.digest, "made": registry.digest}


@pytest.mark.parametrize("access", ["open", "required", "unknown"])
def test_rollout_init_writes_a_manifest_for_the_cluster(trained, tmp_path, access):
    set_operator(trained, **{"SLUICE_REQUIRE_ACCESS": "true"} if access == "required" else {})
    trained.api.denied["ann"] |= {"deployments"} if access == "unknown" else set()
    done = succeed(trained, f"rollout init {MODEL} -n shop", "ann")
    assert_message(done.stdout, f"`sluice apply -f {MODEL}.yaml -n shop`")
    spec = load(tmp_path / f"{MODEL}.yaml").spec
    assert (spec.model.uri, spec.access is None) == (f"models:/{MODEL}/1", access == "open")
    succeed(trained, f"apply -f {MODEL}.yaml --context tests")
    assert trained.api.objects.get(MODEL_DEPLOYMENT, NAMESPACE, MODEL)


def test_rollout_init_writes_the_objects_that_retrain_in_the_cluster(trained, registry, tmp_path):
    project, file = tmp_path / "sluice.yaml", tmp_path / f"{MODEL}-retraining.yaml"
    project.write_text(
        f"name: {MODEL}\nsource: {{path: labels.csv}}\ntarget: {{column: label}}\nrefit: true\n"
        "schema: [{name: request_id, type: string}, {name: label, type: integer}]\n"
        "features: {categorical: [request_id], function: own.add}\n"
        "split: {method: random, holdout: 0.2}\nestimator: {class: sklearn.dummy.DummyClassifier}\n"
    )
    (tmp_path / "own.py").write_text("def add(rows):\n    return rows.assign(one=1)\n")
    uploads = {"metadata": {"name": "sluice-training"}, "data": {"uploads": "s3://mlflow/sources"}}
    trained.api.add([{"apiVersion": "v1", "kind": "ConfigMap", **uploads}], NAMESPACE)
    command = f"rollout init {MODEL} --retrain -n shop"
    done = succeed(trained, command)
    assert f"`kubectl apply --server-side -f {file.name}`" in done.stdout
    assert "no new rows" in done.stderr
    config_map, cron_job = yaml.safe_load_all(file.read_text())
    deployment = load(tmp_path / f"{MODEL}.yaml")
    assert cron_job["metadata"]["name"] == deployment.spec.retraining.cron_job
    assert config_map["data"].keys() == {"sluice.yaml", "cluster.yaml", "own.py"}
    assert config_map["data"]["sluice.yaml"] == project.read_text()
    base = yaml.safe_load(config_map["data"]["cluster.yaml"])["base"]
    assert (registry.store.root / base.removeprefix("s3://") / "labels.csv").is_file()
    assert "SIGNING" not in file.read_text()

    file.unlink()
    project.write_text(f"{project.read_text()}seed: 99\n")
    assert f"kept {MODEL}.yaml" in succeed(trained, command).stdout
    assert "seed: 99" in file.read_text()


def test_with_two_gateways_drafts_have_two_replicas_and_one_gets_a_warning(trained, tmp_path):
    file, apply = tmp_path / f"{MODEL}.yaml", f"apply -f {MODEL}.yaml -n shop"
    succeed(trained, f"rollout init {MODEL} -n shop")
    assert load(file).spec.model.replicas is None
    assert "drain" not in succeed(trained, apply).stderr
    trained.api.objects.delete(DEPLOYMENT, NAMESPACE, "sluice-gateway")
    trained.api.add([build_gateway(replicas=2)], NAMESPACE)
    assert "set spec.model.replicas to 2" in succeed(trained, apply).stderr
    for options in (
        "--url http://old.invalid/a --request [[1]] --response [2] --objective amount",
        "",
    ):
        file.unlink()
        succeed(trained, f"rollout init {MODEL} -n shop {options}")
        assert load(file).spec.model.replicas == 2
    assert "drain" not in succeed(trained, apply).stderr
    client = Client(kubeconfig=trained.api.write_kubeconfig(), namespace=NAMESPACE)
    client.deploy(f"models:/{MODEL}/1", name="python")
    spec = trained.api.objects.get(MODEL_DEPLOYMENT, NAMESPACE, "python")["spec"]
    assert spec["model"]["replicas"] == 2


def test_rollout_init_stores_the_sample_of_a_server_in_the_cluster(trained, registry, tmp_path):
    pd.DataFrame({"x": range(600), "y": 0.5}).to_csv(tmp_path / "rows.csv", index=False)
    server = "--url http://old.invalid/predict --request [[1]] --response [2] --objective amount"
    succeed(trained, f"rollout init {MODEL} -n shop {server} --sample rows.csv --target y")
    uri = str(load(tmp_path / f"{MODEL}.yaml").spec.model.sample)
    assert list((registry.store.root / uri.removeprefix("s3://")).rglob("profile.json"))
    succeed(trained, f"apply -f {MODEL}.yaml -n shop")


@pytest.fixture
def model(registry, tmp_path):
    """The second version of a local workspace, which has the package of the cluster's registry."""
    shutil.copytree(registry.store.root / registry.source.removeprefix("s3://"), tmp_path / "own")
    own = connect_registry(tracking_uri(tmp_path))
    own.create_registered_model("copied")
    for _ in range(2):
        own.create_model_version(
            "copied", str(tmp_path / "own"), tags={"sluice.digest": registry.digest}
        )
    return ModelVersion(name="copied", version=2, digest=registry.digest, workspace=tmp_path)


@pytest.mark.integration
def test_deploying_a_local_model_records_its_trainer_and_not_its_deployer(
    trained, ledger, model, monkeypatch
):
    monkeypatch.setenv("SLUICE_LEDGER_TOKEN", token_of("all"))
    target = Target(kubeconfig=trained.api.write_kubeconfig(), namespace=NAMESPACE)

    def deploy_trained_by(actor: str) -> tuple[str, ...]:
        event = build_event(len(actor), kind=AuditKind.TRAINING, actor=actor, digest=model.digest)
        EventFolder(model.workspace / "audit").put([replace(event, data={"data": {}})])
        Client(kubeconfig=target.kubeconfig, namespace=NAMESPACE).deploy(model)
        with open_trail(AuditSource(target=target)) as trail:
            return trail.find_origin(model.digest, "")[1].trainers

    assert deploy_trained_by("") == ()
    assert deploy_trained_by("author@example.com") == ("author@example.com",)
    assert set(deploy_trained_by(find_login())) == {"author@example.com", "admin"}


@pytest.mark.integration
def test_threads_deploy_a_local_model_by_copying_it_once(trained, registry, model, capsys):
    set_operator(trained, SLUICE_REQUIRE_ACCESS="true")
    client = Client(kubeconfig=trained.api.write_kubeconfig(), namespace=NAMESPACE)
    variables = dict(os.environ)

    with ThreadPoolExecutor(2) as pool:
        rollouts = list(pool.map(lambda name: client.deploy(model, name=name), "ab"))

    assert dict(os.environ) == variables
    assert "b requires a token" in capsys.readouterr().err
    for rollout in rollouts:
        spec = trained.api.objects.get(MODEL_DEPLOYMENT, NAMESPACE, rollout.name)["spec"]
        assert spec["model"] == {"uri": "models:/copied/1", "digest": registry.digest}
        assert (spec["access"], spec["gates"][0]["name"]) == ({"tokens": {}}, "quality")
    with pytest.raises(WaitTimeoutError, match=r"client\.doctor\(\)"):  # no operator is running
        rollouts[0].wait(timeout=0)


def test_a_stored_package_is_verified(trained, registry):
    line = f"package verify models:/{MODEL}@challenger -n shop -o json"
    assert json.loads(succeed(trained, line).stdout)["digest"] == registry.digest
    stray = registry.store.root / registry.source.removeprefix("s3://") / "stray"
    stray.write_text("added later")
    try:
        done = trained.run(line)
    finally:
        stray.unlink()
    assert (done.returncode, json.loads(done.stdout)["difference"][:6]) == (1, "stray:")


def test_impact_reads_the_models_of_the_cluster(trained):
    deploy(trained, MODEL, f"models:/{MODEL}/1")
    found = json.loads(succeed(trained, "impact step train -n shop -o json").stdout)
    assert [one["name"] for one in found["deployments"]] == [MODEL]
    assert f"models:/{MODEL}/1" in [one["uri"] for one in found["models"]]


def test_ask_sends_a_valid_example_and_prints_a_lasting_command(trained):
    methods = []

    @Request.application
    def gateway(request):
        methods.append(request.method)
        inputs, outputs = [{"name": "a", "datatype": "FP64"}], [{"name": "prediction", "data": [1]}]
        return Response(json.dumps({"outputs": outputs} if request.data else {"inputs": inputs}))

    assert_code(fail(trained, f"ask {MODEL} -n shop"), "DeploymentNotFound")
    deploy(trained, MODEL, f"models:/{MODEL}/1")
    with serve_wsgi(gateway) as url:
        trained.connect("sluice-gateway", url)
        done = succeed(trained, f"ask {MODEL} -n shop")
        client = Client(namespace=NAMESPACE, kubeconfig=trained.api.write_kubeconfig())
        methods.clear()
        assert client.predict(MODEL, pd.DataFrame({"a": [1, 2]})).prediction.tolist() == [1, 1]
        client.predict(MODEL, pd.DataFrame({"a": [3]}))
        assert methods == ["GET", "POST", "POST", "POST"]  # an error gate would count each GET
        with pytest.raises(InvalidInputError, match="not of type"):
            client.predict(MODEL, pd.DataFrame({"a": ["far"]}))
        client.predict(MODEL, pd.DataFrame({"a": [4]}))
        assert methods[4:] == ["GET", "POST"]
        trained.api.denied["ann"].add("secrets")
        invented = succeed(trained, f"ask {MODEL} -n shop", "ann")
    assert_line(done.stdout, "`sluice open gateway -n shop`")
    assert f"curl http://127.0.0.1:9000/v2/models/{MODEL}/infer" in done.stdout
    assert ('"name": "a"' in done.stdout, '"name": "a"' in invented.stdout) == (False, True)
    assert "sluice-pipeline" in invented.stderr


@pytest.mark.integration
@pytest.mark.usefixtures("ledger")
def test_an_imported_model_predicts_a_recorded_batch(trained, registry, tmp_path, monkeypatch):
    monkeypatch.setattr("sluice.services.packages.importing._check_server", lambda *_: ())
    joblib.dump(loan_model(), tmp_path / "model.joblib")
    loans().to_csv(tmp_path / "in.csv", index=False)
    line = "package --from model.joblib --data in.csv --target late --register loans -n shop"
    assert "`sluice rollout init loans -n shop`" in succeed(trained, line).stdout
    assert not list(tmp_path.rglob("mlflow.db"))
    deploy(trained, "loans", "models:/loans/1")
    line = "predict loans in.csv -o s3://mlflow/out.csv -n shop --json"
    assert json.loads(succeed(trained, line).stdout)["recorded"]
    assert json.loads(succeed(trained, f"{line} --pipeline").stdout)["recorded"]
    assert len(pd.read_csv(registry.store.root / "mlflow" / "out.csv")) == 200
    trained.api.denied["ann"].add("secrets/sluice-ledger")
    done = succeed(trained, line, "ann")
    assert not json.loads(done.stdout)["recorded"]
    assert_line(done.stderr, "SLUICE_LEDGER_TOKEN")


@pytest.mark.integration
def test_the_python_api_imports_lists_and_loads_models(trained, tmp_path, monkeypatch, capfd):
    monkeypatch.setattr("sluice.services.packages.importing._check_server", lambda *_: ())
    client = Client(
        kubeconfig=trained.api.write_kubeconfig(), namespace=NAMESPACE, workspace=tmp_path / "own"
    )
    rows, estimator = loans(500), loan_model()
    version = client.import_model(estimator, rows, target="late", name="credit").model
    assert client.model_version("models:/credit@challenger") == version
    assert client.model_versions("credit")["digest"].tolist() == [version.digest]
    assert client.verify_package(version)
    deploy(trained, "credit", version.uri)
    for model in (load_model(version), client.load_model("credit")):
        assert model.predict(rows)["prediction"].tolist() == estimator.predict(rows).tolist()
    variables = dict(os.environ)
    with ThreadPoolExecutor(2) as pool:  # each call closes the port that it has forwarded
        batches = pool.map(lambda _: client.predict_batch("credit", rows, record=False), "ab")
        assert [batch.model for batch in batches] == [version.uri] * 2
    assert dict(os.environ) == variables
    assert ("AWS_SECRET_ACCESS_KEY" in os.environ, capfd.readouterr().out) == (False, "")
    assert not list(tmp_path.rglob("mlflow.db"))


def test_a_batch_with_own_settings_needs_no_installation(cluster, registry, tmp_path):
    SqliteLedger(tmp_path / "own.db").close()
    pd.DataFrame({"a": [1]}).to_csv(tmp_path / "in.csv")
    cluster.api.denied["ann"] |= {"services", "configmaps", "secrets", "pods"}
    deploy(cluster, MODEL, f"models:/{MODEL}/1")
    own = {"MLFLOW_TRACKING_URI": registry.url, **registry.store.environment}
    line = f"predict {MODEL} in.csv -o out.csv -n shop --ledger sqlite:///own.db"
    assert_code(fail(cluster, line, "ann", **own), "UnknownColumn", "distance")
    assert all("modeldeployments" in one for one in cluster.api.requests)


def test_keys_of_the_cluster_replace_the_users_only_while_it_is_open(cluster, monkeypatch):
    monkeypatch.setenv("AWS_PROFILE", "mine")
    before = dict(os.environ)
    with connect(Target(kubeconfig=cluster.api.write_kubeconfig(), namespace=NAMESPACE)) as opened:
        opened.open_store()
        assert ("AWS_PROFILE" in os.environ, "AWS_ACCESS_KEY_ID" in os.environ) == (False, True)
    assert dict(os.environ) == before


def test_a_separate_registry_is_opened_with_its_tracking_server(cluster):
    runs, models = "https://runs.example", "https://models.example"
    objects = list(build_objects())
    for one in objects:
        if (one["kind"], one["metadata"]["name"]) == ("ConfigMap", "sluice-pipeline"):
            one["data"] = {"MLFLOW_TRACKING_URI": runs, "MLFLOW_REGISTRY_URI": models}
            one["data"]["MLFLOW_WORKSPACE"] = "risk"
    cluster.api.reset()
    cluster.install(objects)
    before = dict(os.environ)
    with connect(Target(kubeconfig=cluster.api.write_kubeconfig(), namespace=NAMESPACE)) as opened:
        found = find_addresses(opened.open_registry())
        assert (found.tracking, found.registry) == (runs, models)
        assert os.environ["MLFLOW_WORKSPACE"] == "risk"
    assert dict(os.environ) == before


@pytest.fixture(params=["local", "cluster"])
def installation(request, trained, tmp_path):
    """For the part of the contract in `apiserver/test_installation.py` that needs services."""
    if request.param == "local":
        return choose_installation(Target(home=tmp_path / ".sluice", is_home_given=True))
    return choose_installation(
        Target(kubeconfig=trained.api.write_kubeconfig(ADMIN), namespace="shop")
    )


@pytest.mark.integration
@pytest.mark.usefixtures("ledger")
def test_either_installation_keeps_labels_in_its_ledger(installation):
    installation.create()
    label, added = Label(request_id="either", row=0, label="1", at=time.time()), []
    for _ in range(2):
        with installation.open_ledger("label", may_create=True) as opened:
            added.append(opened.append_labels([label]))
    assert (added, installation.has_ledger()) == ([1, 0], True)


@pytest.mark.integration
def test_either_installation_serves_the_package_that_was_registered_in_it(installation, tmp_path):
    digest, workspace = trip_package(tmp_path), tmp_path / "workspace"
    artifacts = installation.prepare_registry(workspace)
    with installation.open_registry(workspace, None, store=True) as opened:
        place = RegistryLocation(
            tracking_uri=opened.uri, name="either", alias="challenger", artifacts=artifacts
        )
        register(tmp_path / "package", place)
    assert installation.has_registry(workspace)
    with (
        installation.open_served_registry(workspace) as opened,
        opened.open_package("models:/either/1") as package,
    ):
        assert package.digest == digest
