"""The approval screen in a browser: its states, and an approval by keyboard."""

from playwright.sync_api import expect
from sluice.services.installation.target import Target
from sluice_console.server import serve_console
from support.console.browser import check_page, open_page, visit
from support.console.governed import PAGE, build_packages, run_site
from support.rollout.clearance import OWNER, VALIDATOR


def test_a_validator_reads_the_evidence_and_approves_by_keyboard(browser, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    first, second = build_packages(tmp_path)
    with (
        run_site(tmp_path, monkeypatch) as site,
        serve_console(Target(), 0) as address,
        open_page(browser, address) as page,
    ):
        site.laptop.wants("0").run(5)
        visit(page, PAGE)
        expect(page.locator("#package-1")).to_contain_text("no model has been trained")
        check_page(page, "approval-no-policy")

        site.govern()
        site.release(first)
        site.deploy(second)
        site.approve("Owner", OWNER, "Supports the new carrier, which starts on Monday.")
        expect(page.locator("#decisions")).to_contain_text("new carrier")
        check_page(page, "approval")

        page.locator("#approve-validator").press("Enter")
        page.get_by_label("Reason").press_sequentially(
            "The loss is acceptable for the new carrier."
        )
        page.get_by_label("Your name").fill(VALIDATOR)
        check_page(page, "approval-form")
        page.get_by_label("Your name").press("Enter")
        expect(page.locator("#conclusion")).to_contain_text("meets all conditions")
        assert VALIDATOR in [one["by"] for one in site.list_decisions()]
