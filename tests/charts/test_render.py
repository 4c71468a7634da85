"""Every chart and profile renders, passes lint and is accepted by a real API server."""

import re

import httpx
import pytest
import yaml
from support.charts.helm import (
    ALERTMANAGER,
    CHARTS,
    EVERYTHING,
    PARTS,
    ChartValues,
    Object,
    alone,
    containers,
    eks,
    helm,
    pods,
    profile,
    rendered,
    run,
)
from support.house import ROOT
from support.kube.control_plane import ControlPlane

MORE = (
    alone("operator", 'settings.namespaces=["shop","bank"]', "serviceMonitor.enabled=true"),
    alone("operator", "replicas=1", "crds.install=false", "policy.install=false"),
    alone("prometheus", "server=false", "rules.asPrometheusRule=true"),
    alone("prometheus", ALERTMANAGER),
    alone("seldon", "serverConfig.install=true"),
    alone("seldon", "server.replicas=2", "podMonitor.enabled=true"),
    alone("object-store", 'pipelineSecret="sluice-pipeline"'),
    alone("kfp", 'database.host="mysql.data"', 'database.existingSecret="pw"', "ui=false"),
    profile("test", "valkey.enabled=true", 'seldon.featureStore.existingSecret="sluice-valkey"'),
    eks("irsa", "kubeflow"),
    eks("irsa"),
)
"""Values that no profile sets."""


@pytest.mark.parametrize("values", EVERYTHING, ids=str)
def test_helm_lint_passes(values: ChartValues) -> None:
    said = run("lint", "--strict", str(CHARTS / values.chart), *values.options)
    assert "0 chart(s) failed" in said


@pytest.mark.parametrize("values", [*EVERYTHING, *MORE], ids=str)
def test_the_api_server_accepts_every_object(
    values: ChartValues, control_plane: ControlPlane, restricted: str, accepted: set[str]
) -> None:
    objects = (one for one in rendered(values, restricted) if own(one, restricted))
    documents = [yaml.dump(one, Dumper=yaml.CSafeDumper) for one in objects]
    if new := [document for document in documents if document not in accepted]:
        # kinds that an earlier test installed are owned by Helm
        taking = ("--server-side", "--force-conflicts", "--dry-run=server", "--validate=strict")
        done = control_plane.kubectl("apply", *taking, "-f", "-", stdin="---\n".join(new))
        assert done.returncode == 0, done.stderr
        assert done.stdout.count("serverside-applied") == len(new), done.stdout
        accepted.update(new)


@pytest.fixture(scope="module")
def accepted() -> set[str]:
    """The documents that the API server has accepted. Most are the same in every profile."""
    return set()


def own(one: dict[str, object], namespace: str) -> bool:
    """Whether its namespace exists here. Roles in watched namespaces are tested elsewhere."""
    meta = one["metadata"]
    assert isinstance(meta, dict)
    return meta.get("namespace", namespace) == namespace


@pytest.mark.parametrize("values", [*EVERYTHING, *MORE], ids=str)
def test_every_pod_is_admitted_under_restricted_pod_security(
    values: ChartValues, control_plane: ControlPlane, restricted: str
) -> None:
    with control_plane.client() as client:
        for name, pod in pods(rendered(values, restricted)):
            spec = pod | {"volumes": [*pod["volumes"], *claimed(pod)]}
            response = submit_pod(client, restricted, spec)
            assert response.status_code == httpx.codes.CREATED, f"{name}: {response.text}"


def submit_pod(client: httpx.Client, namespace: str, spec: Object) -> httpx.Response:
    """Create the Pod in a dry run that rejects unknown fields."""
    body = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "one"}, "spec": spec}
    options = {"dryRun": "All", "fieldValidation": "Strict"}
    return client.post(f"/api/v1/namespaces/{namespace}/pods", params=options, json=body)


@pytest.mark.parametrize("values", [*EVERYTHING, *MORE], ids=str)
def test_no_program_is_started_with_a_password_among_its_arguments(values: ChartValues) -> None:
    """Any user who can list processes or read a container's arguments would see it."""
    for name, pod in pods(rendered(values)):
        for one in containers(pod):
            secret = [v["name"] for v in one.get("env", ()) if "secretKeyRef" in str(v)]
            told = " ".join(map(str, (*one.get("command", ()), *one.get("args", ()))))
            expanded = set(re.findall(r"\$[({]?(\w+)", told))
            assert not expanded & set(secret), f"{name}: {one['name']}"


def claimed(pod: dict[str, list[dict[str, object]]]) -> list[dict[str, object]]:
    """Return the volumes that a Pod gets only from its volume claim templates."""
    there = {volume["name"] for volume in pod["volumes"]}
    wanted = {
        mount["name"]
        for container in pod["containers"]
        for mount in container.get("volumeMounts", ())  # type: ignore[attr-defined]
    }
    return [{"name": name, "emptyDir": {}} for name in sorted(wanted - there)]


@pytest.fixture(scope="module")
def restricted(control_plane: ControlPlane) -> str:
    name = "charts-restricted"
    control_plane.kubectl("create", "namespace", name)
    label = "pod-security.kubernetes.io/enforce=restricted"
    assert control_plane.kubectl("label", "namespace", name, label).returncode == 0
    return name


def test_a_pod_that_violates_the_restrictions_is_rejected(
    control_plane: ControlPlane, restricted: str
) -> None:
    _, pod = next(pods(rendered(alone("operator"), restricted)))
    loose = pod | {"securityContext": {}, "hostNetwork": True}
    with control_plane.client() as client:
        assert "violates PodSecurity" in submit_pod(client, restricted, loose).text


def test_the_umbrella_includes_every_subchart_at_its_own_version() -> None:
    described = yaml.safe_load((CHARTS / "sluice" / "Chart.yaml").read_text())
    assert [one["name"] for one in described["dependencies"]] == [*PARTS, "common"]
    house = re.search(r'^version = "(.*)"$', (ROOT / "pyproject.toml").read_text(), re.MULTILINE)
    assert house is not None
    for name in ("sluice", "common", *PARTS):
        chart = yaml.safe_load((CHARTS / name / "Chart.yaml").read_text())
        assert chart["version"] == house[1], name
        assert (CHARTS / "sluice" / "charts" / name).exists() or name == "sluice"


def test_the_umbrella_can_be_packed_into_one_file(tmp_path) -> None:
    assert helm().exists()
    run("package", str(CHARTS / "sluice"), "--destination", str(tmp_path))
    (packed,) = tmp_path.glob("*.tgz")
    said = run("show", "readme", str(packed))
    assert "# sluice" in said
