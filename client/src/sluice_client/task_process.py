"""Runs `sluice task`, which reads one JSON request and writes one JSON message per line.

The program stops when its standard input is closed. Unlike a signal, that also reaches it through
`ssh` or `docker exec`, and when this process is killed without a chance to clean up.
"""

import json
import logging
import os
import selectors
import signal
import subprocess
from collections.abc import Callable, Generator, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from typing import Any, Final

from sluice_client.errors import TaskError

Log = Callable[[int, str], object]
STOP_SECONDS = 20.0
"""How long the program may clean up before it is killed."""
_POLL_SECONDS: Final = 0.2
"""Reads never block for longer, because Prefect's timeouts cannot interrupt a blocked thread."""
_SHORTEST_SECRET: Final = 5
"""Hiding a shorter value would garble the log."""
_OWN_VARIABLES: Final = frozenset({"PYTHONPATH", "PYTHONHOME"})
"""These would load the orchestrator's libraries into Sluice's environment."""
_LEVELS: Final = {"progress": logging.INFO, "warning": logging.WARNING}


def log_to_logger(level: int, text: str) -> None:
    """Write a line of progress to the logger `sluice`."""
    logging.getLogger("sluice").log(level, "%s", text)


def run_task(
    command: list[str], request: Mapping[str, Any], log: Log, is_cancelled: Callable[[], bool]
) -> dict[str, Any]:
    """Send a request to the program, log its progress, and return its result.

    Raises:
        TaskError: The task failed, was cancelled, or could not be started.
    """
    encoded, secrets = _encode(request), request["secrets"]
    outcome: dict[str, Any] = {}
    last = "no output"
    with _start(command, encoded) as process, closing(_read(process, is_cancelled)) as lines:
        for line in lines:
            kind, value = _parse(line)
            if kind in _LEVELS:
                last = _hide(value, secrets)
                log(_LEVELS[kind], last)
            else:
                outcome[kind] = value
    if error := outcome.get("error"):
        codes = dict.fromkeys((error.get("cause_code") or error["code"], error["code"]))
        message = _hide(error["message"], secrets) + "".join(f" [{code}]" for code in codes)
        raise TaskError(
            message,
            code=error["code"],
            cause_code=error.get("cause_code", ""),
            is_final=error["final"],
        )
    if "result" not in outcome:
        raise TaskError(
            f"{command[0]} exited with status {process.returncode} and no result ({last}); check"
            " the task's log, and that `command` runs a version of Sluice that has `sluice task`",
            code="TaskExited",
        )
    return dict(outcome["result"])


def _encode(request: Mapping[str, Any]) -> bytes:
    secrets = request["secrets"]
    try:
        if isinstance(secrets, Mapping) and all(isinstance(one, str) for one in secrets.values()):
            return json.dumps(request, default=_to_plain, allow_nan=False).encode() + b"\n"
        problem = "`secrets` must map the names of variables to strings"
    except (TypeError, ValueError) as error:
        problem = f"{error}; use strings, paths, finite numbers, lists and dicts"
    raise TaskError(
        f"invalid arguments for {request['task']}: {problem}", code="InvalidTask", is_final=True
    )


def _to_plain(value: object) -> object:
    if isinstance(value, os.PathLike):
        return os.fspath(value)
    if isinstance(value, Mapping):
        return dict(value)
    raise TypeError(f"a {type(value).__name__} cannot be sent to another process")


@contextmanager
def _start(command: list[str], request: bytes) -> Iterator["subprocess.Popen[bytes]"]:
    """Run the program for the duration of the block."""
    try:
        process = subprocess.Popen(
            [*command, "task"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env={name: value for name, value in os.environ.items() if name not in _OWN_VARIABLES},
            start_new_session=True,  # Airflow kills its whole group, which would prevent clean-up
        )
    except OSError as error:
        raise TaskError(
            f"cannot start {error.filename}: {error.strerror}; install Sluice in an environment of"
            " its own, and set `command` to the path of its `sluice` program",
            code="TaskNotStarted",
        ) from None
    assert process.stdin
    with process:
        try:
            with suppress(BrokenPipeError):  # the program's output has the reason
                process.stdin.write(request)
                process.stdin.flush()
            yield process
        finally:
            _stop(process)


def _stop(process: "subprocess.Popen[bytes]") -> None:
    assert process.stdin
    try:
        with suppress(BrokenPipeError):
            process.stdin.close()
        with suppress(subprocess.TimeoutExpired):
            process.wait(STOP_SECONDS)
    finally:
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()


def _read(
    process: "subprocess.Popen[bytes]", is_cancelled: Callable[[], bool]
) -> Generator[str, None, None]:
    """Yield the lines of both outputs until the program exits. Its children may keep them open."""
    with selectors.DefaultSelector() as selector:
        for pipe in filter(None, (process.stdout, process.stderr)):
            selector.register(pipe, selectors.EVENT_READ, bytearray())
        while selector.get_map():
            if is_cancelled():
                raise TaskError("the task was stopped before it finished", code="TaskStopped")
            has_exited = process.poll() is not None
            ready = selector.select(0 if has_exited else _POLL_SECONDS)
            for key, _ in ready:
                yield from _split_lines(selector, key, os.read(key.fd, 1 << 16))
            for key in list(selector.get_map().values()) if has_exited and not ready else ():
                yield from _split_lines(selector, key, b"")


def _split_lines(
    selector: selectors.BaseSelector, key: selectors.SelectorKey, chunk: bytes
) -> list[str]:
    """Return the lines that a chunk completes. An empty chunk ends the output."""
    if not chunk:
        selector.unregister(key.fileobj)
    *lines, key.data[:] = (key.data + (chunk or b"\n")).split(b"\n")
    return [line.decode(errors="replace").rstrip() for line in lines if line.strip()]


def _parse(line: str) -> tuple[str, Any]:
    """Return the kind and the value of a message. Any other output counts as progress."""
    with suppress(ValueError):
        # A metric can be NaN, which Airflow's database would reject.
        message = json.loads(line, parse_constant=lambda _: None)
        if isinstance(message, dict) and message.keys() == {"sluice", "value"}:
            return message["sluice"], message["value"]
    return "progress", line


def _hide(text: str, secrets: Mapping[str, str]) -> str:
    parts = {part for value in secrets.values() for part in value.splitlines()}
    for part in sorted(parts, key=len, reverse=True):
        if len(part) >= _SHORTEST_SECRET:
            text = text.replace(part, "***")
    return text
