"""Every screen shows the explanation that a deployment's status has."""

from sluice.services.installation.target import Target
from sluice_cli.main import app
from sluice_judge.explain.result import Confusion, Explanation, Finding
from sluice_kube.resources import MODEL_DEPLOYMENT
from support.console.client import open_console
from support.console.situations import SITUATIONS
from support.local.simulated import NAME
from typer.testing import CliRunner

WHERE = 'region = "<b>[red]north"'
FINDING = Finding(
    where=WHERE,
    columns=("region",),
    rows=120,
    row_share=0.1,
    loss_share=0.93,
    stable=0.08,
    candidate=0.61,
    confusions=(Confusion(label="yes", predicted="no", rows=58),),
)
WHY = Explanation(
    summary=f"93% of the candidate's extra loss is where {WHERE}.",
    measure="error rate",
    rows=1200,
    findings=(FINDING,),
)


def test_a_stored_explanation_survives_a_restart_and_is_shown_as_text(tmp_path):
    with SITUATIONS["rollback"].open(tmp_path) as laptop:
        body = laptop.home.rollouts.find(NAME)
        stored = {
            "attempt": laptop.status.attempt,
            "summary": WHY.summary,
            "details": WHY.to_json(),
        }
        body["status"] |= {"explanations": [stored], "observedGeneration": 0}
        laptop.home.objects.replace_status(MODEL_DEPLOYMENT, body)
        laptop.restart()
        home = ["--home", str(laptop.run(5).home.root)]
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
