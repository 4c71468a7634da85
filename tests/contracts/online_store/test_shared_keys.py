"""Erasure from a copy that two projects share under different key names."""

import pytest
from sluice_features.definition import Key, Latest, ViewSpec
from sluice_features.online import ViewStatus, write_values
from sluice_features.online.layout import Layout
from sluice_features.online.writer import write_view


def build_spec(key: str) -> ViewSpec:
    return ViewSpec(
        name="plans",
        source="{}",
        types={"id": "integer", "plan": "integer"},
        keys=(Key(name=key, column="id"),),
        latest=(Latest(name="plan", column="plan"),),
    )


def fill(store, key, as_of):
    write_values(store, build_spec(key), {key: [1, 2]}, as_of=as_of)


def find_stored(store):
    return store.read(build_spec("customer"), {"customer": [1, 2]}, 0).found


@pytest.mark.parametrize("name", ["customer", "user"])
def test_an_erasure_holds_whichever_project_fills_the_copy(store, name):
    fill(store, "customer", 10)
    fill(store, "user", 20)
    store.forget(name, "1")
    assert find_stored(store) == [False, True]
    for as_of, key in enumerate(["customer", "user", "user"], 30):
        fill(store, key, as_of)
        assert find_stored(store) == [False, True]


def test_a_running_fill_applies_the_erasures_of_a_name_that_it_did_not_know(store):
    spec = build_spec("user")
    store.forget("customer", "1")

    def batches():
        yield [b"1", b"2"], Layout(spec).pack_heads([0, 0], [[7, 7]], [[False, False]], [])
        fill(store, "customer", 10)

    assert write_view(store.backend, ViewStatus(spec=spec, as_of=20), batches()).erased_keys == 1
    assert find_stored(store) == [False, True]
