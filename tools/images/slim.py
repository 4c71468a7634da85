"""Remove what an image never uses from a virtual environment, and compile the rest to bytecode.

Usage: slim.py ENVIRONMENT

Distributions from earlier layers are not touched, because a changed file would be stored twice.
"""

import compileall
import csv
import fnmatch
import re
import struct
import sys
import warnings
from pathlib import Path

UNUSED = (
    # the libraries' own tests
    "*/tests/*",
    "joblib/test/*",
    "onnx/backend/test/*",
    # inputs for compilers, which the images do not have
    *(f"*.{suffix}" for suffix in ("a", "c", "cc", "cpp", "h", "hpp", "pxd", "pxi", "pyx")),
    # the C API of ONNX Runtime; the Python module contains a copy
    "onnxruntime/capi/libonnxruntime.so*",
    # tools that optimize language models
    "onnxruntime/transformers/*",
    # Arrow Flight, an RPC framework
    "pyarrow/*flight*",
    # copies of libraries that are loaded by their name with the major version
    "pyarrow/libarrow_python*.so",
    "pyarrow/libarrow_python*.so.*.*",
)
MARKER = "SLIMMED"
SHARED_LIBRARY = re.compile(r"\.so(\.\d+)*$")
ELF_64_BIT_LITTLE_ENDIAN = b"\x7fELF\x02\x01"
MIN_STRIPPED_BYTES = 100_000


def main(environment: str) -> None:
    """Slim and compile the distributions that were installed since the last call."""
    (site,) = Path(environment).glob("lib/python*/site-packages")
    for metadata in sorted(site.glob("*.dist-info")):
        if not (metadata / MARKER).exists():
            slim_distribution(metadata)
    warnings.simplefilter("ignore")
    # errors are ignored, because some libraries contain files that are not valid Python
    compileall.compile_dir(site, quiet=2, workers=0)


def slim_distribution(metadata: Path) -> None:
    """Remove a distribution's unused files and debug symbols, and update its list of files."""
    site, record = metadata.parent, metadata / "RECORD"
    unused = re.compile("|".join(fnmatch.translate(pattern) for pattern in UNUSED))
    kept = []
    for name, digest, size in csv.reader(record.read_text(encoding="utf-8").splitlines()):
        if unused.match(name) and ".dist-info/" not in name:  # licences always stay
            remove_file(site / name)
        elif SHARED_LIBRARY.search(name) and strip_symbols(site / name):
            kept.append((name, "", ""))
        else:
            kept.append((name, digest, size))
    (metadata / MARKER).touch()
    kept.append((f"{metadata.name}/{MARKER}", "", ""))
    with record.open("w", encoding="utf-8", newline="") as file:
        csv.writer(file, lineterminator="\n").writerows(kept)


def remove_file(path: Path) -> None:
    """Remove a file and the folders that become empty, which would import as empty packages."""
    path.unlink(missing_ok=True)
    for folder in path.parents:
        try:
            folder.rmdir()
        except OSError:
            return


def strip_symbols(path: Path) -> bool:
    """Truncate a shared library after its last segment, and return whether it changed.

    The dynamic loader reads only the segments. Debug information and the section table follow
    them. Unlike `strip`, which the base image lacks, this never moves or rewrites loaded bytes.
    """
    with path.open("rb") as file:
        header = file.read(64)
        if not header.startswith(ELF_64_BIT_LITTLE_ENDIAN):
            return False
        table, entry_size, count = struct.unpack_from("<Q14xHH", header, 32)
        file.seek(table)
        segments = [struct.unpack_from("<8xQ16xQ", file.read(entry_size)) for _ in range(count)]
    end = max(table + entry_size * count, *(offset + size for offset, size in segments))
    if path.stat().st_size - end < MIN_STRIPPED_BYTES:
        return False
    with path.open("r+b") as file:
        # clear the position and the size of the section table
        file.write(header[:40] + bytes(8) + header[48:60] + bytes(4))
        file.truncate(end)
    return True


if __name__ == "__main__":
    main(*sys.argv[1:])
