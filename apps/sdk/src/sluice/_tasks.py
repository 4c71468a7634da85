"""Runs the requests of `sluice_client.tasks.Runner`, for `sluice task`."""

import json
import os
from collections.abc import Callable, Mapping
from dataclasses import asdict
from inspect import signature
from pathlib import Path
from typing import Any, Final

from sluice_base.environment import set_variables

from sluice._boundary import public
from sluice._client import Client
from sluice._deployments import build_deploy_request
from sluice._options import Seconds
from sluice._rollout import parse_timeout
from sluice._training_request import require_mapping
from sluice.errors import InvalidInputError, RolloutError, SluiceError
from sluice.services.installation.model_version import ModelVersion

Plain = dict[str, Any]


class _TaskClient(Client):
    """The tasks, which take and return JSON values."""

    def run_train(self, **arguments: Any) -> Plain:
        _check_arguments("train", self.train, arguments)
        arguments["progress"] = False
        run = self.train(**arguments)
        model = run.model
        return {
            "model": model.uri,
            "name": model.name,
            "version": model.version,
            "digest": model.digest,
            "workspace": model.workspace and str(model.workspace),
            "run": run.id,
            "metrics": dict(run.metrics),
            "warnings": list(run.warnings),
        }

    def run_deploy(self, idempotency_key: str = "", **arguments: Any) -> Plain:
        from sluice.services.deploy.task import deploy_once

        _check_arguments("deploy", self.deploy, arguments)
        model, name = self._parse_model(arguments.pop("model")), arguments.pop("name", None)
        policy = require_mapping(arguments.pop("policy", None), "policy")
        request = build_deploy_request(model, name, policy, **arguments)
        return asdict(deploy_once(self._target, self._workspace, request, idempotency_key))

    def run_wait(self, rollout: Any, *, bake: bool = True, timeout: Seconds | None = None) -> Plain:
        from sluice.services.deploy.task import DeployedModel, wait_for_verdict

        try:
            deployed = DeployedModel(**rollout)
        except TypeError:
            raise _reject("`rollout` must be the whole result of the deploy task") from None
        timeout = parse_timeout(timeout)
        return wait_for_verdict(self._target, self._workspace, deployed, timeout, bake=bake)

    def run_predict(self, **arguments: Any) -> Plain:
        _check_arguments("predict", self.predict_batch, arguments)
        if not arguments.get("output"):
            raise _reject("`destination` is empty; specify where to write the predictions")
        arguments |= {"model": self._parse_model(arguments["model"]), "progress": False}
        return self.predict_batch(**arguments).to_dict()

    def _parse_model(self, model: object) -> ModelVersion | str:
        """Keep the digest of a trained model, because another registry may reuse its number."""
        match model:
            case str():
                return model
            case {"name": name, "version": version, "digest": digest, "workspace": workspace}:
                return ModelVersion(
                    name=name,
                    version=version,
                    digest=digest,
                    workspace=Path(workspace) if workspace else None,
                    cluster=None if workspace else self._target,
                )
            case _:
                raise _reject("`model` must be a string, or the whole result of the train task")


_TASKS: Final[dict[str, Callable[..., Plain]]] = {
    "train": _TaskClient.run_train,
    "deploy": _TaskClient.run_deploy,
    "wait": _TaskClient.run_wait,
    "predict": _TaskClient.run_predict,
}


def run_request(line: bytes) -> tuple[str, Plain]:
    """Run a task, and return `result` or `error` with its value.

    This changes the working directory and the environment of the process.
    """
    task = ""
    try:
        request = _parse_request(line)
        task = request["task"]
        return "result", _run(request)
    except SluiceError as error:
        codes = {"code": error.code, "cause_code": error.cause_code}
        return "error", {"message": str(error), **codes, "final": _is_final(task, error)}


def _parse_request(line: bytes) -> Plain:
    try:
        request = json.loads(line)
    except ValueError:
        request = None
    match request:
        case {"task": str(task), "arguments": dict()} if task in _TASKS:
            return dict(request)
    raise _reject(
        "standard input has no request that this version of Sluice supports; use the same version"
        " of sluice-client, and make `command` forward standard input, as `docker exec -i` does"
    )


@public
def _run(request: Plain) -> Plain:
    if directory := request.get("directory"):
        os.chdir(Path(directory).expanduser())
    set_variables(request.get("secrets", {}))
    return _TASKS[request["task"]](_TaskClient(**request.get("client", {})), **request["arguments"])


def _is_final(task: str, error: SluiceError) -> bool:
    """Return whether a retry would fail too. Missing or invalid data may be corrected by then."""
    if isinstance(error, RolloutError):
        return error.code != "AliasUnresolved"  # the registry may be unavailable
    if task in {"deploy", "wait"} and isinstance(error, InvalidInputError):
        return error.code != "ObjectBeingDeleted"
    return error.code == "InvalidTask" or error.code.startswith("Acceptance")


def _check_arguments(task: str, method: Callable[..., Any], arguments: Mapping[str, Any]) -> None:
    try:
        signature(method).bind(**arguments)
    except TypeError as error:
        known = ", ".join(signature(method).parameters)
        raise _reject(f"{task}: {error}; the arguments are {known}") from None


def _reject(message: str) -> InvalidInputError:
    return InvalidInputError(message, code="InvalidTask")
