"""Tasks for Prefect 3. Each calls the method of its `Runner` that has the same name.

The tasks retry twice, unless the failure is final. Change that with `with_options`.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from prefect import get_run_logger, task  # type: ignore[import-not-found]  # only in its own
from prefect.cache_policies import NO_CACHE  # type: ignore[import-not-found]
from prefect.runtime import task_run  # type: ignore[import-not-found]

from sluice_client.tasks import PathLike, Result, Runner, TaskError

__all__ = ["Runner", "TaskError", "deploy", "predict", "train", "wait"]


def _can_retry(_task: Any, _run: Any, state: Any) -> bool:
    return not (isinstance(state.data, TaskError) and state.data.is_final)


def _define_task(function: Callable[..., Result]) -> Any:
    return task(
        function,
        name=f"sluice-{function.__name__}",
        retries=2,
        retry_delay_seconds=30,
        retry_condition_fn=_can_retry,
        cache_policy=NO_CACHE,  # the results depend on data and state that the arguments only name
    )


def _log_to_task(runner: Runner) -> Runner:
    logger = get_run_logger()
    return replace(runner, log=lambda level, text: logger.log(level, "%s", text))


@_define_task
def train(runner: Runner, data: PathLike = ".", **options: Any) -> Result:
    """Train and register a model."""
    return _log_to_task(runner).train(data, **{"idempotency_key": task_run.id, **options})


@_define_task
def deploy(runner: Runner, model: str | Result, **options: Any) -> Result:
    """Start the rollout of a model."""
    return _log_to_task(runner).deploy(model, **{"idempotency_key": task_run.id, **options})


@_define_task
def wait(
    runner: Runner, rollout: Result, *, bake: bool = True, timeout: float | None = None
) -> Result:
    """Wait until the deployed model is promoted, and fail if it is rolled back or superseded."""
    return _log_to_task(runner).wait(rollout, bake=bake, timeout=timeout)


@_define_task
def predict(
    runner: Runner, model: str | Result, source: PathLike, destination: PathLike, **options: Any
) -> Result:
    """Predict a table."""
    return _log_to_task(runner).predict(model, source, destination, **options)
