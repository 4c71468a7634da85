"""`sluice impact` on a project that is really trained: before a change, and after it."""

import json
import os
import re
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import pytest
import yaml
from sluice import Client
from sluice.services.impact.completion import list_names
from sluice.services.impact.graph import build_graph, find_readers
from sluice.services.impact.models import read_registry
from sluice.services.installation.registry import tracking_uri
from sluice_components.project.load import load_project
from sluice_components.registry import connect
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_monitor.retraining.training import take_fingerprints
from sluice_operator.local_mode.home import Home
from sluice_pipelines.module_runner import ModuleRunner
from sluice_pipelines.progress import StepState
from sluice_pipelines.runner import run_local
from sluice_pipelines.settings import parse_settings
from sluice_pipelines.train import ClusterTarget
from support.cli.command_line import sluice
from support.forking.interpreters import step_python
from support.local.simulated import wanted
from support.messages import assert_message
from support.models.mlflow_server import mlflow_server

pytestmark = pytest.mark.integration
PROJECT = """
name: churn
source: {path: days/*.csv}
joins:
- {source: {path: shops.csv}, "on": [shop], columns: [year], rename: {year: opened}}
schema:
- {name: tenure, type: float}
- {name: flat, type: float}
- {name: opened, type: integer}
- {name: paid, type: float}
- {name: idle, type: float}
quality: {compare: [paid >= 0]}
target: {column: idle, above: 0, name: gone}
features: {numeric: [tenure, flat, opened], function: mine.add, select: true}
split: {method: stratified, holdout: 0.3}
estimator: {class: sklearn.linear_model.LogisticRegression}
acceptance: [{metric: roc_auc, minimum: 0.6}]
champion: {metric: roc_auc}
"""
FUNCTION = "def add(rows):\n    return rows.assign(twice=rows['tenure'] * 2)\n"
FOLLOWED = {"uri": "models:/churn@challenger"}
SEARCH = {"estimators": [{"class": "sklearn.tree.DecisionTreeClassifier"}]}


@dataclass
class Shop:
    folder: Path
    runner: ModuleRunner
    digests: dict[str, str] = field(default_factory=dict)

    def check(self, impact: Any) -> None:
        """After the change, assert that the cache and retraining behave as predicted."""
        before, ran = self.digests, self.train()
        assert ran == steps(impact)
        fired = [f"New{part.title()}" for part in before if before[part] != self.digests[part]]
        assert fired == impact["projects"][0]["triggers"]

    def train(self) -> set[str]:
        """Train and return the steps that were not cached."""
        seen: list[Any] = []
        project = load_project(self.folder / "sluice.yaml")
        self.digests = take_fingerprints(project, self.folder).to_dict()
        run_local(
            project,
            base=self.folder,
            workspace=self.folder / "build/sluice",
            on_progress=seen.append,
            runner=self.runner,
        )
        return {step.name for step in seen[-1] if step.state is not StepState.REUSED}

    def ask(self, *words: str | Path) -> Any:
        done = sluice(self.folder, "impact", *words, "-o", "json")
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    def draft(self, **sections: Any) -> Path:
        values = yaml.safe_load((self.folder / "sluice.yaml").read_text()) | sections
        (self.folder / "draft.yaml").write_text(yaml.safe_dump(values))
        return self.folder / "draft.yaml"

    def edit(self, file: str, old: str, new: str) -> None:
        (self.folder / file).write_text((self.folder / file).read_text().replace(old, new))


def steps(impact, *effects):
    wanted = effects or ("changed", "rerun")
    return {step["name"] for step in impact["projects"][0]["steps"] if step["effect"] in wanted}


def deployments(impact):
    return {one["name"]: one for one in impact["deployments"]}


@pytest.fixture(scope="module")
def shop(tmp_path_factory, runner):
    folder, random = tmp_path_factory.mktemp("shop"), np.random.default_rng(1)
    rows = pd.DataFrame({"tenure": random.normal(size=400), "shop": random.integers(4, size=400)})
    idle = rows["tenure"] + rows["shop"] - 1.5 + random.normal(size=400)
    (folder / "days").mkdir()
    rows.assign(flat=1, paid=2, remark="none", idle=idle).to_csv(folder / "days/1.csv", index=False)
    (folder / "shops.csv").write_text("shop,year\n0,2000\n1,2001\n2,2002\n3,2003\n")
    (folder / "mine.py").write_text(FUNCTION)
    (folder / "sluice.yaml").write_text(PROJECT)
    home = Home(root=folder / ".sluice")
    retraining = {"project": str(folder / "sluice.yaml"), "triggers": ["NewData"]}
    home.apply(wanted("1", "live", model=FOLLOWED, retraining=retraining))
    home.apply(wanted("1", "pinned"))
    status = {"stable": {"uri": "s3://models/old"}, "candidate": {"uri": "models:/churn/1"}}
    home.objects.replace_status(
        MODEL_DEPLOYMENT, {**home.rollouts.find("pinned"), "status": status}
    )
    made = Shop(folder, runner)
    made.train()
    return made


