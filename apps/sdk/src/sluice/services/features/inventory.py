"""Finds the views that the project file and the deployed models need."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from sluice_base.masking import hide_passwords
from sluice_components.materialize.views import OnlineView, list_package_views, list_project_views
from sluice_components.model_source import download
from sluice_components.predict.errors import UnknownModelError
from sluice_components.predict.job import ModelChoice
from sluice_components.predict.model import REGISTRY_PREFIX, open_model
from sluice_components.project.load import load_project
from sluice_components.registry_address import find_local_path
from sluice_components.workspace import find_project_folder
from sluice_core.api.server import get_model_uri, is_server_uri
from sluice_core.api.status import ModelDeploymentStatus
from sluice_core.errors import DamagedError
from sluice_kube.resources import MODEL_DEPLOYMENT, Object, status_of
from sluice_package.digest import MANIFEST
from sluice_package.layout import VIEWS
from sluice_package.manifest import read_manifest

from sluice.services.defaults import PROJECT_FILE
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.registry import Registry
from sluice.services.installation.registry_access import open_registry
from sluice.services.installation.target import DEFAULT_WORKSPACE, Target
from sluice.services.messages.errors import KNOWN_ERRORS, format_message
from sluice.services.monitor.objects import list_objects, parse_object
from sluice.services.rollouts.status import open_rollouts

_SERVING_ROLES: Final = ("stable", "candidate", "standby")


@dataclass(frozen=True, slots=True, kw_only=True)
class Scope:
    """Where to look for views, and the store that holds them."""

    target: Target
    project: Path | None = None
    """The project file. If it is None, sluice.yaml is used if it exists."""
    workspace: Path = DEFAULT_WORKSPACE
    registry: str = ""
    store: str = ""
    base: str = ""
    """Where relative source paths start, instead of the project's folder."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Gap:
    """A project, deployment or model whose views are unknown."""

    message: str
    code: str
    is_required: bool
    """False for a revision that is not running, such as the previous one."""


@dataclass(kw_only=True)
class Inventory:
    """The views that are in use."""

    views: list[OnlineView] = field(default_factory=list)
    users: dict[str, list[str]] = field(default_factory=dict)
    """For each digest, the project file and the revisions that use it."""
    deployments: dict[str, str] = field(default_factory=dict)
    """The deployment of each user. It is empty for a project file or a registered model."""
    gaps: list[Gap] = field(default_factory=list)

    def add(self, user: str, views: Sequence[OnlineView], deployment: str = "") -> None:
        """Record the views of a project file or a model."""
        self.deployments[user] = deployment
        self.views += views
        for view in views:
            self.users.setdefault(view.spec.digest, []).append(user)

    @contextmanager
    def record_gap(self, subject: str, *, is_required: bool = True) -> Iterator[None]:
        """Record a known error in the block, so that the other views are still found."""
        try:
            yield
        except KNOWN_ERRORS as error:
            message, code = f"{subject}: " + format_message(error), getattr(error, "code", "")
            self.gaps.append(Gap(message=message, code=code, is_required=is_required))


@contextmanager
def open_scope_registry(scope: Scope) -> Iterator[Registry]:
    """Open the registry. With --registry, no permission to inspect the installation is needed."""
    if scope.registry:
        yield Registry(
            uri=scope.registry, place=hide_passwords(scope.registry), target=scope.target
        )
        return
    with open_registry(scope.target, scope.workspace) as registry:
        yield registry


def take_inventory(
    scope: Scope,
    registry: Registry,
    models: Sequence[str] = (),
    reader: "ModelReader | None" = None,
) -> Inventory:
    """Find the views of some models, or else those of the project and of every deployment."""
    found, reader = Inventory(), reader or ModelReader(scope, registry)
    for uri in models:
        found.add(hide_passwords(uri), reader.read(ModelChoice(uri=uri)))
    if models:
        return found
    if file := scope.project or (PROJECT_FILE if PROJECT_FILE.exists() else None):
        with found.record_gap("project"):
            found.add(str(file), list_project_views(load_project(file), scope.base or file.parent))
    add_deployments(found, scope.target, reader)
    return found


