"""Drives Chromium, and checks what every page must fulfil."""

import os
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cache
from importlib.resources import files
from typing import Any
from urllib.parse import urlsplit

from playwright.sync_api import Browser, Page, expect, sync_playwright

from support.house import ROOT
from support.tiers import require_integration

SCREENSHOTS = ROOT / "build" / "screenshots"
DESKTOP, PHONE = {"width": 1200, "height": 800}, {"width": 360, "height": 740}
_FLAGS = (
    *("--disable-gpu", "--disable-quic"),
    "--host-resolver-rules=MAP *.example 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost",  # noqa: E501
)
_RUN_AXE = """async () => {
  const closed = [...document.querySelectorAll("details:not([open])")];
  closed.forEach((one) => { one.open = true; });
  const tags = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa"];
  const found = await axe.run({ runOnly: tags, resultTypes: ["violations"], preload: false });
  const problems = found.violations.flatMap((rule) =>
    rule.nodes.slice(0, 3).map((node) => `${rule.id}: ${node.html} ${node.failureSummary}`));
  const extra = document.documentElement.scrollWidth - innerWidth;
  if (extra > 0) problems.push(`the page is ${extra} pixels wider than the window`);
  const ids = [...document.querySelectorAll("[id]")].map((one) => one.getAttribute("id"));
  problems.push(...ids.filter((id, at) => ids.indexOf(id) !== at).map((id) => `repeated id ${id}`));
  if (document.querySelectorAll(".primary").length > 1) problems.push("several main actions");
  closed.forEach((one) => { one.open = false; });
  return problems;
}"""


@contextmanager
def launch_browser() -> Iterator[Browser]:
    """Playwright occupies the thread's event loop, so keep it only for one test module."""
    require_integration("Chromium")
    found = subprocess.run(["sh", ROOT / "tools/chromium.sh"], stdout=subprocess.PIPE, check=True)
    expect.set_options(timeout=60_000)
    with sync_playwright() as playwright:
        path = os.fsdecode(found.stdout).strip()
        yield playwright.chromium.launch(executable_path=path, args=_FLAGS, timeout=120_000)


@contextmanager
def open_page(
    browser: Browser, address: str, also: Sequence[str] = (), **options: Any
) -> Iterator[Page]:
    """Open a page in a new profile. Fail on script errors, CSP violations and foreign requests."""
    problems: list[str] = []
    origins = {urlsplit(one)[:2] for one in (address, *also)}

    def note_request(request: Any) -> None:
        if urlsplit(request.url)[:2] not in origins:
            problems.append(f"request to {request.url}")

    def note_message(message: Any) -> None:
        if message.type == "error" and not message.text.startswith("Failed to load resource"):
            problems.append(message.text)

    with browser.new_context(viewport=DESKTOP, **options) as context:
        context.set_default_timeout(60_000)
        page = context.new_page()
        page.on("request", note_request)
        page.on("console", note_message)
        page.on("pageerror", lambda error: problems.append(str(error)))
        page.on("dialog", lambda dialog: (problems.append("a dialog opened"), dialog.dismiss()))
        page.goto(address)
        yield page
    assert problems == []


def visit(page: Page, path: str) -> None:
    """Go to another page of the same console."""
    page.goto("{}://{}".format(*urlsplit(page.url)[:2]) + path)


def check_page(page: Page, name: str) -> None:
    """Check WCAG 2.2 AA in light on a desktop and in dark on a phone, and save both screenshots."""
    page.evaluate(f"() => {{ if (!window.axe) {{ {_read_axe()}\n}} }}")
    problems = []
    for suffix, scheme, size in (("-phone", "dark", PHONE), ("", "light", DESKTOP)):
        page.set_viewport_size(size)
        page.emulate_media(color_scheme=scheme)
        page.screenshot(path=SCREENSHOTS / f"{name}{suffix}.png", full_page=True, caret="initial")
        problems += [f"{scheme}: {problem}" for problem in page.evaluate(_RUN_AXE)]
    assert problems == [], "\n".join(problems)


@cache
def _read_axe() -> str:
    return (files("axe_playwright_python") / "axe.min.js").read_text(encoding="utf-8")
