"""Each target takes `HEADER: VALUE`, a line break and a body. It raises if the product would fail.

It returns whether the input was accepted, which holds for all of its seeds.
"""

import asyncio
import gzip
import json
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import orjson
import pandas as pd
from sluice_core.api.serving import Stream
from sluice_ledger.records import Prediction, Target
from sluice_ledger.server.errors import HttpError
from sluice_ledger.server.request_body import RECORD_TYPES, describe_result, parse_body
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_package.contract import Contract
from sluice_package.profile import profile_frame
from sluice_package.schema import Column, ColumnType, Schema
from sluice_package.seal import seal
from sluice_serving.asgi.app import ModelApp
from sluice_serving.served_model import ServedModel
from sluice_streams.ledger import outcomes
from sluice_streams.scoring.records import RecordParser
from sluice_topics.formats import Decoder

from support.models.packages import LOAN_COLUMNS, TARGET, loans, write_model, write_segments
from support.serving.in_process import post

ROW = {
    "amount": 1.5,
    "age": 40,
    "region": "north",
    "member": True,
    "at": "2026-01-02T03:04:05Z",
    "debt": 2.5,
    "plan": "gold",
}
_INPUTS = [*ROW][:6]
_TYPES = ("FP64", "INT64", "BYTES", "BOOL", "BYTES", "FP64", "BYTES")
TENSORS = [
    {"name": name, "shape": [1], "datatype": kind, "data": [value]}
    for (name, value), kind in zip(ROW.items(), _TYPES, strict=True)
]
LABEL = {"request_id": "a", "row": 0, "label": "1", "at": 1.7e9, "by": "ann", "correction": True}
EVENT = {"event_id": "e", "request_id": "a", "row": 0, "name": "sale", "value": 2.5, "at": 1.7e9}
CLOUD_EVENT = {
    "specversion": "1.0",
    "type": "dev.sluice.label.v1",
    "source": "shop",
    "id": "1",
    "time": "2026-01-02T03:04:05Z",
    "data": LABEL,
}


def encode(document, header="content-type: application/json") -> bytes:
    return f"{header}\n{json.dumps(document)}".encode()


def split(data: bytes) -> tuple[bytes, bytes, bytes]:
    header, _, body = data.partition(b"\n")
    name, _, value = header.partition(b": ")
    return name, value, body


def _encode_binary() -> bytes:
    first = {
        "name": "amount",
        "shape": [1],
        "datatype": "FP64",
        "parameters": {"binary_data_size": 8},
    }
    head = json.dumps({"inputs": [first, *TENSORS[1:]]}).encode()
    return b"inference-header-content-length: %d\n%b%b" % (len(head), head, bytes(8))


def _open_ledger(folder: Path, stack: ExitStack) -> SqliteLedger:
    """A ledger in which the request `a` has a class, and `b` a number."""
    ledger = stack.enter_context(SqliteLedger(folder / "labels.db"))
    for name, classes in (("a", ("0", "1")), ("b", ())):
        model = {"deployment": name, "revision": name}
        ledger.declare_targets([Target(**model, classes=classes)])
        ledger.append_predictions(
            [
                Prediction(
                    **model,
                    request_id=name,
                    row=0,
                    prediction="1",
                    confidence=None,
                    mirrored=False,
                    at=1.7e9,
                )
            ]
        )
    return ledger


class NarrowModel:
    """Fails like a forest beyond 32-bit floats, and like pandas beyond nanosecond timestamps."""

    classes_ = np.array([0, 1])
    is_argmax = True

    def predict(self, frame):
        if np.abs(frame["debt"].to_numpy()).max() > float(np.finfo(np.float32).max):
            raise OverflowError
        frame["at"].array.as_unit("ns")
        return np.zeros(len(frame), dtype=int)

    def predict_proba(self, frame):
        return np.eye(2)[self.predict(frame)]


