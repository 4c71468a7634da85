"""Predictions are checked against `spec.outputs`. Only a model's own timely ones count for it."""

import json
import sqlite3
from contextlib import closing

import grpc
import numpy as np
import pytest
from mlserver.grpc.converters import ModelInferRequestConverter
from mlserver.grpc.dataplane_pb2_grpc import GRPCInferenceServiceStub
from mlserver.types import InferenceRequest
from sluice_package.package import ModelPackage
from sluice_package.predictor import Predictions, load_predictor
from sluice_package.profile import AnswerProfile
from sluice_serving.output_guard import OutputGuard
from sluice_serving.output_limits import OutputSpec, build_class_limits, choose_max_share
from support.eventually import eventually
from support.messages import assert_message
from support.models.packages import LOAN_CONTRACT, amount_package, loan_package, loan_profile, loans
from support.serving.loan_requests import one_loan
from support.serving.process import Server, running

LOWEST, HIGHEST = loans()["amount"].min(), loans()["amount"].max()
ANSWERS = {
    "numbers": Predictions(predictions=[-5.0, LOWEST, 1e9], confidences=None),
    "classes": Predictions(predictions=[0, 1, 1], confidences=[0.9, 0.55, 0.6]),
}


@pytest.fixture(scope="module")
def check(tmp_path_factory):
    guards = {}
    for kind, make in (("numbers", amount_package), ("classes", loan_package)):
        folder = tmp_path_factory.mktemp(kind)
        package = ModelPackage.open(folder, make(folder))
        guards[kind] = OutputGuard(package, load_predictor(package), "loans", kind)
    return lambda kind, **spec: guards[kind].check(ANSWERS[kind], json.dumps(spec))


@pytest.mark.parametrize(
    ("kind", "spec", "flagged", "replaced"),
    [
        ("numbers", {}, [1, 0, 1], [LOWEST, LOWEST, HIGHEST]),
        ("numbers", {"minimum": "-5"}, [0, 0, 1], [-5, LOWEST, HIGHEST]),
        ("numbers", {"minimum": "0", "replacement": "0"}, [1, 0, 1], [0, LOWEST, 0]),
        ("classes", {}, [0, 0, 0], [0, 1, 1]),
        ("classes", {"classes": ["1", "7"]}, [1, 0, 0], [1, 1, 1]),
        ("classes", {"minConfidence": "0.6", "replacement": "-1"}, [0, 1, 0], [0, -1, 1]),
    ],
)
def test_out_of_range_rows_are_flagged_or_replaced(check, kind, spec, flagged, replaced):
    kept = check(kind, **spec)
    assert (kept.answer, kept.marks) == (ANSWERS[kind], {"flagged": flagged})
    changed = check(kind, action="Replace", **spec)
    assert changed.answer.predictions == replaced
    assert changed.marks == {"flagged": flagged, "replaced": flagged}


@pytest.mark.parametrize(
    ("kind", "spec", "names"),
    [
        ("numbers", {"classes": ["1"]}, ("classes", "minConfidence")),
        ("numbers", {"maximum": "-1"}, ("minimum", "maximum")),
        ("numbers", {"replacement": "nan"}, ("FP64", "'nan'")),
        ("classes", {"minimum": "0"}, ("minimum", "maximum")),
        ("classes", {"classes": ["7"]}, ("classes",)),
        ("classes", {"replacement": "unsure"}, ("INT64", "'unsure'")),
        ("classes", {"later": "field"}, ()),
    ],
)
def test_an_incompatible_spec_flags_all_rows_and_reports_why(check, kind, spec, names):
    checked = check(kind, action="Replace", **spec)
    assert (checked.answer, checked.marks) == (ANSWERS[kind], {"flagged": [True] * 3})
    assert_message(checked.problem, "spec.outputs", *names)


@pytest.mark.parametrize(
    ("fields", "share"),
    [
        ({}, 0.01),
        ({"classes": ["0"]}, 0.2),
        ({"minConfidence": "0.7"}, 0.4),
        ({"minConfidence": "0.7", "maxRefusedShare": "0"}, 0),
    ],
)
def test_the_maximum_refused_share_follows_the_holdout_unless_specified(fields, share):
    answers = AnswerProfile.from_classes(["0"] * 9 + ["1"], np.array([0.6] * 2 + [0.9] * 8))
    profile = loan_profile().model_copy(update={"answers": answers})
    spec = OutputSpec.model_validate(fields)
    limits = build_class_limits(spec, LOAN_CONTRACT, profile, "INT64")
    assert choose_max_share(spec, limits.estimate_share(profile)) == pytest.approx(share)