def test_the_python_api_traces_like_the_command(shop, monkeypatch):
    monkeypatch.chdir(shop.folder)
    monkeypatch.delenv("MLFLOW_ENABLE_ARTIFACTS_PROGRESS_BAR", raising=False)
    found = Client().impact("column", "tenure")
    assert not {"MLFLOW_HTTP_REQUEST_MAX_RETRIES", "MLFLOW_ENABLE_ARTIFACTS_PROGRESS_BAR"} & {
        *os.environ
    }
    assert json.loads(json.dumps(found.details)) == shop.ask("column", "tenure")
    assert "models:/churn/1" in found.models["uri"].tolist()
    assert set(found.deployments["name"]) == {"live", "pinned"}
    assert "models:/churn/1" in found._repr_html_()


def test_an_edited_function_runs_the_predicted_steps(shop):
    impact = shop.ask("file", "mine.py")
    shop.edit("mine.py", "* 2", "* 3")
    shop.check(impact)
    assert steps(impact, "reused") == {"ingest", "validate", "split"}


def test_an_edited_project_runs_the_predicted_steps(shop):
    draft = shop.draft(acceptance=[{"metric": "roc_auc", "minimum": 0.55}])
    impact = shop.ask("file", "sluice.yaml", "--to", draft)
    draft.replace(shop.folder / "sluice.yaml")
    shop.check(impact)
    assert steps(impact) == {"champion", "evaluate", "package", "register"}


def test_an_unused_column_runs_all_steps_and_changes_nothing(shop):
    impact = shop.ask("column", "remark")
    shop.edit("days/1.csv", "none", "some")
    shop.check(impact)
    assert not steps(impact, "changed", "reused")
    assert (impact["projects"][0]["role"], impact["models"]) == ("unused", [])
    assert shop.ask("column", "remark")["lookedAt"] == impact["lookedAt"]


def test_a_new_file_runs_the_predicted_steps(shop):
    impact = shop.ask("file", "days/2.csv")
    rows = pd.read_csv(shop.folder / "days/1.csv").head(5)
    rows.assign(tenure=rows["tenure"] + 0.1).to_csv(shop.folder / "days/2.csv", index=False)
    shop.check(impact)


def test_an_unused_package_runs_all_steps_too(shop, tmp_path, monkeypatch):
    impact = shop.ask("package", "ruff")
    (tmp_path / "ruff-99.dist-info").mkdir()
    monkeypatch.syspath_prepend(tmp_path)
    shop.check(impact)
    assert (steps(impact, "changed"), impact["models"]) == ({"package", "register"}, [])


@pytest.mark.parametrize(
    ("kind", "name", "role", "names"),
    [
        ("column", "year", "feature", ["year", "shops.csv", "opened", "features.numeric"]),
        ("column", "opened", "feature", ["mine.add"]),
        ("column", "shop", "join key", ["opened", "shops.csv"]),
        ("column", "idle", "target", ["gone"]),
        ("column", "paid", "rule only", ["paid >= 0"]),
        ("column", "flat", "dropped", ["features.select"]),
        ("file", "shops.csv", "data", ["opened", "shops.csv"]),
        ("file", "days", "data", []),
        ("file", "sluice.yaml", "project", []),
        ("step", "split", "step", ["split"]),
        ("package", "sklearn>=2", "model", ["scikit-learn=="]),
        ("package", "SciPy", "model", ["scipy"]),
        ("package", "python", "model", ["python==3"]),
    ],
)
def test_the_report_shows_how_a_model_depends_on_the_change(shop, kind, name, role, names):
    first = shop.ask(kind, name)["models"][-1]
    assert (first["uri"], first["role"]) == ("models:/churn/1", role)
    assert_message(first["why"], *names, mask=[r"\d+(\.\w+)+"])


def test_a_changed_step_changes_only_what_follows_it(shop):
    impact = shop.ask("step", "evaluate")
    assert steps(impact, "changed") == {"evaluate", "package", "register"}
    assert not steps(impact, "reused")


def test_a_search_replaces_the_train_step(shop):
    impact = shop.ask("file", "sluice.yaml", "--to", shop.draft(tune=SEARCH))
    assert steps(impact, "removed") == {"train"}
    assert steps(impact, "changed") == {"tune", "evaluate", "package", "register"}