class Requests:
    """A model that fails only on extreme values, so that every 5xx is the server's fault."""

    seeds = (
        *map(encode, (ROW, [ROW, ROW], {"inputs": TENSORS, "id": "a"})),
        encode(
            {"instances": [[*ROW.values()][:6]], "id": "a", "outputs": [{"name": "probabilities"}]}
        ),
        encode({"instances": [{name: {"0": one} for name, one in ROW.items()}], "params": {}}),
        encode({"inputs": {name: [one] for name, one in ROW.items()}}),
        encode({"instances": [{name: ROW[name] for name in _INPUTS}] * 40}),  # flat records
        encode({"dataframe_split": {"columns": [*ROW], "data": [[*ROW.values()]], "index": [0]}}),
        encode(
            {
                "inputs": [
                    one
                    | {"shape": [1, 1], "data": [one["data"]], "parameters": {"content_type": "np"}}
                    for one in TENSORS
                ],
                "parameters": {"binary_data_output": True},
                "outputs": [{"name": "prediction", "parameters": {"binary_data": True}}],
            }
        ),
        *(
            encode(ROW, f"x-{name}: plan")
            for name in ("request-id", "sluice-user", "sluice-subject-column")
        ),
        encode(
            {"records": [ROW], "ids": ["a"], "subjects": [None], "outputs": ""},
            "x-sluice-records: 1",
        ),
        b"content-encoding: gzip\n" + gzip.compress(json.dumps(ROW).encode(), mtime=0),
        _encode_binary(),
    )

    def __init__(self, folder: Path, stack: ExitStack):
        columns = (
            *LOAN_COLUMNS.columns,
            Column(name="at", type=ColumnType.TIMESTAMP),
            Column(name="debt", type=ColumnType.FLOAT),
        )
        contract = Contract(input=Schema(columns=columns), target=TARGET, classes=("0", "1"))
        rows = loans().assign(at=pd.Timestamp("2026-01-01"), debt=2.5)
        profile = profile_frame(rows, contract.profiled)
        write_model(package := folder / "package", NarrowModel())
        write_segments(package)
        seal(package, contract=contract, profile=profile, lineage={}, metrics={}, card="")
        model = ServedModel(
            "loans", {"ledger": f"sqlite:///{folder}/ledger.db", "spool": f"{folder}/spool"}
        )
        self._run = stack.enter_context(asyncio.Runner()).get_loop().run_until_complete
        self._run(model.load(package))
        stack.callback(lambda: self._run(model.unload()))
        self._app = ModelApp(model, "loans")

    def __call__(self, data: bytes) -> bool:
        name, value, body = split(data)
        if name == b"x-sluice-deadline":  # only the gateway can send it, to get a 504
            return False
        status, answer = self._run(post(self._app, body, [(name, value)]))
        assert status < 500, answer
        problems = orjson.loads(answer)["problems"] if status == 207 else []
        assert all(outcome == "rejected" for _, outcome, *_ in problems), problems
        return status < 300 and not problems


class Labels:
    """The parser of both HTTP endpoints, and the ledger behind them."""

    seeds = (
        encode({"records": [LABEL, LABEL | {"request_id": "b", "label": 2.5}]}),
        encode({"records": [EVENT]}, "events: application/json"),
        encode(CLOUD_EVENT, "labels: application/cloudevents+json"),
        encode([CLOUD_EVENT], "labels: application/cloudevents-batch+json"),
    )

    def __init__(self, folder: Path, stack: ExitStack):
        self._ledger = _open_ledger(folder, stack)

    def __call__(self, data: bytes) -> bool:
        name, media, body = split(data)
        path = "/v1/events" if name == b"events" else "/v1/labels"
        kind = next(one for one in RECORD_TYPES if one.path == path)
        try:
            parsed = parse_body(kind, media.decode("latin-1"), body)
        except HttpError as error:
            status, document = error.status, {"refused": error.error}
        else:
            ledger, batch = self._ledger, parsed.batch
            result = (
                ledger.take_events(batch.events)
                if path == "/v1/events"
                else ledger.take_labels(batch.labels)
            )
            status, document = 200, describe_result(result, parsed.all_refused(result.refused))
        assert status < 500
        json.dumps(document, ensure_ascii=False, allow_nan=False).encode()  # as the service does
        return not document["refused"]


class Streams:
    """A message in each of the input, label and event topics. An exception would block it."""

    seeds = (
        encode(ROW | {"order": {"id": 7}}, "x-sluice-user: ann"),
        encode(ROW | {"age": "40", "member": "yes"}, "x-request-id: a"),
        *map(encode, (LABEL, {"records": [EVENT]}, CLOUD_EVENT)),
    )

    def __init__(self, folder: Path, stack: ExitStack):
        self._ledger, self._score = _open_ledger(folder, stack), Requests(folder, stack)
        self._decoder = Decoder({})
        stream = Stream.model_construct(input="in", id_field="order.id", subject_field="plan")
        self._parser = RecordParser(stream, self._decoder)

    def __call__(self, data: bytes) -> bool:
        name, value, body = split(data)
        message = SimpleNamespace(
            value=lambda: body,
            key=lambda: value,
            headers=lambda: [(name.decode(), value)],
            timestamp=lambda: (1, 1_700_000_000_000),
            partition=int,
            offset=int,
        )
        is_accepted = False
        for one in self._parser.parse([message])[0]:
            batch = {
                "records": [orjson.Fragment(one.body)],
                "ids": [one.request_id],
                "subjects": [one.subject],
            }
            is_accepted = self._score(b"x-sluice-records: 1\n" + orjson.dumps(batch))
        for kind in (outcomes.LABELS, outcomes.EVENTS):
            found = outcomes.parse_outcomes(kind, [message], self._decoder)
            if records := [one.record for one in found if isinstance(one, outcomes.Outcome)]:
                is_accepted |= not kind.submit(self._ledger, records).refused
        return is_accepted


TARGETS = {"requests": Requests, "labels": Labels, "streams": Streams}
