"""A form and the browser's history refer to what the user sees."""

from contextlib import closing

from playwright.sync_api import expect
from sluice.services.installation.target import Target
from sluice_console.server import serve_console
from sluice_kube.resources import INCIDENT
from sluice_ledger.url import open_ledger
from sluice_operator.local_mode.home import Home
from sluice_operator.local_mode.lock import hold_lock
from support.console.browser import open_page, visit
from support.console.rollouts import ADDRESS, reconcile_in_background
from support.console.situations import start_canary
from support.console.watched import serve_churn
from support.ledger.review_rows import fill
from support.local.simulated import wanted
from support.monitor.objects import write_incident


def test_an_alarm_that_a_refresh_has_shown_can_be_acknowledged(browser, tmp_path):
    home = serve_churn(tmp_path)
    write_incident(home.objects)
    with (
        hold_lock(home),
        serve_console(Target(home=home.root), 0) as address,
        open_page(browser, address) as page,
    ):
        visit(page, "/incidents/default/churn-1")
        page.get_by_label("Note or reason").fill("Looking")
        body = home.objects.get(INCIDENT, "default", "churn-1")
        body["status"]["signals"] = [*body["status"]["signals"], "Silence"]
        home.objects.replace_status(INCIDENT, body)
        expect(page.locator("#facts")).to_contain_text("Silence")
        page.click("#verb-Acknowledge")
        expect(page.locator("#notice, #refusal")).to_contain_text("acknowledged", timeout=10_000)
        expect(page.locator("#timeline")).to_contain_text("Looking")


def test_a_form_is_out_of_date_after_another_tab_has_reversed_its_action(browser, tmp_path):
    def open_form(tab, key):
        tab.goto(page.url)
        tab.click(f"#action-{key}")
        tab.get_by_label("Reason").fill("Checking")
        return tab.locator("#confirm button")

    laptop = start_canary(tmp_path)
    with (
        reconcile_in_background(laptop),
        serve_console(Target(home=laptop.home.root), 0) as address,
        open_page(browser, address) as page,
    ):
        visit(page, ADDRESS)
        first, second = page.context.new_page(), page.context.new_page()
        waiting = open_form(first, "pause")
        for key in ("pause", "resume"):
            open_form(second, key).click()
            expect(second.locator("#notice")).to_contain_text("Done")
        waiting.click()
        expect(first.locator("#stale-action")).to_contain_text("has changed since")
    assert laptop.status.pause is None


def test_the_back_button_returns_to_the_labelled_row(browser, tmp_path):
    home = Home(root=tmp_path)
    home.apply(wanted("1", name="loans"))
    with closing(open_ledger(home.ledger_url)) as ledger:
        fill(ledger, ("0", "1"))
    with serve_console(Target(home=tmp_path), 0) as address, open_page(browser, address) as page:
        visit(page, "/deployments/default/loans/review")
        row = page.input_value("[name=row]")
        page.click("button[value='1']")
        expect(page.locator("#notice")).to_contain_text("Saved")
        page.go_back()
        assert page.input_value("[name=row]") == row
        expect(page.locator("#given")).to_contain_text("You chose 1")
