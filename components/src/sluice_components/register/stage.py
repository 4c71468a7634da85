"""Registers a package: logs the run, stores the package and moves the alias."""

import json
import logging
import os
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Final

from sluice_package.layout import CARD, HISTORY, LINEAGE, METRICS
from sluice_package.package import ModelPackage

from sluice_components.environment import digest_json
from sluice_components.errors import AcceptanceError, RegistrationError, RegistryUnavailableError
from sluice_components.evaluation_report import pack_report
from sluice_components.model_source import locate_version
from sluice_components.register.audit import build_events, record_events
from sluice_components.register.checks import (
    open_complete_package,
    read_evaluation,
    require_accepted,
    require_serving_accepted,
    require_serving_report,
)
from sluice_components.register.mlflow_run import (
    build_tags,
    log_import,
    log_run,
    log_serving,
    name_run,
    open_run,
)
from sluice_components.register.publish import store_package
from sluice_components.register.repair import (
    NoIntactCopyError,
    UnreadableStoreError,
    format_repair_advice,
    repair_version,
)
from sluice_components.register.signatures import find_signing_key, sign_package, write_signature
from sluice_components.registry import (
    CHAMPION,
    DIGEST_TAG,
    KUBEFLOW_POD_TAG,
    Reference,
    RegisteredVersion,
    connect,
)
from sluice_components.registry_address import refuse_catalog, sqlite_file, to_artifact_uri
from sluice_components.registry_file import LazyClient
from sluice_components.retry import retry
from sluice_components.row_use import ROWS_TAG, summarize_rows
from sluice_components.serving_report import ServingReport
from sluice_components.step_failure import report_permanent_failure

log = logging.getLogger(__name__)

MODEL_TAG: Final = "sluice.model"
_OUTCOME_TAG: Final = "sluice.rollout.outcome"


@dataclass(frozen=True, slots=True, kw_only=True)
class RegistryLocation:
    """Where packages are registered."""

    tracking_uri: str
    name: str
    """Name of both the registered model and the experiment."""
    alias: str
    artifacts: str = ""
    """Artifact directory or URI for a new experiment. If empty, the server's default is used."""
    trainer: str = ""
    """The user that the audit log names. It is not part of the package."""


def register(
    folder: Path,
    location: RegistryLocation,
    report: Path | None = None,
    serving: ServingReport | None = None,
) -> RegisteredVersion:
    """Register the package and move the alias to it. This operation is idempotent.

    A package with a known digest, or with the same model as a deployed version, reuses that
    version. Its files are restored if they are damaged. A model that was not accepted gets a run
    that records the rejection, but no version. The same applies to a model that failed its serving
    test, even if it passed an earlier one, and the alias does not move.

    If the environment has a signing key, the version is signed before the alias moves.

    Raises:
        RegistrationError: The package is incomplete or was modified after sealing.
        AcceptanceError: The model was not accepted. The message lists the failed rules.
    """
    return _register(folder, location, report, serving)[0]


def _register(
    folder: Path, location: RegistryLocation, report: Path | None, serving: ServingReport | None
) -> tuple[RegisteredVersion, dict[str, str]]:
    """Return the version, with `newest` and either the key's ID or why it was not used."""
    package = open_complete_package(folder)
    key = find_signing_key()
    client = _connect_with_retry(location.tracking_uri)
    is_accepted = package.is_imported or read_evaluation(package).accepted
    if is_accepted:
        require_serving_report(package, serving)
    before = client.find_newest(location.name)
    version = _find_reusable_version(client, package, location, is_accepted=is_accepted)
    if version is None or (serving and serving.refusals):
        try:
            version = _log_and_register(client, package, location, report, serving)
        except AcceptanceError:
            _record(client, package, location, None)
            raise
    elif serving and _is_active(client, version.run):
        log_serving(client, version.run, serving)
    signing = {}
    if key and version.digest == package.digest:
        signature = sign_package(package, key)
        write_signature(version.source, location.tracking_uri, package.digest, signature)
        signing["signed_by"] = key.public.id
    elif key:  # a tag selected this version, and any author can edit tags
        uri = f"models:/{version.name}/{version.version}"
        signing["warning"] = f"{uri} was reused and not signed; sign it with `sluice package sign`"
        log.warning("%s", signing["warning"])
    if pod := os.environ.get("KFP_POD_NAME"):
        client.set_model_version_tag(location.name, version.version, KUBEFLOW_POD_TAG, pod)
    _record(client, package, location, version)  # before the alias can start a rollout
    newest = max(version.version, (before or version).version, key=int)
    _move_alias(client, location, version, newest)
    return version, signing | {"newest": newest}


