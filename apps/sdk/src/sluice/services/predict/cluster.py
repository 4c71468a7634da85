"""Finds the registry, store and ledger for a batch that runs here with a cluster's model."""

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from sluice_base.text import Text, get_text
from sluice_components.predict.errors import UnknownModelError
from sluice_components.predict.job import BatchJob, Locations
from sluice_components.predict.model import REGISTRY_PREFIX
from sluice_kube.errors import ClusterError

from sluice.services.installation.cluster.presence import connect_if_installed
from sluice.services.installation.cluster.registry import provide_store
from sluice.services.installation.cluster_services import ClusterServices, connect
from sluice.services.installation.target import Target, format_hint
from sluice.services.messages.notices import warn

_OPTIONAL = frozenset(
    {"ComponentNotInstalled", "ServiceNotFound"}
    | {"Forbidden", "SecretForbidden", "LedgerTokenNotFound"}
)
"""If the installation offers the user no ledger, the batch still runs, but is not recorded."""


@contextmanager
def complete_locations(named: Locations, job: BatchJob, target: Target) -> Iterator[Locations]:
    """Yield the locations, with those of the installation wherever the user has specified none.

    A registry that the user has specified also keeps the user's own object store settings.
    """
    models = [one.uri for one in (job.model, job.model.candidate, job.model.anchor) if one]
    needs_registry = not named.tracking_uri and any(m.startswith(REGISTRY_PREFIX) for m in models)
    needs_store = needs_registry or (not named.tracking_uri and _reads_store(job, models))
    needs_ledger = bool(job.model.deployment and job.record and not named.ledger)
    if not (needs_store or needs_ledger):
        yield named
        return
    opened = _connect_for_registry(target) if needs_registry else connect_if_installed(target)
    with opened as installation:
        found = {}
        if installation and needs_registry:
            found["tracking_uri"] = installation.open_registry()
        if installation and needs_store:
            provide_store(installation)
        if installation and needs_ledger:
            found |= _find_ledger(installation)
        try:
            yield named.model_copy(update=found)
        except UnknownModelError as error:
            if not (installation and needs_registry and error.code == "ModelVersionNotFound"):
                raise
            hint = Text(
                "{} lists the versions in {}", format_hint(target, "runs"), installation.place
            )
            raise error.with_hint(hint) from error


@contextmanager
def _connect_for_registry(target: Target) -> Iterator[ClusterServices]:
    """Open an installation that the batch requires, because its model is in the registry."""
    with ExitStack() as resources:
        try:
            installation = resources.enter_context(connect(target))
        except ClusterError as error:
            if error.code not in {"NotInstalled", "Forbidden"}:
                raise
            raise ClusterError(
                get_text(error),
                hint=Text("to use another model registry, add {--registry}"),
                code=error.code,
            ) from error
        yield installation


def _reads_store(job: BatchJob, models: list[str]) -> bool:
    """Return whether the job uses S3, and the user has set no credentials for it."""
    has_login = any(map(os.environ.get, ("AWS_ACCESS_KEY_ID", "AWS_PROFILE")))
    uris = (*models, job.source.path, job.target)
    return not has_login and any(uri.startswith("s3://") for uri in uris)


def _find_ledger(installation: ClusterServices) -> dict[str, str]:
    try:
        url, token = installation.open_records("serving")
    except ClusterError as error:
        if error.code not in _OPTIONAL:
            raise ClusterError(
                get_text(error),
                hint=Text("to predict without the ledger, add {--no-record}"),
                code=error.code,
            ) from error
        warn(Text("the batch will not be recorded: {}", error))
        return {}
    return {"ledger": url, "ledger_token": token}
