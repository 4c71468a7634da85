"""Which fields of an object Sluice owns, and how they are patched."""

from sluice_kube.resources import SELDON_MODEL
from sluice_operator.backend.objects import (
    DesiredObject,
    epoch_of,
    is_ours,
    merge,
    new_object,
    patched_object,
)
from sluice_operator.backend.target import DeploymentTarget
from support.seldon.world import DEPLOYMENT, NAMESPACE

PLACE = DeploymentTarget(namespace=NAMESPACE, deployment=DEPLOYMENT, owner_uid="uid-1")


def manifest(epoch=1, fenced=False, annotations=None, **spec):
    return DesiredObject(
        kind=SELDON_MODEL,
        name="m",
        spec=spec,
        annotations=annotations or {},
        epoch=epoch,
        fenced=fenced,
    )


def test_a_new_object_needs_no_patch():
    wanted = manifest(storageUri="s3://x", server=None)
    body = new_object(wanted, PLACE)
    assert body["spec"] == {"storageUri": "s3://x"}
    assert is_ours(body, DEPLOYMENT)
    assert not is_ours(body, "other")
    assert patched_object(body, wanted, PLACE) is None


def test_a_newer_epoch_rewrites_only_fenced_objects():
    body = new_object(manifest(storageUri="s3://x"), PLACE)
    assert patched_object(body, manifest(epoch=2, storageUri="s3://x"), PLACE) is None
    after = patched_object(body, manifest(epoch=2, fenced=True, storageUri="s3://x"), PLACE)
    assert after is not None
    assert epoch_of(after) == 2


def test_every_write_records_its_epoch():
    body = new_object(manifest(storageUri="s3://x"), PLACE)
    after = patched_object(body, manifest(epoch=7, storageUri="s3://y"), PLACE)
    assert after is not None
    assert epoch_of(after) == 7


def test_our_stale_annotations_are_removed_and_foreign_ones_kept():
    body = new_object(manifest(annotations={"sluice.dev/unused-since": "then"}), PLACE)
    body["metadata"]["annotations"]["team"] = "growth"
    after = patched_object(body, manifest(), PLACE)
    assert after is not None
    assert after["metadata"]["annotations"] == {"team": "growth", "sluice.dev/epoch": "1"}


def test_a_malformed_epoch_is_treated_as_missing():
    body = new_object(manifest(), PLACE)
    body["metadata"]["annotations"]["sluice.dev/epoch"] = "yesterday"
    assert epoch_of(body) == -1


def test_an_absent_field_equals_its_zero_value():
    assert merge({"shadow": False, "traffic": 0}, {"shadow": None, "traffic": None}) == {
        "shadow": False,
        "traffic": 0,
    }
    assert merge({"shadow": True}, {"shadow": None}) == {}


def test_items_are_matched_by_name_or_else_by_position():
    present = [{"name": "b", "x": 1}, {"name": "a", "x": 2}]
    assert merge(present, [{"name": "a", "y": 3}]) == [{"name": "a", "x": 2, "y": 3}]
    assert merge([{"x": 1}], [{"y": 2}, {"z": 3}]) == [{"x": 1, "y": 2}, {"z": 3}]


def test_quantities_are_compared_by_value():
    for one, other in (("0.5Gi", "512Mi"), ("1G", "1000M"), ("1500m", "1.5"), ("2Gi", "2Gi")):
        assert merge({"memory": other}, {"memory": one}) == {"memory": other}
    for one, other in (("1Gi", "1G"), ("1Gi", "nonsense"), ("1Gi", "1Xi"), ("1Gi", None)):
        assert merge({"memory": other}, {"memory": one}) == {"memory": one}


def test_two_mounts_of_one_volume_keep_their_own_fields():
    mounts = [{"name": "disk", "mountPath": "/a"}, {"name": "disk", "subPath": "b"}]
    assert merge(mounts, [*mounts, {"name": "spool"}]) == [*mounts, {"name": "spool"}]
