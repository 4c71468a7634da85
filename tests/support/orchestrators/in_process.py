"""A `Runner` whose tasks run in the test process, which saves the imports of `sluice`."""

import json

import pytest
from sluice._tasks import run_request
from sluice_client import task_process, tasks


class InProcessRunner(tasks.Runner):
    """Requests and results are still JSON. Do not use it with `directory` or `secrets`."""

    def _run(self, task, arguments):
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(tasks, "run_task", _run_here)
            return super()._run(task, arguments)


def _run_here(_command, request, *_):
    kind, value = run_request(task_process._encode(request))
    if kind == "error":
        raise tasks.TaskError(value["message"], code=value["code"], is_final=value["final"])
    return json.loads(json.dumps(value))
