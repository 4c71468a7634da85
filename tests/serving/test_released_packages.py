"""Packages of each release predict as they did, with the libraries of the serving image.

`tools/record_packages.py` wrote the archives. If a dependency update fails these tests, it would
change users' stored models too. Never record an archive again to make them pass.
"""

import json
from pathlib import Path

import pytest
from sluice_package.package import ModelPackage
from sluice_package.predictor import load_predictor
from sluice_package.self_check import predict_values, run_check
from support.data.archives import extract_archive

RELEASES = ["3f53815", "01d0ac0", "e825806a", "e9cc3a21", "093ff8c80", "0.5.0"]


@pytest.mark.filterwarnings("ignore")
@pytest.mark.parametrize("compiled", [True, False], ids=["compiled", "original"])
@pytest.mark.parametrize("release", RELEASES)
def test_packages_of_a_release_predict_as_before(tmp_path, release, compiled):
    extract_archive(Path(__file__).with_name("earlier") / f"packages-{release}.tar.xz", tmp_path)
    stored = json.loads((tmp_path / "expected.json").read_text())
    assert stored["models"]
    for name, expected in stored["models"].items():
        package = ModelPackage.open(tmp_path / name)
        predictor = load_predictor(package, compiled=compiled)
        if "check.json" in package.manifest.files:
            assert run_check(package, predictor) is None, name
        has_graph = "model.onnx" in package.manifest.files
        assert (predictor.engine == "onnx") == (compiled and has_graph), name
        found = predict_values(predictor, package.contract, stored["columns"])
        for output, values in expected.items():
            assert getattr(found, output) == pytest.approx(values, abs=1e-4), name
