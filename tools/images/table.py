"""Write the table of image sizes and startup times in docs/internals/image-builds.md.

Sizes are measured on the files in the node's buildah store. Times come from
build/images/starts.json, which `pytest tests/images` writes.
"""

import json
import os
import subprocess
import sys
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PAGE = ROOT / "docs" / "internals" / "image-builds.md"
STARTS = ROOT / "build" / "images" / "starts.json"
HOME = Path(os.environ.get("SLUICE_NODE_HOME", Path.home() / ".cache" / "sluice" / "node"))
NAMES = ("operator", "components", "serving", "serving-v1", "ledger", "mlflow")
BEGIN, END = "<!-- by tools/images/table.py -->\n", "<!-- end -->\n"
HEAD = "| Image | Total, MB | Above the base, MB | First response, s |\n| --- | --- | --- | --- |\n"


def main() -> int:
    """Measure the images and write the page."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["tool"]["sluice"]
    starts = json.loads(STARTS.read_text(encoding="utf-8")) if STARTS.exists() else {}
    rows = []
    for name in NAMES:
        whole, ours = measure_image(f"sluice-{name}:{project['version']}")
        seconds = f"{starts[name]:.1f}" if name in starts else "not measured"
        rows.append(f"| `sluice-{name}` | {whole / 1e6:.0f} | {ours / 1e6:.0f} | {seconds} |\n")
    before, _, rest = PAGE.read_text(encoding="utf-8").partition(BEGIN)
    _, _, after = rest.partition(END)
    PAGE.write_text(before + BEGIN + HEAD + "".join(rows) + END + after, encoding="utf-8")
    return 0


def measure_image(reference: str) -> tuple[int, int]:
    """Return the size in bytes of all files of an image, and of those under /opt/sluice."""
    container = run_buildah("from", "--pull-never", f"localhost/{reference}")
    try:
        root = Path(run_buildah("mount", container))
        return measure_folder(root), measure_folder(root / "opt" / "sluice")
    finally:
        run_buildah("rm", container)


def measure_folder(folder: Path) -> int:
    """Return the size in bytes of a folder's files, counting each hard link separately."""
    files = (path for path in folder.rglob("*") if path.is_file() and not path.is_symlink())
    return sum(path.lstat().st_size for path in files)


def run_buildah(*arguments: str) -> str:
    """Run buildah on the node's image store, and return its output."""
    store = ("--root", HOME / "images", "--runroot", HOME / "state" / "run" / "buildah")
    done = subprocess.run(
        ["buildah", *store, *arguments], check=True, stdout=subprocess.PIPE, text=True
    )
    return done.stdout.strip()


if __name__ == "__main__":
    sys.exit(main())