def _move_alias(
    client: LazyClient, location: RegistryLocation, version: RegisteredVersion, newest: str
) -> None:
    """Move the alias, unless a later run has registered a version and moved it meanwhile."""
    current = client.find_alias(location.name, location.alias)
    if current is None or (
        current.version != version.version and int(current.version) <= int(newest)
    ):
        client.set_registered_model_alias(location.name, location.alias, version.version)


def _record(
    client: Any,
    package: ModelPackage,
    location: RegistryLocation,
    version: RegisteredVersion | None,
) -> None:
    events = build_events(package, location.name, version, location.trainer)
    record_events(client, location.tracking_uri, location.name, version, events)


def copy_version(folder: Path, location: RegistryLocation) -> RegisteredVersion:
    """Register the package of a version from another registry. This operation is idempotent.

    The package passed its serving test when it was first registered. No alias is moved, because
    that would start rollouts in the deployments that follow it.

    Raises:
        RegistrationError: The package is incomplete or was modified after sealing.
    """
    package = open_complete_package(folder)
    client = _connect_with_retry(location.tracking_uri)
    known = _find_reusable_version(client, package, location, is_accepted=False)
    return known or _log_and_register(client, package, location, None, None)


def _is_active(client: Any, run: str) -> bool:
    """Return whether a run is active. A version can outlive its run, which then rejects logs."""
    from mlflow.exceptions import MlflowException  # noqa: PLC0415 - slow to import

    try:
        return bool(client.get_run(run).info.lifecycle_stage == "active")
    except MlflowException as error:
        if error.error_code != "RESOURCE_DOES_NOT_EXIST":
            raise
        return False


def _find_reusable_version(
    client: LazyClient, package: ModelPackage, location: RegistryLocation, *, is_accepted: bool
) -> RegisteredVersion | None:
    """Return the version that has this model, after repairing its package if necessary."""
    if is_accepted and (deployed := _find_deployed_version(client, location.name, package)):
        with suppress(NoIntactCopyError):  # the new package has another evaluation
            _repair(deployed, package, location)
            return deployed
    # A copy has the tags of the original, which is the older version.
    same = [*client.find_tagged(location.name, DIGEST_TAG, package.digest)]
    if known := client.find_version(location.name, same[-1]) if same else None:
        _repair(known, package, location)
    return known


def _repair(version: RegisteredVersion, package: ModelPackage, location: RegistryLocation) -> None:
    try:
        done = repair_version(version, location.tracking_uri, [package.folder])
    except UnreadableStoreError as error:  # registering requires only write access to the store
        log.warning("%s", error)
        return
    except RegistrationError as error:
        if error.code != "WriteFailed":
            raise
        # In the bundled object store, only this command has keys that can change a package.
        raise error.with_hint(format_repair_advice(version, location.tracking_uri)) from error
    if done.was_damaged:
        kept = f"; the damaged files are in {done.kept}" if done.kept else ""
        log.warning("repaired the package of models:/%s/%s%s", version.name, version.version, kept)


@report_permanent_failure()
def register_plain(
    folder: str, shelf: dict[str, str], report: str, serving: str = ""
) -> dict[str, Any]:
    """Run `register` with plain pipeline arguments."""
    values = json.loads(Path(serving).read_bytes()) if serving else None
    tested = ServingReport.model_validate(values) if values else None
    version, signing = _register(Path(folder), RegistryLocation(**shelf), Path(report), tested)
    return asdict(version) | signing | ({"serving": pack_report(tested)} if tested else {})


