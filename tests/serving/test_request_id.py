import pytest
from sluice_serving.errors import RejectedRequestError
from sluice_serving.request_id import generate_request_id, identify_request
from support.messages import raises


def test_the_id_of_the_body_wins_over_the_header():
    assert identify_request("body", {"x-request-id": "header"}).request_id == "body"


def test_the_header_names_a_request_whose_body_does_not():
    assert (
        identify_request(generate_request_id(), {"x-request-id": "header"}).request_id == "header"
    )
    assert identify_request("", {"x-request-id": "header"}).request_id == "header"
    assert identify_request(None, {"x-request-id": "header"}).request_id == "header"


def test_a_request_without_any_id_keeps_the_generated_one():
    fresh = generate_request_id()
    assert identify_request(fresh, {}).request_id == str(fresh)


def test_a_request_that_not_even_mlserver_named_gets_an_id():
    assert identify_request("", {}).request_id != identify_request("", {}).request_id


def test_the_id_is_plain_text_once_chosen():
    assert type(identify_request(generate_request_id(), {}).request_id) is str


@pytest.mark.parametrize(
    ("body", "headers", "field"),
    [("x" * 257, {}, "id"), (None, {"x-request-id": "x" * 257}, "x-request-id")],
)
def test_an_id_that_no_ledger_should_keep_is_refused(body, headers, field):
    with raises(RejectedRequestError, "RejectedRequest", 257) as raised:
        identify_request(body, headers)
    assert [(one.field, one.code) for one in raised.value.problems] == [(field, "RequestIdTooLong")]


def test_a_mirrored_copy_is_known_by_the_header_of_the_router():
    assert identify_request("a", {"x-sluice-mirror": "1", "host": "localhost"}).mirrored


@pytest.mark.parametrize(
    "headers",
    [{}, {"host": "ml-shadow"}, {"host": "ml-shadow:9000"}, {"x-sluice-mirror": "0"}],
)
def test_whoever_asks_under_any_host_is_a_user(headers):
    assert not identify_request("a", headers).mirrored


def test_the_deadline_header_is_in_milliseconds_since_the_epoch():
    identity = identify_request("one", {"x-sluice-deadline": "1700000000500"})
    assert identity.deadline == 1_700_000_000.5
