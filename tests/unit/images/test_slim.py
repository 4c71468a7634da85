"""tools/images/slim.py removes what an image never uses, and keeps the rest working."""

import subprocess
import sys
from importlib.metadata import Distribution
from pathlib import Path

import yaml
from support.house import ROOT

SITE = Path("lib/python3.11/site-packages")


def install(environment: Path, name: str, files: dict[str, bytes]) -> None:
    record = f"{name}-1.dist-info/RECORD"
    listed = "".join(f"{path},,\n" for path in (*files, record))
    for path, content in (files | {record: listed.encode()}).items():
        (environment / SITE / path).parent.mkdir(parents=True, exist_ok=True)
        (environment / SITE / path).write_bytes(content)


def slim(environment: Path) -> None:
    script = ROOT / "tools" / "images" / "slim.py"
    subprocess.run([sys.executable, "-S", script, environment], check=True)


def test_unused_files_are_removed_from_the_disk_and_the_record(tmp_path: Path) -> None:
    kept = {"a/__init__.py", "a/tests.py", "a/testing/x.py", "a-1.dist-info/licenses/notice.h"}
    unused = {"a/tests/data/x.csv", "a/include/x.h", "a/_fast.pyx"}
    install(tmp_path, "a", dict.fromkeys(kept | unused, b""))
    slim(tmp_path)
    site = tmp_path / SITE
    listed = {str(file) for file in Distribution.at(site / "a-1.dist-info").files or []}
    assert listed == kept | {"a-1.dist-info/RECORD", "a-1.dist-info/SLIMMED"}
    left = {path.name for path in (site / "a").iterdir()}
    assert left == {"__init__.py", "__pycache__", "testing", "tests.py"}


def test_a_later_installation_changes_no_file_of_an_earlier_layer(tmp_path: Path) -> None:
    install(tmp_path, "a", {"a/__init__.py": b"", "a/invalid.py": b"print 1"})
    slim(tmp_path)
    earlier = {path: path.stat().st_ctime_ns for path in tmp_path.rglob("*") if path.is_file()}
    install(tmp_path, "b", {"b/__init__.py": b""})
    slim(tmp_path)
    assert {path: path.stat().st_ctime_ns for path in earlier} == earlier
    assert len(list(tmp_path.rglob("*.pyc"))) == 2


def test_a_library_works_without_its_debug_symbols(tmp_path: Path) -> None:
    package = Path(yaml.__file__).parent
    files = {f"yaml/{path.name}": path.read_bytes() for path in package.glob("*.*")}
    script = b"INPUT(libc.so.6)".ljust(200_000)
    install(tmp_path, "yaml", files | {"yaml/script.so": script})
    slim(tmp_path)
    (library,) = (tmp_path / SITE).glob("yaml/_yaml.*.so")
    assert library.stat().st_size < len(files[f"yaml/{library.name}"]) / 2
    assert library.with_name("script.so").read_bytes() == script
    code = "import yaml; print(yaml.load('a: [1]', yaml.CSafeLoader))"
    environment = {"PYTHONPATH": str(tmp_path / SITE)}
    printed = subprocess.check_output([sys.executable, "-S", "-c", code], env=environment)
    assert printed == b"{'a': [1]}\n"
