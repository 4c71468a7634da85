"""Which Pod of the default chart can read which Secret, by mount, variable or RBAC."""

import re
from collections import defaultdict
from functools import partial

import pytest
import yaml
from support.charts.helm import containers, named, pods, profile, rendered
from support.charts.seldon_server_pod import server_pod
from support.eventually import eventually
from support.house import ROOT

ANY = "*"
TOKEN_FOLDER = "/var/run/secrets/kubernetes.io/serviceaccount"
SELDON_ACCOUNT = "seldon-server"
"""Seldon's operator lets it read all Secrets. Source: rbac_reconciler.go of Seldon Core 2.6.0."""
WRITES = {"create", "update", "patch", "*"}
RUNS_PODS = {
    "pods",
    "pods/exec",
    "deployments",
    "statefulsets",
    "jobs",
    "cronjobs",
    "workflows",
    "*",
}
READERS = {
    # These run a team's code.
    "every pipeline step": {"object-store-artifacts"},
    "sluice-model-server/model-server": {"ledger/serving-token"},
    "sluice/mlserver": {"certs", "ledger/serving-token"},
    # These run beside it.
    "sluice-model-server/download": {"object-store-reader"},
    "sluice-model-url/download": {"object-store-reader"},
    "sluice-model-url/model-server": {"ledger/serving-token"},
    "sluice-model-image/download": {"object-store-reader"},
    "sluice-model-image/model-server": {"ledger/serving-token"},
    "sluice/rclone": {"object-store-reader"},
    "sluice/agent": {ANY},
    # These start Pods, which can mount any Secret.
    "sluice-operator": {ANY, "gateway-config", "ledger/operator-token", "tokens"},
    "sluice-monitor": {ANY, "ledger/monitor-token"},
    "ml-pipeline": {ANY, "object-store-artifacts", "kfp-mysql/password"},
    "ml-pipeline-scheduledworkflow": {ANY},
    "workflow-controller": {ANY},
    # These have only their own credentials.
    "metadata-grpc-deployment": {"kfp-mysql/password"},
    "ml-pipeline-ui": {"object-store-artifacts"},
    "sluice-gateway": {"gateway-config"},
    "sluice-kfp-mysql": {"kfp-mysql/password", "kfp-mysql/root-password"},
    "sluice-ledger": {"ledger-audit/audit-key", "ledger/tokens", "postgresql-ledger/password"},
    "sluice-mlflow/mlflow": {"object-store-training", "postgresql-mlflow/password"},
    "sluice-mlflow/publisher": {"object-store"},
    "sluice-object-store": {
        f"object-store{user}" for user in ("", "-artifacts", "-reader", "-training")
    },
    "sluice-object-store-buckets": {"object-store"},
    "sluice-postgresql": {"postgresql", "postgresql-ledger", "postgresql-mlflow"},
}
"""Secrets as `NAME` or `NAME/KEY`, without the release's name. A compiled pipeline adds variables
to single steps; see `sluice_pipelines.to_kubeflow`."""


def list_rules(objects, account):
    roles = {(one["kind"], one["metadata"]["name"]): one.get("rules") or () for one in objects}
    return [
        rule
        for one in objects
        if one["kind"] in {"RoleBinding", "ClusterRoleBinding"}
        and any((it["kind"], it["name"]) == ("ServiceAccount", account) for it in one["subjects"])
        for rule in roles[one["roleRef"]["kind"], one["roleRef"]["name"]]
    ]


def list_granted(objects, account):
    """Yield the Secrets that an account can read. One that can start Pods can mount any."""
    for rule in list_rules(objects, account):
        resources, verbs = set(rule.get("resources", ())), set(rule["verbs"])
        if resources & {"secrets", "*"} and verbs & {"get", "list", "watch", "*"}:
            yield from rule.get("resourceNames", ANY)
        if resources & RUNS_PODS and verbs & WRITES:
            yield ANY


def list_mounted(pod, container):
    for one in container.get("env", ()):
        if source := one.get("valueFrom", {}).get("secretKeyRef"):
            yield f"{source['name']}/{source['key']}"
    yield from (
        one["secretRef"]["name"] for one in container.get("envFrom", ()) if "secretRef" in one
    )
    mounted = {one["name"] for one in container.get("volumeMounts", ())}
    for volume in (one for one in pod.get("volumes", ()) if one["name"] in mounted):
        for source in volume.get("projected", {}).get("sources", [volume]):
            if secret := source.get("secret"):
                name = secret.get("secretName") or secret["name"]
                yield from [f"{name}/{one['key']}" for one in secret.get("items", ())] or [name]


