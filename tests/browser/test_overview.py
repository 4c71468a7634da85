"""The overview in a browser: its states, and searching by keyboard."""

from playwright.sync_api import expect
from sluice.services.installation.target import Target
from sluice_console.server import serve_console
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_operator.local_mode.lock import hold_lock
from support.console.browser import check_page, open_page
from support.console.fleet import build_incident, simulate_fleet, store_fleet


def test_the_overview_follows_an_installation_from_empty_to_stopped(browser, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    root = tmp_path / ".sluice"
    with serve_console(Target(), 0) as address, open_page(browser, address) as page:
        check_page(page, "overview-empty")

        home = store_fleet(root, simulate_fleet(tmp_path), [build_incident("demand")])
        with hold_lock(home):
            expect(page.locator("#findings")).to_contain_text("routing/1 is down")
            check_page(page, "overview")

            page.get_by_label("Search").focus()
            page.keyboard.type("payments")
            page.keyboard.press("Enter")
            expect(page.locator("#rows tbody th")).to_have_text(["fraud"])

        home.objects.path(MODEL_DEPLOYMENT, ("default", "churn")).write_text("{")
        expect(page.locator("#stopped")).to_be_visible()
        expect(page.locator("#problems")).to_contain_text("churn.json")
        check_page(page, "overview-stopped")