@report_permanent_failure()
def champion_reference(tracking_uri: str, name: str) -> str:
    """Return a `Reference` to the champion's package as text, or "" if there is no champion."""
    if (file := sqlite_file(tracking_uri)) and not file.exists():
        return ""  # creating a registry takes seconds, and another process is already doing so
    champion = _connect_with_retry(tracking_uri).find_alias(name, CHAMPION)
    if champion is None:
        return ""
    model = f"models:/{name}/{champion.version}"
    return str(Reference(source=champion.source, digest=champion.digest, model=model))


def _connect_with_retry(tracking_uri: str) -> LazyClient:
    refuse_catalog(tracking_uri)
    return LazyClient(
        tracking_uri, lambda: retry(lambda: connect(tracking_uri), RegistryUnavailableError)
    )


def _log_and_register(
    client: Any,
    package: ModelPackage,
    location: RegistryLocation,
    report: Path | None,
    serving: ServingReport | None,
) -> RegisteredVersion:
    experiment = find_or_create_experiment(client, location)
    with open_run(client, experiment, name_run(package.digest)) as run:
        if report is not None:
            client.log_text(run, report.read_text(encoding="utf-8"), "evaluation.html")
        if package.is_imported:
            log_import(client, run, package)
        else:
            found = read_evaluation(package)
            log_run(client, experiment, run, package, found)
            require_accepted(found, report)
        if serving is not None:
            log_serving(client, run, serving)
            require_serving_accepted(serving)
        return _create_version(client, package, location, run)


def _create_version(
    client: Any, package: ModelPackage, location: RegistryLocation, run: str
) -> RegisteredVersion:
    source = store_package(client, run, package.folder)
    if not client.search_registered_models(f"name='{location.name}'", max_results=1):
        client.create_registered_model(location.name)
    tags = build_tags(package) | {MODEL_TAG: digest_model(package)}
    if rows := summarize_rows(package.lineage["data"]):
        tags[ROWS_TAG] = rows
    made = client.create_model_version(location.name, source, run, tags=tags)
    return RegisteredVersion(
        name=location.name,
        version=str(made.version),
        run=run,
        source=locate_version(client, made),
        digest=package.digest,
    )


def find_or_create_experiment(client: Any, location: RegistryLocation) -> str:
    """Return the ID of the model's experiment."""
    known = client.get_experiment_by_name(location.name)
    if known is not None:
        if known.lifecycle_stage == "deleted":  # MLflow reserves the name until `mlflow gc`
            client.restore_experiment(known.experiment_id)
        return str(known.experiment_id)
    artifacts = to_artifact_uri(location.artifacts) or None
    return str(client.create_experiment(location.name, artifact_location=artifacts))


def digest_model(package: ModelPackage) -> str:
    """Return a digest of the model's files, data, code, parameters and environment.

    Unlike the package's digest, it recognizes a model that was deployed before. A package also
    records the git commit and the comparison with the champion. Both can change while the model
    does not: after a promotion, the same training run compares the model with itself.
    """
    files = package.manifest.files
    kept = {path: files[path] for path in files if path not in {CARD, HISTORY, LINEAGE, METRICS}}
    return digest_json([kept, {**package.lineage, "code": package.lineage["code"]["digest"]}])


def _find_deployed_version(
    client: LazyClient, name: str, package: ModelPackage
) -> RegisteredVersion | None:
    """Return the champion if it is the same model, or else the newest match with a rollout."""
    same = client.find_tagged(name, MODEL_TAG, digest_model(package))
    if not same:
        return None
    found = client.find_alias(name, CHAMPION)
    if found is None or found.version not in same:
        tried = [number for number, tags in same.items() if _OUTCOME_TAG in tags]
        found = client.find_version(name, tried[0]) if tried else None
    return found
