"""Collects the projects, models and deployments to trace, and records what cannot be read."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

from sluice_base.masking import hide_passwords
from sluice_base.text import Text, join_names
from sluice_components.project.config import Project
from sluice_components.registry_address import find_default_uri, sqlite_file
from sluice_core.api.base import ObjectMeta, StatusModel
from sluice_core.api.status import ModelDeploymentStatus, RevisionStatus
from sluice_core.api.v1alpha1 import Spec
from sluice_core.errors import DamagedError
from sluice_kube.errors import ClusterError
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_pipelines.train import ClusterTarget

from sluice.services.impact.graph import Graph, build_graph
from sluice.services.impact.models import Model, Track, is_local, read_lineage, read_registry
from sluice.services.impact.project_files import find_project_files
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.registry_access import open_registry
from sluice.services.installation.target import Target
from sluice.services.messages.errors import KNOWN_ERRORS
from sluice.services.monitor.objects import list_objects, parse_object
from sluice.services.rollouts.status import open_rollouts

MAX_NAMED = 3
"""The number of models that are listed when many have the same problem."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Scope:
    """The locations to search for projects, models and deployments."""

    target: Target
    projects: Sequence[Path]
    workspace: Path
    registry: str = ""
    track: Track = iter


@dataclass(frozen=True, kw_only=True)
class ProjectFile:
    """A project file with its current contents."""

    file: Path
    project: Project
    cluster: ClusterTarget | None = None

    @cached_property
    def graph(self) -> Graph:
        """The project's step graph."""
        return build_graph(self.project, self.cluster)

    @property
    def bases(self) -> tuple[str, ...]:
        """The base locations of the project's relative paths, locally and in the cluster."""
        remote = self.cluster.settings.base if self.cluster else ""
        return tuple(filter(None, (str(self.file.parent), remote)))


class Deployment(StatusModel):
    """A ModelDeployment with its status."""

    metadata: ObjectMeta
    spec: Spec
    status: ModelDeploymentStatus = ModelDeploymentStatus()

    @property
    def revisions(self) -> dict[str, RevisionStatus]:
        """The running revisions and the desired one, by role."""
        status, model = self.status, self.spec.model
        roles = {
            "stable": status.stable,
            "candidate": status.candidate,
            "previous": status.previous,
            "standby": status.standby,
        }
        running = {role: one for role, one in roles.items() if one}
        return running | {"desired": RevisionStatus(uri=model.uri, digest=model.digest)}


@dataclass(kw_only=True)
class Inventory:
    """The projects, models and deployments that could be read."""

    projects: list[ProjectFile] = field(default_factory=list)
    models: dict[str, Model] = field(default_factory=dict)
    """The models by URI."""
    deployments: list[Deployment] = field(default_factory=list)
    served: dict[str, dict[str, Model]] = field(default_factory=dict)
    """The models of each deployment, by role."""
    gaps: list[str] = field(default_factory=list)
    """Everything that could not be inspected, with the reason."""

    @contextmanager
    def record_gap(self, subject: str) -> Iterator[None]:
        """Record a known error in the block as a gap, so that the search continues."""
        try:
            yield
        except KNOWN_ERRORS as error:
            self.gaps.append(Text("{}: {}", subject, error))


def take_inventory(scope: Scope, more: Sequence[Path] = ()) -> Inventory:
    """Read a scope, the project files in `more`, and those that deployments retrain from."""
    found = Inventory()
    with found.record_gap("deployments"):
        _add_deployments(found, scope.target)
    retrained = [
        Path(r.project) for one in found.deployments if (r := one.spec.retraining) and r.project
    ]
    _add_projects(found, [*find_project_files(scope.projects), *more, *retrained], scope.target)
    with found.record_gap("models"):
        _add_models(found, scope)
    _add_served(found)
    found.gaps.extend(_describe_unread(found))
    return found


def take_model_inventory(target: Target, workspace: Path, registry: str = "") -> Inventory:
    """Read only the models and deployments. It is no gap if a local installation has none."""
    found = Inventory()
    if choose_installation(target).exists():
        with found.record_gap("deployments"):
            _add_deployments(found, target)
    if choose_installation(target).has_registry(workspace):
        scope = Scope(target=target, projects=(), workspace=workspace, registry=registry)
        with found.record_gap("models"):
            _add_models(found, scope)
    _add_served(found)
    return found


