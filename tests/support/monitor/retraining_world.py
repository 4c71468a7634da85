"""Deployments in an API server, with a clock, trainings and rollouts that the test controls."""

from datetime import timedelta
from typing import Any

from sluice_core.api.incident import Incident
from sluice_core.api.trainingrun import Fingerprints, TrainingState
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import MODEL_DEPLOYMENT, TRAINING_RUN, Object
from sluice_monitor.retraining.launcher import Report, Task
from sluice_monitor.retraining.retrainer import Retrainer, RetrainingView
from sluice_monitor.retraining.runs import Run, list_runs

from support.kube.memory_api_server import BEGINNING, MemoryApiServer


class ScriptedLauncher:
    """Trainings end when the test ends them. Checks end immediately."""

    def __init__(self) -> None:
        self.inputs: Fingerprints | None = Fingerprints(data="first")
        self.tasks: dict[str, Task] = {}
        self.reports: dict[str, Report] = {}

    @property
    def running(self) -> list[Task]:
        return [self.tasks[name] for name, one in self.reports.items() if not one.has_ended]

    def start(self, task: Task) -> str:
        name = task.request.name
        if name not in self.tasks:
            self.tasks[name] = task
            self.reports[name] = self._check() if task.request.is_check else Report()
        return f"log of {name}"

    def _check(self) -> Report:
        if self.inputs is None:
            return Report(state=TrainingState.FAILED, message="rows.csv: no such file")
        return Report(state=TrainingState.SUCCEEDED, fingerprints=self.inputs)

    def poll(self, namespace: str, name: str) -> Report | None:
        return self.reports.get(name)

    def release(self, name: str) -> None:
        self.reports.pop(name, None)

    def close(self) -> None:
        pass


class Deployed:
    """One ModelDeployment, whose status the test writes as the operator would."""

    def __init__(
        self, api: KubernetesApi, name: str, namespace: str = "default", **retraining: Any
    ) -> None:
        self.api, self.name, self.namespace = api, name, namespace
        self.incident: Incident | None = None
        self._incidents = 0
        spec = {
            "model": {"uri": f"models:/{name}@challenger"},
            "strategy": {"type": "Canary"},
            "retraining": {"project": "sluice.yaml", "minInterval": "1h", **retraining},
        }
        api.create(
            MODEL_DEPLOYMENT, {"metadata": {"name": name, "namespace": namespace}, "spec": spec}
        )
        self.set_status(phase="Healthy", attempt=1, stable=self.revision(1))

    @property
    def body(self) -> Any:
        return self.api.get(MODEL_DEPLOYMENT, self.namespace, self.name)

    @property
    def runs(self) -> list[Run]:
        return list_runs(self.api, self.body)

    def revision(self, version: int) -> dict[str, str]:
        return {"name": f"{self.name}-v{version}", "uri": f"models:/{self.name}/{version}"}

    def set_spec(self, **fields: Any) -> None:
        body = self.body
        spec = {key: value for key, value in (body["spec"] | fields).items() if value is not None}
        self.api.replace(MODEL_DEPLOYMENT, body | {"spec": spec})
        self.set_status()

    def set_status(self, **fields: Any) -> None:
        body = self.body
        fields["observedGeneration"] = body["metadata"]["generation"]
        self.api.replace_status(
            MODEL_DEPLOYMENT, body | {"status": body.get("status", {}) | fields}
        )

    def end_rollout(self, version: int, outcome: str) -> None:
        status, revision = self.body["status"], self.revision(version)
        number = status["attempt"] + 1
        attempt = {"number": number, "revision": revision, "outcome": outcome, "cause": "gates"}
        if outcome == "Promoted":
            end = {"phase": "Healthy", "stable": revision}
        else:
            end = {
                "phase": "RolledBack",
                "rejected": [*status.get("rejected", ()), revision["name"]],
            }
        self.set_status(attempt=number, history=[*status.get("history", ()), attempt][-10:], **end)

    def open_incident(self, *signals: str) -> None:
        self._incidents += 1
        revision = self.body["status"]["stable"]["name"]
        self.incident = Incident.model_validate(
            {
                "apiVersion": "sluice.dev/v1alpha1",
                "kind": "Incident",
                "metadata": {"name": f"{self.name}-{self._incidents}"},
                "spec": {"deployment": self.name, "number": self._incidents, "revision": revision},
                "status": {"signals": signals, "summary": "age has moved", "openedAt": BEGINNING},
            }
        )

    def ask(self, name: str, **spec: Any) -> Object:
        """Request a run, as with `kubectl create`."""
        metadata = {"name": name, "namespace": self.namespace}
        spec = {"deployment": self.name, "by": "ann", **spec}
        return self.api.create(TRAINING_RUN, {"metadata": metadata, "spec": spec})

    def reconcile(self, retrainer: Retrainer, now: Any) -> RetrainingView:
        return retrainer.reconcile(self.body, [run.body for run in self.runs], self.incident, now)


class RetrainingWorld(Deployed):
    """The deployment `churn` in memory, and its monitor."""

    def __init__(self, **retraining: Any) -> None:
        self.now = BEGINNING
        super().__init__(MemoryApiServer(lambda: self.now), "churn", **retraining)
        self.launcher = ScriptedLauncher()
        self.retrainer = Retrainer(self.api, self.launcher)

    @property
    def story(self) -> list[str]:
        return [f"{run.spec.cause} {run.outcome}" for run in self.runs]

    def advance(self, **time: float) -> RetrainingView:
        """Advance time, then run three passes of the monitor."""
        self.now += timedelta(**time)
        for _ in range(3):
            self.now += timedelta(seconds=1)
            view = self.reconcile(self.retrainer, self.now)
        return view

    def change(self, **inputs: str | int) -> None:
        self.launcher.inputs = (self.launcher.inputs or Fingerprints()).model_copy(update=inputs)

    def end_training(
        self, state: str = "Succeeded", version: int = 0, **more: Any
    ) -> RetrainingView:
        (task,) = self.launcher.running
        self.launcher.reports[task.request.name] = Report(
            state=TrainingState(state),
            model=self.revision(version)["uri"] if version else "",
            fingerprints=self.launcher.inputs,
            **more,
        )
        return self.advance()
