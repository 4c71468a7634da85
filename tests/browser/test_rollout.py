"""The rollout screen and its reports in a browser."""

from datetime import UTC, datetime, timedelta

import pytest
from playwright.sync_api import expect
from sluice.services.demo.report import write_report as write_demo_report
from sluice.services.demo.summary import build_summary
from sluice.services.history.explain import select_decisions
from sluice.services.history.source import load_attempt
from sluice.services.installation.target import Target
from sluice.services.rollout_page.page import write_report
from sluice_console.server import serve_console
from sluice_core.phase import Phase
from sluice_operator.local_mode.home import Home
from sluice_operator.local_mode.lock import hold_lock
from sluice_operator.simulation.behaviour import Behaviour, Traffic
from sluice_operator.simulation.world import World
from support.cli.demo_played import answer, taken_back
from support.console.browser import PHONE, check_page, open_page, visit
from support.console.explanation import WHY, store_explanation
from support.console.rollouts import (
    ADDRESS,
    ERRORS,
    LATENCY,
    QUALITY,
    reconcile_in_background,
    start,
)
from support.local.paired import build_pairs, start_shadow
from support.local.segmented import SegmentedLaptop
from support.local.simulated import NAME, SimulatedLaptop
from support.operator.segments import paired_window, pairs

STEPS = [
    {"mirror": {"percent": 100}},
    {"analysis": {"gates": ["quality"]}},
    {"setWeight": 20},
    {"analysis": {"gates": ["errors", "latency"]}},
    {"setWeight": 50},
    {"approval": {}},
]
GATES = [ERRORS, LATENCY | {"margin": "1.1"}, QUALITY]
USUAL = Behaviour(error_rate=0.03, slow=0.03)


@pytest.fixture
def laptop(tmp_path):
    world = World(traffic=Traffic(per_second=200, label_delay=timedelta(seconds=1)))
    world.now = datetime.now(UTC)
    laptop = SimulatedLaptop(home=Home(root=tmp_path / "home"), world=world)
    return start(laptop, "1", USUAL, STEPS, GATES).run(4)


@pytest.fixture
def page(browser, laptop):
    target = Target(home=laptop.home.root)
    with serve_console(target, 0) as address, open_page(browser, address) as opened:
        yield opened


def test_a_rollback_is_explained_and_the_next_rollout_is_aborted_by_keyboard(page, laptop):
    with hold_lock(laptop.home):
        visit(page, ADDRESS)
        check_page(page, "rollout-first-model")
        worse = Behaviour(error_rate=0.03, slow=0.03, worse=0.05)
        start(laptop, "2", worse, STEPS, GATES).until(Phase.ROLLED_BACK, 60).run(1)
        expect(page.locator("#status")).to_contain_text("churn/2 was rolled back")
        expect(page.locator("#gates h3").first).to_have_text("quality")
        check_page(page, "rollout-rolled-back")
        page.get_by_role("link", name="Explain").nth(1).click()
        expect(page.locator("#explanation")).to_contain_text("What if")
        check_page(page, "rollout-decision")

        start(laptop, "3", USUAL, STEPS, GATES).until(Phase.PROGRESSING, 60).run(12)
        visit(page, ADDRESS)
        expect(page.locator("#status")).to_contain_text("Waiting for gate “latency”")
        check_page(page, "rollout")
        page.set_viewport_size(PHONE)
        assert page.evaluate("document.body.scrollHeight") < 4500
        page.get_by_text("Other actions").click()
        page.get_by_role("link", name="Promote fully").click()
        check_page(page, "rollout-confirmation")

    with reconcile_in_background(laptop):
        visit(page, ADDRESS)
        page.get_by_role("link", name="Abort").press("Enter")
        page.get_by_label("Reason").press_sequentially("Complaints")
        page.keyboard.press("Tab")
        page.keyboard.press("Enter")
        expect(page.locator("#status")).to_contain_text("Complaints")
    assert len(laptop.home.rollouts.actions(NAME)) == 1


def test_the_reports_show_the_outcome_and_the_harmed_segment(browser, tmp_path):
    laptop = SegmentedLaptop.at(tmp_path / "home").wants("1").run(4).apply()
    for _ in range(6):
        laptop.labels = paired_window(
            pairs("returning", 700, worse=10, better=30), pairs("new", 100, worse=16, better=3)
        )
        laptop.run(1)
    record = load_attempt(Target(home=laptop.home.root), NAME, 2)
    write_report(tmp_path / "explain.html", record, select_decisions(record, ""))
    played = [taken_back(tmp_path / "demo")]
    write_demo_report(
        tmp_path / "demo.html", build_summary(60, [answer(played[0].began)], played), played
    )
    with open_page(browser, (tmp_path / "explain.html").as_uri()) as page:
        expect(page.locator("#status")).to_contain_text("group=new")
        check_page(page, "rollout-report")
        page.goto((tmp_path / "demo.html").as_uri())
        check_page(page, "demo-report")


def test_an_explanation_fits_a_phone_and_stays_text(page, laptop, tmp_path):
    start(laptop, "2", Behaviour(worse=0.05), STEPS, GATES).until(Phase.ROLLED_BACK, 60).run(1)
    store_explanation(laptop)
    record = load_attempt(Target(home=laptop.home.root), NAME, 2)
    write_report(tmp_path / "explain.html", record, select_decisions(record, ""))
    with hold_lock(laptop.home):
        visit(page, ADDRESS)
        expect(page.locator("#status")).to_contain_text(WHY.summary)
        check_page(page, "rollout-why")
    with open_page(page.context.browser, (tmp_path / "explain.html").as_uri()) as report:
        expect(report.locator("#why")).to_contain_text(WHY.findings[0].where)
        check_page(report, "rollout-report-why")


def test_a_trade_off_is_shown_and_accepted(browser, tmp_path):
    laptop = start_shadow(tmp_path, build_pairs(threshold=0.3))
    with (
        reconcile_in_background(laptop),
        serve_console(Target(home=tmp_path), 0) as address,
        open_page(browser, address) as page,
    ):
        visit(page, ADDRESS)
        check_page(page, "rollout-trade-off")
        page.locator("#action-accept").click()
        page.get_by_label("Reason").fill("More alerts are fine")
        page.get_by_role("button", name="Accept").click()
        expect(page.locator("#gate-quality")).to_be_visible()
    assert laptop.status.accepted == ("quality/FlagsMoved",)
