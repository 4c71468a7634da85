"""Reads the lineage of registered versions. Only JSON files are read, never the models."""

import json
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from tempfile import TemporaryDirectory
from typing import Any

from sluice_base.environment import override_defaults
from sluice_components.errors import RegistrationError
from sluice_components.model_source import download, locate_version
from sluice_components.project.config import Project
from sluice_components.registry import DIGEST_TAG, RegisteredVersion, connect, folder_at
from sluice_components.registry_address import find_local_path, refuse_catalog
from sluice_components.registry_file import RegistryFile
from sluice_package.layout import CONTRACT, LINEAGE

from sluice.services.installation.registry_pages import read_pages

PAGE_SIZE = 1000
"""MLflow's maximum page size for registered models."""
MAX_FAILURES = 5
"""The number of consecutive failed downloads after which the artifact store counts as
unavailable."""
_IMPORTED = (
    "trained outside Sluice, so it has no project; its model card lists inputs and libraries"
)
_CLIENT_SETTINGS = {
    "MLFLOW_HTTP_REQUEST_MAX_RETRIES": "1",
    "MLFLOW_ENABLE_ARTIFACTS_PROGRESS_BAR": "false",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Model:
    """A trained model."""

    uri: str
    source: str
    digest: str = ""
    aliases: tuple[str, ...] = ()
    project: Project | None = None
    """The project at training time. If None, `problem` gives the reason."""
    dropped: frozenset[str] = frozenset()
    """Features that `features.select` dropped."""
    requirements: tuple[str, ...] = ()
    dataset: str = ""
    """The digest of the ingested table."""
    problem: str = ""


Track = Callable[[Sequence[Model]], Iterable[Model]]
"""Iterates over the models, and may show the progress."""


def read_registry(uri: str, page_size: int = PAGE_SIZE, track: Track = iter) -> Iterator[Model]:
    """Yield every registered version, newest first within each name.

    Raises:
        RegistrationError: The registry cannot be opened or listed.
    """
    failures = 0
    for model in track(_list_versions(uri, page_size)):
        if not model.digest:
            yield replace(model, problem="not registered by Sluice, so it has no lineage")
        elif is_local(model.source):
            yield read_lineage(model)
        elif failures < MAX_FAILURES:
            yield (read := read_lineage(model, uri))
            failures = 0 if read.problem in {"", _IMPORTED} else failures + 1
        else:
            yield replace(
                model, problem=f"skipped after {MAX_FAILURES} consecutive downloads failed"
            )


def _list_versions(uri: str, page_size: int) -> list[Model]:
    file = RegistryFile(uri)
    versions, aliases = file.list_versions(), file.list_aliases()
    if versions is None or aliases is None:
        versions, aliases = _search_versions(uri, page_size)
    named = defaultdict[tuple[str, str], list[str]](list)
    for (name, alias), number in sorted(aliases.items()):
        named[name, number].append(alias)
    return [
        Model(
            uri=f"models:/{one.name}/{one.version}",
            source=one.source,
            digest=one.digest,
            aliases=tuple(named[one.name, one.version]),
        )
        for one in versions
    ]


@override_defaults(_CLIENT_SETTINGS)  # by default, MLflow retries for minutes
def _search_versions(
    uri: str, page_size: int
) -> tuple[list[RegisteredVersion], dict[tuple[str, str], str]]:
    refuse_catalog(uri)
    client = connect(uri)
    from mlflow.exceptions import MlflowException  # noqa: PLC0415 - see `connect`

    try:
        # A version search does not return aliases.
        aliases = {
            (model.name, alias): str(number)
            for model in read_pages(client.search_registered_models, max_results=page_size)
            for alias, number in model.aliases.items()
        }
        # The default order, by last update, can move versions between pages.
        search = partial(client.search_model_versions, order_by=["name", "version_number DESC"])
        versions = {(v.name, str(v.version)): v for v in read_pages(search, max_results=page_size)}
    except (MlflowException, OSError) as error:
        raise RegistrationError(
            f"{uri}: its models cannot be listed: {error}", code="ModelListingFailed"
        ) from error
    return [
        RegisteredVersion(
            name=name,
            version=number,
            run=version.run_id or "",
            source=_locate(client, version),
            digest=version.tags.get(DIGEST_TAG, ""),
        )
        for (name, number), version in versions.items()
    ], aliases


def _locate(client: Any, version: Any) -> str:
    """Return a version's location. If it has none, reading its lineage reports the problem."""
    if DIGEST_TAG in version.tags:
        with suppress(RegistrationError):
            return locate_version(client, version)
    return str(version.source)


def is_local(source: str) -> bool:
    """Return whether a package is in a local folder."""
    return find_local_path(source) is not None


def read_lineage(model: Model, registry: str = "") -> Model:
    """Return the model with its lineage, or with the reason why that cannot be read."""
    try:
        lineage = _read_json(model.source, LINEAGE, registry)
        if "import" in lineage:
            return replace(model, problem=_IMPORTED)
        project = Project.model_validate(lineage["parameters"]["values"])
        kept = names = frozenset(project.features.names)
        if project.features.select:
            contract = _read_json(model.source, CONTRACT, registry)
            kept = frozenset(column["name"] for column in contract["input"]["columns"])
        environment = lineage["environment"]
        pinned = (f"python=={environment['python']}", *environment["requirements"])
    except KeyError as error:
        return replace(model, problem=f"its lineage has no {error}")
    except Exception as error:  # noqa: BLE001 - each artifact store raises its own errors
        cause = " ".join(str(error).split())[:300]
        return replace(model, problem=f"its lineage cannot be read: {cause}")
    dataset = lineage.get("data", {}).get("raw", "")
    return replace(
        model, project=project, dropped=names - kept, requirements=pinned, dataset=dataset
    )


def _read_json(source: str, path: str, registry: str) -> Any:
    if is_local(source):
        return json.loads((folder_at(source) / path).read_bytes())
    with override_defaults(_CLIENT_SETTINGS), TemporaryDirectory() as folder:
        return json.loads(download(f"{source}/{path}", registry, folder).read_bytes())
