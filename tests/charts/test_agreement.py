"""Everything that a component reads is created by another component or named by the user."""

import re
from collections.abc import Iterator

import pytest
import yaml
from sluice_pipelines.settings import STEPS, ClusterSettings
from sluice_pipelines.to_kubeflow import (
    MLFLOW_SECRETS,
    REGISTRY_STEPS,
    SOURCE_STEPS,
    config_map_keys,
    secret_keys,
)
from support.charts.helm import CHARTS, PROFILES, HelmError, Object, named, pods, profile, rendered

ADDRESS = re.compile(r"://(?:[^@/\s]+@)?([a-z0-9][a-z0-9.-]*):(\d+)")
HERE = {"127.0.0.1", "0.0.0.0", "localhost"}
BY_SELDON = ("seldon-mesh", 9003)
"""The Service and port that Seldon's operator creates for a SeldonRuntime."""
TELLING = ("sluice-pipeline", "kfp-launcher")
"""ConfigMaps that provide addresses to the Pods of pipeline runs."""

NO_PASSWORD = "seldon-rclone-gs-public"
"""The Secret that Seldon's agents read at startup to access public buckets."""
GIVEN = (
    'postgresql.existingSecret="given-administrator"',
    (
        'postgresql.databases=[{"name":"ledger","existingSecret":"given-ledger"},'
        '{"name":"mlflow","existingSecret":"given-mlflow"}]'
    ),
    'ledger.database.existingSecret="given-ledger"',
    'mlflow.database.existingSecret="given-mlflow"',
    'ledger.tokens.existingSecret="given-tokens"',
    'operator.ledgerToken.existingSecret="given-tokens"',
    'seldon.ledgerToken.existingSecret="given-tokens"',
    'object-store.credentials.name="given-keys"',
    'mlflow.artifacts.credentials.name="given-keys"',
    'seldon.packages.credentials.name="given-keys"',
    'kfp.artifacts.credentials.name="given-steps"',
    'mlflow.artifacts.restrictedSecret="given-training"',
    'kfp.database.existingSecret="given-kubeflow"',
)
"""Every Secret of the stack."""

LEFT_OUT = (
    ("prometheus.server=false", "operator.settings.prometheusUrl"),
    ("prometheus.enabled=false", "operator.settings.prometheusUrl"),
    ("ledger.enabled=false", "operator.settings.ledger"),
    ("mlflow.enabled=false", "operator.settings.mlflowUrl"),
    ("postgresql.enabled=false", "ledger.database.host"),
    ("object-store.enabled=false", "mlflow.artifacts.endpoint"),
    (GIVEN[1], "ledger.database.existingSecret"),
    (GIVEN[4], "operator.ledgerToken.existingSecret"),
    (GIVEN[7], "mlflow.artifacts.credentials.name"),
)
"""Values that disable a resource, each with the first value that still refers to it."""


def texts(node: object) -> Iterator[str]:
    """Yield every string in a nested structure."""
    match node:
        case dict():
            for value in node.values():
                yield from texts(value)
        case list():
            for value in node:
                yield from texts(value)
        case str():
            yield node


def places(objects: tuple[Object, ...]) -> Iterator[tuple[str, Object]]:
    """Find everything that configures an address for a Pod, by name."""
    yield from pods(objects)
    for one in objects:
        name = one["metadata"]["name"]
        if one["kind"] == "ConfigMap" and name in TELLING:
            yield f"ConfigMap {name}", one["data"]


def addresses(place: Object) -> set[tuple[str, int]]:
    """Find the host and port of each address."""
    found = {pair for text in texts(place) for pair in ADDRESS.findall(text)}
    return {(host, int(port)) for host, port in found if host not in HERE}


@pytest.mark.parametrize("name", PROFILES)
def test_every_address_given_to_a_pod_is_created_or_user_supplied(name: str) -> None:
    objects = rendered(profile(name))
    made = {
        (one["metadata"]["name"], port["port"])
        for one in objects
        if one["kind"] == "Service"
        for port in one["spec"]["ports"]
    }
    if any(one["kind"] == "SeldonRuntime" for one in objects):
        made.add(BY_SELDON)
    file = CHARTS / "sluice" / "ci" / f"{name}-values.yaml"
    given = " ".join(texts(yaml.safe_load(file.read_text()))) if file.exists() else ""
    told = [(name, *address) for name, place in places(objects) for address in addresses(place)]
    assert told
    for place, host, port in told:
        assert (host.partition(".")[0], port) in made or host in given, (place, host, port)


