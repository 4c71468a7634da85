"""The output and the exit code of commands on the state that earlier releases stored."""

import json
import shlex
import tomllib
from pathlib import Path

import pytest
from support.corpus import enter_state, format_json, normalize
from support.messages import assert_message
from support.seams import run_command

SESSIONS = tomllib.loads(Path(__file__).with_name("sessions.toml").read_text())
JSON = " [-o json]"


def record(command):
    done = run_command(Path.cwd(), *shlex.split(command))
    output = done.stdout
    if command.endswith("-o json") and output:
        output = format_json(json.loads(output)).removeprefix("\n") + "\n"
    errors = "".join(f"! {line}" for line in done.stderr.splitlines(keepends=True))
    return normalize(f"$ sluice {command}\n{output}{errors}exit {done.returncode}\n")


@pytest.mark.parametrize("output", ["text", "json"])
@pytest.mark.parametrize("name", SESSIONS)
def test_a_session_prints_what_was_recorded(stored, tmp_path, name, output):
    session, transcript = SESSIONS[name], []
    with enter_state(stored, tmp_path / "work", session["home"], is_running="running" in session):
        for line in session["commands"].splitlines():
            command = line.removesuffix(JSON)
            if output == "text":
                transcript.append(record(command))
            elif command != line:
                transcript.append(record(f"{command} -o json"))
            elif "running" not in session:
                record(command)  # later commands depend on its changes
    assert_message("\n".join(transcript))
