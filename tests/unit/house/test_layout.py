import re
import subprocess
import sys
import tomllib
from importlib.metadata import packages_distributions
from itertools import chain

import pytest
from sluice_base.version import VERSION
from support.house import OWN_LOCKS, ROOT, UNITS, files, read_image_versions, version
from support.imports import list_imports

MACHINE_PATH = re.compile(r"(?<![\w.$}>])/(?:work|root|home)/\w|\bshared/")
PROVIDERS = {
    "botocore": ["boto3"],
    "kfp_server_api": ["kfp"],
    "pydantic_core": ["pydantic"],
    "sluice": ["sluice-sdk"],
}
"""Modules whose package is pinned by, or named like, another one."""
HOSTS = {"client": {"airflow", "prefect"}, "components": {"mlserver"}}
"""Packages in whose environment a module of the unit runs."""


def test_no_top_level_folder_is_a_package() -> None:
    assert [
        *ROOT.glob("*/__init__.py"),
        *(one for unit in UNITS for one in ROOT.glob(f"{unit}/__init__.py")),
    ] == []


def test_the_standard_library_wins_over_our_folders_in_the_root() -> None:
    asked = "import collections, operator; print(operator.__file__)"
    done = subprocess.run(
        [sys.executable, "-c", asked], cwd=ROOT, capture_output=True, text=True, check=True
    )
    assert not done.stdout.startswith(str(ROOT))


@pytest.mark.parametrize("unit", UNITS)
def test_each_unit_is_a_self_contained_package(unit: str) -> None:
    described = tomllib.loads((ROOT / unit / "pyproject.toml").read_text())["project"]
    name = unit.rpartition("/")[2]
    assert described["name"] == f"sluice-{name}"
    imported = "sluice" if name == "sdk" else f"sluice_{name.replace('-', '_')}"
    assert (ROOT / unit / "src" / imported / "__init__.py").exists()
    assert (ROOT / unit / "src" / imported / "py.typed").exists()
    assert (ROOT / unit / "README.md").read_text().count("\n") > 10


