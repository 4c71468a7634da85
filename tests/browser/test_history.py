"""The history, audit and review screens and the dossier, in a browser."""

from contextlib import closing
from zipfile import ZipFile

import pytest
from playwright.sync_api import expect
from sluice.services.installation.target import Target
from sluice_components.registry import DIGEST_TAG, connect
from sluice_console.server import serve_console
from sluice_core.phase import Phase
from sluice_core.types import ActionVerb
from sluice_ledger.url import open_ledger
from sluice_operator.local_mode.home import Home
from support.console.browser import check_page, open_page, visit
from support.ledger.review_rows import enqueue, fill, read_labels, review_row
from support.local.audited_site import approve, build_site, continue_at
from support.local.simulated import NAME, wanted
from support.rollout.clearance import digest_of

USER = "reviewer@example.com"
HISTORY, REVIEW = f"/deployments/default/{NAME}/history", "/deployments/default/loans/review"


@pytest.fixture
def page(browser, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SLUICE_ACTOR", USER)
    with serve_console(Target(), 0) as address, open_page(browser, address) as opened:
        yield opened


def register(site, metrics: dict[str, float]):
    """Register the versions. Only the training of version 2 is in the audit log."""
    client = connect(f"sqlite:///{site.folder}/build/sluice/mlflow.db")
    client.create_registered_model(NAME)
    for version, value in metrics.items():
        run = client.create_run("0").info.run_id
        client.log_metric(run, "roc_auc", value)
        tags = {DIGEST_TAG: site.package.digest if version == "2" else digest_of(version)}
        client.create_model_version(NAME, str(site.package.folder), run, tags=tags)
    return client


def test_an_auditor_follows_a_release_and_downloads_its_dossier(page, tmp_path):
    visit(page, "/audit")
    expect(page.locator("#no-log")).to_be_visible()
    check_page(page, "audit-empty")
    site = build_site(tmp_path, "Checked the errors by region")
    laptop = continue_at(site).deploy("3")
    approve(laptop, "3", reason="The hold-out looks right")
    registry = register(site, {"1": 0.87, "2": 0.91, "3": 0.89})
    candidate = laptop.until(Phase.PROGRESSING).run(2).status.candidate
    laptop.home.ask(NAME, ActionVerb.ABORT, candidate.name, "Complaints from the call centre")
    laptop.until(Phase.ROLLED_BACK).run(1).controller.audit.close()

    visit(page, HISTORY)
    expect(page.locator("#quality .values")).to_contain_text("churn/10.87")
    expect(page.locator("#quality .values")).to_contain_text("churn/30.89")
    check_page(page, "history")
    with page.expect_download() as download:
        page.get_by_role("button", name="Download the dossier").press("Enter")
    with ZipFile(download.value.path()) as archive:
        assert f"{NAME}-dossier/model.cdx.json" in archive.namelist()
        dossier = archive.read(f"{NAME}-dossier/dossier.html").decode()

    visit(page, "/audit")
    check_page(page, "audit")
    page.get_by_role("link", name="Request", exact=True).click()
    page.get_by_label("Request ID").fill("r1")
    page.keyboard.press("Enter")
    expect(page.locator("#conclusion")).to_contain_text("churn/2 responded")
    check_page(page, "audit-request")
    visit(page, "/audit?question=log&since=2026-01-01&kind=verdict")
    check_page(page, "audit-log")

    registry.set_model_version_tag(NAME, "3", DIGEST_TAG, digest_of("4"))
    laptop.ledger_file.write_text("not a database, so the ledger is unavailable")
    visit(page, HISTORY)
    expect(page.locator("#no-log")).to_be_visible()
    expect(page.locator("#quality .values")).to_contain_text("churn/3no data")
    check_page(page, "history-unavailable")
    page.goto("about:blank")
    page.set_content(dossier)
    check_page(page, "dossier")


def test_a_reviewer_labels_skips_and_corrects_by_keyboard(page, tmp_path):
    home = Home(root=tmp_path / ".sluice")
    home.create()
    home.apply(wanted("1", name="loans"))
    with closing(open_ledger(home.ledger_url)) as ledger:
        visit(page, REVIEW)
        check_page(page, "review-empty")
        inputs = {"amount": 12500, "purpose": "car", "months": 36, "income": None, "age": 41}
        fill(ledger, ("no", "yes"), ids=())
        enqueue(ledger, [review_row(f"loan-{n}", inputs, prediction="yes") for n in range(1, 9)])

        def press(key: str) -> None:
            page.wait_for_function("() => document.activeElement.id === 'row'")
            with page.expect_navigation():
                page.keyboard.press(key)

        page.reload()
        press("ArrowRight")
        press("2")
        expect(page.locator("#progress")).to_contain_text("7 waiting")
        check_page(page, "review")
        press("ArrowLeft")
        expect(page.locator("#given")).to_contain_text("You chose yes")
        press("1")
        page.get_by_role("link", name="Show the model's prediction").press("Enter")
        expect(page.locator("#prediction")).to_contain_text("predicted yes with 52%")
        assert list(read_labels(ledger).values()) == [("no", USER)]