def test_an_identical_copy_affects_no_model(shop):
    impact = shop.ask("file", "sluice.yaml", "--to", shop.draft())
    assert not steps(impact, "changed")
    assert not impact["models"]


def test_deployments_are_listed_with_their_model_and_whether_they_retrain(shop):
    assert deployments(shop.ask("file", "mine.py"))["live"]["retrains"] is False
    said = sluice(shop.folder, "impact", "column", "year").stdout
    impact = shop.ask("column", "year")
    live, pinned = (deployments(impact)[name] for name in ("live", "pinned"))
    (gap,) = (gap for gap in impact["notLookedAt"] if "s3://models/old" in gap)
    assert_message(
        "\n".join(one for one in live["reasons"] if "@" in one), "models:/churn@challenger"
    )
    assert_message(live["retraining"], "NewData")
    assert_message(
        "\n".join(pinned["reasons"]),
        "candidate",
        "models:/churn/1",
        "feature",
        "stable",
        "s3://models/old",
    )
    assert_message(next(line for line in said.splitlines() if gap in line))
    shown = "".join(re.findall(r"\w", said))  # panels wrap their lines
    for text in (*live["reasons"], live["retraining"], *pinned["reasons"]):
        assert "".join(re.findall(r"\w", text)) in shown


@pytest.mark.parametrize(
    ("kind", "name", "near"),
    [
        ("column", "Remarks", "remark"),
        ("file", "days/1.txt", "days/*.csv"),
        ("step", "trian", "train"),
        ("package", "scikit-lern", "scikit-learn"),
    ],
)
def test_an_unknown_name_is_an_error_with_suggestions(shop, kind, name, near):
    done = sluice(shop.folder, "impact", kind, name)
    assert done.returncode == 1
    assert "[UnknownName]" in done.stderr
    assert_message(next(line for line in done.stderr.splitlines() if name in line), near)


def test_unreadable_inputs_are_reported_and_nothing_is_created(tmp_path):
    (tmp_path / "sluice.yaml").write_text("name: [")
    said = sluice(tmp_path, "impact", "column", "year").stderr
    assert_message(
        said, ".sluice", "sluice.yaml", "mlflow.db", mask=[r"(did not find|expected the) .*"]
    )
    assert [one.name for one in tmp_path.iterdir()] == ["sluice.yaml"]


def test_the_same_number_with_another_digest_is_another_model(shop, tmp_path):
    model = {"uri": "models:/churn/1", "digest": f"sha256:{'0' * 64}"}
    Home(root=tmp_path).apply(wanted("1", model=model))
    impact = shop.ask("column", "year", "--home", tmp_path)
    assert_message(deployments(impact)["churn"]["reasons"][0], "models:/churn/1")


def test_the_graph_of_a_cluster_has_the_steps_inside_its_exit_handler(shop):
    settings = parse_settings({"notify": {"event": True}}, "cluster.yaml")
    graph = build_graph(load_project(shop.draft(reviewed={})), ClusterTarget(settings=settings))
    assert [*graph][-2:] == ["register", "notify"]
    assert find_readers(graph) == ["ingest"]
    assert {"fingerprint", "add-reviews"} < set(graph) < set(list_names("step", []))


def test_a_server_is_read_page_by_page(shop, tmp_path):
    trained = next(read_registry(tracking_uri(shop.folder / "build/sluice")))
    with mlflow_server(tmp_path, step_python()) as uri:
        client = connect(uri)
        run = client.create_run("0").info
        client.log_artifacts(run.run_id, trained.source, "whole")
        for name, digest in (("foreign", ""), ("lost", "sha256:0"), ("whole", trained.digest)):
            client.create_registered_model(name)
            source = f"{run.artifact_uri}/{name}"
            client.create_model_version(name, source, run.run_id, tags={"sluice.digest": digest})
        client.set_registered_model_alias("whole", "champion", "1")
        foreign, lost, whole = read_registry(uri, page_size=1)
        words = ("impact", "file", shop.folder / "shops.csv", "--registry", uri)
        done, listed = sluice(tmp_path, *words), sluice(tmp_path, *words, "-o", "json")
    assert_message(foreign.problem)
    assert_message(lost.problem, mask=["The following failures.*"])
    assert (whole.project, whole.dropped) == (trained.project, {"flat"})
    assert "models:/whole/1 @champion" in done.stdout
    why = json.loads(listed.stdout)["models"][0]["why"]
    assert_message(why, "shops.csv")
    assert all(word in done.stdout for word in why.split())