def normalize(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()


@pytest.mark.slow
def test_each_unit_declares_the_packages_that_it_imports() -> None:
    installed, missing = packages_distributions() | PROVIDERS, {}
    for unit in UNITS:
        project = tomllib.loads((ROOT / unit / "pyproject.toml").read_text())["project"]
        wanted = chain(project["dependencies"], *project.get("optional-dependencies", {}).values())
        declared = {normalize(re.split(r"[^\w.-]", one)[0]) for one in (project["name"], *wanted)}
        sources = (path for path in files() if path.is_relative_to(ROOT / unit / "src"))
        modules = {name.partition(".")[0] for path in sources for name in list_imports(path)}
        missing[unit] = {
            name
            for name in modules - sys.stdlib_module_names - HOSTS.get(unit, set())
            if declared.isdisjoint(map(normalize, installed.get(name, [name])))
        }
    assert {unit: names for unit, names in missing.items() if names} == {}


def test_the_base_imports_only_the_standard_library() -> None:
    sources = (ROOT / "packages" / "base" / "src").rglob("*.py")
    modules = {name.partition(".")[0] for path in sources for name in list_imports(path)}
    assert modules - sys.stdlib_module_names == {"sluice_base"}


def test_every_top_level_folder_is_documented() -> None:
    named = {path.relative_to(ROOT).parts[0] for path in files() if path.parent != ROOT}
    map_ = (ROOT / "CONTRIBUTING.md").read_text().partition("## Folders")[2]
    assert {
        name for name in named if not name.startswith(".") and f"`{name}/`" not in map_
    } == set()


def test_all_units_have_the_workspace_version() -> None:
    paths = [ROOT / unit / "pyproject.toml" for unit in (*UNITS, "distribution")]
    assert version() == VERSION
    versions = {tomllib.loads(path.read_text())["project"]["version"] for path in paths}
    assert versions == {version()}


def test_every_unit_has_the_project_licence() -> None:
    assert "Apache License" in (ROOT / "LICENSE").read_text()
    for unit in UNITS:
        described = tomllib.loads((ROOT / unit / "pyproject.toml").read_text())
        assert described["project"]["license"] == "Apache-2.0", unit


def test_every_unit_is_in_the_workspace_or_has_a_lock_of_its_own() -> None:
    workspace = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["uv"]["workspace"]
    members = {path for pattern in workspace["members"] for path in ROOT.glob(pattern)}
    assert members == {ROOT / unit for unit in UNITS}
    assert workspace["exclude"] == list(OWN_LOCKS)
    assert all((ROOT / unit / "uv.lock").exists() for unit in OWN_LOCKS)


def test_build_dependencies_are_pinned_identically_everywhere() -> None:
    pinned, locked = [], []
    for folder in (ROOT, *(ROOT / unit for unit in OWN_LOCKS)):
        settings = tomllib.loads((folder / "pyproject.toml").read_text())["tool"]["uv"]
        pinned.append(settings["build-constraint-dependencies"])
        lock = tomllib.loads((folder / "uv.lock").read_text())
        locked.append({one["name"] for one in lock["manifest"]["build-constraints"]})
    assert "hatchling" in locked[0]
    assert all(one == pinned[0] for one in pinned)
    assert all(names == {pin.partition("==")[0] for pin in pinned[0]} for names in locked)


def test_seldon_core_stays_the_last_release_under_the_apache_licence() -> None:
    locked = tomllib.loads((ROOT / "packages" / "serving-v1" / "uv.lock").read_text())["package"]
    assert {p["version"] for p in locked if p["name"] == "seldon-core"} == {"1.17.1"}


def test_both_environments_open_the_same_pickles() -> None:
    ours, theirs = map(read_image_versions, (".", "packages/serving"))
    for name in ("scikit-learn", "pandas", "numpy", "cloudpickle"):
        assert ours[name] == theirs[name], name


def test_no_file_names_a_machine_of_ours() -> None:
    found = []
    for path in files():
        if path.suffix == ".lock" or path.name == "test_layout.py":
            continue
        try:
            text = path.read_text(encoding="utf-8")
        except UnicodeDecodeError:
            continue
        found += [f"{path.relative_to(ROOT)}: {hit}" for hit in MACHINE_PATH.findall(text)]
    assert found == []


@pytest.mark.parametrize(
    ("call", "allowed"),
    [
        (
            r"subprocess\.(run|Popen|call|check_call|check_output)\b|from subprocess import",
            {"sluice_base/processes.py"},
        ),
        (
            r"httpx\.(Client|AsyncClient|request|stream|get|post|put|patch|delete|head)\(",
            {"sluice_ledger/http_client.py"},  # it passes `build_client_options` itself
        ),
        (
            r"\bos\.(replace|rename)\(|\b(fresh|partial|part|temporary|unfinished)\.replace\(\w+\)",
            {
                "sluice_package/atomic_write.py",
                "sluice_components/predict/target.py",  # locks its temporary file
                "sluice_operator/backend/local/envoy.py",  # must work on a full disk
                "sluice_ledger/archive/directory.py",  # installed without sluice_package
                "sluice_ledger/audit/folder.py",
            },
        ),
    ],
    ids=["run_program or Child", "open_client", "replace_atomically"],
)
def test_processes_clients_and_atomic_writes_use_the_shared_code(call, allowed) -> None:
    units = set(UNITS) - {"client", "packages/serving-v1"}  # these are installed alone
    sources = (file for unit in units for file in (ROOT / unit / "src").rglob("*.py"))
    found = (one for one in sources if re.search(call, one.read_text()))
    assert {one.as_posix().rpartition("/src/")[2] for one in found} <= allowed


def test_only_known_modules_change_environment_variables() -> None:
    write = re.compile(
        r"environ(\[.*\] =[^=]| \|=|\.(update|pop|setdefault|clear)\()|del os\.environ|putenv"
    )
    sources = (file for unit in UNITS for file in (ROOT / unit / "src").rglob("*.py"))
    assert {
        one.as_posix().rpartition("/src/")[2] for one in sources if write.search(one.read_text())
    } == {
        "sluice_base/environment.py",
        "sluice_cli/completion.py",  # Click reads the words to complete from variables
        "sluice_cli/start.py",  # as above
        "sluice_components/train/own_model.py",  # a model's environment has no sluice_base
        "sluice_package/portable/session.py",  # an edge bundle has no sluice_base
        "sluice_pipelines/module_runner.py",  # sets up the environment of a forked step
    }
