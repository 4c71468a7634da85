"""How a `Runner` starts, reads and stops its program."""

import logging
import pickle
import subprocess
import sys
from datetime import date
from pathlib import Path

import psutil
import pytest
from sluice_client import task_process
from sluice_client.tasks import Runner, TaskError
from support.eventually import eventually
from support.messages import raises

PRELUDE = """
import json, os, signal, subprocess, sys
request = json.loads(sys.stdin.readline())
def send(kind, value): print(json.dumps({"sluice": kind, "value": value}), flush=True)
"""


def build_command(code):
    return [sys.executable, "-S", "-c", PRELUDE + code]


def build_runner(code, lines=None, **settings):
    lines = [] if lines is None else lines
    return Runner(command=build_command(code), log=lambda *line: lines.append(line), **settings)


def test_arguments_and_secrets_reach_the_program_as_text_and_not_as_words(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", "libraries-of-airflow")
    code = 'send("result", request | {"words": sys.argv[1:], "path": os.getenv("PYTHONPATH")})'
    text = "-f 'a b'; $(date) `id` {{ ds }} %s\n\u00e9"

    seen = build_runner(code, secrets={"TOKEN": "sesame"}, namespace="ml").predict(
        "churn", Path("in.csv"), text, keep=("id",)
    )

    wanted = {"model": "churn", "data": "in.csv", "output": text, "keep": ["id"]}
    assert (seen["arguments"], seen["client"]["namespace"]) == (wanted, "ml")
    assert (seen["words"], seen["path"], seen["secrets"]) == (["task"], None, {"TOKEN": "sesame"})


def test_progress_is_logged_while_the_program_runs_and_a_cancellation_lets_it_clean_up(tmp_path):
    code = f'send("warning", "waiting"); sys.stdin.read(); open({str(tmp_path / "clean")!r}, "w")'
    lines = []
    with raises(TaskError, "TaskStopped"):
        build_runner(code, lines, is_cancelled=lambda: bool(lines)).train()
    assert lines == [(logging.WARNING, "waiting")]
    assert (tmp_path / "clean").exists()


def test_an_interrupt_kills_a_program_that_does_not_stop(monkeypatch):
    monkeypatch.setattr(task_process, "STOP_SECONDS", 0.01)

    def interrupt(_level, pid):
        raise KeyboardInterrupt(pid)

    command = build_command("print(os.getpid(), flush=True); signal.pause()")
    with pytest.raises(KeyboardInterrupt) as raised:
        Runner(command=command, log=interrupt).train()
    assert not psutil.pid_exists(int(str(raised.value)))


def test_the_program_is_stopped_if_its_caller_is_killed(tmp_path):
    code = f'print("up", flush=True); sys.stdin.read(); open({str(tmp_path / "clean")!r}, "w")'
    caller = (
        "import os; from sluice_client.tasks import Runner;"
        f"Runner(command={build_command(code)!r}, log=lambda *_: os.kill(os.getpid(), 9)).train()"
    )
    assert subprocess.run([sys.executable, "-c", caller], check=False).returncode == -9
    eventually((tmp_path / "clean").exists)


def test_other_output_is_logged_and_a_child_that_keeps_it_open_does_not_block_the_result():
    code = r"""
subprocess.Popen(["cat"])
os.write(2, b"caf\xe9"); print('{"value": 1}')
send("result", {"auc": float("nan"), "long": "x" * 200_000})
"""
    lines = []
    assert build_runner(code, lines).train() == {"auc": None, "long": "x" * 200_000}
    assert sorted(text for _, text in lines) == ["caf\ufffd", '{"value": 1}']


def test_secrets_are_hidden_in_the_log_and_in_an_error_that_can_be_stored():
    code = 'print("a sesame"); send("error", {"message": "b sesame", "code": "No", "final": True})'
    lines = []
    runner = build_runner(code, lines, secrets={"TOKEN": "sesame", "SHORT": "b"})
    with pytest.raises(TaskError) as raised:
        runner.train()
    error = pickle.loads(pickle.dumps(raised.value))
    assert (str(error), error.code, error.is_final) == ("b *** [No]", "No", True)
    assert lines == [(logging.INFO, "a ***")]
    assert "TOKEN" not in repr(runner)


def test_a_missing_program_names_the_setting(tmp_path):
    with raises(TaskError, "TaskNotStarted", "my sluice", "`command`"):
        Runner(command=tmp_path / "my sluice").train()


def test_a_program_without_a_result_is_reported_with_its_last_line_and_can_be_retried():
    with pytest.raises(TaskError, match=r"status 1 .*No such command") as raised:
        build_runner('sys.exit("No such command")').train()
    assert (raised.value.code, raised.value.is_final) == ("TaskExited", False)


@pytest.mark.parametrize(
    ("settings", "options", "named"),
    [({}, {"config": {"since": date(2026, 1, 1)}}, "date"), ({"secrets": {"A": 1}}, {}, "secrets")],
)
def test_a_value_that_cannot_be_sent_is_rejected(settings, options, named):
    with raises(TaskError, "InvalidTask", named):
        Runner(**settings).train(**options)
