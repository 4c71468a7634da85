"""The demo as a user runs it: what it guarantees, and what remains after an interruption."""

import html
import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import httpx
import pytest
from sluice.services.installation.target import Target
from support.cli.plain_log import assert_plain_log
from support.console.client import Html, open_console
from support.eventually import eventually

ROOT = Path(__file__).parents[2]
SLUICE = Path(sys.executable).with_name("sluice")


def run_demo(out: Path, *options: str) -> "subprocess.Popen[bytes]":
    command = [SLUICE, "demo", ROOT / "examples" / "flights", "--out", out, *options]
    with (out / "output.log").open("wb") as log:
        return subprocess.Popen(command, cwd=ROOT, stdout=log, stderr=subprocess.STDOUT)


def follow_console(demo: "subprocess.Popen[bytes]", log: Path) -> Iterator[tuple[int, str]]:
    """Yield the status and the text of the pages that a browser shows until the demo ends."""

    def find_address() -> "re.Match[str] | None":
        return re.search(r"(http://\S+)/\?token=\S+(?=\n)", log.read_text(errors="replace"))

    eventually(lambda: find_address() or demo.poll() is not None, within=120)
    address = find_address()
    assert address, log.read_text(errors="replace")[-4000:]
    with httpx.Client(base_url=address[1], timeout=120, trust_env=False) as browser:
        browser.get(address[0])
        while demo.poll() is None:
            with suppress(httpx.TransportError):  # the console stops just before the demo
                overview = browser.get("/")
                links = re.findall(r'class="title" href="(/deployments/.+?)"', overview.text)
                shown = overview, *map(browser.get, links)
                yield from ((page.status_code, Html(page)["content"]) for page in shown)
            with suppress(subprocess.TimeoutExpired):
                demo.wait(2)


@pytest.fixture(scope="module")
def busy() -> float:
    """Return the factor by which the machine's current load slows everything down.

    A process that shares C cores with L others gets C of C + L turns. L is near 0 on an idle
    machine.
    """
    return 1 + os.getloadavg()[0] / (os.cpu_count() or 1)


@pytest.fixture(scope="module")
def pages() -> list[tuple[int, str]]:
    """What the console has shown during the demo. `played` fills it."""
    return []


@pytest.fixture(scope="module")
def played(tmp_path_factory: pytest.TempPathFactory, busy: float, pages) -> Iterator[Path]:
    out = tmp_path_factory.mktemp("demo")
    demo = run_demo(out, "--port", "19100")
    try:
        pages += follow_console(demo, out / "output.log")
    finally:
        demo.terminate()
    assert demo.wait() == 0, (out / "output.log").read_text(errors="replace")[-4000:]
    yield out
    assert left_behind(out) == []


@pytest.fixture(scope="module")
def summary(played: Path) -> Any:
    return json.loads((played / "summary.json").read_text())


def rollout(summary: Any, name: str) -> Any:
    return next(one for one in summary["rollouts"] if one["name"] == name)


def left_behind(out: Path) -> list[str]:
    """Return the command lines of running processes that mention the directory."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        try:
            words = (process / "cmdline").read_bytes().replace(b"\0", b" ").decode()
        except OSError:
            continue
        if str(out) in words and int(process.name) != os.getpid():
            found.append(words)
    return found


def test_the_better_candidate_is_proven_better_and_promoted(summary):
    v2 = rollout(summary, "v2")
    assert (v2["outcome"], v2["gates"]["better"], v2["peak_weight"]) == ("Promoted", "Safe", 100)


def test_the_failing_candidate_is_rolled_back_within_seconds(summary, busy):
    v3 = rollout(summary, "v3")
    assert v3["outcome"] == "RolledBack"
    assert v3["peak_weight"] == 10
    assert v3["user_errors"] > 0
    assert v3["first_bad_answer_to_zero_weight_seconds"] < 15 * busy


def test_the_silently_worse_candidate_never_serves_a_user(summary):
    v4 = rollout(summary, "v4")
    assert v4["outcome"] == "RolledBack"
    assert (v4["peak_weight"], v4["answered_by_candidate"], v4["user_errors"]) == (0, 0, 0)


@pytest.mark.parametrize(
    "sentence",
    [
        r'The candidate fails where origin = "EWR", which does not occur in its training data',
        r'The candidate predicts "\w+" for \d+% of \d+ rows, against|extra loss is where label',
    ],
    ids=["v3", "v4"],
)
def test_each_rollback_is_explained_in_the_result_and_the_report(played, sentence):
    result = (played / "output.log").read_text().partition("\nresult\n")[2]
    assert re.search(sentence, " ".join(result.split()))
    assert re.search(sentence, html.unescape((played / "report.html").read_text()))


def test_only_the_candidate_fails_requests(summary):
    assert summary["failures_outside_candidate"] == []


def test_the_demo_takes_at_most_four_minutes_on_an_idle_machine(summary, busy):
    assert summary["wall_seconds"] <= 240 * busy


def test_every_decision_replays_exactly(summary):
    assert all(one["replays_identically"] for one in summary["rollouts"])


def test_redirected_output_is_a_readable_log(played):
    # Decode the bytes, because text mode would translate carriage returns.
    lines = assert_plain_log((played / "output.log").read_bytes().decode())
    assert [line for line in lines if "e-value" in line] == []


def test_the_rollouts_can_be_followed_in_the_console(played, pages):
    assert "?token=" in "".join((played / "output.log").read_text().splitlines()[:2])
    assert {status for status, _ in pages} == {200}
    assert any(re.search(r"/2 · \d+% (of traffic|mirrored)", text) for _, text in pages)


def test_the_console_can_be_opened_again_and_explains_the_last_rollback(played):
    reopen = f"sluice console --workspace {played / 'workspace'} --home {played / 'home'}\n"
    assert reopen in (played / "output.log").read_text().replace("\\\n    ", "")
    with open_console(Target(home=played / "home")) as console:
        assert "/4 was rolled back, because" in console.read("/")["findings"]


def test_the_report_is_self_contained(played):
    page = (played / "report.html").read_text()
    assert page.count("<h2>Gates</h2>") == page.count("share of the requests</figcaption>") == 3
    assert not re.search(r"""(src|href|url\()=?["']?https?:""", page)