@pytest.mark.parametrize(("left", "told"), LEFT_OUT, ids=lambda part: part.partition("=")[0])
def test_a_reference_to_a_disabled_resource_is_rejected_and_named(left: str, told: str) -> None:
    with pytest.raises(HelmError) as error:
        rendered(profile("kind", left))
    assert f"sluice: {told} must be set to " in str(error.value)


@pytest.mark.parametrize(
    "unsafe",
    [
        'mlflow.artifacts.restrictedSecret=""',
        'mlflow.artifacts.restrictedSecret="artifacts"',
        'kfp.artifacts.credentials.name="artifacts"',
    ],
)
def test_own_secrets_with_which_training_could_replace_a_package_are_rejected(unsafe: str) -> None:
    with pytest.raises(HelmError, match=f"{unsafe.partition('=')[0]} must be set to .*replace"):
        rendered(profile("prod", unsafe))
    assert rendered(profile("prod", unsafe, "mlflow.artifacts.requireWriteOnce=false"))


def test_a_disabled_component_requires_nothing() -> None:
    values = profile("kind", "ledger.enabled=false", 'operator.settings.ledger=""', *GIVEN[5:7])
    assert not [one for one in rendered(values) if one["metadata"]["name"] == "sluice-ledger"]


def secrets_read(node: object) -> Iterator[str]:
    """Find the names of all Secrets that a nested structure refers to."""
    if isinstance(node, dict):
        if "secretName" in node:
            yield node["secretName"]
        for name, value in node.items():
            if name in {"secretKeyRef", "secretRef"} and "name" in value:
                yield value["name"]
            yield from secrets_read(value)
    if isinstance(node, list):
        for value in node:
            yield from secrets_read(value)


def test_with_every_secret_supplied_none_is_created_and_no_other_is_read() -> None:
    objects = rendered(profile("kind", *GIVEN))
    assert [one["metadata"]["name"] for one in objects if one["kind"] == "Secret"] == [NO_PASSWORD]
    launcher = yaml.safe_load(named(objects, "ConfigMap", "kfp-launcher")["data"]["providers"])
    made = [one for one in objects if one["kind"] != "CustomResourceDefinition"]
    read = set(secrets_read([*made, launcher]))
    read -= {f"given-keys-{user}" for user in ("reader", "artifacts", "training")}  # optional
    assert read == {name for text in GIVEN for name in re.findall(r"given-[a-z]+", text)}


def test_the_production_profile_generates_no_password() -> None:
    objects = rendered(profile("prod"))
    made = [one["metadata"]["name"] for one in objects if one["kind"] == "Secret"]
    assert made == [NO_PASSWORD]


def test_pipeline_steps_find_keys_and_addresses_where_they_expect_them() -> None:
    objects = rendered(profile("kind"))
    settings = ClusterSettings()
    addresses = named(objects, "ConfigMap", settings.config_map)["data"]
    read = {key for step in STEPS for key in config_map_keys(step)}
    assert set(addresses) == read - {"MLFLOW_REGISTRY_URI", "MLFLOW_WORKSPACE"}
    keys = named(objects, "Secret", settings.secret)["data"]
    readers = {*SOURCE_STEPS} - {*REGISTRY_STEPS}
    assert set(keys) == {key for step in readers for key in secret_keys(step)}
    # MLflow requires no password, and redirects package reads and writes to the object store
    assert set(keys) == {key for step in REGISTRY_STEPS for key in secret_keys(step)} - {
        *MLFLOW_SECRETS
    }
    store = named(objects, "Secret", "sluice-object-store-training")["data"]
    assert (keys["AWS_ACCESS_KEY_ID"], keys["AWS_SECRET_ACCESS_KEY"]) == (
        store["accesskey"],
        store["secretkey"],
    )


def test_pipeline_steps_find_a_separate_tracking_server() -> None:
    objects = rendered(profile("kind", 'operator.settings.mlflowTrackingUrl="http://runs.example"'))
    addresses = named(objects, "ConfigMap", ClusterSettings().config_map)["data"]
    assert addresses["MLFLOW_TRACKING_URI"] == "http://runs.example"
    assert addresses["MLFLOW_REGISTRY_URI"] == "http://sluice-mlflow:5000"
