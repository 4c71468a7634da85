"""The demo report is a single self-contained page."""

import html
import re
from dataclasses import replace

import pytest
import yaml
from sluice.services.demo.report import write_report
from sluice.services.demo.summary import build_summary
from support.cli.demo_played import CANDIDATE, answer, promoted, taken_back
from support.local.simulated import wanted
from support.messages import assert_message


@pytest.fixture(scope="module")
def page(tmp_path_factory):
    folder = tmp_path_factory.mktemp("report")
    (folder / "deployment.yaml").write_text(yaml.safe_dump(wanted("v2").to_dict()))
    played = [promoted(folder / "good"), taken_back(folder / "bad")]
    answers = [answer(played[1].began + 5, route=CANDIDATE, status=500)]
    summary = build_summary(12.3, answers, played)
    write_report(folder / "report.html", summary, played, folder)
    return (folder / "report.html").read_text()


def test_the_report_loads_no_external_resources(page):
    assert not re.search(r"""(src|href|url\()=?["']?https?:""", page)


def test_every_act_has_its_plot_description_and_outcome(page, tmp_path):
    assert page.count("<svg") == 2
    assert page.count("as if it were true") == 2
    for words in ("Promoted", "RolledBack", CANDIDATE):
        assert words in page
    cause = taken_back(tmp_path).attempt.cause
    assert "errors" in cause
    assert cause in html.unescape(page)


def test_plots_show_weight_rates_and_evidence(page):
    labels = set(re.findall(r"<!-- (.*[a-z]{3}.*) -->", page))
    assert_message("\n".join(sorted(labels)), "errors", "%", 100)


def test_an_act_description_is_escaped(tmp_path):
    (tmp_path / "deployment.yaml").write_text(yaml.safe_dump(wanted("v2").to_dict()))
    one = promoted(tmp_path / "good")
    sly = one.act.model_copy(update={"story": "<script>alert(1)</script>"})
    told = [replace(one, act=sly)]
    write_report(tmp_path / "report.html", build_summary(1, [], told), told, tmp_path)
    assert "<script>alert" not in (tmp_path / "report.html").read_text()
