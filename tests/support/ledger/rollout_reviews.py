"""A rollout's request for labels, and the rows that the ledger draws for it."""

from sluice_ledger.queries import RolloutQueueQuery
from sluice_ledger.rollout_reviews import ReviewRequest, locate_request

from support.ledger.pair_log import CANDIDATE, STABLE, paired


def predict(ledger, numbers=range(200), **both):
    """Stable flags every second row, and the candidate every fourth."""
    ledger.append_predictions(
        one
        for n in numbers
        for one in paired(f"r{n}", str(int(n % 2 == 0)), str(int(n % 4 == 0)), **both)
    )


def request(ledger, count=10, **changes):
    usual = {"stable": STABLE, "candidate": CANDIDATE, "since": 0, "rows": "Disagreements"}
    wanted = ReviewRequest(**usual | changes, needed=count, offered=count)
    ledger.put_document(locate_request("churn"), wanted.model_dump_json())


def draw(ledger, count=10, **changes):
    request(ledger, count, **changes)
    return ledger.query(RolloutQueueQuery(deployment="churn", draws=True)).rows
