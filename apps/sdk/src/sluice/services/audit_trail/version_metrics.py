"""The hold-out metrics of a deployment's model versions."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from sluice_components.errors import RegistryUnavailableError
from sluice_components.registry import version_by_number
from sluice_operator.registry.interface import NOT_FOUND_CODES
from sluice_operator.registry.uri import parse_version

from sluice.services.audit_trail.releases import Releases, Version
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.registry_access import open_registry
from sluice.services.installation.target import Target

MAX_VERSIONS: Final = 20
_PREFERRED: Final = ("roc_auc", "accuracy", "mean_absolute_error")


@dataclass(frozen=True, slots=True, kw_only=True)
class VersionMetrics:
    """The metrics of a version, and the ID of the MLflow run that trained it."""

    values: Mapping[str, float]
    run: str


def list_versions(releases: Releases) -> list[Version]:
    """Return the latest versions, in the order of their first attempt."""
    return list(dict.fromkeys(one.model for one in reversed(releases.attempts)))[-MAX_VERSIONS:]


def find_logged_metrics(releases: Releases) -> dict[Version, VersionMetrics]:
    """Return the metrics that training runs wrote to the audit log."""
    return {
        model: VersionMetrics(values=_select(one.metrics), run=one.run)
        for model, one in releases.trainings.items()
    }


def read_registry_metrics(
    target: Target, versions: Sequence[Version]
) -> dict[Version, VersionMetrics]:
    """Return the metrics of the versions that the registry has with the same digest.

    Raises:
        ComponentError: The registry cannot be read.
        ModelNotFoundError: The local workspace has no registry.
    """
    registered = [one for one in versions if parse_version(one.uri)]
    if not registered:
        return {}
    with open_registry(
        target, choose_installation(target).find_workspace(), None, store=False
    ) as registry:
        client = registry.connect()
        return {one: found for one in registered if (found := _read_version(client, one))}


def list_metric_names(metrics: Iterable[VersionMetrics]) -> list[str]:
    """Return the names of the metrics, starting with the one to show by default."""
    names = {name for one in metrics for name in one.values}
    return [*(one for one in _PREFERRED if one in names), *sorted(names.difference(_PREFERRED))]


def _read_version(client: Any, model: Version) -> VersionMetrics | None:
    from mlflow.exceptions import MlflowException  # noqa: PLC0415 - slow to import

    named = parse_version(model.uri)
    try:
        found = version_by_number(client, named.name, named.version) if named else None
        if not (found and found.run and model.digest in {"", found.digest}):
            return None
        return VersionMetrics(values=_select(client.get_run(found.run).data.metrics), run=found.run)
    except MlflowException as error:
        if error.error_code in NOT_FOUND_CODES:
            return None
        raise RegistryUnavailableError(
            f"cannot read {model.uri} from the model registry: {error}"
        ) from error


def _select(metrics: Mapping[str, object]) -> dict[str, float]:
    """Omit row counts, the metrics of single classes, and values that are not numbers."""
    return {
        name: value
        for name, value in metrics.items()
        if isinstance(value, int | float) and "/" not in name and not name.endswith("_rows")
    }
