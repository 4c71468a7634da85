import pytest
from sluice_serving.errors import RejectedRequestError
from sluice_serving.request_id import generate_request_id, identify_request
from support.messages import raises


def test_the_id_of_the_body_wins_over_the_header():
    assert identify_request("body", {"x-request-id": "header"}).request_id == "body"


def test_the_header_id_is_used_when_the_body_has_none():
    assert (
        identify_request(generate_request_id(), {"x-request-id": "header"}).request_id == "header"
    )
    assert identify_request("", {"x-request-id": "header"}).request_id == "header"
    assert identify_request(None, {"x-request-id": "header"}).request_id == "header"


def test_a_request_without_any_id_keeps_the_generated_one():
    fresh = generate_request_id()
    assert identify_request(fresh, {}).request_id == str(fresh)


def test_a_request_gets_an_id_even_if_mlserver_assigned_none():
    assert identify_request("", {}).request_id != identify_request("", {}).request_id


def test_the_id_is_plain_text_once_chosen():
    assert type(identify_request(generate_request_id(), {}).request_id) is str


@pytest.mark.parametrize(
    ("body", "headers", "field"),
    [("x" * 257, {}, "id"), (None, {"x-request-id": "x" * 257}, "x-request-id")],
)
def test_an_id_that_is_invalid_for_the_ledger_is_rejected(body, headers, field):
    with raises(RejectedRequestError, "RejectedRequest", 257) as raised:
        identify_request(body, headers)
    assert [(one.field, one.code) for one in raised.value.problems] == [(field, "RequestIdTooLong")]


def test_a_mirrored_request_is_recognized_by_the_router_header():
    assert identify_request("a", {"x-sluice-mirror": "1", "host": "localhost"}).mirrored


@pytest.mark.parametrize(
    "headers",
    [{}, {"host": "ml-shadow"}, {"host": "ml-shadow:9000"}, {"x-sluice-mirror": "0"}],
)
def test_the_host_header_does_not_mark_a_request_as_mirrored(headers):
    assert not identify_request("a", headers).mirrored


@pytest.mark.parametrize("model", ["churn-0a_1", "churn-0b_1", "churn_2", ""])
def test_under_seldon_only_the_revision_that_the_gateway_names_gets_copies(model):
    headers = {"x-sluice-mirror": "churn-0a", "seldon-internal-model": model}
    assert identify_request("a", headers).mirrored == (model == "churn-0a_1")


def test_the_deadline_header_is_in_milliseconds_since_the_epoch():
    identity = identify_request("one", {"x-sluice-deadline": "1700000000500"})
    assert identity.deadline == 1_700_000_000.5
