"""The monitor, incidents and features screens and the monitor report, in a browser."""

import math

import pytest
from playwright.sync_api import expect
from sluice.services.installation.target import Target
from sluice.services.monitor.report import render_report
from sluice.services.monitor.view import read_views
from sluice_components.project.load import load_project
from sluice_console.server import serve_console
from sluice_kube.resources import INCIDENT, MODEL_DEPLOYMENT, TRAINING_RUN
from sluice_operator.local_mode.lock import hold_lock
from support.cli.command_line import sluice
from support.console.browser import PHONE, check_page, open_page, visit
from support.console.watched import serve_churn, write_stream
from support.features.projects import PAYMENTS, write_package, write_project
from support.monitor.objects import hours_ago, measure, write_incident, write_monitor

MONITOR = "/deployments/default/churn/monitor"
DRIFT = "plan has drifted: 20.0% of 5,000 rows are of new categories (0.0% in training)"
DECAY = "Accuracy is 0.81 on 1,200 labels (0.90 on the hold-out): errors have grown by 90%."
PLAN = {
    "name": "plan",
    "alarm": True,
    "rows": 5000,
    "change": 0.2,
    "importance": 0.31,
    "message": DRIFT.partition(": ")[2],
    "bins": ["(missing)", "(new)", "basic", "plus", "premium", "student"],
    "expected": [0.01, 0, 0.45, 0.3, 0.15, 0.09],
    "observed": [0.01, 0.2, 0.33, 0.24, 0.14, 0.08],
}
OTHERS = ("tenure", "monthly_charges", "support_calls", "region", "age", "devices", "discount")


def write_drift(api):
    inputs = [
        {"name": name, "rows": 5000, "change": 0.04 / at, "importance": 0.25 / at}
        for at, name in enumerate(OTHERS, 1)
    ]
    conditions = [
        {"type": "Decay", "status": "True", "message": DECAY},
        {"type": "InputDrift", "status": "True", "message": DRIFT},
        {"type": "AnswerDrift", "status": "False", "message": "Predictions have not drifted"},
        {"type": "RefusedRows", "status": "False", "message": "0 of 5,000 rows were rejected"},
        {"type": "Silence", "status": "False", "message": "Rows are arriving"},
    ]
    hours = range(44, -1, -4)
    performance = {
        "name": "accuracy",
        "expected": 0.9,
        "measured": [measure(0.895 + h % 3 / 200 if h > 10 else 0.81, h) for h in hours[:-1]],
        "estimated": [measure(0.9 if h > 10 else 0.85, h) for h in hours],
    }
    history = [
        {"at": hours_ago(h), "rows": round(500 + 300 * math.sin(h / 3.8)), "alarm": h < 10}
        | {"impact": 0.08 if h < 10 else 0.02}
        for h in range(47, -1, -1)
    ]
    segment = {"column": "region", "rows": 600, "expected": 0.9}
    segments = [
        segment | {"segment": "north", "state": "Alarm", "measured": 0.74},
        segment | {"segment": "south", "state": "Ok", "measured": 0.88},
    ]
    write_monitor(
        api,
        message=DECAY,
        inputs=[PLAN, *inputs],
        inputCount=200,
        conditions=conditions,
        performance=performance,
        history=history,
        kpis=[],
        segments=segments,
        skew=[{"revision": "churn-0a1b2c3d", "rows": 400, "equal": 0.98, "lag": 0.02}],
        retraining="",
    )
    timeline = [
        {"at": hours_ago(10), "reason": "InputDrift", "message": DRIFT},
        {"at": hours_ago(4), "reason": "Decay", "message": DECAY},
    ]
    signals = ["InputDrift", "Decay"]
    write_incident(api, summary=DRIFT, evidence=[PLAN], timeline=timeline, signals=signals)


