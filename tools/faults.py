"""Inject random one-line faults, and report which of them the first tier of tests catches.

Run `make coverage` first, in a checkout without changes. Each fault runs only the test files that
execute its line. The surviving faults are written to a patch, to try on the slower tiers.
"""

import argparse
import ast
import random
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from coverage import CoverageData

PATCH = Path("build/faults.patch")
_PAIRS = (("==", "!="), ("<", ">="), (">", "<="), ("is", "is not"), ("in", "not in"), ("and", "or"))
SWAPS = dict(_PAIRS) | {new: old for old, new in _PAIRS} | {"-": "+", "*": "/"}


class Fault(NamedTuple):
    """A line with another operator."""

    file: Path
    number: int
    line: bytes


def list_faults(file: Path) -> Iterator[Fault]:
    """Yield a fault for each comparison, condition, subtraction and product in a file."""
    source = file.read_bytes()
    lines = source.splitlines(keepends=True)
    for node in ast.walk(ast.parse(source)):
        if not isinstance(node, ast.Compare | ast.BoolOp | ast.BinOp):
            continue
        left, right, *_ = (one for one in ast.iter_child_nodes(node) if isinstance(one, ast.expr))
        line, start, end = lines[right.lineno - 1], left.end_col_offset, right.col_offset
        new = SWAPS.get(line[start:end].decode(errors="replace").strip())
        if new and left.end_lineno == right.lineno:
            yield Fault(file, right.lineno, line[:start] + f" {new} ".encode() + line[end:])


def try_fault(fault: Fault, data: CoverageData) -> bytes:
    """Return the fault as a patch if no test fails, or else nothing."""
    contexts = data.contexts_by_lineno(str(fault.file.resolve())).get(fault.number, ())
    files = Counter(one.partition("::")[0] for one in contexts if one)
    tests = [name for name, _ in files.most_common()]
    original = fault.file.read_bytes()
    lines = original.splitlines(keepends=True)
    lines[fault.number - 1] = fault.line
    fault.file.write_bytes(b"".join(lines))
    try:
        command = [sys.executable, "-m", "pytest", "-xq", "--tb=no", "--tier", "fast", *tests]
        if tests and subprocess.run(command, check=False).returncode:
            return b""
        return subprocess.check_output(["git", "diff", fault.file])
    finally:
        fault.file.write_bytes(original)


def main() -> None:
    """Print the result of each fault."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--count", type=int, default=20)
    given = parser.parse_args()
    data = CoverageData("build/coverage/data")
    data.read()
    if not data.measured_files():
        parser.error("there is no coverage data; run `make coverage`")
    files = sorted([*Path().glob("*/src/**/*.py"), *Path().glob("*/*/src/**/*.py")])
    faults = [fault for file in files for fault in list_faults(file)]
    patches = []
    for fault in random.Random(given.seed).sample(faults, given.count):
        patches.append(try_fault(fault, data))
        result = "SURVIVED" if patches[-1] else "CAUGHT"
        print(f"{result} {fault.file}:{fault.number}: {fault.line.decode().strip()}", flush=True)
    PATCH.write_bytes(b"".join(patches))
    print(f"{patches.count(b'')} of {given.count} were caught; the others are in {PATCH}")


if __name__ == "__main__":
    main()
