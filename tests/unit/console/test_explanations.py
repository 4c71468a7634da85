"""Every screen shows the explanation that a deployment's status has."""

from sluice.services.installation.target import Target
from sluice_cli.main import app
from support.console.client import open_console
from support.console.explanation import WHY, store_explanation
from support.console.situations import SITUATIONS
from support.local.simulated import NAME
from typer.testing import CliRunner


def test_a_stored_explanation_survives_a_restart_and_is_shown_as_text(tmp_path):
    with SITUATIONS["rollback"].open(tmp_path) as laptop:
        store_explanation(laptop)
        home = ["--home", str(laptop.home.root)]
        texts = [
            CliRunner().invoke(app, ["rollout", *words, NAME, *home]).stdout
            for words in (["get"], ["explain", f"--html={tmp_path / 'report.html'}"])
        ]
        with open_console(Target(home=laptop.home.root)) as console:
            pages = [console.get(f"/deployments/default/{NAME}").text]
    assert all(WHY.summary in " ".join(one.split()) for one in texts)
    for page in (*pages, (tmp_path / "report.html").read_text()):
        assert "Where the candidate is worse" in page
        assert "&lt;b&gt;[red]north" in page
        assert "<b>[red]" not in page
