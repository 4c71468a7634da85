"""Installation from the wheel, a checkout and a Git URL, and the Python API in an empty folder."""

import html
import json
import os
import re
import subprocess
import sys
from pathlib import Path
from zipfile import ZipFile

import pytest
import yaml
from packaging.version import Version
from sluice.services.installation.registry_access import open_registry
from sluice.services.installation.target import Target
from sluice_components.register.stage import digest_model
from sluice_components.registry import folder_of
from sluice_package.package import ModelPackage
from support.console.client import ConsoleClient, Html
from support.eventually import eventually
from support.house import ROOT, version
from support.notebook import run_notebook
from support.portable import remove_linux_calls_from
from support.serving.process import free_ports

UV = ROOT / ".uv" / "bin" / "uv"
PIP = (ROOT / ".uv" / "bin" / "pip", "--python", sys.executable)
TOOL_OPTIONS = ("--quiet", "--python", sys.executable, "--constraints", ROOT / "constraints.txt")
CHURN = "/deployments/default/churn"
SCREENS = (
    *("/", "/incidents", "/features", "/audit", CHURN),
    *(f"{CHURN}/{tab}" for tab in ("approval", "monitor", "history", "review")),
    *(f"/static/{name}" for name in ("sluice.css", "console.js", "icon.svg")),
)
DATA = """
from sklearn.datasets import make_classification
import pandas as pd
features, left = make_classification(1000, 4, random_state=0)
df = pd.DataFrame(features, columns=["age", "tenure", "minutes", "charges"])
df["Churn"] = pd.Series(left).map({0: "No", 1: "Yes"})
truth = df["Churn"].head()
"""
EXAMPLE = """
import sluice
run = sluice.train(df, target="Churn", name="churn")   # a DataFrame, a path or a project
client = sluice.Client()                               # local; or Client(namespace=...) for a cluster
client.deploy(run.model).wait()
result = client.predict("churn", df.head())            # a DataFrame with request ids
client.label(result.request_id, truth)
client.rollout("churn").explain()
"""  # noqa: E501


def run(*command: str | Path, **more) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False, **more)
    assert done.returncode == 0, f"{command}\n{done.stdout[-2000:]}\n{done.stderr[-2000:]}"
    return done.stdout


def find_python(environment: dict[str, str]) -> Path:
    return Path(environment["UV_TOOL_DIR"], "sluice", "bin", "python")


