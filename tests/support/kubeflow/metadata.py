"""Makes the local runner pass artifact metadata between steps as Kubeflow's backend does.

Source: backend/src/v2/metadata/converter.go of Kubeflow Pipelines 2.17
"""

import json
from contextlib import contextmanager

import pytest
from kfp.local import subprocess_task_handler


@contextmanager
def pass_metadata_like_the_backend():
    """Convert the metadata of every step's input artifacts inside the block."""
    handler = subprocess_task_handler.SubprocessTaskHandler

    def build_handler(*, full_command, **others):
        command = list(full_command)
        at = command.index("--executor_input") + 1
        given = json.loads(command[at])
        for listed in given.get("inputs", {}).get("artifacts", {}).values():
            for artifact in listed["artifacts"]:
                artifact["metadata"] = {
                    k: _store(v) for k, v in artifact.get("metadata", {}).items()
                }
        command[at] = json.dumps(given)
        return handler(full_command=command, **others)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(subprocess_task_handler, "SubprocessTaskHandler", build_handler)
        yield


def _store(value):
    assert value is not None, "the backend cannot store null"
    if isinstance(value, dict | list):
        return {"struct" if isinstance(value, dict) else "list": value}
    return value if isinstance(value, str) else float(value)
