"""Resolves a model package from a directory, an object store, the registry or a deployment."""

import logging
import re
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from sluice_base.masking import hide_passwords
from sluice_base.text import Command, Text
from sluice_core.types import parse_pins
from sluice_kube.errors import UnavailableError
from sluice_kube.resources import MODEL_DEPLOYMENT, Object, name_of, namespace_of
from sluice_package.package import ModelPackage

from sluice_components import registry
from sluice_components.errors import RegistryUnavailableError
from sluice_components.model_source import download
from sluice_components.predict.clearance import check_clearance
from sluice_components.predict.errors import UnknownModelError
from sluice_components.predict.job import ModelChoice
from sluice_components.register.repair import advise_repair
from sluice_components.registry_address import find_local_path, require_store
from sluice_components.registry_file import RegistryFile
from sluice_components.retry import retry

REGISTRY_PREFIX: Final = "models:"
_REGISTERED: Final = re.compile(r"models:/(?P<name>[^/@]+)(/(?P<number>[0-9]+)|@(?P<alias>[^/@]+))")
_REQUEST_METRICS: Final = frozenset({"ErrorRate", "LatencyExceedance", "RejectionRate"})

_log = logging.getLogger(__name__)


def choose_stable(deployment: Object) -> ModelChoice:
    """Return the stable revision of a ModelDeployment.

    Raises:
        UnknownModelError: The deployment has no stable revision yet.
    """
    name, stable = name_of(deployment), deployment.get("status", {}).get("stable") or {}
    if not stable.get("uri"):
        raise UnknownModelError(
            f"{name}: the deployment has no stable revision yet",
            hint=Text(
                "see {}, or specify the model as models:/NAME/NUMBER",
                Command(["rollout", "get", name]),
            ),
            code="NoStableRevision",
        )
    status = deployment["status"]
    percent = (status.get("traffic") or {}).get("mirrorPercent", 0)
    tried = status.get("candidate") if percent else None
    anchor = _find_anchor(deployment) if tried else None
    waiting = (one for one in status.get("gates", ()) if "wait" in one and not one.get("samples"))
    idle = (one["name"] for one in waiting if one["metric"] in _REQUEST_METRICS)
    choose = partial(choose_revision, status=status)
    return choose(stable).model_copy(
        update={
            "deployment": name,
            "namespace": namespace_of(deployment),
            "candidate": choose(tried) if tried else None,
            "anchor": choose(anchor) if anchor else None,
            "mirror_percent": percent,
            "idle_gates": tuple(idle) if status.get("candidate") else (),
        }
    )


def choose_revision(revision: Object, status: Object) -> ModelChoice:
    """Return the model that a revision in a deployment's status serves."""
    # a revision created before aliases were tracked may name an alias that has since moved
    name, pinned = revision["name"], (status.get("registry") or {}).get("pinned", ())
    served = (one.get("uri") or one["source"] for one in pinned if one["name"] == name)
    digest = revision.get("digest") or parse_pins(status.get("identities", ())).get(name, "")
    return ModelChoice(uri=next(served, revision["uri"]), digest=digest, revision=name)


def _find_anchor(deployment: Object) -> Object | None:
    status = deployment["status"]
    anchor: Object | None = (status.get("history") or [{}])[-1].get("anchor")
    if anchor is None or anchor["name"] == status["candidate"]["name"]:
        return None
    is_waived = any(one.endswith("/NoAnchor") for one in status.get("accepted", ()))
    steps = deployment["spec"]["strategy"].get("steps", ())
    return (
        anchor if any(one.get("backtest") is not None for one in steps) and not is_waived else None
    )


@contextmanager
def open_model(
    choice: ModelChoice, tracking_uri: str
) -> Iterator[tuple[ModelChoice, ModelPackage]]:
    """Yield the exact version and its verified package. Downloads are deleted on exit.

    Raises:
        UnknownModelError: There is no such model.
        PackageError: The package is not the one that was sealed, registered or deployed.
    """
    choice = choice if choice.uri else _ask_cluster(choice)
    if choice.uri.startswith("server://"):
        raise UnknownModelError(
            f"{choice.uri} runs in a server of its own, but this needs a model package",
            hint=Text("create one with {sluice package}"),
            code="PackageRequired",
        )
    uri, source, digest = choice.uri, choice.uri, choice.digest
    advice: AbstractContextManager[None] = nullcontext()
    if uri.startswith(REGISTRY_PREFIX):
        found = _ask_registry(uri, tracking_uri)
        uri, source = f"models:/{found.name}/{found.version}", found.source
        digest = digest or found.digest
        if found.digest in {"", digest}:  # a repair cannot produce any other digest
            advice = advise_repair(found, tracking_uri)
    with TemporaryDirectory(prefix="sluice-model-") as downloads:
        with advice:
            package = ModelPackage.open(_fetch(source, tracking_uri, downloads), digest or None)
        yield choice.model_copy(update={"uri": uri, "digest": package.digest}), package


def _ask_cluster(choice: ModelChoice) -> ModelChoice:
    from sluice_kube.login import own_namespace  # noqa: PLC0415 - slow to import

    from sluice_components.cluster import connect  # noqa: PLC0415 - slow to import

    name, namespace = choice.deployment, choice.namespace or own_namespace() or "default"
    found = retry(lambda: connect().get(MODEL_DEPLOYMENT, namespace, name), UnavailableError)
    if found is None:
        raise UnknownModelError(
            f"{namespace}/{name}: no such deployment",
            hint=Text("check its name and {--namespace}"),
            code="DeploymentNotFound",
            params={"deployment": name},
        )
    if warning := check_clearance(found, datetime.now(UTC)):
        _log.warning("%s", warning)
    return choose_stable(found)


def _ask_registry(uri: str, tracking_uri: str) -> registry.RegisteredVersion:
    named = _REGISTERED.fullmatch(uri)
    if named is None:
        raise UnknownModelError(
            f"{uri}: invalid model URI",
            hint="use models:/NAME/NUMBER or models:/NAME@ALIAS",
            code="InvalidModelUri",
        )
    other = Text("or pass the right {--workspace} or {--registry}")
    require_store(tracking_uri, UnknownModelError, other)
    file = RegistryFile(tracking_uri)
    number = named["number"] or file.find_alias(named["name"], named["alias"])
    if number and (found := file.find_version(named["name"], number)):
        return found
    client = retry(lambda: registry.connect(tracking_uri), RegistryUnavailableError)
    find = registry.version_by_alias if named["alias"] else registry.version_by_number
    found = find(client, named["name"], named["alias"] or named["number"])
    if found is None:
        raise UnknownModelError(
            f"{uri}: the registry has no such version",
            hint=Text("{sluice runs} lists the versions in a workspace"),
            code="ModelVersionNotFound",
        )
    return found


def _fetch(source: str, tracking_uri: str, downloads: str) -> Path:
    if (path := find_local_path(source)) is not None:
        return path
    try:
        return download(source, tracking_uri, downloads)
    except Exception as error:  # each store's client has its own errors
        raise UnknownModelError(
            hide_passwords(f"{source}: the package cannot be downloaded: {error}")
            + "; check its URL and the credentials of the store",
            code="DownloadFailed",
        ) from error
