"""A release is installed, upgraded twice and uninstalled with Helm 3 and 4, on a real API server.

No Pod starts. The tests check what Helm keeps and what it replaces.
"""

import json
import shutil
from base64 import b64decode
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
import yaml
from sluice_pipelines.settings import ClusterSettings, parse_settings
from support.charts.helm import CHARTS, HelmError, Object
from support.charts.release import Release, install_foreign_kinds
from support.data.archives import extract_archive
from support.eventually import eventually
from support.house import ROOT
from support.kube.shared_plane import borrow_control_plane

RELEASE = "sluice"
NAMESPACE = "lifecycle"
EARLIER = Path(__file__).with_name("earlier")
"""The charts of earlier commits, packed by helm, without READMEs."""
DEFINITION = Path("operator") / "files" / "definitions" / "modeldeployments.yaml"
KIND = "modeldeployments.sluice.dev"
ADDED_SECRETS = {
    "3f53815": {"seldon-rclone-gs-public", "sluice-object-store-rclone", "sluice-ledger-audit"},
    "01d0ac0": {"sluice-ledger-audit"},
}

Objects = dict[tuple[str, str], Object]


@dataclass(frozen=True, slots=True, kw_only=True)
class Scenario:
    """The chart that is installed first, and the versions of Helm."""

    commit: str = ""
    """The commit of the first chart. If empty, it is the current chart."""
    installer: int
    upgrader: int

    def __str__(self) -> str:
        """The test ID."""
        return f"{self.commit or 'current'}-helm{self.installer}-helm{self.upgrader}"


