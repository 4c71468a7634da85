"""The demo report is a single self-contained page."""

import html
import re
from dataclasses import replace

import pytest
from sluice.services.demo.report import write_report
from sluice.services.demo.summary import build_summary
from sluice.services.rollout_page.page import build_attempt_page
from sluice.services.rollout_page.record import build_record
from support.cli.demo_played import CANDIDATE, answer, promoted, taken_back


@pytest.fixture(scope="module")
def played(tmp_path_factory):
    return [promoted(tmp_path_factory.mktemp("good")), taken_back(tmp_path_factory.mktemp("bad"))]


@pytest.fixture(scope="module")
def page(played, tmp_path_factory):
    folder = tmp_path_factory.mktemp("report")
    answers = [answer(played[1].began + 5, route=CANDIDATE, status=500)]
    summary = build_summary(12.3, answers, played)
    write_report(folder / "report.html", summary, played)
    return (folder / "report.html").read_text()


@pytest.mark.slow
def test_the_report_loads_no_external_resources(page):
    assert not re.search(r"""(src|href|url\()=?["']?https?:""", page)


@pytest.mark.slow
def test_every_act_has_its_plot_description_and_outcome(page, played):
    assert page.count('class="card" id="act-1-gate-errors"') == 1
    assert page.count('class="card bad" id="act-2-gate-errors"') == 1
    assert page.count("as if it were true") == 2
    for words in ("Promoted", "Rolled back", CANDIDATE):
        assert words in page
    cause = played[1].attempt.cause
    assert "errors" in cause
    assert cause in html.unescape(page)


def test_plots_show_weight_rates_and_evidence(page):
    titles = re.findall(r"<figcaption>(.*)</figcaption>", page)
    for words in ("share of the requests", "Failed", "E-values", "relative to stable"):
        assert sum(words in title for title in titles) == 2


def test_the_charts_follow_the_candidate_to_its_rollback_or_promotion(played):
    good, bad = (build_attempt_page(build_record("churn", 2, one.replay)) for one in played)
    observed, desired = ([value for _, value in line.points] for line in bad.traffic.lines)
    assert (set(desired), set(observed), observed[-1]) == ({0, 20}, {0, 20}, 0)
    assert bad.traffic.marks[-1].label == "Rollback"
    points = [point for _, point in bad.record.series.list_points("errors")]
    assert points[-1].e_harm >= 100 > points[0].e_harm
    assert points[0].candidate_rate is None
    assert points[-1].candidate_rate > 2 * points[-1].stable_rate
    assert good.traffic.lines[1].points[-1][1] == 100
    assert {step.state for step in good.steps} == {"Done"}


def test_an_act_description_is_escaped(played, tmp_path):
    one = played[0]
    sly = one.act.model_copy(update={"story": "<script>alert(1)</script>"})
    told = [replace(one, act=sly)]
    write_report(tmp_path / "report.html", build_summary(1, [], told), told)
    assert "<script>alert" not in (tmp_path / "report.html").read_text()
