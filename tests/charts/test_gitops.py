"""The examples of docs/operations/gitops.md: rendered and installed as Argo CD and Flux would."""

import json
import shlex
from base64 import b64decode
from contextlib import chdir

import pytest
import yaml
from sluice_operator.backend.seldon.v2_status import find_secrets
from support.charts.gitops_tools import (
    EXAMPLES,
    build_like_flux,
    read_example,
    render_like_argo,
    sync,
)
from support.charts.helm import ChartValues, HelmError, alone, pods, rendered, run
from support.charts.team_cluster import kubectl, list_commands
from support.house import ROOT

PAGE = ROOT / "docs" / "operations" / "gitops.md"
APPLICATION = read_example("argocd/sluice.yaml", "Application")
WITHOUT_KINDS = (
    "operator.crds.install=false,operator.policy.install=false,operator.policy.roles=false"
)
"""Cluster-wide resources belong to another test's release here."""


def parse(manifests: str) -> list[dict]:
    return [one for one in yaml.load_all(manifests, Loader=yaml.CSafeLoader) if one]


@pytest.fixture(scope="module")
def manifests(namespace: str) -> str:
    return render_like_argo(APPLICATION, namespace)


def test_two_renders_are_identical_and_contain_no_hook(manifests, namespace):
    assert render_like_argo(APPLICATION, namespace) == manifests
    assert "helm.sh/hook" not in manifests


@pytest.mark.parametrize(
    ("chart", "value"),
    [
        ("ledger", "tokens.existingSecret"),
        ("postgresql", "existingSecret"),
        ("object-store", "credentials.name"),
        ("kfp", "database.existingSecret"),
    ],
)
def test_a_chart_that_may_not_generate_passwords_reports_where_to_supply_one(chart, value):
    with pytest.raises(HelmError, match=f"{chart}: {value} .*must be set to an existing Secret"):
        rendered(alone(chart, "global.generatePasswords=false"))


def test_the_documented_command_creates_every_secret_that_a_pod_needs(
    control_plane, namespace, manifests
):
    (line,) = list_commands(PAGE, "helm template")
    halves = line.replace("--namespace sluice", f"--namespace {namespace}").split("|")
    render, create = (shlex.split(half)[1:] for half in halves)
    with chdir(ROOT):
        secrets = run(*render)
    made = kubectl(control_plane, *create, "--output=name", stdin=secrets)
    assert {one["kind"] for one in parse(secrets)} == {"Secret"}
    stored = {one["metadata"]["name"]: one.get("data") for one in parse(secrets)}
    (ledger,) = (pod for _, pod in pods(parse(manifests)) if "audit-key" in str(pod))
    files = {
        item["path"]: b64decode(stored[secret["secretName"]][item["key"]])
        for secret in filter(None, (volume.get("secret") for volume in ledger["volumes"]))
        for item in secret["items"]
    }
    assert files["key"]
    assert ["audit"] in [one["scopes"] for one in json.loads(files["tokens.json"])["tokens"]]
    needed = {f"secret/{name}" for _, pod in pods(parse(manifests)) for name in find_secrets(pod)}
    assert {"secret/passwords-ledger", "secret/passwords-object-store-training"} <= needed
    training = stored["passwords-object-store-training"]
    assert {*stored["sluice-pipeline"].values()} == {*training.values()}
    assert needed - {"secret/sluice-gateway-config"} <= set(made.split())


def test_a_second_sync_of_argo_changes_nothing_and_flux_installs_the_same(
    control_plane, namespace, manifests, tmp_path
):
    own = yaml.safe_dump_all(one for one in parse(manifests) if "namespace" in one["metadata"])
    first = sync(control_plane, own, namespace)
    assert sync(control_plane, own, namespace) == first

    release = read_example("flux/sluice.yaml", "HelmRelease")
    name, chart = release["spec"]["releaseName"], build_like_flux(release, tmp_path)
    where = ("--namespace", namespace, "--kubeconfig", str(control_plane.kubeconfig))
    options = ("--take-ownership", "--set", WITHOUT_KINDS, *where)
    run("install", name, str(chart), *options, home=tmp_path)
    installed = parse(run("get", "manifest", name, *where, home=tmp_path))
    left_out = first.keys() - {(one["kind"], one["metadata"]["name"]) for one in installed}
    # Helm can query the cluster, and skips a training account that it did not create
    assert {name for _, name in left_out} == {"pipeline-runner", "sluice-pipeline-runner"}


def test_both_tools_deploy_the_same_models_to_the_same_namespace():
    application = read_example("argocd/models.yaml", "Application")["spec"]
    project = read_example("argocd/models.yaml", "AppProject")["spec"]
    flux = read_example("flux/models.yaml", "Kustomization")["spec"]
    assert flux["path"] == application["source"]["path"]
    assert flux["targetNamespace"] == application["destination"]["namespace"]
    assert application["destination"] in project["destinations"]
    kinds = {
        one["kind"] for path in (ROOT / flux["path"]).iterdir() for one in parse(path.read_text())
    }
    assert (
        {"ModelDeployment"} <= kinds <= {o["kind"] for o in project["namespaceResourceWhitelist"]}
    )


def test_a_user_supplied_token_secret_may_have_the_name_that_a_shared_operator_reads():
    readers = ("operator.ledgerToken", "seldon.ledgerToken", "ledger.tokens")
    sets = tuple(f'{one}.existingSecret="sluice-ledger"' for one in readers)
    objects = rendered(ChartValues(chart="sluice", files=(f"{EXAMPLES}/values.yaml",), sets=sets))
    assert "sluice-ledger" not in {o["metadata"]["name"] for o in objects if o["kind"] == "Secret"}
    assert "'passwords-ledger'" not in str(objects)
