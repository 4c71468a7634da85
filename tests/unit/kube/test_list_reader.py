"""A list is the same whether it is parsed as it arrives or as a whole."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st
from kubernetes.client import Configuration
from sluice_kube.client import KubernetesClient
from sluice_kube.errors import UnavailableError
from sluice_kube.list_reader import ListReader
from sluice_kube.resources import MODEL_DEPLOYMENT
from support.kube.endpoint import endpoint

TYPE = {"apiVersion": MODEL_DEPLOYMENT.api_version, "kind": MODEL_DEPLOYMENT.kind}
LOOKALIKE = TYPE | {"metadata": {}}
SPECS = ({}, "é" * 200, json.dumps({"items": [1, LOOKALIKE]}), {"items": [1, LOOKALIKE]})


def build_objects(specs):
    return [TYPE | {"metadata": {"name": f"m{n}"}, "spec": one} for n, one in enumerate(specs)]


def encode(objects, separators=(",", ":")):
    whole = {"items": objects, "metadata": {"resourceVersion": "7"}}
    return json.dumps(whole, separators=separators, ensure_ascii=False).encode()


def split(data, size):
    return (data[start : start + size] for start in range(0, len(data), size))


@given(
    specs=st.lists(st.sampled_from(SPECS), max_size=8),
    size=st.integers(1, 600),
    separators=st.sampled_from([(",", ":"), (", ", ": ")]),
)
def test_no_object_is_lost_or_changed(specs, size, separators):
    objects, reader = build_objects(specs), ListReader(MODEL_DEPLOYMENT, dict)
    rest = json.loads(reader.read(split(encode(objects, separators), size)))
    assert [*reader.objects, *rest["items"]] == objects
    assert rest["metadata"] == {"resourceVersion": "7"}


def test_objects_are_parsed_before_the_response_ends():
    reader, counts = ListReader(MODEL_DEPLOYMENT, dict), []

    def send():
        for block in split(encode(build_objects([{}] * 100)), 1000):
            counts.append(len(reader.objects))
            yield block

    assert len(reader.read(send())) < 2000
    assert counts == sorted(set(counts))


def test_the_client_returns_a_long_list_in_order():
    objects = build_objects(["x" * 1000] * 500)
    with endpoint() as server:
        server.body = encode(objects)
        listed = KubernetesClient(Configuration(host=server.url)).list(MODEL_DEPLOYMENT)
    assert (list(listed), listed.version) == (objects, 7)


@pytest.mark.parametrize(
    ("breaks_off", "code"), [(True, "ConnectionFailed"), (False, "InvalidResponse")]
)
def test_the_client_never_returns_part_of_a_list(breaks_off, code):
    with endpoint() as server:
        server.body = encode(build_objects(["x" * 1000] * 500))[:400_000]
        server.breaks_off = breaks_off
        with pytest.raises(UnavailableError) as raised:
            KubernetesClient(Configuration(host=server.url)).list(MODEL_DEPLOYMENT)
    assert raised.value.code == code
