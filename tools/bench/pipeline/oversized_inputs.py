"""Check that oversized and malformed inputs are refused within 15 CPU seconds and 1 GiB.

Each input is generated and given to `sluice init --from`, or to `sluice package --from` if it is a
model. CPU time includes starting the command and its child processes. Memory is the peak of the
largest process, and at least that of this script, which a child inherits. The address space is
limited to 4 GiB, so a failure does not exhaust the machine.

Usage: `python tools/bench/pipeline/oversized_inputs.py [--quick] [NAME ...]`; writes
build/bench/oversized-inputs.json. Takes about a minute.
"""

import argparse
import gzip
import io
import json
import os
import resource
import subprocess
import sys
import zipfile
import zlib
from collections.abc import Callable, Iterable
from dataclasses import asdict, dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import fastavro
import pyarrow as pa
import pyarrow.parquet as pq
from rich.console import Console
from rich.table import Table

RESULT: Final = Path(__file__).resolve().parents[3] / "build" / "bench" / "oversized-inputs.json"
MOST_SECONDS: Final = 15
MOST_MEBIBYTES: Final = 1024
MIB: Final = 2**20
WIDE: Final = [*(f"c{number}" for number in range(30_000)), "y"]
SYNC: Final = bytes(range(16))
OFFICE: Final = "http://schemas.openxmlformats.org/officeDocument/2006/relationships"


@dataclass(frozen=True, slots=True, kw_only=True)
class Run:
    """The result for one input."""

    name: str
    size: int
    seconds: float
    mebibytes: int
    code: str
    """The error code, or empty if the command succeeded or crashed."""


