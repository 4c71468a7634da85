"""Operators and a sensor for Airflow 3.

The extra field of the connection `sluice_default` has the settings of a `Runner`.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final

from airflow.sdk import (  # type: ignore[import-not-found]  # only in Airflow's environment
    BaseOperator,
    BaseSensorOperator,
    PokeReturnValue,
)

from sluice_client.tasks import Result, Runner, TaskError

try:
    from airflow.sdk import BaseHook
except ImportError:  # Airflow 3.0
    from airflow.hooks.base import BaseHook  # type: ignore[import-not-found]
try:
    from airflow.sdk.exceptions import AirflowFailException  # type: ignore[import-not-found]
except ImportError:  # Airflow 3.0 and 3.1
    from airflow.exceptions import AirflowFailException  # type: ignore[import-not-found]

__all__ = [
    "SluiceDeployOperator",
    "SluicePredictOperator",
    "SluiceTrainOperator",
    "SluiceVerdictSensor",
]

_SETTINGS: Final = (
    *("command", "directory", "secrets"),
    *("home", "workspace", "namespace", "context", "kubeconfig"),
)


class _SluiceOperator(BaseOperator):  # type: ignore[misc]  # the base class has no types here
    """Reads the connection, and maps failures and kills between Airflow and a `Runner`."""

    def __init__(self, *, sluice_conn_id: str = "sluice_default", **kwargs: Any) -> None:
        super().__init__(**kwargs)
        self.sluice_conn_id = sluice_conn_id
        self._is_killed = False

    def on_kill(self) -> None:
        """Stop the program. Airflow calls this in a signal handler, and then lets `execute` run."""
        self._is_killed = True

    @contextmanager
    def _open_runner(self) -> Iterator[Runner]:
        settings = BaseHook.get_connection(self.sluice_conn_id).extra_dejson
        if not settings or settings.keys() - set(_SETTINGS):
            raise AirflowFailException(
                f"connection {self.sluice_conn_id}: the extra field has the keys {list(settings)};"
                f" set it to a JSON object with one or more of {', '.join(_SETTINGS)}"
            )
        try:
            yield Runner(**settings, log=self._log_line, is_cancelled=lambda: self._is_killed)
        except TaskError as error:
            if error.is_final:
                raise AirflowFailException(str(error)) from error
            raise

    def _log_line(self, level: int, text: str) -> None:
        self.log.log(level, "%s", text)


def _add_key(options: Mapping[str, Any], context: Any) -> dict[str, Any]:
    """Add a key that all retries share. Clearing the task changes it, by raising `max_tries`."""
    task, run = context["ti"], context["dag_run"]
    parts = task.dag_id, run.run_id, run.start_date, task.task_id, task.map_index, task.max_tries
    return {"idempotency_key": "/".join(map(str, parts)), **options}


class SluiceTrainOperator(_SluiceOperator):
    """Trains and registers a model. See `Runner.train` for `data`, `options` and the result."""

    template_fields = ("sluice_conn_id", "data", "options")

    def __init__(
        self, *, data: str = ".", options: Mapping[str, Any] | None = None, **kwargs: Any
    ) -> None:
        super().__init__(**kwargs)
        self.data = data
        self.options = options or {}

    def execute(self, context: Any) -> Result:
        """Return the registered version."""
        with self._open_runner() as runner:
            return runner.train(self.data, **_add_key(self.options, context))


class SluiceDeployOperator(_SluiceOperator):
    """Starts a rollout. See `Runner.deploy` for `model`, `options` and the result."""

    template_fields = ("sluice_conn_id", "model", "options")

    def __init__(
        self, *, model: Any, options: Mapping[str, Any] | None = None, **kwargs: Any
    ) -> None:
        super().__init__(**kwargs)
        self.model = model
        self.options = options or {}

    def execute(self, context: Any) -> Result:
        """Return the value that `SluiceVerdictSensor` takes."""
        with self._open_runner() as runner:
            return runner.deploy(self.model, **_add_key(self.options, context))


class SluiceVerdictSensor(_SluiceOperator, BaseSensorOperator):  # type: ignore[misc]
    """Waits for a promotion, and fails on a rollback. See `Runner.wait` for `rollout` and `bake`.

    By default, it frees its worker slot between checks.
    """

    template_fields = ("sluice_conn_id", "rollout")

    def __init__(
        self, *, rollout: Any, bake: bool = True, mode: str = "reschedule", **kwargs: Any
    ) -> None:
        super().__init__(mode=mode, **kwargs)
        self.rollout = rollout
        self.bake = bake

    def poke(self, context: Any) -> Any:
        """Check once for the verdict."""
        with self._open_runner() as runner:
            verdict = runner.check(self.rollout, bake=self.bake)
        return PokeReturnValue(is_done=verdict is not None, xcom_value=verdict)


class SluicePredictOperator(_SluiceOperator):
    """Predicts a table. See `Runner.predict` for the arguments and the result."""

    template_fields = ("sluice_conn_id", "model", "source", "destination", "options")

    def __init__(
        self,
        *,
        model: Any,
        source: str,
        destination: str,
        options: Mapping[str, Any] | None = None,
        **kwargs: Any,
    ) -> None:
        super().__init__(**kwargs)
        self.model = model
        self.source = source
        self.destination = destination
        self.options = options or {}

    def execute(self, context: Any) -> Result:
        """Return the summary of the batch."""
        with self._open_runner() as runner:
            return runner.predict(self.model, self.source, self.destination, **self.options)
