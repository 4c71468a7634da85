"""Measures the CPU time and memory of commands and of the plain scripts that they replace.

CPU time is the user and system time of a command and its children, and memory is the peak of its
largest process. The programs alternate, and the median is reported.
"""

import argparse
import json
import os
import shlex
import shutil
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory, TemporaryFile

import psutil

RESULTS = Path(__file__).resolve().parents[3] / "build" / "bench"
GROWTH = 10
Costs = dict[str, list[float]]
"""The CPU seconds and MiB of each program."""


@dataclass(frozen=True, slots=True)
class Case:
    """A shell command, and the plain Python script that it is compared with, if there is one."""

    prepare: Callable[..., None]
    """Fills the current folder, given a size if there is one. Each run starts from a copy of it."""
    command: str
    script: str = ""
    limit: float | None = None
    """The target for the ratio of their CPU times."""
    is_repeated: bool = False
    """Whether a second call is measured."""
    size: int = 0
    """The usual size of the input. The case also runs on `GROWTH` times as much."""
    base: Callable[[], None] | None = None
    """Runs before `prepare`, once for all sizes."""
    is_served: bool = False
    """Whether `sluice up` serves `churn`. Its processes count, except for their start."""


def run(command: str) -> tuple[float, float]:
    """Run a shell command, and return its CPU seconds and its peak memory in MiB."""
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    environment = {**os.environ, "OMP_NUM_THREADS": "1", "PATH": path}
    with TemporaryFile("w+") as log:
        child = subprocess.Popen(command, shell=True, env=environment, stdout=log, stderr=log)
        _, child.returncode, usage = os.wait4(child.pid, 0)
        if child.returncode:
            log.seek(0)
            raise SystemExit(f"{command} failed:\n{log.read()}")
    return usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024


def python(*arguments: object) -> str:
    """Return the shell command that runs Python source with its arguments."""
    return shlex.join(["python", "-c", *map(str, arguments)])


def run_python(*arguments: object) -> None:
    """Run Python source to prepare a case."""
    run(python(*arguments))


@contextmanager
def serve() -> Iterator[None]:
    """Run local mode in the current folder, on the free port that the file `port` names."""
    with socket.create_server(("127.0.0.1", 0)) as probe:
        Path("port").write_text(str(probe.getsockname()[1]))
    try:
        run("sluice up --port $(cat port)")
        yield
    finally:
        run("sluice down")


def read_services() -> tuple[float, float]:
    """Return the CPU seconds so far and the largest size of local mode's processes."""
    here = str(Path.cwd())
    found = psutil.process_iter(["cwd", "cmdline", "cpu_times", "memory_info"], ad_value="")
    others = (one.info for one in found if one.pid != os.getpid())
    own = [one for one in others if here in f"{one['cwd']}{one['cmdline']}"]
    seconds = sum(sum(one["cpu_times"][:4]) for one in own)
    return seconds, max(one["memory_info"].rss for one in own) / 2**20


def measure(case: Case) -> tuple[float, float]:
    """Return the cost of a case's command, including the work that it causes in local mode."""
    if case.is_repeated:
        run(case.command)
    if not case.is_served:
        return run(case.command)
    with serve():
        run("sluice rollout watch churn")
        start, own, end = read_services(), run(case.command), read_services()
        return own[0] + end[0] - start[0], max(own[1], end[1])


def restore(work: Path, steps: Sequence[partial[None]]) -> None:
    """Enter a folder with the result of these steps. Each runs once, and its result is saved."""
    saved = work.with_name("-".join(f"{step.func.__name__}{step.args}" for step in steps) or "none")
    if not steps:
        saved.mkdir(parents=True, exist_ok=True)
    elif not saved.exists():
        restore(work, steps[:-1])
        steps[-1]()
        shutil.copytree(work, saved, symlinks=True)
    shutil.rmtree(work, ignore_errors=True)
    os.chdir(shutil.copytree(saved, work, symlinks=True))


def run_case(case: Case, size: int, folder: Path, runs: int, before: list[Path]) -> Costs:
    """Return the median cost of the script and of each version of the command."""
    steps = [partial(case.base)] if case.base else []
    steps.append(partial(case.prepare, size) if size else partial(case.prepare))
    versions = {"now": ""}
    for copy in before:
        sources = (one for depth in ("*/src", "*/*/src") for one in copy.glob(depth))
        versions[copy.name] = os.pathsep.join(map(str, sources))
    names = ["script", *versions] if case.script else [*versions]
    costs: dict[str, list[tuple[float, float]]] = {name: [] for name in names}
    for name in names * runs:
        version = name if name in versions else "now"
        os.environ["PYTHONPATH"] = versions[version]
        restore(folder / version / "work", steps)  # older code cannot read a newer project
        costs[name].append(measure(case) if name in versions else run(python(case.script)))
    return {name: [*map(median, zip(*some, strict=True))] for name, some in costs.items()}


def format_costs(costs: Costs) -> str:
    """Return the cost of each program, with its ratio to the script."""
    ratios = {
        n: f" ({s / costs['script'][0]:.1f}x)" for n, (s, _) in costs.items() if "script" in costs
    }
    return "; ".join(
        f"{n} {s:.2f} s{ratios.get(n, '')}, {m:.0f} MiB" for n, (s, m) in costs.items()
    )


def judge(case: Case, costs: list[Costs]) -> tuple[str, bool]:
    """Return the claim about a case, and whether it holds."""
    if case.limit:
        (one,) = costs
        holds = one["now"][0] <= case.limit * one["script"][0]
        return f"{format_costs(one)}; target {case.limit:g}x", holds
    small, large = costs
    growth = large["now"][0] / small["now"][0]
    parts = f"at {case.size:,}: {format_costs(small)}; at {GROWTH}x: {format_costs(large)}"
    return f"{parts}; grows {growth:.1f}x", growth <= GROWTH


def report(title: str, description: str, cases: Mapping[str, Case]) -> int:
    """Measure, print and save the costs. Return 1 if a command misses its target."""
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("cases", nargs="*", metavar="CASE", help=", ".join(cases))
    parser.add_argument("--runs", type=int, default=3, help="runs of each command")
    parser.add_argument(
        "--before", type=Path, nargs="+", default=[], help="also measure copies of other commits"
    )
    parser.add_argument("--quick", action="store_true", help="one run of the first case")
    given = parser.parse_args()
    if unknown := set(given.cases) - cases.keys():
        parser.error(f"no such case: {', '.join(sorted(unknown))}")
    runs, before = 1 if given.quick else given.runs, [one.resolve() for one in given.before]
    rows, claims = {}, []
    with TemporaryDirectory() as folder:
        for name in given.cases or [*cases][: 1 if given.quick else None]:
            case = cases[name]
            sizes = sorted({case.size, GROWTH * case.size})
            rows[name] = [run_case(case, size, Path(folder), runs, before) for size in sizes]
            claim, holds = judge(case, rows[name])
            claims.append({"claim": f"{name}: {claim}", "holds": holds})
            print(f"{'holds' if holds else 'FAILS'}: {name}: {claim}", flush=True)
    RESULTS.mkdir(parents=True, exist_ok=True)
    result = {"name": title, "runs": runs, "rows": rows, "claims": claims}
    (RESULTS / f"{title}.json").write_text(json.dumps(result, indent=2))
    return 0 if all(claim["holds"] for claim in claims) else 1
