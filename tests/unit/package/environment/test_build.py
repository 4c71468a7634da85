"""Environments that the real uv builds from an index in a folder."""

import os
import shutil
import socket
import sys

import pytest
from sluice_package.environment.build import build_environment
from sluice_package.environment.requirements import Requirements
from sluice_package.environment.store import locate_environment, read_interpreters
from sluice_package.errors import PackageError
from support.house import ROOT
from support.models.environments import install_library

FIRST = Requirements.parse(sys.version, ["scalekit==1"])


@pytest.fixture(autouse=True)
def index(tmp_path, monkeypatch):
    install_library(tmp_path / "site", 1)
    (index := tmp_path / "index" / "scalekit").mkdir(parents=True)
    files = ("scalekit-1-py3-none-any.whl", "scalekit-2.zip")
    for name in files:
        shutil.move(shutil.make_archive(tmp_path / "made", "zip", tmp_path / "site"), index / name)
    (index / "index.html").write_text("".join(f'<a href="{one}">{one}</a>' for one in files))
    for name in [one for one in os.environ if one.startswith("UV_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("UV_DEFAULT_INDEX", index.parent.as_uri())
    monkeypatch.setenv("UV_NO_CONFIG", "1")
    monkeypatch.setenv("UV_CACHE_DIR", str(tmp_path / "cache"))
    monkeypatch.setenv("SLUICE_ENVIRONMENTS", str(tmp_path / "my environments"))
    monkeypatch.setenv("PATH", str(ROOT / ".uv" / "bin"))


def test_an_environment_is_cached_until_it_is_deleted():
    python = build_environment(FIRST)
    assert [build_environment(FIRST)] == read_interpreters(FIRST) == [python]
    shutil.rmtree(python.parents[1])
    assert FIRST.compare(build_environment(FIRST)) == []


@pytest.mark.parametrize(("version", "cause"), [(3, "no version"), (2, "no usable wheels")])
def test_requirements_without_a_wheel_leave_nothing_behind(version, cause):
    wanted = Requirements.parse(sys.version, [f"scalekit=={version}"])
    with pytest.raises(PackageError, match=cause):
        build_environment(wanted)
    assert not any(locate_environment(wanted).iterdir())


def publish(folder, name, version, needs):
    (info := folder / f"{name}{version}" / f"{name}-{version}.dist-info").mkdir(parents=True)
    shutil.copy(folder / "site" / "scalekit-1.dist-info" / "WHEEL", info)
    (info / "RECORD").touch()
    metadata = f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\nRequires-Dist: {needs}\n"
    (info / "METADATA").write_text(metadata)
    wheel = folder / "index" / name / f"{name}-{version}-py3-none-any.whl"
    wheel.parent.mkdir(exist_ok=True)
    shutil.move(shutil.make_archive(folder / "made", "zip", info.parent), wheel)
    with wheel.with_name("index.html").open("a") as page:
        page.write(f'<a href="{wheel.name}">{wheel.name}</a>')


def test_an_unpinned_dependency_is_compatible_with_the_pins(tmp_path):
    publish(tmp_path, "top", 1, "middle")
    for version in (1, 2):
        publish(tmp_path, "middle", version, f"scalekit>={version}")
    python = build_environment(Requirements.parse(sys.version, ["scalekit==1", "top==1"]))
    assert Requirements.parse(sys.version, ["middle==1"]).compare(python) == []


def test_pins_are_installed_although_a_library_excludes_them(tmp_path):
    publish(tmp_path, "strict", 1, "scalekit<1")
    wanted = Requirements.parse(sys.version, ["scalekit==1", "strict==1"])
    assert wanted.compare(build_environment(wanted)) == []


def test_an_unreachable_index_is_reported_without_its_password(monkeypatch):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{closed.getsockname()[1]}"
        monkeypatch.setenv("UV_DEFAULT_INDEX", f"http://ann:hunter2@{address}")
        monkeypatch.setenv("UV_HTTP_RETRIES", "0")
        with pytest.raises(PackageError, match=address) as raised:
            build_environment(FIRST)
    assert "hunter2" not in str(raised.value)


def test_a_missing_python_is_not_blamed_on_the_index(monkeypatch):
    monkeypatch.setenv("UV_PYTHON_DOWNLOADS", "never")
    with pytest.raises(PackageError, match="version of Python to PATH"):
        build_environment(Requirements.parse("3.99", ["scalekit==1"]))


def test_a_missing_uv_is_reported(monkeypatch, tmp_path):
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(PackageError, match="pip install uv"):
        build_environment(FIRST)


@pytest.mark.parametrize(
    "line",
    [
        "kit @ https://ann:hunter2@example.com/kit.whl",
        "git+https://example.com/kit",
        "--index-url=https://example.com",
        "-e .",
        "kit>=1",
        "kit==1\n",
        "kit==1 --no-binary=kit",
        "kit==1.tar.gz",
    ],
)
def test_a_package_cannot_choose_where_code_comes_from(line):
    with pytest.raises(PackageError, match="requirement 2") as raised:
        Requirements.parse("3.11.2", ["numpy==2.0", line])
    assert "hunter2" not in str(raised.value)


def test_the_name_of_an_environment_is_stable():
    one = Requirements.parse("3.11.2", ["Scikit_Learn==1.2.2", "torch==2.1+cpu"])
    other = Requirements.parse("3.11.9", ["torch==2.1+cpu", "scikit-learn==1.2.2"])
    assert one.name == other.name == "env-0a0d79e44ba2"


@pytest.mark.parametrize("rule", ["override", "constraint"])
@pytest.mark.parametrize("inside", [".", "members/app"])
def test_a_project_provides_its_index_but_not_its_versions(tmp_path, monkeypatch, rule, inside):
    (member := tmp_path / "members" / "app").mkdir(parents=True)
    (member / "pyproject.toml").write_text(
        '[project]\nname = "app"\nversion = "1"\n[tool.uv]\npackage = false'
    )
    (tmp_path / "pyproject.toml").write_text(
        f'[tool.uv]\n{rule}-dependencies = ["scalekit==3"]\noffline = true\n'
        'workspace.members = ["members/*"]\nindex = [{url = "./index", default = true}]'
    )
    (tmp_path / "rules.txt").write_text("scalekit==4")
    monkeypatch.setenv(f"UV_{rule.upper()}", str(tmp_path / "rules.txt"))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.delenv("UV_NO_CONFIG")
    monkeypatch.delenv("UV_DEFAULT_INDEX")
    monkeypatch.chdir(tmp_path / inside)
    assert FIRST.compare(build_environment(FIRST)) == []


def test_the_public_build_stands_in_for_a_local_version_that_no_index_has():
    wanted = Requirements.parse(sys.version, ["scalekit==1+cpu"])
    python = build_environment(wanted)
    assert wanted.compare(python) == []
    assert build_environment(wanted) == python


def test_a_local_version_is_preferred_and_differs_from_other_builds(tmp_path):
    publish(tmp_path, "scalekit", "1+cpu", "absent; python_version < '3'")
    python = build_environment(Requirements.parse(sys.version, ["scalekit==1+cpu"]))
    other = Requirements.parse(sys.version, ["scalekit==1+gpu"])
    assert other.compare(python) == ["scalekit 1+gpu (installed: 1+cpu)"]