def add_deployments(
    found: Inventory, target: Target, reader: "ModelReader", *, only_accepted: bool = False
) -> None:
    """Record the views of every deployment. `only_accepted` omits models without a revision."""
    with found.record_gap("deployments"):
        for name, body in _list_deployments(target).items():
            with found.record_gap(f"deployment {name}"):
                _add_deployment(found, reader, name, body, only_accepted=only_accepted)


def list_readers(scope: Scope, digest: str) -> Iterator[Object]:
    """Yield the deployments that read a view, and those whose views are unknown."""
    with open_scope_registry(scope) as registry:
        reader = ModelReader(scope, registry)
        for name, body in _list_deployments(scope.target).items():
            if isinstance(body, DamagedError):
                continue
            _add_deployment(found := Inventory(), reader, name, body, only_accepted=True)
            if digest in found.users or any(gap.is_required for gap in found.gaps):
                yield body


def _list_deployments(target: Target) -> dict[str, Object | DamagedError]:
    if not choose_installation(target).exists():
        return {}
    return list_objects(open_rollouts(target), MODEL_DEPLOYMENT)


def _add_deployment(
    found: Inventory,
    reader: "ModelReader",
    name: str,
    body: Object | DamagedError,
    *,
    only_accepted: bool,
) -> None:
    if isinstance(body, DamagedError):
        raise body
    status = parse_object(ModelDeploymentStatus, status_of(body))
    pins = status.registry.pinned if status.registry else ()
    pinned = {one.name: one.uri or one.source for one in pins}
    roles = {
        role: ModelChoice(uri=pinned.get(one.name) or one.uri, digest=one.digest)
        for role in (*_SERVING_ROLES, "previous")
        if (one := getattr(status, role))
    }
    model = body["spec"]["model"]
    if not only_accepted and all(get_model_uri(model) != one.uri for one in roles.values()):
        roles["desired"] = ModelChoice(uri=get_model_uri(model), digest=model.get("digest", ""))
    seen = set[str]()
    for role, choice in roles.items():
        with found.record_gap(f"{name} ({role})", is_required=role in _SERVING_ROLES):
            views = reader.read(choice)
            if role == "desired":  # an alias usually names a revision that is listed already
                views = [view for view in views if view.spec.digest not in seen]
            seen.update(view.spec.digest for view in views)
            found.add(f"{name} ({role})", views, name)


class ModelReader:
    """Reads the views of verified packages. It downloads only the packages that have views."""

    def __init__(self, scope: Scope, registry: Registry) -> None:
        self._scope, self._registry = scope, registry
        self._read: dict[tuple[str, str], list[OnlineView]] = {}

    def read(self, choice: ModelChoice) -> list[OnlineView]:
        """Return the views of a model."""
        if is_server_uri(choice.uri):
            return []
        uri = choice.uri  # an alias may have moved since the last call
        self._registry.check_source(uri)
        source = self._registry.find_version(uri).source if uri.startswith(REGISTRY_PREFIX) else uri
        if (key := (source, choice.digest)) not in self._read:
            self._read[key] = self._open(choice) if self._has_views(source) else []
        return self._read[key]

    def _open(self, choice: ModelChoice) -> list[OnlineView]:
        scope = self._scope
        with open_model(choice, self._registry.uri) as (_, package):
            name = package.lineage.get("parameters", {}).get("values", {}).get("name", "")
            trained_in = None if scope.project else find_project_folder(scope.workspace, name)
            folder = trained_in or (scope.project or PROJECT_FILE).parent
            return list_package_views(package, scope.base, folder)

    def _has_views(self, source: str) -> bool:
        if (path := find_local_path(source)) is not None:
            return VIEWS in read_manifest(path).files
        with TemporaryDirectory() as folder:
            try:
                file = download(f"{source.rstrip('/')}/{MANIFEST}", self._registry.uri, folder)
            except Exception as error:  # each store's client has its own errors
                raise UnknownModelError(
                    f"{source}: the package cannot be downloaded: {error}",
                    hint="check its URL and the credentials of the store",
                    code="DownloadFailed",
                ) from error
            return VIEWS in read_manifest(file.parent).files
