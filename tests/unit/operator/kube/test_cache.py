"""The operator's cache of watched objects."""

import threading
from typing import Any

from sluice_kube.interface import ObjectList
from sluice_kube.resources import (
    DEPLOYMENT_LABEL,
    MODEL_APPROVAL,
    ROLLOUT_RUN,
    SELDON_MODEL,
    Kind,
    Object,
)
from sluice_operator.kube.cache import ObjectCache


def body(name: str, version: int, namespace: str = "shop", owner: str = "", **spec: Any) -> Object:
    labels = {DEPLOYMENT_LABEL: owner} if owner else {}
    metadata = {
        "name": name,
        "namespace": namespace,
        "resourceVersion": str(version),
        "labels": labels,
    }
    return {"metadata": metadata, "spec": spec}


def names(bodies: tuple[Object, ...]) -> list[str]:
    return [found["metadata"]["name"] for found in bodies]


def test_a_stored_object_is_found_by_kind_namespace_and_name() -> None:
    store = ObjectCache()
    churn = body("churn", 7)
    assert store.put(SELDON_MODEL, churn)
    assert store.get(SELDON_MODEL, "shop", "churn") is churn
    assert store.get(SELDON_MODEL, "bank", "churn") is None
    assert store.get(ROLLOUT_RUN, "shop", "churn") is None


def test_an_older_or_equal_copy_changes_nothing() -> None:
    store = ObjectCache()
    newest = body("churn", 10)
    store.put(SELDON_MODEL, newest)
    assert not store.put(SELDON_MODEL, body("churn", 9))
    assert not store.put(SELDON_MODEL, body("churn", 10))
    assert store.get(SELDON_MODEL, "shop", "churn") is newest


def test_versions_compare_as_numbers() -> None:
    store = ObjectCache()
    store.put(SELDON_MODEL, body("churn", 9))
    assert store.put(SELDON_MODEL, body("churn", 10))


def test_a_late_copy_does_not_restore_a_deleted_object() -> None:
    store = ObjectCache()
    store.put(SELDON_MODEL, body("churn", 5))
    assert store.remove(SELDON_MODEL, body("churn", 8))
    assert not store.put(SELDON_MODEL, body("churn", 6))
    assert store.all(SELDON_MODEL) == ()


def test_a_deletion_that_arrives_first_blocks_older_copies() -> None:
    store = ObjectCache()
    assert not store.remove(SELDON_MODEL, body("churn", 8))
    assert not store.put(SELDON_MODEL, body("churn", 7))


def test_a_recreated_object_survives_a_late_deletion_event() -> None:
    store = ObjectCache()
    store.put(SELDON_MODEL, body("churn", 9))
    assert not store.remove(SELDON_MODEL, body("churn", 8))
    assert names(store.all(SELDON_MODEL)) == ["churn"]


def test_an_object_can_be_removed_at_its_cached_version() -> None:
    store = ObjectCache()
    held = body("churn", 9)
    store.put(SELDON_MODEL, held)
    assert store.remove(SELDON_MODEL, held)
    assert not store.put(SELDON_MODEL, held)


def test_objects_are_found_by_the_deployment_that_owns_them() -> None:
    store = ObjectCache()
    for name in ("churn-b", "churn-a", "fraud-a"):
        store.put(SELDON_MODEL, body(name, 1, owner=name.split("-")[0]))
    store.put(SELDON_MODEL, body("churn-a", 1, namespace="bank", owner="churn"))
    store.put(SELDON_MODEL, body("stranger", 1))
    assert names(store.owned(SELDON_MODEL, "shop", "churn")) == ["churn-a", "churn-b"]
    assert store.owned(ROLLOUT_RUN, "shop", "churn") == ()


def test_an_approval_belongs_to_its_target_whatever_its_label() -> None:
    store = ObjectCache()
    store.put(MODEL_APPROVAL, body("a", 1, owner="fraud") | {"spec": {"target": "churn"}})
    store.put(MODEL_APPROVAL, body("damaged", 1, owner="churn") | {"spec": "text"})
    assert names(store.owned(MODEL_APPROVAL, "shop", "churn")) == ["a"]
    assert store.owned(MODEL_APPROVAL, "shop", "fraud") == ()


def test_the_owner_follows_the_label() -> None:
    store = ObjectCache()
    store.put(SELDON_MODEL, body("m", 1, owner="churn"))
    store.put(SELDON_MODEL, body("m", 2, owner="fraud"))
    assert store.owned(SELDON_MODEL, "shop", "churn") == ()
    assert names(store.owned(SELDON_MODEL, "shop", "fraud")) == ["m"]
    store.remove(SELDON_MODEL, body("m", 3))
    assert store.owned(SELDON_MODEL, "shop", "fraud") == ()