@pytest.mark.parametrize(("counts", "commonest"), [({"0": 9, "1": 1}, 0), ({"0": 1, "1": 9}, 1)])
def test_the_default_replacement_is_the_commonest_class(counts, commonest):
    profile, target = loan_profile(), LOAN_CONTRACT.target
    sketch = profile.columns[target].model_copy(update={"categories": counts})
    profile = profile.model_copy(update={"columns": {target: sketch}})
    assert (
        build_class_limits(OutputSpec(), LOAN_CONTRACT, profile, "INT64").replacement == commonest
    )


@pytest.fixture(scope="module")
def server(host, tmp_path_factory):
    folder = tmp_path_factory.mktemp("outputs")
    one = Server(
        host=host,
        folder=folder / "server",
        package=folder / "package",
        digest=loan_package(folder / "package"),
        ledger=f"sqlite:///{folder / 'ledger.db'}",
        spool=str(folder / "spool"),
    )
    with running(one) as server:
        yield server


REPLACE_ALL = json.dumps({"minConfidence": "1", "action": "Replace", "replacement": "-1"})


def read_outputs(answer):
    return {one["name"]: one["data"] for one in answer.json()["outputs"]}


def read_ledger(server, request_id):
    """The predictions that are recorded under an id."""
    with closing(sqlite3.connect(server.ledger.removeprefix("sqlite:///"))) as database:
        made = database.execute("SELECT 1 FROM sqlite_master WHERE name = 'prediction'").fetchone()
        query = "SELECT prediction FROM prediction WHERE request_id = ?"
        return [one for (one,) in database.execute(query, (request_id,))] if made else []


def test_clients_get_the_replacement_and_the_ledger_gets_the_original_prediction(server):
    own = read_outputs(server.infer(one_loan()))
    assert own.keys() == {"prediction", "confidence"}
    before = np.nan_to_num(server.metric("sluice_output_rows_total", outcome="replaced"))
    ok_before = np.nan_to_num(server.metric("sluice_output_rows_total", outcome="ok"))
    got = read_outputs(server.infer(one_loan(id="replaced"), x_sluice_outputs=REPLACE_ALL))
    assert got == {"prediction": [-1], "confidence": [0], "flagged": [True], "replaced": [True]}
    recorded = eventually(lambda: read_ledger(server, "replaced"), within=30)
    assert recorded == [str(own["prediction"][0])]
    assert server.metric("sluice_output_rows_total", outcome="replaced") == before + 1
    assert server.metric("sluice_output_rows_total", outcome="ok") == ok_before
    assert server.metric("sluice_output_max_refused_share") == 0.01


@pytest.mark.parametrize("host", ["mlserver"], indirect=True)
def test_flags_are_returned_over_grpc_even_if_only_predictions_are_requested(server):
    body = one_loan(region=b"north") | {"outputs": [{"name": "prediction"}]}
    message = ModelInferRequestConverter.from_types(InferenceRequest.model_validate(body), "loans")
    with grpc.insecure_channel(f"127.0.0.1:{server.grpc}") as channel:
        stub = GRPCInferenceServiceStub(channel)
        answer = stub.ModelInfer(message, metadata=[("x-sluice-outputs", REPLACE_ALL)])
    assert [one.name for one in answer.outputs] == ["prediction", "flagged", "replaced"]
    assert list(answer.outputs[2].contents.bool_contents) == [True]


def test_a_fallback_is_not_counted_and_a_late_response_counts_as_a_failure(server):
    def count():
        return np.array(
            [server.metric("sluice_requests_total", outcome=o) for o in ("ok", "failed")]
        )

    before = count()
    answer = server.infer(one_loan(id="fallback"), x_sluice_fallback="timeout")
    assert answer.json()["parameters"]["fallback"] == "timeout"
    assert server.infer(one_loan(id="late"), x_sluice_deadline="1000").status_code == 504
    assert server.infer(one_loan(id="own"), x_sluice_deadline="9" * 14).status_code == 200
    eventually(lambda: read_ledger(server, "own"), within=30)
    assert read_ledger(server, "fallback") == read_ledger(server, "late") == []
    assert (count() - before).tolist() == [1, 1]


def test_each_revision_applies_its_own_limits_and_tags_its_replacements(check):
    only_one = {"classes": ["1"], "action": "Replace"}
    own = check("classes", revisions={"classes": only_one}, default=None)
    assert own.tag_replacements() == {"(replaced)": ["=1", "", ""]}
    assert check("classes", revisions={"other": None}, default=only_one) == own
    other = check("classes", revisions={"other": only_one}, default=None)
    assert (other.answer, other.marks, other.tag_replacements()) == (ANSWERS["classes"], {}, {})
