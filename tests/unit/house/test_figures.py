"""`tools/figures.py` writes measured results to the page, and leaves the others unchanged."""

import importlib.util
import json
import shutil

import pytest
from support.house import ROOT

_spec = importlib.util.spec_from_file_location("figures", ROOT / "tools" / "figures.py")
figures = importlib.util.module_from_spec(_spec)
_spec.loader.exec_module(figures)


@pytest.fixture
def house(tmp_path):
    """A repository without any measurements yet."""
    (tmp_path / "docs" / "internals").mkdir(parents=True)
    (tmp_path / "docs" / "internals" / "figures.md").write_text(
        f"# Figures\n\n{figures.BEGIN}\n{figures.END}\nThe end.\n"
    )
    return tmp_path


def measured(house, file, document):
    path = house / "build" / file
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps(document))


def rows(house):
    return figures.parts_of((house / "docs" / "internals" / "figures.md").read_text())[1]


def change(milliseconds):
    return {
        "effective_max_seconds": milliseconds / 1000,
        "target_seconds": 0.1,
        "changes": 24,
        "failed_requests": 0,
        "requests": 4321,
    }


def test_a_benchmark_that_was_not_run_is_marked_as_unmeasured(house):
    assert figures.main(house) == 0
    assert len(rows(house)) == len(figures.SOURCES)
    assert all("not measured yet" in row for row in rows(house))


def test_results_are_written_and_kept_when_other_benchmarks_run(house):
    measured(house, "bench/engine.json", change(62))
    assert figures.main(house) == 0
    shutil.rmtree(house / "build")
    measured(house, "bench/judge-cost.json", {"claims": [{"claim": "cheap", "holds": True}]})
    assert figures.main(house) == 0
    found = "\n".join(rows(house))
    assert "slowest of 24 weight changes under load: 62 ms, at most 100 ms | yes |" in found
    assert "0 of 4,321 requests failed meanwhile, at most 0 | yes |" in found
    assert "| `tools/bench/judge/cost.py` | cheap | yes |" in found
    assert (
        (house / "docs" / "internals" / "figures.md")
        .read_text()
        .endswith(f"{figures.END}\nThe end.\n")
    )


def test_a_missed_target_is_marked_and_fails(house, capsys):
    measured(house, "bench/engine.json", change(162))
    assert figures.main(house) == 1
    assert "162 ms, at most 100 ms | **no** |" in capsys.readouterr().out


def test_single_row_and_batch_results_are_each_checked_against_their_claim(house):
    claims = [{"claim": "p50 of one row", "holds": True}, {"claim": "100 rows", "holds": False}]
    measured(house, "bench/serving.json", {"claims": claims})
    assert figures.main(house) == 1
    found = "\n".join(rows(house))
    assert "p50 of one row | yes |" in found
    assert "100 rows | **no** |" in found


def test_each_seldon_version_has_its_own_rows(house):
    promoted = {"outcome": "Promoted", "seconds": 30.5}
    lost = {"requests": 1234, "failed": {"churn 503": 3, "- 0": 1}}
    document = {
        "first answer": {"seconds": 42.5},
        "shadow with late labels": promoted,
        "canary": promoted,
        "ten times the errors": {"outcome": "RolledBack", "seconds_to_last_answer": 11.5},
        "server Pods killed": {"requests": 900, "failed": 0},
        "server Pods evicted": lost,
        "candidate meanwhile": promoted,
    }
    measured(house, "bench/seldon-2.6.0.json", document)
    assert figures.main(house) == 1  # because of the failed requests
    found = "\n".join(rows(house))
    head = "| `tools/bench/stack/seldon.py on 2.6.0` | "
    assert f"{head}canary: Promoted after 30.5 s | yes |" in found
    assert f"{head}server Pods killed, models of two replicas: 0 of 900 requests failed |" in found
    assert f"{head}server Pods evicted, models of two replicas: 4 of 1,234 requests" in found
    assert "| `tools/bench/stack/seldon.py on 2.10.2` | not measured yet | |" in found


def test_the_page_has_a_row_for_every_command_and_every_command_exists():
    page = figures.parts_of((ROOT / "docs" / "internals" / "figures.md").read_text())[1]
    for name in figures.SOURCES:
        assert any(row.startswith(f"| `{name}` |") for row in page), name
        assert name.startswith("make ") or (ROOT / name.partition(" on ")[0]).exists()