def has_token(objects, pod, container):
    volumes = {one["name"]: one for one in pod.get("volumes", ())}
    mounts = {
        one["mountPath"]: volumes.get(one["name"]) for one in container.get("volumeMounts", ())
    }
    if "serviceAccountToken" in str(mounts):
        return True
    name = pod.get("serviceAccountName", "default")
    accounts = (one for one in objects if one["kind"] == "ServiceAccount")
    account = next((one for one in accounts if one["metadata"]["name"] == name), {})
    is_mounted = (account | pod).get("automountServiceAccountToken", True)
    return is_mounted and TOKEN_FOLDER not in mounts


def list_readable(objects, pod, container):
    yield from list_mounted(pod, container)
    if has_token(objects, pod, container):
        account = pod.get("serviceAccountName", "default")
        yield from ANY if account == SELDON_ACCOUNT else list_granted(objects, account)


def build_table(objects):
    """Return the Secrets of each Pod that has any. Models and MLflow have a row per container."""
    table = defaultdict(set)
    for name, pod in pods(objects):
        if name.startswith("ServerConfig"):
            continue
        is_server = name.startswith("Server ")
        whole = server_pod(objects, named(objects, "Server", "sluice")) if is_server else pod
        for one in containers(whole):
            row = re.sub(r"-[0-9a-f]{8}$", "", name.partition(" ")[2])
            is_split = is_server or name.startswith("PodTemplate") or row == "sluice-mlflow"
            row += f"/{one['name']}" if is_split else ""
            table[row].update(list_readable(objects, whole, one))
    table["every pipeline step"].update(list_granted(objects, "pipeline-runner"))
    shorten = partial(re.sub, r"^sluice-|/(access|secret)key$|-\d+\.json$", "")
    return {row: set(map(shorten, found)) for row, found in table.items() if found}


def test_each_pod_reads_only_the_secrets_that_it_needs():
    assert build_table(rendered(profile("kind", 'global.backend="Both"'))) == READERS


@pytest.mark.parametrize("value", ["false", "true"])
def test_only_seldons_agent_has_the_token_that_reads_every_secret(value):
    table = build_table(rendered(profile("kind", f"seldon.serverConfig.install={value}")))
    assert [row for row in table if row.startswith("sluice/") and ANY in table[row]] == [
        "sluice/agent"
    ]


def use_key(secret, key):
    return {"env": [{"name": "A", "valueFrom": {"secretKeyRef": {"name": secret, "key": key}}}]}


def test_runs_are_admitted_with_what_the_chart_tells_steps_to_use():
    store = 'seldon.featureStore.existingSecret="own-store"'
    settings = (
        'training.settings={"secret": "keys", "signing_secret": "pem", "service_account": "sa"}'
    )
    objects = rendered(profile("kind", store, settings))
    policies = (one for one in objects if one["kind"] == "ValidatingAdmissionPolicy")
    (spec,) = (one["spec"] for one in policies if ".runs." in one["metadata"]["name"])
    assert {"own-store/url", "keys", "pem"} <= {*yaml.safe_load(spec["variables"][0]["expression"])}
    assert '"sa"' in spec["validations"][1]["expression"]