def test_an_object_whose_labels_are_null_has_no_owner() -> None:
    store = ObjectCache()
    metadata = {"name": "m", "namespace": "shop", "resourceVersion": "1", "labels": None}
    assert store.put(SELDON_MODEL, {"metadata": metadata})


def test_a_resync_drops_unlisted_objects() -> None:
    store = ObjectCache()
    store.put(SELDON_MODEL, body("gone", 1, owner="churn"))
    store.put(SELDON_MODEL, body("kept", 2))
    assert store.resync(SELDON_MODEL, "", ObjectList([body("kept", 2)], version=5))
    assert names(store.all(SELDON_MODEL)) == ["kept"]
    assert store.owned(SELDON_MODEL, "shop", "churn") == ()


def test_a_resync_keeps_objects_newer_than_the_list() -> None:
    store = ObjectCache()
    store.put(SELDON_MODEL, body("just-made", 9))
    assert not store.resync(SELDON_MODEL, "", ObjectList(version=5))
    assert names(store.all(SELDON_MODEL)) == ["just-made"]


def test_a_resync_of_one_namespace_does_not_affect_the_others() -> None:
    store = ObjectCache()
    store.put(SELDON_MODEL, body("churn", 1))
    store.put(SELDON_MODEL, body("churn", 1, namespace="bank"))
    store.resync(SELDON_MODEL, "bank", ObjectList(version=5))
    assert store.get(SELDON_MODEL, "shop", "churn") is not None
    assert store.get(SELDON_MODEL, "bank", "churn") is None


def test_an_unlisted_copy_older_than_the_resync_is_ignored_even_if_never_cached() -> None:
    store = ObjectCache()
    store.resync(SELDON_MODEL, "shop", ObjectList(version=5))
    assert not store.put(SELDON_MODEL, body("ghost", 4))
    assert store.put(SELDON_MODEL, body("ghost", 4, namespace="bank"))


def test_a_stale_list_reverts_nothing() -> None:
    store = ObjectCache()
    store.put(SELDON_MODEL, body("churn", 8))
    store.remove(SELDON_MODEL, body("gone", 9))
    stale = ObjectList([body("churn", 3), body("gone", 2)], version=4)
    assert not store.resync(SELDON_MODEL, "", stale)
    assert [found["metadata"]["resourceVersion"] for found in store.all(SELDON_MODEL)] == ["8"]


def test_only_the_newest_deletions_are_remembered() -> None:
    store = ObjectCache(tombstones=2)
    for name in ("a", "b", "c"):
        store.remove(SELDON_MODEL, body(name, 5))
    assert [store.put(SELDON_MODEL, body(name, 4)) for name in ("a", "b", "c")] == [
        True,
        False,
        False,
    ]


def test_listeners_are_notified_only_of_changes() -> None:
    store = ObjectCache()
    told: list[tuple[Kind, str]] = []
    store.listen(lambda kind, found: told.append((kind, found["metadata"]["resourceVersion"])))
    store.put(SELDON_MODEL, body("churn", 5))
    store.put(SELDON_MODEL, body("churn", 5))
    store.put(SELDON_MODEL, body("churn", 4))
    store.remove(SELDON_MODEL, body("churn", 6))
    store.remove(SELDON_MODEL, body("churn", 6))
    assert told == [(SELDON_MODEL, "5"), (SELDON_MODEL, "6")]


def test_a_listener_is_notified_of_changes_from_a_resync() -> None:
    store = ObjectCache()
    store.put(SELDON_MODEL, body("gone", 1))
    store.put(SELDON_MODEL, body("same", 2))
    told: list[str] = []
    store.listen(lambda _, found: told.append(found["metadata"]["name"]))
    store.resync(SELDON_MODEL, "", ObjectList([body("same", 2), body("new", 3)], version=4))
    assert told == ["new", "gone"]


def test_the_cache_is_updated_before_listeners_are_notified() -> None:
    store = ObjectCache()
    found: list[Object | None] = []
    store.listen(lambda kind, _: found.append(store.get(kind, "shop", "churn")))
    churn = body("churn", 5)
    store.put(SELDON_MODEL, churn)
    assert found == [churn]


def test_concurrent_writes_end_with_the_newest_copy() -> None:
    store = ObjectCache()

    def write(start: int) -> None:
        for version in range(start, 4001, 4):
            store.put(SELDON_MODEL, body("churn", version, owner=f"d{version % 7}"))

    threads = [threading.Thread(target=write, args=(start,)) for start in range(1, 5)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    (last,) = store.all(SELDON_MODEL)
    assert last["metadata"]["resourceVersion"] == "4000"
    owners = [name for name in range(7) if store.owned(SELDON_MODEL, "shop", f"d{name}")]
    assert owners == [4000 % 7]
