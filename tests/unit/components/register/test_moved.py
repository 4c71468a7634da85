"""A registry keeps working after it is moved, regardless of the paths that MLflow stored."""

import shutil
from pathlib import Path

import pytest
from sluice_components.register.stage import RegistryLocation, register
from sluice_components.registry import connect, folder_of, version_by_number
from sluice_package.manifest import verify
from support.models.package_making import trip_package

pytestmark = pytest.mark.slow

NAME = "trips"


@pytest.fixture(scope="module")
def package(tmp_path_factory) -> Path:
    folder = tmp_path_factory.mktemp("package")
    trip_package(folder)
    return folder / "package"


@pytest.fixture(scope="module")
def original(tmp_path_factory, package) -> Path:
    """A workspace with one version, as training leaves it. Tests move copies of it."""
    folder = tmp_path_factory.mktemp("was here") / "build"
    register(package, shelf_in(folder))
    return folder


@pytest.fixture
def moved(original, tmp_path) -> Path:
    """The workspace in a new location, with nothing left in the old one."""
    away = original.with_name("away")
    shutil.copytree(original, tmp_path / "now here")
    original.rename(away)
    yield tmp_path / "now here"
    away.rename(original)


def shelf_in(folder: Path) -> RegistryLocation:
    uri = f"sqlite:///{folder / 'mlflow.db'}"
    return RegistryLocation(
        tracking_uri=uri, name=NAME, alias="challenger", artifacts=str(folder / "artifacts")
    )


def source_in(folder: Path) -> Path:
    return folder_of(version_by_number(connect(shelf_in(folder).tracking_uri), NAME, "1"))


def test_a_moved_registry_finds_its_packages(moved):
    assert source_in(moved).is_relative_to(moved)
    assert verify(source_in(moved))


def test_a_moved_registry_writes_nothing_to_its_old_location(moved, original, package, tmp_path):
    again = shutil.copytree(package, tmp_path / "again")
    made = register(again, shelf_in(moved))
    assert Path(made.source).is_relative_to(moved)
    client = connect(shelf_in(moved).tracking_uri)
    run = client.create_run(client.get_experiment_by_name(NAME).experiment_id)
    assert Path(run.info.artifact_uri).is_relative_to(moved)
    assert not original.exists()


def test_a_copy_has_packages_of_its_own(original, tmp_path):
    copy = shutil.copytree(original, tmp_path / "copy")
    assert source_in(copy).is_relative_to(copy)
    assert source_in(original).is_relative_to(original)


def test_a_link_to_a_registry_changes_nothing_in_it(original, tmp_path):
    (tmp_path / "link").symlink_to(original)
    assert source_in(tmp_path / "link").is_relative_to(original)


def test_artifacts_of_another_store_are_left_alone(original, tmp_path):
    other = tmp_path / "other"
    (other / "artifacts" / "of another run").mkdir(parents=True)
    shutil.copy(original / "mlflow.db", other)
    assert source_in(other).is_relative_to(original)


def test_a_package_that_was_removed_is_stored_again_by_training(package, original, tmp_path):
    copy = shutil.copytree(original, tmp_path / "copy")
    shutil.rmtree(source_in(copy))
    made = register(package, shelf_in(copy))
    assert made.version == "1"
    assert verify(Path(made.source))
