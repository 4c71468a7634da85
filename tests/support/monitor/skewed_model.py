"""A monitored deployment with a feature view, whose logged rows may be wrong."""

from prometheus_client import generate_latest
from sluice_ledger.monitoring import DocumentKey, DocumentKind
from sluice_ledger.queries import SkewOutcomesQuery
from sluice_monitor.server.metrics import MonitorCollector, build_registry

from support.features.oracle import DAY, START, generate, make_spec
from support.monitor.monitored_model import NAME, MonitoredModel
from support.monitor.served_view import ServedView, to_served

AS_OF = START + 3 * DAY
SECRET = 4_711_000
EVENTS = [
    one | {"customer_id": SECRET + one["customer_id"]}
    for one in generate(1, keys=10).events
    if one["customer_id"] is not None
]
ROWS = [{"customer": SECRET + n % 10, "at": AS_OF} for n in range(100)]
SPEC = make_spec(latest=(), aggregates=make_spec().aggregates[-3:-1])


class SkewedModel(MonitoredModel):
    def __init__(self, folder, *place):
        super().__init__(*place, maxAge="0s")
        self.view = ServedView(folder, SPEC)
        self.view.fill(EVENTS, AS_OF)

    def log(self, wrong=0, revision="v1", personal=()):
        key = DocumentKey(kind=DocumentKind.VIEWS, deployment=NAME, name=revision)
        self.ledger.put_document(key, self.view.describe(*personal))
        rows = self.view.look_up(ROWS)
        for row in rows[:wrong]:
            row.views["spending"].values["spent_2d"] = 123456.5
        self.ledger.append_served(to_served(rows, NAME, revision))

    def check(self):
        """Run a pass that starts a check, and one that reports it."""
        for _ in range(2):
            self.wait(1)
            self.monitors[0].wait_for_skew(60)
        return self.status.skew[-1]

    def count(self, revision="v1"):
        return self.ledger.query(SkewOutcomesQuery(deployment=NAME, revision=revision, cursor=0))

    @property
    def metrics(self):
        collector = MonitorCollector(get_controller=lambda: self.monitors[0])
        return generate_latest(build_registry(collector)).decode()
