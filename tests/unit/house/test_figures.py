"""`tools/figures.py` writes measured results to the page, and leaves the others unchanged."""

import importlib.util
import json
import shutil

import pytest
from support.house import ROOT

_spec = importlib.util.spec_from_file_location("figures", ROOT / "tools" / "figures.py")
figures = importlib.util.module_from_spec(_spec)
_spec.loader.exec_module(figures)
PAGE = "docs/internals/measurements.md"


@pytest.fixture
def house(tmp_path):
    """A repository without any measurements yet."""
    (tmp_path / "docs" / "internals").mkdir(parents=True)
    (tmp_path / PAGE).write_text("")
    return tmp_path


def measured(house, file, document):
    path = house / "build" / file
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps(document))


def rows(house):
    return figures.read_rows(house / PAGE)


def demo(seconds):
    rollout = {
        "name": "v3",
        "outcome": "RolledBack",
        "expected": "RolledBack",
        "peak_weight": 10,
        "first_bad_answer_to_zero_weight_seconds": 2.5,
    }
    return {
        "wall_seconds": seconds,
        "user_errors_outside_candidate": 0,
        "requests": 4321,
        "rollouts": [rollout],
    }


def test_a_benchmark_that_was_not_run_is_marked_as_unmeasured(house):
    assert figures.main(house) == 0
    assert len(rows(house)) == len(figures.SOURCES)
    assert all("not measured yet" in row for row in rows(house))


def test_results_are_written_and_kept_when_other_benchmarks_run(house):
    measured(house, "demo/summary.json", demo(200))
    assert figures.main(house) == 0
    shutil.rmtree(house / "build")
    measured(house, "bench/judge-paired.json", {"claims": [{"claim": "valid", "holds": True}]})
    assert figures.main(house) == 0
    found = "\n".join(rows(house))
    assert "the whole demo: 200 s, at most 240 s | yes |" in found
    assert "0 of 4,321 requests failed outside a candidate, at most 0 | yes |" in found
    assert "v3: RolledBack, peak weight 10%, first error to weight 0 in 2.5 s | yes |" in found
    assert "| `tools/bench/judge/paired.py` | valid | yes |" in found
    assert (house / PAGE).read_text() == f"{figures.HEAD}\n{found}\n"


def test_a_missed_target_is_marked_and_fails(house, capsys):
    measured(house, "demo/summary.json", demo(300))
    assert figures.main(house) == 1
    assert "300 s, at most 240 s | **no** |" in capsys.readouterr().out


def test_single_row_and_batch_results_are_each_checked_against_their_claim(house):
    claims = [{"claim": "p50 of one row", "holds": True}, {"claim": "100 rows", "holds": False}]
    measured(house, "bench/peers.json", {"claims": claims})
    assert figures.main(house) == 1
    found = "\n".join(rows(house))
    assert "p50 of one row | yes |" in found
    assert "100 rows | **no** |" in found


def test_a_result_fills_only_the_rows_of_its_command(house):
    measured(house, "bench/relay.json", {"claims": [{"claim": "cheap", "holds": True}]})
    assert figures.main(house) == 0
    found = rows(house)
    assert "| `tools/bench/serving/relay.py` | cheap | yes |" in found
    assert "| `tools/bench/monitor/power.py` | not measured yet | |" in found


def test_the_page_has_a_row_for_every_command_and_every_command_exists():
    page = rows(ROOT)
    assert (ROOT / PAGE).read_text() == "\n".join([figures.HEAD, *page, ""])
    for name in figures.SOURCES:
        assert any(row.startswith(f"| `{name}` |") for row in page), name
        assert name.startswith("make ") or (ROOT / name.partition(" on ")[0]).exists()