def main() -> int:
    """Run each input, then print and save the results. Return 1 if a claim does not hold."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", help=f"any of {', '.join(INPUTS)} (default: all)")
    parser.add_argument("--quick", action="store_true", help="only the first two inputs")
    given = parser.parse_args()
    if unknown := set(given.names) - set(INPUTS):
        parser.error(f"there is no input {min(unknown)}")
    runs = [measure(name) for name in given.names or list(INPUTS)[: 2 if given.quick else None]]
    table = Table("input", "KiB", "CPU s", "peak MiB", "refused as")
    for run in runs:
        cells = (f"{run.size // 1024:,}", f"{run.seconds:.1f}", f"{run.mebibytes:,}")
        table.add_row(run.name, *cells, run.code or "NOT REFUSED")
    seconds, mebibytes = max(run.seconds for run in runs), max(run.mebibytes for run in runs)
    refused = sum(bool(run.code) for run in runs)
    claim = (
        f"{refused} of {len(runs)} oversized inputs refused, within {seconds:.1f} CPU s and "
        f"{mebibytes:,} MiB; at most {MOST_SECONDS} s and {MOST_MEBIBYTES:,} MiB"
    )
    holds = refused == len(runs) and seconds <= MOST_SECONDS and mebibytes <= MOST_MEBIBYTES
    rows, claims = [asdict(run) for run in runs], [{"claim": claim, "holds": holds}]
    RESULT.parent.mkdir(parents=True, exist_ok=True)
    record = {"name": RESULT.stem, "rows": rows, "claims": claims}
    RESULT.write_text(json.dumps(record, indent=2) + "\n")
    console = Console()
    console.print(table)
    console.print(f"{'holds' if holds else 'FAILS'}: {claim}", markup=False)
    return 0 if holds else 1


def measure(name: str) -> Run:
    """Write an input, and run the command on it as a user would."""
    words = ["package", "--data", "sample.csv"] if "model" in name else ["init", "oversized"]
    program = str(Path(sys.executable).with_name("sluice"))
    command = [program, *words, "--from", name, "--target", "y"]
    with TemporaryDirectory() as scratch:
        folder = Path(scratch)
        size = (folder / name).write_bytes(INPUTS[name]())
        (folder / "sample.csv").write_text("x,y\n1,0\n2,1\n")
        with (folder / "log").open("wb") as log:
            process = subprocess.Popen(command, cwd=folder, stdout=log, stderr=log)
            resource.prlimit(process.pid, resource.RLIMIT_AS, (4096 * MIB, 4096 * MIB))
            resource.prlimit(process.pid, resource.RLIMIT_CPU, (4 * MOST_SECONDS, 4 * MOST_SECONDS))
            _, status, used = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        output = (folder / "log").read_text(encoding="utf-8").strip()
    is_refused = process.returncode == 1 and "Traceback" not in output and output.endswith("]")
    return Run(
        name=name,
        size=size,
        seconds=round(used.ru_utime + used.ru_stime, 1),
        mebibytes=used.ru_maxrss // 1024,
        code=output[:-1].rpartition("[")[2] if is_refused else "",
    )


def build_workbook(rows: Iterable[str], shared: str = "a") -> bytes:
    """Return a workbook with these rows of XML below a header, and one shared string."""
    header = "".join(f'<c t="inlineStr"><is><t>{name}</t></is></c>' for name in "xy")
    link = '<Relationships><Relationship Id="a" Type="{}/{}" Target="{}"/></Relationships>'
    sheets = '<sheets><sheet name="Data" sheetId="1" r:id="a"/></sheets>'
    cells = f"<sheetData><row>{header}</row>{''.join(rows)}</sheetData>"
    parts = {
        "[Content_Types].xml": "<Types/>",
        "_rels/.rels": link.format(OFFICE, "officeDocument", "xl/workbook.xml"),
        "xl/workbook.xml": f'<workbook xmlns:r="{OFFICE}">{sheets}</workbook>',
        "xl/_rels/workbook.xml.rels": link.format(OFFICE, "worksheet", "worksheets/data.xml"),
        "xl/sharedStrings.xml": f"<sst><si><t>{shared}</t></si></sst>",
        "xl/worksheets/data.xml": f"<worksheet>{cells}</worksheet>",
    }
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w", zipfile.ZIP_DEFLATED) as archive:
        for name, text in parts.items():
            archive.writestr(name, text)
    return packed.getvalue()


def repeat_shared_string(rows: int) -> bytes:
    """Return a workbook in which each row has the same text of 32,000 characters."""
    return build_workbook(['<row><c t="s"><v>0</v></c><c><v>1</v></c></row>'] * rows, "n" * 32_000)


def build_avro(blocks: int, mebibytes: int) -> bytes:
    """Return an Avro file of compressed blocks, each with one long string."""
    packed, length = io.BytesIO(), io.BytesIO()
    schema = {"type": "record", "name": "row", "fields": [{"name": "y", "type": "string"}]}
    fastavro.writer(packed, schema, [], codec="deflate", sync_marker=SYNC)
    fastavro.schemaless_writer(length, "long", mebibytes * MIB)
    deflater = zlib.compressobj(wbits=-zlib.MAX_WBITS)
    start, part = (
        deflater.compress(content) + deflater.flush(zlib.Z_FULL_FLUSH)
        for content in (length.getvalue(), b"n" * MIB)
    )
    block = start + part * mebibytes + deflater.flush()
    for _ in range(blocks):
        fastavro.schemaless_writer(packed, "long", 1)
        fastavro.schemaless_writer(packed, "bytes", block)
        packed.write(SYNC)
    return packed.getvalue()


def build_wide_parquet() -> bytes:
    """Return a Parquet file of 30,000 columns."""
    packed = io.BytesIO()
    pq.write_table(pa.table(dict.fromkeys(WIDE, pa.array([0, 1]))), packed)
    return packed.getvalue()


def join_lines(lines: Iterable[str]) -> bytes:
    """Return the lines as the content of a file."""
    return "".join(f"{line}\n" for line in lines).encode()


INPUTS: Final[dict[str, Callable[[], bytes]]] = {
    "stray-cell.xlsx": lambda: build_workbook(
        ['<row r="999999"><c r="BZ999999"><v>1</v></c></row>']
    ),
    "wide.csv": lambda: join_lines([",".join(WIDE), *[",".join("1" * len(WIDE))] * 20]),
    "wide.parquet": build_wide_parquet,
    "strings-300MB.xlsx": lambda: repeat_shared_string(9500),
    "strings-3GB.xlsx": lambda: repeat_shared_string(100_000),
    "one-block.avro": lambda: build_avro(1, 3000),
    "many-blocks.avro": lambda: build_avro(300, 10),
    "keys.jsonl": lambda: join_lines(f'{{"y": 1, "of": {{"{n}": 1}}}}' for n in range(200_000)),
    "spaces.json.gz": lambda: gzip.compress(b"[{") + gzip.compress(b" " * MIB) * 3000,
    "deep.json": lambda: b"[" * MIB + b"]" * MIB,
    "deep-model.json": lambda: b'{"learner":' * 300_000 + b"0" + b"}" * 300_000,
}


if __name__ == "__main__":
    sys.exit(main())
