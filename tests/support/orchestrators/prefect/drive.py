"""`drive.py SLUICE FOLDER` runs flows in the project's folder, and writes FOLDER/runs.json."""

import json
import sys
from pathlib import Path

import prefect_flow
from prefect import flow
from sluice_client.prefect import Runner, TaskError, train

program, folder = sys.argv[1], Path(sys.argv[2])
hanging = [sys.executable, str(Path(__file__).parents[1] / "hanging_program.py")]
tasks = {}


def record(task, run, state):
    result = state.result(raise_on_failure=False)
    tasks[task.name.removeprefix("sluice-")] = {
        "state": "success" if state.is_completed() else "failed",
        "tries": run.run_count,
        "result": result if state.is_completed() else None,
        "error": result.code if isinstance(result, TaskError) else state.name,
    }


def run(started, *arguments):
    tasks.clear()
    started(*arguments, return_state=True)
    return dict(tasks)


@flow
def retried():
    command = [*hanging, str(folder / "retried"), "exit"]
    train.with_options(retry_delay_seconds=[0])(Runner(command=command, secrets={"A": "sesame"}))


@flow
def timed_out():
    runner = Runner(command=[*hanging, str(folder / "timed-out"), "hang"])
    train.with_options(timeout_seconds=5, retries=0).submit(runner).wait()


for name in ("train", "deploy", "wait", "predict"):
    getattr(prefect_flow, name).on_completion(record)
    getattr(prefect_flow, name).on_failure(record)
runs = {
    "promoted": run(prefect_flow.loyal, program),
    "rolled_back": run(prefect_flow.loyal, program, "sluice-2.yaml"),
    "retried": run(retried),
    "timed_out": run(timed_out),
}
(folder / "runs.json").write_text(json.dumps(runs))
