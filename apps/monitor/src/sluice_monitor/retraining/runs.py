"""Parses, lists, creates and updates TrainingRuns."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final, Self

from pydantic import ValidationError
from sluice_core.api.trainingrun import (
    Fingerprints,
    TrainingRunSpec,
    TrainingRunStatus,
    TrainingState,
)
from sluice_core.errors import SpecError
from sluice_core.phase import Outcome
from sluice_kube.errors import AlreadyExistsError
from sluice_kube.interface import KubernetesApi, Plain
from sluice_kube.resources import (
    DEPLOYMENT_LABEL,
    MODEL_DEPLOYMENT,
    TRAINING_RUN,
    Kind,
    Object,
    name_of,
    namespace_of,
)

ACTIVE_STATES: Final = frozenset({TrainingState.STARTING, TrainingState.RUNNING})
OWNER_ANNOTATION: Final = "sluice.dev/deployment-uid"
"""A restore from a backup keeps annotations, but usually not the owners or the status."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Run:
    """A snapshot of a TrainingRun."""

    body: Object
    spec: TrainingRunSpec
    status: TrainingRunStatus

    @classmethod
    def parse(cls, body: Object) -> Self:
        """Parse a TrainingRun object.

        Raises:
            SpecError: The object is invalid.
        """
        try:
            return cls(
                body=body,
                spec=TrainingRunSpec.model_validate(body["spec"]),
                status=TrainingRunStatus.model_validate(body.get("status") or {}),
            )
        except ValidationError as error:
            first = error.errors()[0]
            field = ".".join(map(str, first["loc"]))
            raise SpecError(
                f"TrainingRun {name_of(body)}: {field}: {first['msg']}; correct or delete it",
                code="InvalidTrainingRun",
            ) from error

    @property
    def name(self) -> str:
        """The name of the TrainingRun."""
        return name_of(self.body)

    @property
    def fingerprints(self) -> Fingerprints | None:
        """The most recently recorded fingerprints of the run's inputs."""
        return self.status.fingerprints or self.spec.fingerprints

    @property
    def settled_at(self) -> datetime | None:
        """When the run ended, including the rollout of its model if it produced one."""
        has_model = self.status.state is TrainingState.SUCCEEDED
        return self.status.verdict_at if has_model else self.status.finished_at

    @property
    def is_in_charge(self) -> bool:
        """Whether the run ended with its model as the stable one."""
        status = self.status
        return status.verdict == Outcome.PROMOTED or status.state is TrainingState.UNCHANGED

    @property
    def outcome(self) -> str:
        """The verdict on the run's model, or else the state of the run."""
        return self.status.verdict or self.status.state


def sort_runs(runs: Iterable[Run]) -> list[Run]:
    """Sort runs oldest first, with waiting runs last."""
    return sorted(runs, key=lambda run: (not run.status.number, run.status.number, run.name))


def list_runs(api: KubernetesApi, deployment: Object) -> list[Run]:
    """Fetch the current runs of a deployment."""
    found, name = api.list(TRAINING_RUN, namespace_of(deployment)), name_of(deployment)
    return sort_runs(Run.parse(body) for body in found if body["spec"].get("deployment") == name)


def build_owner(kind: Kind, body: Object) -> Plain:
    """Build an owner reference that requires no permission on the owner."""
    identity = {"name": name_of(body), "uid": body["metadata"]["uid"]}
    return {"apiVersion": kind.api_version, "kind": kind.kind, **identity}


def create_run(
    api: KubernetesApi, deployment: Object, spec: TrainingRunSpec, known: Sequence[Run]
) -> Run:
    """Create `DEPLOYMENT-N`. Of two callers with the same `known` runs, only one succeeds.

    Raises:
        AlreadyExistsError: The deployment has a run that is not among `known`.
    """
    endings = (run.name.removeprefix(f"{spec.deployment}-") for run in known)
    number = max((int(ending) for ending in endings if ending.isdecimal()), default=0)
    namespace = namespace_of(deployment)
    while True:
        number += 1
        name = f"{spec.deployment}-{number}"
        metadata = _add_owner({"name": name, "namespace": namespace}, deployment)
        try:
            return Run.parse(
                api.create(TRAINING_RUN, {"metadata": metadata, "spec": spec.to_dict()})
            )
        except AlreadyExistsError:
            other = api.get(TRAINING_RUN, namespace, name)
            if other is None or other["spec"]["deployment"] == spec.deployment:
                raise


def adopt_run(api: KubernetesApi, run: Run, deployment: Object) -> Run:
    """Add an owner to a run created with kubectl, so that it is deleted with its deployment."""
    if run.body["metadata"].get("ownerReferences"):
        return run
    metadata = _add_owner(run.body["metadata"], deployment)
    return Run.parse(api.replace(TRAINING_RUN, {**run.body, "metadata": metadata}))


def is_restored(run: Run, deployment: Object) -> bool:
    """Return whether the run was requested for an earlier deployment with the same name."""
    owner = run.body["metadata"].get("annotations", {}).get(OWNER_ANNOTATION)
    return owner not in {None, deployment["metadata"]["uid"]}


def _add_owner(metadata: Object, deployment: Object) -> Plain:
    first_owner = {OWNER_ANNOTATION: deployment["metadata"]["uid"]}
    return {
        **metadata,
        "annotations": first_owner | metadata.get("annotations", {}),
        "labels": {**metadata.get("labels", {}), DEPLOYMENT_LABEL: name_of(deployment)},
        "ownerReferences": [build_owner(MODEL_DEPLOYMENT, deployment)],
    }


def update_status(api: KubernetesApi, run: Run, **changes: Any) -> Run:
    """Write the given status fields if they have changed.

    Raises:
        ConflictError: The run has been modified since it was read.
    """
    if all(getattr(run.status, field) == value for field, value in changes.items()):
        return run
    status = TrainingRunStatus.model_validate(dict(run.status) | changes)
    return Run.parse(api.replace_status(TRAINING_RUN, {**run.body, "status": status.to_dict()}))
