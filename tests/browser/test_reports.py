"""The rehearsal and evaluation reports, in a browser."""

import sluice
from playwright.sync_api import expect
from sluice_components.evaluate.report import html_report
from sluice_components.evaluate.stage import EvaluationConfig, evaluate
from sluice_components.project.checks import Acceptance
from sluice_components.project.metrics import Metric
from support.console.browser import check_page, open_page
from support.data.training_rows import FEATURES, TARGET, examples, fitted, trips

POLICY = {
    "apiVersion": "sluice.dev/v1alpha1",
    "kind": "ModelDeployment",
    "metadata": {"name": "churn"},
    "spec": {
        "model": {"uri": "models:/churn/2"},
        "strategy": {
            "type": "Canary",
            "steps": [{"setWeight": 10}, {"analysis": {"gates": ["errors"], "maxDuration": "5m"}}],
        },
        "gates": [
            {"name": "errors", "metric": "ErrorRate", "comparison": "Relative", "margin": "1.5"}
        ],
        "rollback": {"bake": "1m"},
    },
}


def test_the_rehearsal_report_is_accessible(browser, tmp_path):
    client, file = sluice.Client(home=tmp_path), tmp_path / "rehearsal.html"
    client.rehearse(POLICY, candidates=["equal", "errors=100"], runs=3, jobs=1).to_html(file)
    with open_page(browser, file.as_uri()) as page:
        expect(page.locator("#conclusion")).to_contain_text("cannot finish in time")
        check_page(page, "rehearsal-report")


def test_the_evaluation_report_is_accessible_and_gives_the_reason_for_a_refusal(browser, tmp_path):
    rules = (
        Acceptance(metric=Metric.ROC_AUC, minimum=0.6),
        Acceptance(metric=Metric.ACCURACY, minimum=0.99),
    )
    config = EvaluationConfig(
        target=TARGET, features=FEATURES.names, acceptance=rules, slices=("carrier",)
    )
    train, file = trips(600), tmp_path / "evaluation.html"
    found = evaluate(fitted(train).model, examples(train), examples(trips(400, seed=9)), config)
    file.write_text(html_report(found, "Evaluation of late-flights"), encoding="utf-8")
    with open_page(browser, file.as_uri()) as page:
        expect(page.locator("#conclusion")).to_contain_text("not accepted")
        expect(page.locator("#conclusion")).to_contain_text("0.99")
        expect(page.locator(".matrix td")).to_have_count(4)
        expect(page.locator(".spans circle")).to_have_count(len(found.slices[0].groups))
        check_page(page, "evaluation-report")