def test_a_run_gets_only_the_secrets_of_steps(control_plane, namespace):
    objects = rendered(profile("kind", 'kfp.runner.secrets=["shop/password"]'), namespace)
    kinds = ("ValidatingAdmissionPolicy", "ServiceAccount", "Role")
    applied = [one for one in objects if one["kind"].startswith(kinds)]
    applied = [one for one in applied if "kfp" in str(one["metadata"].get("labels"))]
    text = yaml.safe_dump_all(applied)
    done = control_plane.kubectl("apply", "-f", "-", stdin=text)
    assert done.returncode == 0, done.stderr
    argo = control_plane.kubeconfig_for_service_account(namespace, "workflow-controller")

    def submit(container=(), user=argo, **pod):
        main = {"name": "main", "image": "step", **dict(container)}
        spec = {"serviceAccountName": "pipeline-runner", "containers": [main], **pod}
        with control_plane.client(user) as client:
            url, body = f"/api/v1/namespaces/{namespace}/pods", {"metadata": {"name": "one"}}
            response = client.post(url, params={"dryRun": "All"}, json=body | {"spec": spec})
        return "" if response.is_success else response.json()["message"]

    def mount(**source):
        return submit(volumes=[{"name": "one", **source}])

    admin = use_key("sluice-object-store", "secretkey")
    eventually(lambda: "kfp.runner.secrets" in submit(admin), within=30)
    refused = [
        submit(use_key("sluice-ledger", "operator-token")),
        submit(use_key("shop", "other")),
        submit({"envFrom": [{"secretRef": {"name": "sluice-ledger"}}]}),
        submit(initContainers=[{"name": "first", "image": "step", **admin}]),
        submit(serviceAccountName="workflow-controller"),
        submit(hostPID=True),
        mount(secret={"secretName": "sluice-ledger"}),
        mount(projected={"sources": [{"secret": {"name": "sluice-ledger"}}]}),
        mount(hostPath={"path": "/"}),
        *(
            mount(persistentVolumeClaim={"claimName": one["metadata"]["name"]})
            for one in objects
            if one["kind"] == "PersistentVolumeClaim"
        ),
    ]
    assert [one for one in refused if "a pipeline step cannot" not in one] == []

    *_, platform = yaml.safe_load_all((ROOT / "pipelines/compiled/flights.yaml").read_text())
    steps = platform["platforms"]["kubernetes"]["deploymentSpec"]["executors"].values()
    sources = [one for step in steps for one in step.get("secretAsEnv", ())]
    keys = {(one["secretName"], key["secretKey"]) for one in sources for key in one["keyToEnv"]}
    accepted = [
        *(submit(use_key(*one)) for one in {*keys, ("shop", "password")}),
        mount(secret={"secretName": "sluice-object-store-artifacts"}),
        mount(persistentVolumeClaim={"claimName": "sluice-data"}),
        submit(admin, user=None),
    ]
    assert set(accepted) == {""}
    assert control_plane.kubectl("delete", "-f", "-", stdin=text).returncode == 0


def test_a_step_writes_only_its_own_result(control_plane, namespace):
    objects = rendered(profile("kind"), namespace)
    names = ("pipeline-runner", "workflowtaskresults.argoproj.io")
    names += (f"sluice.{namespace}.results.sluice.dev",)
    text = yaml.safe_dump_all(one for one in objects if one["metadata"]["name"] in names)
    done = control_plane.kubectl("apply", "-f", "-", stdin=text)
    assert done.returncode == 0, done.stderr
    step = {
        "Impersonate-User": f"system:serviceaccount:{namespace}:pipeline-runner",
        "Impersonate-Extra-authentication.kubernetes.io%2Fpod-name": "run-x-system-impl-11",
    }
    url = f"/apis/argoproj.io/v1alpha1/namespaces/{namespace}/workflowtaskresults"

    with control_plane.client() as client:

        def create(name, headers=step, **query):
            body = {"apiVersion": "argoproj.io/v1alpha1", "kind": "WorkflowTaskResult"}
            body["metadata"] = {"name": name}
            return client.post(url, headers=headers, params=query, json=body)

        def change(name):
            headers = step | {"Content-Type": "application/merge-patch+json"}
            return client.patch(f"{url}/{name}", headers=headers, json={"message": "changed"})

        eventually(lambda: "another Pod" in create("run-x-111", dryRun="All").text, within=30)
        assert create("run-x-11").is_success
        assert change("run-x-11").is_success
        assert create("run-x-111", headers={}).is_success
        assert "another Pod" in change("run-x-111").text
    assert control_plane.kubectl("delete", "-f", "-", stdin=text).returncode == 0


def test_the_operator_deletes_only_the_volume_claims_of_seldon_servers(control_plane, namespace):
    names = {f"{namespace}-sluice-operator", f"{namespace}-sluice-operator-claims"}
    applied = [
        one
        for one in rendered(profile("kind"), namespace)
        if one["metadata"]["name"] in names or one["kind"] == "ServiceAccount"
    ]
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "spec": spec}
    for name, labels in {"database": {}, "models": {"seldon-server-name": "churn"}}.items():
        applied += [claim | {"metadata": {"name": name, "namespace": namespace, "labels": labels}}]
    done = control_plane.kubectl("apply", "-f", "-", stdin=yaml.safe_dump_all(applied))
    assert done.returncode == 0, done.stderr

    operator = control_plane.kubeconfig_for_service_account(namespace, "sluice-operator")
    with control_plane.client(operator) as client:
        claims = f"/api/v1/namespaces/{namespace}/persistentvolumeclaims"
        delete = partial(client.delete, params={"dryRun": "All"})
        eventually(lambda: "of Seldon Servers" in delete(f"{claims}/database").text, within=30)
        assert delete(f"{claims}/models").is_success
