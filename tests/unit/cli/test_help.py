"""Help and completion use only the command signatures."""

import re
import subprocess
import sys
from pathlib import Path

import pytest
from sluice_cli.commands.rollout import explain
from sluice_cli.group import EVERYDAY_OPTIONS
from sluice_cli.main import app
from sluice_core.api.metric import POSITIVE_METRICS
from sluice_judge.pairs.measures import MEASURES
from sluice_operator.local_mode.lock import hold_lock
from support.data.training_projects import write_tumour_project
from support.local import paired
from support.local.simulated import NAME, SimulatedLaptop
from typer.main import get_command
from typer.testing import CliRunner

SLOW = ("numpy", "pandas", "pydantic", "kubernetes", "httpx", "yaml", "sluice_ledger", "kfp")
PROGRAM = f"""
import sys
from sluice_cli.commands.rollout import explain
from sluice_cli.main import app
app(["--help"], standalone_mode=False)
app(["rollout", "watch", "--help"], standalone_mode=False)
print([name for name in {(*SLOW, "rich")} if name in sys.modules])
"""


@pytest.mark.slow
def test_no_slow_module_is_imported_before_a_command_runs():
    done = subprocess.run(
        [sys.executable, "-c", PROGRAM], capture_output=True, text=True, check=True
    )
    assert done.stdout.splitlines()[-1] == "[]"


@pytest.mark.slow
@pytest.mark.parametrize("words", [("list",), ("get", NAME)])
def test_reading_a_status_imports_no_rules_statistics_or_spec(tmp_path, words):
    laptop = paired.start_shadow(tmp_path, paired.build_pairs(threshold=0.3))
    command = [sys.executable, "-X", "importtime", Path(sys.executable).with_name("sluice")]
    command += ["rollout", *words, "--home", tmp_path]
    with hold_lock(laptop.home):
        done = subprocess.run(command, capture_output=True, text=True, check=True)
    assert "trade-off" in done.stdout
    slow = {"httpx", "numpy", "yaml", "sluice_ledger", "sluice_operator.rollout.status"}
    slow |= {"sluice_core.types", "sluice_core.api.v1alpha1", "sluice_core.api.modelmonitor"}
    assert not slow & set(done.stderr.split())


@pytest.mark.slow
def test_small_commands_on_a_trained_workspace_import_no_registry_or_cluster_client(tmp_path):
    def run(*words):
        command = [sys.executable, "-X", "importtime", Path(sys.executable).with_name("sluice")]
        done = subprocess.run(
            [*command, *words], cwd=tmp_path, capture_output=True, text=True, check=True
        )
        return set(done.stderr.split())

    (tmp_path / "t.csv").write_text("x,y\n" + "".join(f"{n % 7},{n % 2}\n" for n in range(200)))
    assert "sklearn" not in run("init", "--from", "t.csv", "--target", "y", "-f", "other.yaml")
    run("train", "-f", write_tumour_project(tmp_path))
    slow = {"mlflow", "kubernetes", "kfp", "boto3", "pandas", "sluice_operator.rollout.decide"}
    for words in ("rollout init tumours", "rollout plan -f tumours.yaml", "gc", "erase u1 --yes"):
        assert not slow & run(*words.split()), words


@pytest.mark.slow
def test_reading_the_monitor_imports_no_statistics():
    program = "import sys, sluice_cli.monitor; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert {"numpy", "sluice_monitor.assessment"}.isdisjoint(loaded)


def test_the_positive_metrics_are_those_whose_measure_counts_only_positives():
    assert {name for name, one in MEASURES.items() if one.only_positives} == POSITIVE_METRICS


def test_each_command_is_listed_once_under_its_task():
    listed = CliRunner().invoke(app, ["--help"]).stdout.partition("\nCommands:\n")[2]
    assert sorted(re.findall(r"^  (\w+)", listed, re.MULTILINE)) == sorted(
        get_command(app).commands
    )
    assert "\nManage deployments:\n  down " in listed
    assert len(re.findall(r"^  \w+", listed.partition("\n\n")[0], re.MULTILINE)) == 10


@pytest.mark.parametrize("path", EVERYDAY_OPTIONS)
def test_everyday_options_come_first_and_no_option_is_lost(path):
    command = get_command(app)
    for name in path.split():
        command = command.commands[name]
    text = CliRunner().invoke(app, [*path.split(), "--help"]).stdout.partition("\nOptions:\n")[2]
    first, _, advanced = text.partition("\nAdvanced options:\n")
    flags = re.compile(r"^  (?:-\w, )?(--[\w-]+)", re.MULTILINE)
    assert sorted(flags.findall(first)) == sorted([*EVERYDAY_OPTIONS[path].split(), "--help"])
    options = [one for one in command.params if one.param_type_name == "option" and not one.hidden]
    assert {*flags.findall(first), *flags.findall(advanced)} == {"--help"} | {
        max(one.opts, key=len) for one in options
    }


def test_commands_are_listed_with_their_whole_first_sentence():
    listed = " ".join(CliRunner().invoke(app, ["rollout", "--help"]).stdout.split())
    summary = " ".join(explain.__doc__.partition("\n\n")[0].split())
    assert len(summary) > 45, "Click would not truncate this summary"
    assert summary in listed


@pytest.mark.parametrize(("begun", "names"), [("ch", NAME), ("x", "")])
def test_names_of_deployments_are_completed(tmp_path, begun, names):
    SimulatedLaptop.at(tmp_path).wants("v1")
    words = f"sluice rollout get --home {tmp_path} {begun}"
    variables = {"_SLUICE_COMPLETE": "complete_bash", "COMP_WORDS": words, "COMP_CWORD": "5"}
    done = CliRunner().invoke(app, [], env=variables, prog_name="sluice")
    assert done.output.split() == names.split()


@pytest.mark.parametrize(
    ("typed", "choice"),
    [("tr", "train"), ("train -f a --cl", "--cluster"), ("rollout get --home . ch", NAME)],
)
def test_completion_prints_one_line_per_choice_without_slow_imports(tmp_path, typed, choice):
    SimulatedLaptop.at(tmp_path).wants("v1")
    variables = {
        "_SLUICE_COMPLETE": "complete_fish",
        "_TYPER_COMPLETE_FISH_ACTION": "get-args",
        "_TYPER_COMPLETE_ARGS": f"sluice {typed}",
    }
    words = [sys.executable, "-X", "importtime", Path(sys.executable).with_name("sluice")]
    done = subprocess.run(
        words, cwd=tmp_path, env=variables, capture_output=True, text=True, check=True
    )
    assert [line.partition("\t")[0] for line in done.stdout.splitlines()] == [choice]
    assert not {*SLOW, "rich"} & set(done.stderr.split())


def test_kubectl_completion_prints_the_choices_and_a_directive():
    program = "from sluice_cli.start import complete_for_kubectl as run; run()"
    words = [sys.executable, "-c", program, "rollout", "pa"]
    done = subprocess.run(words, capture_output=True, text=True, check=True)
    assert done.stdout == "pause\n:0\n"


def test_an_invalid_choice_is_reported_without_the_prefix_of_pydantic():
    done = CliRunner().invoke(app, ["rollout", "list", "-o", "jsn"])
    assert "'-o': 'jsn' is not one of" in done.stderr
