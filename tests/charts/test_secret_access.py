"""Which Pod of the default chart can read which Secret, by mount, variable or RBAC."""

import re
from collections import defaultdict
from functools import partial

import pytest
from support.charts.helm import containers, named, pods, profile, rendered
from support.charts.seldon_server_pod import server_pod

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
    "sluice-mlflow": {"object-store", "postgresql-mlflow/password"},
    "sluice-object-store": {"object-store", "object-store-artifacts", "object-store-reader"},
    "sluice-object-store-buckets": {"object-store"},
    "sluice-postgresql": {"postgresql", "postgresql-ledger", "postgresql-mlflow"},
}
"""Secrets as `NAME` or `NAME/KEY`, without the release's name. A compiled pipeline adds variables
to single steps; see `sluice_pipelines.kubernetes_config`."""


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
    """Return the Secrets of each Pod that has any. A model's Pod has a row per container."""
    table = defaultdict(set)
    for name, pod in pods(objects):
        if name.startswith("ServerConfig"):
            continue
        is_server = name.startswith("Server ")
        whole = server_pod(objects, named(objects, "Server", "sluice")) if is_server else pod
        for one in containers(whole):
            row = re.sub(r"-[0-9a-f]{8}$", "", name.partition(" ")[2])
            row += f"/{one['name']}" if is_server or name.startswith("PodTemplate") else ""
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
