"""What the versions of a registry were made from; only their JSON is read, never a model."""

import json
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from urllib.parse import urlparse

from rich.progress import track
from sluice_components.errors import RegistrationError
from sluice_components.project.config import Project
from sluice_components.registry import DIGEST_TAG, connect, folder_at
from sluice_package.layout import CONTRACT, LINEAGE

from sluice_cli.output import err_console

PAGE_SIZE = 1000
"""The most registered models that MLflow gives at once."""
MAX_FAILURES = 5
"""Downloads in a row, after which the store of artifacts counts as away."""
_IMPORTED = "trained elsewhere, so without a project; its card lists inputs and libraries"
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
    """As it stood at training; None where `problem` says why that is unknown."""
    dropped: frozenset[str] = frozenset()
    """Features that `features.select` has left out."""
    requirements: tuple[str, ...] = ()
    problem: str = ""


def read_registry(uri: str, page_size: int = PAGE_SIZE) -> Iterator[Model]:
    """Every version, the newest of each name first.

    Raises:
        RegistrationError: The registry cannot be opened or listed.
    """
    failures = 0
    for model in track(
        _list_versions(uri, page_size),
        "reading models",
        console=err_console,
        transient=True,
        disable=not err_console.is_terminal,
    ):
        if not model.digest:
            yield replace(model, problem="not registered by Sluice, so without lineage")
        elif is_local(model.source):
            yield read_lineage(model)
        elif failures < MAX_FAILURES:
            yield (read := read_lineage(model, uri))
            failures = 0 if read.problem in {"", _IMPORTED} else failures + 1
        else:
            yield replace(model, problem=f"not tried after {MAX_FAILURES} downloads had failed")


@contextmanager
def _configure_client() -> Iterator[None]:
    """By itself MLflow tries a failed request again for minutes; what the user has set holds."""
    unset = _CLIENT_SETTINGS.keys() - os.environ.keys()
    os.environ.update({name: _CLIENT_SETTINGS[name] for name in unset})
    try:
        yield
    finally:
        for name in unset:
            del os.environ[name]


@_configure_client()
def _list_versions(uri: str, page_size: int) -> list[Model]:
    client = connect(uri)
    from mlflow.exceptions import MlflowException  # noqa: PLC0415 - see `connect`

    try:
        # a search of versions leaves their aliases out
        aliases = {
            m.name: m.aliases for m in _read_pages(client.search_registered_models, page_size)
        }
        # by default they come by their last change, which moves them between pages
        search = partial(client.search_model_versions, order_by=["name", "version_number DESC"])
        versions = {(v.name, str(v.version)): v for v in _read_pages(search, page_size)}
    except (MlflowException, OSError) as wrong:
        raise RegistrationError(
            f"{uri}: its models cannot be listed: {wrong}", code="ModelListingFailed"
        ) from wrong
    return [
        Model(
            uri=f"models:/{name}/{number}",
            source=version.source,
            digest=version.tags.get(DIGEST_TAG, ""),
            aliases=tuple(
                sorted(a for a, at in aliases.get(name, {}).items() if str(at) == number)
            ),
        )
        for (name, number), version in versions.items()
    ]


def _read_pages(search: Callable[..., Any], size: int) -> Iterator[Any]:
    yield from (page := search(max_results=size))
    while page.token:
        yield from (page := search(max_results=size, page_token=page.token))


def is_local(source: str) -> bool:
    """Whether a package lies in a folder."""
    return urlparse(source).scheme in {"", "file"}


def read_lineage(model: Model, registry: str = "") -> Model:
    """The model with what it was made from, or with why that cannot be read."""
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
    except KeyError as key:
        return replace(model, problem=f"its lineage has no {key}")
    except Exception as wrong:  # noqa: BLE001 - each store of artifacts has errors of its own
        cause = " ".join(str(wrong).split())[:300]
        return replace(model, problem=f"its lineage cannot be read: {cause}")
    return replace(model, project=project, dropped=names - kept, requirements=pinned)


def _read_json(source: str, path: str, registry: str) -> Any:
    if is_local(source):
        return json.loads((folder_at(source) / path).read_bytes())
    from mlflow.artifacts import download_artifacts  # noqa: PLC0415 - see `connect`

    with _configure_client(), TemporaryDirectory() as folder:
        file = download_artifacts(f"{source}/{path}", dst_path=folder, tracking_uri=registry)
        return json.loads(Path(file).read_bytes())
