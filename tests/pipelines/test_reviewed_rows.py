"""Review labels reach the model, its card and its cache, and the model can be reproduced."""

from contextlib import closing

import pandas as pd
import pytest
from sluice.services.training.summary import summarize
from sluice_components.project.load import load_project
from sluice_ledger.records import Label
from sluice_ledger.url import open_ledger, sqlite_url
from sluice_package.package import ModelPackage
from sluice_pipelines.manifest import compile_pipeline
from sluice_pipelines.runner import run_local
from sluice_pipelines.verification import make_again
from support.data.people import write_people
from support.data.training_projects import tumour_project, tumour_rows
from support.ledger.review_rows import enqueue, review_row
from support.ledger.service import service, token_of
from support.ledger.world import shared_postgres
from support.messages import assert_message

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]


def test_reviewed_rows_are_learned_from_and_accounted_for(tmp_path, runner):
    project = tumour_project(tmp_path, reviewed={})
    asked = tumour_rows().head(5).assign(radius=99.0).to_dict("records")
    (tmp_path / ".sluice").mkdir()

    def label(number, by, text="1"):
        given = Label(request_id=f"r{number}", row=0, label=text, at=1.0, by=by, correction=True)
        ledger.take_labels([given])

    def train():
        return run_local(project, base=tmp_path, workspace=tmp_path / "work", runner=runner)

    url = sqlite_url(tmp_path / ".sluice" / "ledger.db")
    with closing(open_ledger(url)) as ledger:
        rows = [review_row(f"r{n}", row, deployment="tumours") for n, row in enumerate(asked)]
        enqueue(ledger, rows)
        for number, by in enumerate(("ann", "ann", "bo", "")):
            label(number, by)
        first = train()
        package = ModelPackage.open(first.package_path)
        summary = summarize(first, project)
        assert summary.data["reviewed"]["by"] == {"ann": 2, "bo": 1}
        for said in (summary.text, package.card):
            use = next(line for line in said.splitlines() if {"398", "171"} <= set(line.split()))
            reviews = next(line for line in said.splitlines() if "ann (2 " in line)
            assert_message(use, 398, 171)
            assert_message(reviews, 3, "ann (2 ", "bo (1 ")
        assert package.profile.rows == 398
        assert train().seconds["train"] == 0

        label(4, "cy")
        second = train()
        assert len(pd.read_parquet(second.artifacts["train"])) == 402
        assert second.artifacts["holdout"] == first.artifacts["holdout"]
        assert second.metrics != first.metrics
        assert make_again(package, base=tmp_path).digest == package.digest

        label(0, "ann", "0")
        assert_message(make_again(package, base=tmp_path).differences[0])


def test_a_model_is_reproduced_with_a_token_that_is_not_in_the_environment(
    tmp_path, runner, monkeypatch
):
    project = load_project(write_people(tmp_path, reviewed={}))
    with service(shared_postgres().database(), tmp_path) as address, address.ledger() as ledger:
        enqueue(ledger, [review_row("r0", {"age": 99, "staff": 3, "visits": 40})])
        ledger.take_labels([Label(request_id="r0", row=0, label="1", at=1.0, by="ann")])
        with monkeypatch.context() as training:
            training.setenv("SLUICE_LEDGER_URL", address.url)
            training.setenv("SLUICE_LEDGER_TOKEN", token_of("training"))
            run = run_local(project, base=tmp_path, workspace=tmp_path / "work", runner=runner)
        assert summarize(run, project).data["reviewed"]["by"] == {"ann": 1}

        found = make_again(
            ModelPackage.open(run.package_path),
            base=tmp_path,
            ledger=address.url,
            ledger_token=token_of("training"),
        )

    assert found.differences == ()


def test_in_a_cluster_both_steps_and_register_get_the_token_of_the_ledger(tmp_path):
    compiled = compile_pipeline(tumour_project(tmp_path, reviewed={}))
    assert compiled.count("envVar: SLUICE_LEDGER_TOKEN") == 3
