"""The script that refreshes pages, on a page whose content and failures the test controls."""

from dataclasses import dataclass, field
from http import HTTPStatus
from threading import Event

import pytest
from fastapi import APIRouter
from jinja2 import DictLoader
from playwright.sync_api import expect
from sluice.errors import UnavailableError
from sluice.services.audit_trail import questions
from sluice.services.installation.target import Target
from sluice_console import app
from sluice_console import visit as slow_reads
from sluice_console.problems import RefusalError
from sluice_console.rendering import load_templates
from sluice_console.server import serve_console
from sluice_console.visit import CurrentVisit
from sluice_ui.charts import Band, Bars, BarSeries, Chart, Line, Rule
from support.console.browser import check_page, open_page, visit

PAGE = """
{% extends "console/layout.html" %}{% import "console/parts.html" as parts with context %}
{% set refresh = 0.2 %}{% block title %}Sample{% endblock %}
{% block content %}
<h1>Sample</h1>
{% for item in items %}{% call ui.notice("warn", item, item, true) %}{% endcall %}{% endfor %}
<div class="row">
{% for name in ("Safe", "Harm", "Inconclusive") %}{{ ui.verdict(name) }}{% endfor %}
{% for name in ("Progressing", "Paused", "Terminating") %}{{ ui.phase(name) }}{% endfor %}</div>
<div class="grid">{% for one in charts %}<section class="card">{{ one }}</section>{% endfor %}</div>
{% call parts.form("note", "/sample") %}
<input type="hidden" name="revision" value="{{ revision }}">
<label class="field"><span>Reason</span><textarea name="reason"></textarea></label>
<div class="row"><button class="primary">Save</button></div>{{ ui.command("sluice rollout get a") }}
{% endcall %}
<p id="revision">{{ revision }}</p>
{% endblock %}
"""
START = 1_800_000_000
TIMES = range(START, START + 3000, 10)
CHARTS = (
    Chart(
        title="Difference",
        lines=[Line(label="Estimate", points=[(at, at % 70 / 900) for at in TIMES[:200]])],
        bands=[Band(label="Bounds", points=[(at, -9 / (at - START + 1), 0.1) for at in TIMES])],
        levels=[Rule(label="Margin", at=0.2, colour="bad")],
        marks=[Rule(label="10%", at=START + 300), Rule(label="50%", at=START + 2000)],
        y_range=(-0.2, 0.2),
    ),
    Bars(
        title="Bins",
        heading="Value",
        labels=["a", "b"],
        series=[BarSeries(label="Expected", values=[0.3, None], colour="stable")],
    ),
)


@dataclass
class Sample:
    items: list[str] = field(default_factory=lambda: ["first"])
    revision: str = "one"
    error: Exception | None = None
    forms: list[dict[str, str]] = field(default_factory=list)


@pytest.fixture
def sample():
    return Sample()


@pytest.fixture
def page(browser, sample, tmp_path, monkeypatch):
    router = APIRouter()

    @router.get("/sample")
    def show(visit: CurrentVisit):
        if sample.error:
            raise sample.error
        return visit.render("sample", items=sample.items, revision=sample.revision, charts=CHARTS)

    @router.post("/sample")
    def save(visit: CurrentVisit):
        sample.forms.append(visit.form)
        return visit.redirect("/sample", "good", f"Saved {visit.form['reason']}")

    loader = load_templates().loader
    monkeypatch.setattr(loader, "loaders", [*loader.loaders, DictLoader({"sample": PAGE})])
    monkeypatch.setattr(app, "ROUTERS", (*app.ROUTERS, router))
    with serve_console(Target(home=tmp_path), 0) as address, open_page(browser, address) as opened:
        visit(opened, "/sample")
        yield opened


def test_a_refresh_keeps_focus_scroll_position_typed_text_and_the_seen_revision(page, sample):
    page.set_viewport_size({"width": 500, "height": 300})
    page.get_by_text("Values", exact=True).click()
    reason = page.get_by_label("Reason")
    reason.fill("<b>typed</b> é")
    top = reason.bounding_box()["y"]
    assert page.evaluate("scrollY") > 0

    sample.items, sample.revision = ["new", "other", "first"], "two"
    expect(page.locator("#revision")).to_have_text("two")

    expect(page.locator(".headline")).to_have_text(sample.items)
    expect(reason).to_be_focused()
    expect(page.locator("details")).to_have_attribute("open", "")
    assert reason.bounding_box()["y"] == pytest.approx(top, abs=2)
    page.keyboard.press("Tab")
    page.keyboard.press("Enter")
    expect(page.locator("#notice")).to_have_text("Saved <b>typed</b> é")
    assert sample.forms == [{"revision": "one", "reason": "<b>typed</b> é"}]


def test_an_outage_keeps_the_page_and_shows_the_age_of_its_data(page, sample):
    check_page(page, "components")
    sample.error = UnavailableError("no response from the API server")
    expect(page.locator("#stale")).to_contain_text("no response from the API server")
    expect(page.locator("#stale")).to_contain_text(" old.")
    expect(page.locator("#first")).to_be_visible()
    check_page(page, "stale")

    page.reload()
    expect(page.locator("h1")).to_have_text("A service is unavailable")
    check_page(page, "unavailable")
    sample.error = None
    expect(page.locator("#first")).to_be_visible()
    expect(page.locator("#stale")).to_be_hidden()


def test_a_page_without_updates_refreshes_until_a_slow_service_responds(page, monkeypatch):
    released = Event()

    def fail_late(_source):
        released.wait(120)
        raise UnavailableError("the ledger timed out")

    monkeypatch.setattr(slow_reads, "WAIT_SECONDS", 0)
    monkeypatch.setattr(questions, "list_inventory", fail_late)
    visit(page, "/audit")
    expect(page.locator("#problem")).to_contain_text("Still loading")
    released.set()
    expect(page.locator("#problem")).to_contain_text("the ledger timed out")
    expect(page.locator("#live")).to_be_hidden()
    expect(page.locator("#stale")).to_be_hidden()


def test_an_expired_session_is_reported_and_a_lost_right_removes_the_data(page, sample):
    cookies = page.context.cookies()
    page.context.clear_cookies()
    expect(page.locator("#stale")).to_contain_text("Your session has expired. Open the complete")

    sample.error = RefusalError(HTTPStatus.FORBIDDEN, "You need a permission.")
    page.context.add_cookies(cookies)
    expect(page.locator("#cause")).to_have_text("You need a permission.")
    expect(page.locator("#first")).to_have_count(0)