def check_console(inside: dict) -> None:
    """Request every screen and asset, with the wheel's versions of FastAPI."""
    command = ["sluice", "console", "--port", "0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, **inside) as server:
        try:
            address = server.stdout.readline().strip()
            base = address.partition("/?")[0]
            with ConsoleClient(base_url=base, timeout=120, trust_env=False) as console:
                console.get(address)
                assert set(SCREENS) <= crawl(console)
                eventually(lambda: "roc_auc" in console.get(f"{CHURN}/approval").text, within=120)
                assert "page" in console.read("/?page=x", 400)["cause"]
                assert "expired" in Html(console.post(f"{CHURN}/actions/pause?revision=a"))["cause"]
        finally:
            server.terminate()


def crawl(console: ConsoleClient) -> set[str]:
    """Request one address of each path that the pages refer to, and return the paths."""
    found, waiting = {"/"}, ["/"]
    while waiting:
        response = console.get(waiting.pop())
        assert response.status_code == 200, f"{response.url}\n{response.text}"
        for link in map(html.unescape, re.findall(r'(?:href|src)="([^"#]+)', response.text)):
            assert re.match("/(?!/)", link), f"{response.url} refers to another origin"
            if (path := link.partition("?")[0]) not in found:
                found.add(path)
                waiting.append(link)
    return found


@pytest.fixture(scope="module")
def wheel(tmp_path_factory) -> Path:
    """The wheel that `make wheel` builds."""
    folder = tmp_path_factory.mktemp("wheel")
    run(UV, "build", "--quiet", "--wheel", "distribution", "--out-dir", folder, cwd=ROOT)
    (built,) = folder.glob("*.whl")
    return built


@pytest.fixture(scope="module")
def git_url(tmp_path_factory) -> str:
    """The URL of a repository with the working tree, so that uncommitted changes are tested."""
    folder = tmp_path_factory.mktemp("repository")
    run("git", "init", folder)
    git = ("git", f"--git-dir={folder}/.git", f"--work-tree={ROOT}")
    settings = ("-c", "user.name=Test", "-c", "user.email=test@example.com")
    run(*git, "add", "--all", cwd=ROOT)
    run(*git, *settings, "commit", "--no-gpg-sign", "--no-verify", "-qm", "Snapshot", cwd=ROOT)
    return f"git+file://{folder}"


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
    run(UV, "tool", "install", *TOOL_OPTIONS, wheel, env=variables)
    return variables


@pytest.mark.parametrize(
    ("installer", "source"),
    [(PIP, "."), ((UV, "pip"), "{}"), ((UV, "pip"), "{}#subdirectory=distribution")],
    ids=["checkout", "url", "subdirectory"],
)
def test_the_repository_installs_the_same_files_and_requirements_as_the_wheel(
    installer, source, git_url, wheel, tmp_path
) -> None:
    options = ("--quiet", "--no-deps", "--no-compile", "--target", tmp_path)
    run(*installer, "install", *options, source.format(git_url), cwd=ROOT)
    with ZipFile(wheel) as archive:
        names = archive.namelist()
        metadata = f"sluice-{Version(version())}.dist-info/METADATA"
        assert (tmp_path / metadata).read_bytes() == archive.read(metadata)
    assert {"sluice/__init__.py", "sluice_serving/runtime.py"} <= set(names)
    templates = (
        path
        for unit in ("apps/console", "apps/sdk", "packages/ui")
        for path in ROOT.glob(f"{unit}/src/**/*.html")
    )
    assert {path.as_posix().rpartition("/src/")[2] for path in templates} <= set(names)
    assert [name for name in names if not (tmp_path / name).exists()] == []


@pytest.mark.parametrize("folder", [ROOT, ROOT / "distribution"], ids=["root", "subdirectory"])
def test_an_editable_installation_refers_to_the_checkout(folder, tmp_path) -> None:
    run(UV, "pip", "install", "--no-deps", "--target", tmp_path, "--editable", folder, cwd=ROOT)
    assert str(ROOT / "apps" / "sdk" / "src") in (tmp_path / "sluice.pth").read_text().splitlines()


@pytest.mark.smoke
def test_the_python_api_and_the_command_work_outside_of_the_checkout(environment, tmp_path) -> None:
    (port,) = free_ports(1)
    inside = {"cwd": tmp_path, "env": environment}
    assert version() in run("sluice", "--version", **inside)
    run("sluice", "up", "--port", str(port), **inside)
    try:
        script = f"{DATA}{EXAMPLE}print(result.to_json(orient='records'))"
        rows = json.loads(run(find_python(environment), "-c", script, **inside))
        assert len({row["request_id"] for row in rows}) == 5
        assert {row["prediction"] for row in rows} <= {"No", "Yes"}

        record = json.dumps({"age": 0.5, "tenure": 1, "minutes": -1, "charges": 0})
        url = f"http://127.0.0.1:{port}/v2/models/churn/infer"
        assert "prediction" in run("curl", "--silent", "--fail-with-body", url, "--json", record)
        check_console(inside)
    finally:
        run("sluice", "down", **inside)


@pytest.fixture
def python_from_url(environment, git_url, monkeypatch):
    """The Python of an installation from a Git URL, without the calls that macOS lacks."""
    # replacing Sluice in the same environment keeps the bytecode of its libraries
    options = (*TOOL_OPTIONS, "--with", "ipykernel")
    run(UV, "tool", "install", *options, "--reinstall-package", "sluice", git_url, env=environment)
    python = find_python(environment)
    (libraries,) = python.parents[1].glob("lib/*/site-packages")
    (origin,) = libraries.glob("sluice-*.dist-info/direct_url.json")
    assert "vcs_info" in origin.read_text()
    for name, value in environment.items():
        monkeypatch.setenv(name, value)
    with remove_linux_calls_from(libraries):
        assert run(python, "-c", "import os; print(hasattr(os, 'pidfd_open'))") == "False\n"
        yield python


def test_the_notebook_promotes_a_model_and_saves_the_project_that_trains_it(
    python_from_url, tmp_path
) -> None:
    cells = run_notebook(python_from_url, tmp_path)

    outputs = {name: cell.outputs for name, cell in cells.items() if cell.get("outputs")}
    printed = {name: one.text for name, found in outputs.items() for one in found if "text" in one}
    assert printed == {}
    assert all("text/html" in outputs[name][0].data for name in ("train", "deploy", "explain"))

    project = tmp_path / "churn"
    trained = json.loads(run("sluice", "train", "-o", "json", cwd=project))
    again = ModelPackage.open(Path(trained["package"]))
    with open_registry(Target(), tmp_path / "build/sluice") as registry:
        promoted = ModelPackage.open(folder_of(registry.find_version("models:/churn/2")))
    assert digest_model(again) == digest_model(promoted)

    steps = next(yaml.safe_load_all(run("sluice", "pipeline", "compile", cwd=project)))[
        "components"
    ]
    assert {"comp-ingest", "comp-train", "comp-evaluate", "comp-register"} <= steps.keys()
