"""Train, deploy, wait and predict from an orchestrator, without installing Sluice beside it.

Each task runs the `sluice` program, which has its own environment and can be on another machine.
Arguments and results are JSON values.
"""

import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from sluice_client.errors import TaskError
from sluice_client.task_process import Log, log_to_logger, run_task

__all__ = ["Result", "Runner", "TaskError"]

Result = dict[str, Any]
PathLike = str | os.PathLike[str]
_LOCATION: Final = ("home", "workspace", "namespace", "context", "kubeconfig")


@dataclass(frozen=True, slots=True, kw_only=True)
class Runner:
    """Runs tasks in one installation of Sluice. Every method raises `TaskError` on failure.

    Paths refer to the machine on which the program runs.

    Attributes:
        command: The path of the `sluice` program, or a list such as `["ssh", "HOST", "sluice"]`.
        directory: The directory that relative paths start from.
        home: The state directory of local mode.
        workspace: The folder for local artifacts and the local model registry.
        namespace: The namespace of an installation in a cluster.
        context: The name of a kubeconfig context.
        kubeconfig: The path of a kubeconfig file.
        secrets: Environment variables with credentials. They are sent on standard input, and their
            values are hidden in logs and errors.
        log: Receives the level and the text of each line of progress.
        is_cancelled: Is polled while a task runs. If it returns True, the program is stopped.
    """

    command: PathLike | Sequence[str] = "sluice"
    directory: PathLike | None = None
    home: PathLike | None = None
    workspace: PathLike | None = None
    namespace: str | None = None
    context: str | None = None
    kubeconfig: PathLike | None = None
    secrets: Mapping[str, str] = field(default_factory=dict, repr=False)
    log: Log = field(default=log_to_logger, repr=False)
    is_cancelled: Callable[[], bool] = field(default=bool, repr=False)

    def train(self, data: PathLike = ".", **options: Any) -> Result:
        """Train and register a model, and return its `model`, `digest`, `run` and `metrics`.

        Args:
            data: A `sluice.yaml` or its folder, or the location of a table.
            **options: Arguments of `sluice.Client.train`, such as `config` and `idempotency_key`.
        """
        return self._run("train", {"data": data, **options})

    def deploy(self, model: str | Result, **options: Any) -> Result:
        """Start the rollout of a model, and return the value that `wait` takes.

        Args:
            model: The result of `train`, or a URI such as `models:/churn/3`.
            **options: The keyword arguments of `sluice.Client.deploy`, and an
                `idempotency_key`. A later call with the same key and model changes nothing.
        """
        return self._run("deploy", {"model": model, **options})

    def wait(self, rollout: Result, *, bake: bool = True, timeout: float | None = None) -> Result:
        """Wait until the deployed model is promoted, and return its `revision` and the `reason`.

        Args:
            rollout: The result of `deploy`.
            bake: Whether to wait for the end of the bake period, in which guardrails can still roll
                the model back.
            timeout: The limit in seconds, or None for no limit. The rollout continues after it.
        """
        return self._run("wait", {"rollout": rollout, "bake": bake, "timeout": timeout})

    def check(self, rollout: Result, *, bake: bool = True) -> Result | None:
        """Return the result of `wait` without waiting, or None if there is no verdict yet."""
        try:
            return self.wait(rollout, bake=bake, timeout=0)
        except TaskError as error:
            if error.code != "RolloutTimeout":
                raise
            return None

    def predict(
        self, model: str | Result, source: PathLike, destination: PathLike, **options: Any
    ) -> Result:
        """Predict a table, and return the summary that `sluice predict --json` prints.

        Args:
            model: The name of a deployment, a URI, or the result of `train`.
            source: A file, folder, glob pattern, URL or database.
            destination: A .csv, .parquet or .jsonl file, also at s3://, or a database.
            **options: Arguments of `sluice.Client.predict_batch`, such as `query` and `keep`.
        """
        return self._run(
            "predict", {"model": model, "data": source, "output": destination, **options}
        )

    def _run(self, task: str, arguments: Mapping[str, Any]) -> Result:
        request = {
            "task": task,
            "arguments": arguments,
            "directory": self.directory,
            "client": {name: getattr(self, name) for name in _LOCATION},
            "secrets": self.secrets,
        }
        command = self.command
        words = [os.fspath(command)] if isinstance(command, str | os.PathLike) else list(command)
        return run_task(words, request, self.log, self.is_cancelled)
