"""An explanation with markup, as the operator stores it."""

from sluice_judge.explain.result import Confusion, Explanation, Finding
from sluice_kube.resources import MODEL_DEPLOYMENT

from support.local.simulated import NAME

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


def store_explanation(laptop):
    """Add `WHY` to the current attempt, and restart the controller."""
    body = laptop.home.rollouts.find(NAME)
    stored = {
        "attempt": laptop.status.attempt,
        "summary": WHY.summary,
        "details": WHY.to_json(),
    }
    body["status"] |= {"explanations": [stored], "observedGeneration": 0}
    laptop.home.objects.replace_status(MODEL_DEPLOYMENT, body)
    laptop.restart()
    laptop.run(5)