@pytest.fixture
def home(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    home = serve_churn(tmp_path)
    with hold_lock(home):
        yield home


@pytest.fixture
def page(browser, home):
    with serve_console(Target(), 0) as address, open_page(browser, address) as page:
        yield page


def test_a_drift_is_followed_to_its_incident_and_to_retraining(page, home):
    visit(page, "/incidents")
    check_page(page, "incidents-empty")
    visit(page, MONITOR)
    check_page(page, "monitor-empty")
    write_drift(home.objects)
    expect(page.locator("#conclusion")).to_contain_text("The input plan has drifted, and")
    page.get_by_label("Reason").fill("The family plan was launched")
    page.keyboard.press("Enter")
    expect(page.locator("#notice")).to_be_in_viewport()
    assert len(home.objects.list(TRAINING_RUN, "default")) == 1
    visit(page, MONITOR)
    check_page(page, "monitor")

    page.get_by_role("link", name="Go to incident").click()
    page.get_by_label("Note or reason").fill("Retraining with the family plan")
    page.keyboard.press("Tab")
    page.keyboard.press("Enter")
    expect(page.locator("#timeline")).to_contain_text("Retraining with the family plan")
    (action,) = home.objects.get(INCIDENT, "default", "churn-1")["spec"]["actions"]
    assert action["verb"] == "Acknowledge"
    check_page(page, "incident")
    visit(page, "/incidents")
    check_page(page, "incidents")
    write_incident(home.objects, owner="w" * 100)
    page.set_viewport_size(PHONE)
    expect(page.locator("main")).to_contain_text("w" * 100)
    assert page.evaluate("document.documentElement.scrollWidth") == PHONE["width"]


def test_an_outdated_report_is_accessible(browser, home, tmp_path):
    write_incident(home.objects)
    write_monitor(home.objects, inputs=[PLAN], checkedAt=hours_ago(1))
    target, file = Target(), tmp_path / "report.html"
    file.write_text(render_report(target, read_views(target, "churn")[0]))
    with open_page(browser, file.as_uri()) as page:
        expect(page.locator("#conclusion")).to_contain_text("out of date")
        check_page(page, "monitor-report")


def test_the_empty_features_screen_is_accessible(page, home):
    home.objects.path(MODEL_DEPLOYMENT, ("default", "churn")).unlink()
    visit(page, "/features")
    expect(page.locator(".empty").first).to_be_visible()
    check_page(page, "features-empty")


def test_views_and_streams_are_accessible(page, home, tmp_path):
    shop = write_project(tmp_path / "shop")
    today = f"{hours_ago(48):%Y-%m-%d}"
    (shop / "payments.csv").write_text(PAYMENTS.replace("2024-01-02", today))
    write_stream(home, "clicks", "False", "No record has waited for longer than 1m")
    failure = {"state": "Waiting", "message": "The broker is unavailable; retrying"}
    lag = {"lagRecords": 18400, "lagSeconds": 312.0}
    write_stream(home, "fraud", "True", "Records have waited for 5m", **failure, **lag)
    package = write_package(tmp_path / "model", load_project(shop / "sluice.yaml"))
    home.objects.path(MODEL_DEPLOYMENT, ("default", "churn")).unlink()
    for name in ("clicks", "fraud"):
        file = home.objects.path(MODEL_DEPLOYMENT, ("default", name))
        file.write_text(file.read_text().replace("models:/churn/v1", str(package)))
    assert sluice(shop, "features", "fill", "spending", "--home", home.root).returncode == 0
    visit(page, "/features")
    expect(page.locator("#conclusion")).to_contain_text("1 stream is lagging")
    check_page(page, "features")

    payments = shop / "payments.csv"
    head, *rows = payments.read_text().splitlines()
    future = rows[-1].replace(today, f"{hours_ago(-48):%Y-%m-%d}")
    many = [f"{key},{today}T08:00:00,1" for key in range(3, 2000)]
    for badge, kept in (("Incomplete", [*rows, *many, future]), ("Fill refused", rows)):
        payments.write_text("\n".join([head, *kept, ""]))
        sluice(shop, "features", "fill", "spending", "--home", home.root)
        visit(page, "/features")
        card = page.locator("#view-list .card", has_text=badge)
        expect(card).to_be_visible()
        expect(card.locator(".command")).to_have_count(0)
        check_page(page, f"features-{badge.split()[-1].lower()}")
