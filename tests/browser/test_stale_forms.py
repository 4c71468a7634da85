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
