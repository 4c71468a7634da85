import json
import os
import pickle

import pytest
from sluice_package.digest import digest_of_files
from sluice_package.errors import (
    DamagedManifestError,
    NotAPackageError,
    UnsupportedFormatError,
)
from sluice_package.manifest import verify
from sluice_package.seal import finish_package
from support.messages import assert_message, raises
from support.models.packages import loan_model, loan_package


@pytest.fixture(scope="module")
def model():
    return loan_model()


@pytest.fixture
def package(tmp_path, model):
    loan_package(tmp_path / "package", model)
    return tmp_path / "package"


def rewrite(package, **changes):
    """Change fields of the manifest, with a digest that matches its files."""
    path = package / "manifest.json"
    manifest = json.loads(path.read_text()) | changes
    if "files" in changes:
        manifest["digest"] = digest_of_files(changes["files"])
    path.write_text(json.dumps(manifest))


def test_a_package_as_sealed_has_no_difference(tmp_path, model):
    digest = loan_package(tmp_path, model)
    assert verify(tmp_path).difference is None
    assert verify(str(tmp_path)).digest == digest


def test_one_flipped_bit_is_named(package):
    path = package / "model.pkl"
    content = bytearray(path.read_bytes())
    content[len(content) // 2] ^= 1
    path.write_bytes(content)
    assert_message(verify(package).difference, "model.pkl", mask=[r"[0-9a-f]{12,}"])


def test_a_missing_file_is_named(package):
    (package / "sluice" / "card.md").unlink()
    assert_message(verify(package).difference, "sluice/card.md")


def test_an_extra_file_is_named(package):
    (package / "sluice" / "more.txt").write_text("x")
    assert_message(verify(package).difference, "sluice/more.txt")


def test_changes_to_the_server_settings_are_ignored(package):
    (package / "model-settings.json").write_text('{"name": "loans_1"}')
    assert verify(package).difference is None
    (package / "model-settings.json").unlink()
    assert verify(package).difference is None


def test_server_settings_elsewhere_in_the_package_are_an_extra_file(package):
    (package / "sluice" / "model-settings.json").write_text("{}")
    assert_message(verify(package).difference, "sluice/model-settings.json")


def test_a_folder_instead_of_a_file_is_a_missing_file(package):
    (package / "sluice" / "card.md").unlink()
    (package / "sluice" / "card.md").mkdir()
    assert_message(verify(package).difference, "sluice/card.md")


def test_the_first_difference_by_path_is_named(package):
    (package / "sluice" / "card.md").write_text("changed")
    (package / "model.pkl").unlink()
    (package / "Extra").write_text("too many")
    assert verify(package).difference.startswith("Extra:")


def test_a_link_to_equal_content_is_a_difference(package, tmp_path):
    (package / "model.pkl").rename(tmp_path / "model.pkl")
    (package / "model.pkl").symlink_to(tmp_path / "model.pkl")
    assert_message(verify(package).difference, "model.pkl")


def test_a_linked_folder_of_equal_content_is_a_difference(package, tmp_path):
    (package / "sluice").rename(tmp_path / "sluice")
    (package / "sluice").symlink_to(tmp_path / "sluice")
    assert_message(verify(package).difference, "sluice:")


def test_verifying_unpickles_nothing(package, tmp_path):
    class Bomb:
        def __reduce__(self):
            return os.mkdir, (str(tmp_path / "exploded"),)

    (package / "model.pkl").write_bytes(pickle.dumps(Bomb()))
    assert_message(verify(package).difference, "model.pkl", mask=[r"[0-9a-f]{12,}"])
    assert not (tmp_path / "exploded").exists()


def test_a_folder_without_a_manifest_is_not_a_package(tmp_path):
    with raises(NotAPackageError, "NotAPackage", "manifest.json"):
        verify(tmp_path)


def test_a_missing_path_is_not_a_package(tmp_path):
    with raises(NotAPackageError, "NotAPackage", tmp_path / "nowhere"):
        verify(tmp_path / "nowhere")


@pytest.mark.parametrize(
    "content",
    [b"", b"{", b"[]", b"null", b"\xff\xfe", b'{"format": 1}', b"[" * 100_000],
    ids=["empty", "cut", "a list", "null", "not text", "no files", "deep"],
)
def test_a_damaged_manifest_is_an_error_of_its_own(package, content):
    (package / "manifest.json").write_bytes(content)
    with raises(
        DamagedManifestError,
        "DamagedManifest",
        "manifest.json",
        mask=[r"(maximum recursion|Stack overflow \(.*?\))[\w ]*"],
    ):
        verify(package)


def test_a_digest_that_does_not_match_the_files_is_corruption(package):
    rewrite(package, digest="sha256:" + "0" * 64)
    with raises(DamagedManifestError, "DamagedManifest", "sha256:" + "0" * 64):
        verify(package)


@pytest.mark.parametrize(
    "path",
    [
        "../secret",
        "/etc/passwd",
        "sluice/../../secret",
        "./MLmodel",
        "a//b",
        "manifest.json",
        ".",
        "",
        "a\\..\\b",
        "nul\0byte",
    ],
)
def test_a_manifest_that_names_a_path_outside_of_the_package_is_rejected(package, path):
    files = json.loads((package / "manifest.json").read_text())["files"]
    rewrite(package, files=files | {path: "0" * 64})
    with raises(DamagedManifestError, "DamagedManifest", repr(path)):
        verify(package)


def test_an_invalid_sha256_is_corruption(package):
    files = json.loads((package / "manifest.json").read_text())["files"]
    rewrite(package, files=files | {"MLmodel": "ABC"})
    with raises(DamagedManifestError, "DamagedManifest", "MLmodel", "ABC"):
        verify(package)


def test_another_format_is_rejected_with_a_remedy(package):
    rewrite(package, format=3)
    with raises(UnsupportedFormatError, "UnsupportedFormat", " 3"):
        verify(package)


@pytest.mark.parametrize(
    ("path", "is_accepted"),
    [
        ("registered_model_meta", True),
        ("code/__pycache__/rules.cpython-312.pyc", True),
        ("code/__pycache__/rules.cpython-311.opt-1.pyc", True),
        ("sluice/registered_model_meta", False),
        ("registered_model_meta.py", False),
        ("registered_model_meta/__init__.py", False),
        ("code/rules.pyc", False),
        ("code/__pycache__/rules.pyc", False),
        ("code/__pycache__/rules.py", False),
        ("code/__pycache__/other.cpython-311.pyc", False),
    ],
)
def test_only_files_that_mlflow_leaves_are_ignored(package, path, is_accepted):
    (package / "code").mkdir(exist_ok=True)
    (package / "code" / "rules.py").write_text("LIMIT = 3\n")
    finish_package(package)
    (package / path).parent.mkdir(exist_ok=True)
    (package / path).write_text("added later")
    assert (verify(package).difference is None) == is_accepted
