"""Lists the registered versions of models."""

from dataclasses import dataclass
from datetime import UTC, datetime

from sluice_components.registry import DIGEST_TAG

from sluice.errors import NotFoundError
from sluice.services.installation.registry import Registry
from sluice.services.installation.registry_pages import read_pages
from sluice.services.monitor.objects import suggest_names


@dataclass(frozen=True, slots=True, kw_only=True)
class ListedVersion:
    """One version in the registry."""

    uri: str
    name: str
    version: int
    aliases: tuple[str, ...]
    created: datetime
    digest: str


def list_versions(registry: Registry, name: str) -> list[ListedVersion]:
    """Return the versions of one model, or of all if `name` is empty, by name and number.

    Raises:
        NotFoundError: No model has this name.
    """
    is_empty = registry.workspace and not (registry.workspace / "mlflow.db").exists()
    if is_empty and not name:
        return []
    client = registry.connect()
    models = {one.name: one.aliases for one in read_pages(client.search_registered_models)}
    if name and name not in models:
        raise NotFoundError(
            f"{name}: no such model in {registry.place}",
            hint=suggest_names(name, models),
            code="ModelNotFound",
        )
    chosen = f"name={name!r}" if name else None
    found = [
        ListedVersion(
            uri=f"models:/{one.name}/{one.version}",
            name=one.name,
            version=int(one.version),
            aliases=tuple(
                sorted(a for a, n in models.get(one.name, {}).items() if int(n) == int(one.version))
            ),
            created=datetime.fromtimestamp(one.creation_timestamp / 1000, UTC),
            digest=one.tags.get(DIGEST_TAG, ""),
        )
        for one in read_pages(client.search_model_versions, filter_string=chosen)
    ]
    return sorted(found, key=lambda one: (one.name, one.version))
