"""kubectl and the worker read the retraining objects as they were meant."""

from types import SimpleNamespace

import pytest
import yaml
from sluice.services.deploy.retraining_job import _format_objects
from sluice_components.project.load import load_project

PROJECT = """\
source: {path: "s3://data/rows.csv"}
time: at
schema:
  - {name: at, type: timestamp}
  - {name: store, type: string, categories: ["1e3", "+1e3", "09"]}
  - {name: price, type: float, nullable: true}
  - {name: sold, type: integer}
views: [{use: prices.yaml}]
target: {column: sold}
features: {numeric: [price], function: own.add}
split: {method: temporal, holdout: 0.2}
refit: true
steps: [shop.steps.keep]
checks: {own: [{function: shop.steps.keep, timeout: 5m}]}
estimator: {class: sklearn.linear_model.LogisticRegression, parameters: {C: .inf, tol: 1e-5}}
"""
VIEW = """\
{name: prices, source: {path: "s3://data/prices.csv"}, key: [store], time: at, latest: [price]}
"""


def write_objects(folder, name):
    (folder / "sluice.yaml").write_text(f'name: "{name}"\n{PROJECT}')
    (folder / "prices.yaml").write_text(VIEW)
    (folder / "own.py").write_text("def add(rows):\n\treturn rows.assign(one=1)  \n")
    (folder / "shop").mkdir()
    (folder / "shop" / "steps.py").write_text("import own\ndef keep(rows):\n\treturn rows  \n")
    installation = SimpleNamespace(namespace="shop", read_config_map=lambda _: {})
    return _format_objects(folder / "sluice.yaml", name, installation)


@pytest.mark.parametrize("name", ["y", "n", "1e3"])
def test_a_name_that_kubectl_would_read_as_a_boolean_or_a_number_is_quoted(tmp_path, name):
    assert f'sluice.dev/retrains: "{name}"' in write_objects(tmp_path, name)


def test_the_mounted_config_map_gives_the_same_project(tmp_path):
    config_map, _ = yaml.safe_load_all(write_objects(tmp_path, "sales"))
    mount = tmp_path / "project"
    (mount / "..data").mkdir(parents=True)
    for key, text in config_map["data"].items():  # the kubelet links each key
        (mount / "..data" / key).write_text(text)
        (mount / key).symlink_to(f"..data/{key}")

    assert load_project(mount / "sluice.yaml") == load_project(tmp_path / "sluice.yaml")


@pytest.mark.parametrize(
    ("steps", "image"),
    [
        ("{step-keep: {image: 'own:1'}}", "own:1"),
        ("{step-keep: {image: 'own:1'}, train: {image: 'torch:1'}}", "torch:1"),
        ("{predict: {image: 'other:1'}}", "usual:1"),
    ],
)
def test_the_job_has_the_image_with_the_libraries_of_own_code(tmp_path, steps, image):
    (tmp_path / "cluster.yaml").write_text(f"image: usual:1\nsteps: {steps}\n")
    _, cron_job = yaml.safe_load_all(write_objects(tmp_path, "sales"))
    (worker,) = cron_job["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"]
    assert worker["image"] == image