def _add_deployments(found: Inventory, target: Target) -> None:
    if not choose_installation(target).exists():
        found.gaps.append(
            Text(
                "deployments: there is no {}; pass {--home}, or {--namespace} for a cluster",
                target.home,
            )
        )
        return
    for name, body in list_objects(open_rollouts(target), MODEL_DEPLOYMENT).items():
        with found.record_gap(f"deployment {name}"):
            if isinstance(body, DamagedError):
                raise body
            found.deployments.append(_resolve_project(parse_object(Deployment, body), target))


def _resolve_project(deployment: Deployment, target: Target) -> Deployment:
    """Resolve a relative project path in a hand-edited local object, as retraining does."""
    spec = deployment.spec
    retraining = spec.retraining and spec.retraining.resolve_project(target.home.parent)
    return deployment.model_copy(
        update={"spec": spec.model_copy(update={"retraining": retraining})}
    )


def _add_projects(found: Inventory, files: Sequence[Path], target: Target) -> None:
    from sluice_components.project.load import load_project  # noqa: PLC0415 - slow to import

    from sluice.services.training.remote import PipelineOptions  # noqa: PLC0415 - slow to import

    if not files:
        found.gaps.append(
            Text("steps: no sluice*.yaml was found; specify project files with {--file}")
        )
    for file in sorted({file.resolve(): file for file in reversed(files)}.values()):
        with found.record_gap("project"):
            options = PipelineOptions(file=file, settings=None)
            cluster = options.load_cluster() if target.traits.runs_pods else None
            found.projects.append(
                ProjectFile(file=file, project=load_project(file), cluster=cluster)
            )


def _add_models(found: Inventory, scope: Scope) -> None:
    def read(uri: str) -> None:
        found.models.update((one.uri, one) for one in read_registry(uri, track=scope.track))

    installation = choose_installation(scope.target)
    uri = scope.registry or installation.locate_registry(scope.workspace) or find_default_uri()
    if not uri:
        try:
            with open_registry(scope.target, scope.workspace) as registry:
                read(registry.uri)
        except ClusterError as error:
            found.gaps.append(
                Text("models: {}, or pass the URL of MLflow with {--registry}", error)
            )
    elif "://" not in uri:
        found.gaps.append(Text("models: pass the URL of the MLflow server with {--registry}"))
    elif (file := sqlite_file(uri)) and not file.exists():  # connecting would create it
        found.gaps.append(Text("models: there is no {}; pass {--workspace} or {--registry}", file))
    else:
        read(uri)


def _add_served(found: Inventory) -> None:
    known: dict[str, Model] = {}
    for model in found.models.values():
        aliases = (f"{model.uri.rpartition('/')[0]}@{alias}" for alias in model.aliases)
        known |= dict.fromkeys(
            filter(None, (model.uri, model.source, model.digest, *aliases)), model
        )
    for deployment in found.deployments:
        roles = found.served[deployment.metadata.name] = {}
        registry = deployment.status.registry
        pinned = {one.name: one.uri or one.source for one in registry.pinned} if registry else {}
        for role, revision in deployment.revisions.items():
            model = _find_model(known, pinned.get(revision.name) or revision.uri, revision.digest)
            found.models.setdefault(model.uri, model)
            if role != "desired" or model not in roles.values():
                roles[role] = model


def _find_model(known: dict[str, Model], uri: str, digest: str) -> Model:
    for model in filter(None, (known.get(uri), known.get(digest))):
        if digest in {"", model.digest}:
            return model
    if is_local(uri):
        return read_lineage(Model(uri=uri, source=uri))
    # The same version number in another registry is a different model.
    name = f"{uri}#{digest}" if uri in known else uri
    return Model(
        uri=hide_passwords(name),
        source="",
        problem="deployed, but not among the models that were read",
    )


def _describe_unread(found: Inventory) -> Iterator[str]:
    by_problem: dict[str, list[str]] = {}
    for model in found.models.values():
        if model.problem:
            by_problem.setdefault(model.problem, []).append(model.uri)
    for problem, uris in by_problem.items():
        yield f"{join_names(uris, MAX_NAMED)}: {problem}"
