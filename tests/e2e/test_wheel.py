"""Installation from the wheel, a checkout and a Git URL, and the tutorial in an empty folder."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path
from zipfile import ZipFile

import pytest
from support.eventually import eventually
from support.house import ROOT, version
from support.serving.process import free_ports

UV = ROOT / ".uv" / "bin" / "uv"
FILES = re.compile(r"`(\S+\.(?:py|yaml))`[^`]*?\n\n```(?:python|yaml)\n(.*?)```", re.DOTALL)
REQUEST = {
    "id": "first",
    "inputs": [
        {"name": "age", "shape": [1], "datatype": "INT64", "data": [35]},
        {"name": "monthly_minutes", "shape": [1], "datatype": "FP64", "data": [420.0]},
        {"name": "plan", "shape": [1], "datatype": "BYTES", "data": ["family"]},
    ],
}


def run(*command: str | Path, **more) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False, **more)
    assert done.returncode == 0, f"{command}\n{done.stdout[-2000:]}\n{done.stderr[-2000:]}"
    return done.stdout


@pytest.fixture(scope="module")
def wheel(tmp_path_factory) -> Path:
    """The wheel that `make wheel` builds."""
    folder = tmp_path_factory.mktemp("wheel")
    run(UV, "build", "--quiet", "--wheel", "distribution", "--out-dir", folder, cwd=ROOT)
    (built,) = folder.glob("*.whl")
    return built


@pytest.fixture(scope="module")
def environment(wheel, tmp_path_factory) -> dict[str, str]:
    """The variables after `uv tool install`, which adds only Sluice's own commands to PATH."""
    folder = tmp_path_factory.mktemp("tool")
    variables = os.environ | {
        "UV_TOOL_DIR": str(folder),
        "UV_TOOL_BIN_DIR": str(folder / "bin"),
        "PATH": f"{folder / 'bin'}:{os.defpath}",
        # bytecode is written on first use, which takes less time than compiling every library
        "PYTHONDONTWRITEBYTECODE": "",
    }
    run(UV, "tool", "install", "--quiet", "--python", sys.executable, wheel, env=variables)
    return variables


@pytest.mark.parametrize(
    "source",
    [str(ROOT), f"git+file://{ROOT}", f"git+file://{ROOT}#subdirectory=distribution"],
    ids=["checkout", "url", "subdirectory"],
)
def test_the_repository_installs_the_same_files_and_requirements_as_the_wheel(
    source, wheel, tmp_path
) -> None:
    run(UV, "pip", "install", "--quiet", "--no-deps", "--target", tmp_path, source, cwd=ROOT)
    with ZipFile(wheel) as archive:
        names = archive.namelist()
        metadata = f"sluice-{version()}.dist-info/METADATA"
        assert (tmp_path / metadata).read_bytes() == archive.read(metadata)
    assert {"sluice/__init__.py", "sluice_serving/runtime.py"} <= set(names)
    assert [name for name in names if not (tmp_path / name).exists()] == []


@pytest.mark.smoke
def test_the_tutorial_works_outside_of_the_checkout(environment, tmp_path) -> None:
    for name, content in FILES.findall((ROOT / "docs" / "get-started" / "tutorial.md").read_text()):
        if name != "sluice.yaml":
            (tmp_path / name).write_text(content)
    (port,) = free_ports(1)

    def sluice(*words: str) -> str:
        return run("sluice", *words, cwd=tmp_path, env=environment)

    run(sys.executable, "customers.py", cwd=tmp_path)
    assert version() in sluice("--version")
    sluice("init", "loyal")
    assert "models:/loyal/1" in sluice("train")
    sluice("rollout", "init", "loyal")
    sluice("up", "--port", str(port))
    try:
        sluice("apply", "-f", "loyal.yaml")
        sluice("rollout", "watch", "loyal", "--exit-code", "--timeout", "3m")
        url = f"http://127.0.0.1:{port}/v2/models/loyal/infer"
        asked = ("curl", "--silent", url, "--json", json.dumps(REQUEST))
        answer = eventually(lambda: json.loads(run(*asked))["outputs"])
        assert {one["name"] for one in answer} == {"prediction", "confidence"}
    finally:
        sluice("down")
