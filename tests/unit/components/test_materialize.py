"""The component that fills the online store."""

import runpy
from dataclasses import replace

import pytest
from kfp import compiler
from kfp.dsl import Artifact, Model
from sluice_components.environment import source_digest
from sluice_components.materialize.stage import fill_views
from sluice_components.materialize.step import fill, materialize
from sluice_components.materialize.views import OnlineView, list_project_views
from sluice_components.project.load import load_project
from sluice_components.project.source import Source
from sluice_features.definition import Key, Latest, ViewSpec
from sluice_features.online import StoreError, open_store
from support.features.projects import write_package, write_project
from support.house import ROOT, snippets

STORE_VARIABLE = "SLUICE_FEATURE_STORE"


def test_the_step_fills_the_views_of_a_package(tmp_path, monkeypatch):
    project = load_project(write_project(tmp_path / "shop") / "sluice.yaml")
    package, url = write_package(tmp_path / "package", project), f"sqlite:///{tmp_path}/store.db"
    monkeypatch.setenv(STORE_VARIABLE, url)
    assert materialize([str(package)] * 2, base=str(tmp_path / "shop")) == 3
    with open_store(url) as store:
        assert [store.status(spec).keys for spec in project.view_specs] == [2, 1]


@pytest.mark.slow
def test_a_new_version_is_filled_if_the_pipeline_has_a_store(tmp_path, monkeypatch, caplog):
    project = load_project(write_project(tmp_path / "shop") / "sluice.yaml")
    package = Model(uri=str(write_package(tmp_path / "package", project)))
    registered, filled = Artifact(metadata={"version": "3"}), Artifact()
    monkeypatch.delenv(STORE_VARIABLE, raising=False)
    assert fill(package, registered, str(tmp_path / "shop"), filled) == 0
    assert "The views were not filled" in caplog.text
    monkeypatch.setenv(STORE_VARIABLE, f"sqlite:///{tmp_path}/store.db")
    assert fill(package, registered, str(tmp_path / "shop"), filled) == 3
    assert filled.metadata == {"version": "3"}


def test_one_fill_records_the_key_names_of_all_users_of_a_view(tmp_path):
    folder = write_project(tmp_path / "shop")
    view = list_project_views(load_project(folder / "sluice.yaml"), folder)[0]
    keys = tuple(key.model_copy(update={"name": "buyer"}) for key in view.spec.keys)
    renamed = replace(view, spec=view.spec.model_copy(update={"keys": keys}))
    with open_store(f"sqlite:///{tmp_path}/store.db") as store:
        (result,) = fill_views(store, [view, renamed])
    assert result.status.key_aliases == keys


@pytest.mark.parametrize(
    "content", ["", "key,value\n1,2\n1,3\n", "key,value\n1,2\n2,x\n", "key,value\n,2\n"]
)
def test_a_failed_fill_names_the_view_once(tmp_path, content):
    (tmp_path / "view 1.csv").write_text(content)
    spec = ViewSpec(
        name="plans",
        source="{}",
        types={"key": "integer", "value": "integer"},
        keys=(Key(name="key", column="key"),),
        latest=(Latest(name="value", column="value"),),
    )
    view = OnlineView(spec=spec, source=Source(path="view 1.csv"), base=str(tmp_path))
    with open_store(f"sqlite:///{tmp_path}/store.db") as store:
        (result,) = fill_views(store, [view])
    assert str(result.error).startswith("view ")
    assert str(result.error).count("plans") == 1


def test_caches_and_lineages_depend_on_the_code_that_computes_features():
    others = ["sluice_base", "sluice_components", "sluice_package", "sluice_topics"]
    assert source_digest() == source_digest([*others, "sluice_features"]) != source_digest(others)


def test_the_documented_pipeline_compiles(tmp_path):
    page = ROOT / "docs" / "guides" / "online-store.md"
    (example,) = (one for one in snippets("python") if one.page == page)
    (tmp_path / "example.py").write_text(example.text)
    pipeline = runpy.run_path(str(tmp_path / "example.py"))["fill_features"]
    compiler.Compiler().compile(pipeline, str(tmp_path / "pipeline.yaml"))
    assert STORE_VARIABLE in (tmp_path / "pipeline.yaml").read_text()


@pytest.mark.slow
def test_the_step_logs_warnings_and_needs_confirmation_to_shrink(tmp_path, monkeypatch, caplog):
    project = load_project(write_project(shop := tmp_path / "shop") / "sluice.yaml")
    models, file = [str(write_package(tmp_path / "package", project))], shop / "payments.csv"
    monkeypatch.setenv(STORE_VARIABLE, f"sqlite:///{tmp_path}/store.db")
    rows = file.read_text()
    file.write_text(rows + "3,2024-01-01T09:00:00,1\n3,2200-01-01T09:00:00,1\n" * 20)
    materialize(models, base=str(shop))
    assert "left out 20 events" in caplog.text
    file.write_text(rows)
    with pytest.raises(StoreError, match="shrank"):
        materialize(models)
    assert materialize(models, allow_shrink=True) == 3