SCENARIOS = (
    Scenario(commit="3f53815", installer=3, upgrader=3),
    Scenario(commit="01d0ac0", installer=3, upgrader=4),
    Scenario(installer=4, upgrader=4),
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Story:
    """The state of the cluster after each phase."""

    scenario: Scenario
    installed: Objects
    said: str
    upgraded: Objects
    kind_upgraded: Object
    kind_later: Object
    server_later: Object
    refusal: str
    uninstalled: Objects
    kind_uninstalled: Object
    reinstalled: Objects
    """After a new installation, which only the scenario with the current chart performs."""


@pytest.fixture(scope="module")
def later(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A simulated later release of the umbrella chart, in which a kind has one more column."""
    folder = tmp_path_factory.mktemp("later") / "helm"
    shutil.copytree(CHARTS, folder, symlinks=True)
    body = yaml.load((folder / DEFINITION).read_text(), Loader=yaml.CSafeLoader)
    column = {"name": "More", "type": "string", "jsonPath": ".metadata.name"}
    body["spec"]["versions"][0]["additionalPrinterColumns"].append(column)
    (folder / DEFINITION).write_text(yaml.dump(body, Dumper=yaml.CSafeDumper))
    return folder / "sluice"


def upgrade(release: Release, chart: Path, *sets: str) -> str:
    options = (f"--set={one}" for one in sets)
    return release.upgrade(chart, "--values", str(chart / "values-kind.yaml"), *options)


def uninstall_while_serving(release: Release) -> str:
    """Try to uninstall while a ModelDeployment exists, and return Helm's error."""
    manifest = ("-n", NAMESPACE, "-f", str(ROOT / "manifests" / "first-model.yaml"))
    assert release.plane.kubectl("create", *manifest).returncode == 0
    guard = ("delete", "configmap", "sluice-operator-uninstall", "-n", NAMESPACE)
    eventually(lambda: release.plane.kubectl(*guard, "--dry-run=server").returncode != 0)
    with pytest.raises(HelmError) as error:
        release.helm("uninstall", RELEASE)
    assert release.plane.kubectl("delete", *manifest).returncode == 0
    eventually(lambda: release.plane.kubectl(*guard, "--dry-run=server").returncode == 0)
    return str(error.value)


@pytest.fixture(scope="module", params=SCENARIOS, ids=str)
def story(request: pytest.FixtureRequest, later: Path, tmp_path_factory) -> Story:
    scenario, folder = request.param, tmp_path_factory.mktemp("helm")
    first = today = CHARTS / "sluice"
    if scenario.commit:
        extract_archive(EARLIER / f"sluice-0.1.0-{scenario.commit}.tgz", folder)
        first = folder / "sluice"
    with borrow_control_plane(bare=True) as plane:
        install_foreign_kinds(plane)
        release = Release(plane=plane, namespace=NAMESPACE, home=folder, major=scenario.installer)
        upgrade(release, first)
        installed = release.objects()
        release = replace(release, major=scenario.upgrader)
        said = upgrade(release, today, "operator.replicas=3")
        upgraded, kind_upgraded = release.objects(), release.get("crd", KIND)
        refusal = uninstall_while_serving(release)  # the release must remain upgradable
        upgrade(release, later, "global.sluiceImageRegistry=registry.example.com")
        kind_later, server_later = release.get("crd", KIND), release.get("server", "sluice")
        release.helm("uninstall", RELEASE)
        uninstalled, kind_uninstalled = release.objects(), release.get("crd", KIND)
        if not scenario.commit:
            upgrade(release, today)
        return Story(
            scenario=scenario,
            installed=installed,
            said=said,
            upgraded=upgraded,
            kind_upgraded=kind_upgraded,
            kind_later=kind_later,
            server_later=server_later,
            refusal=refusal,
            uninstalled=uninstalled,
            kind_uninstalled=kind_uninstalled,
            reinstalled=release.objects(),
        )


def find_passwords(objects: Objects) -> dict[str, dict[str, str]]:
    """Return every password by Secret, excluding Helm's own Secrets."""
    return {
        name: one["data"]
        for (kind, name), one in objects.items()
        if kind == "Secret" and one["type"] == "Opaque"
    }


def test_the_installation_notes_show_the_next_steps(story: Story) -> None:
    assert "kubectl" in story.said.partition("NOTES:")[2]


def test_the_release_publishes_its_training_settings(story: Story) -> None:
    data = story.upgraded["ConfigMap", "sluice-training"]["data"]
    settings = parse_settings(yaml.safe_load(data["cluster.yaml"]), "chart")
    assert settings.image == ClusterSettings().image
    assert data["uploads"] == "s3://mlflow/sources"
    secrets = {("Secret", settings.secret), ("Secret", settings.ledger_secret)}
    assert {*secrets, ("ConfigMap", settings.config_map)} <= set(story.upgraded)
    assert 8888 in {
        one["port"] for one in story.upgraded["Service", "ml-pipeline"]["spec"]["ports"]
    }


def test_services_have_the_names_by_which_components_find_each_other(story: Story) -> None:
    names = {name for kind, name in story.upgraded if kind == "Service"}
    parts = ("operator", "ledger", "mlflow", "postgresql", "object-store", "prometheus")
    assert names >= {f"{RELEASE}-{part}" for part in parts}


def test_passwords_are_generated_once_and_kept_by_an_upgrade(story: Story) -> None:
    installed, upgraded = find_passwords(story.installed), find_passwords(story.upgraded)
    assert len(installed) >= 5
    for name, before in installed.items():
        changed = {key for key in before if upgraded[name][key] != before[key]}
        copies = {"sluice-object-store-rclone", "sluice-pipeline"}  # now of restricted users
        assert changed <= {"tokens.json"} or name in copies, name
    holders, more_holders = (
        json.loads(b64decode(one["sluice-ledger"]["tokens.json"]))["tokens"]
        for one in (installed, upgraded)
    )
    assert all(one in more_holders for one in holders)
    for scope in (
        "audit",
        "operate",
        "record",
    ):  # an older ledger reloads this key, and rejects them
        before, after = (any(scope in o["scopes"] for o in one) for one in (holders, more_holders))
        assert before == after
    assert "monitor-token" in upgraded["sluice-ledger"]
    more = set(upgraded) - set(installed)
    restricted = {f"sluice-object-store-{user}" for user in ("reader", "artifacts", "training")}
    assert more == ADDED_SECRETS.get(story.scenario.commit, set()) | (restricted - set(installed))
    keys = upgraded["sluice-object-store-training"].values()
    reader = upgraded["sluice-object-store-reader"]
    assert set(reader.values()) < set(upgraded["sluice-object-store-rclone"].values())
    assert sorted(upgraded["sluice-pipeline"].values()) == sorted(keys)


def test_an_upgrade_applies_the_requested_changes(story: Story) -> None:
    key = ("Deployment", f"{RELEASE}-operator")
    replicas = (story.installed[key]["spec"]["replicas"], story.upgraded[key]["spec"]["replicas"])
    assert replicas == (2, 3)
    image = story.server_later["spec"]["podSpec"]["containers"][0]["image"]
    assert image.startswith("registry.example.com/sluice-serving:")
    assert story.server_later["metadata"]["finalizers"]


def test_a_release_with_models_is_not_uninstalled(story: Story) -> None:
    assert f"ModelDeployment {NAMESPACE}/churn still exists" in story.refusal
    assert f"kubectl delete modeldeployments --all --namespace {NAMESPACE}" in story.refusal


def test_an_upgrade_keeps_the_objects_that_hold_data(story: Story) -> None:
    holders = {key for key in story.installed if key[0] in {"PersistentVolumeClaim", "StatefulSet"}}
    assert holders
    for key in holders:
        before, after = story.installed[key]["metadata"], story.upgraded[key]["metadata"]
        assert before["uid"] == after["uid"], key


def test_an_upgrade_brings_kinds_up_to_date(story: Story) -> None:
    today = yaml.load((CHARTS / DEFINITION).read_text(), Loader=yaml.CSafeLoader)
    upgraded, later = (
        one["spec"]["versions"][0] for one in (story.kind_upgraded, story.kind_later)
    )
    assert upgraded["schema"] == today["spec"]["versions"][0]["schema"]
    columns = upgraded["additionalPrinterColumns"]
    assert [one["name"] for one in later["additionalPrinterColumns"]] == [
        *(one["name"] for one in columns),
        "More",
    ]


def test_after_uninstalling_only_data_and_passwords_are_left(story: Story) -> None:
    checkpoints = ("ConfigMap", "sluice-ledger-checkpoints")
    others = set(story.uninstalled) - {checkpoints, ("ConfigMap", "kube-root-ca.crt")}
    kinds = {kind for kind, _ in others}
    assert checkpoints in story.uninstalled
    assert kinds == {"Secret", "PersistentVolumeClaim"}
    claims = {key for key in story.upgraded if key[0] == "PersistentVolumeClaim"}
    assert claims <= set(story.uninstalled)
    assert story.kind_uninstalled["metadata"]["uid"] == story.kind_upgraded["metadata"]["uid"]


def test_passwords_are_kept_for_a_release_with_the_same_name(story: Story) -> None:
    before, after = find_passwords(story.upgraded), find_passwords(story.reinstalled)
    public = {"seldon-rclone-gs-public": {}}
    assert after | public == before | public
