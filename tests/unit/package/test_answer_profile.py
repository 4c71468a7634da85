import json

import numpy as np
import pytest
from sluice_package.digest import canonical_json, sha256_of_file
from sluice_package.errors import PackageError
from sluice_package.manifest import manifest_of
from sluice_package.package import ModelPackage
from sluice_package.profile import AnswerProfile, Profile
from support.messages import raises
from support.models.packages import loan_package, loan_profile

MANIFEST = "manifest.json"
PROFILE = "sluice/profile.json"
SURE, UNSURE = np.array([0.9, 0.8, 1.0]), np.array([0.5, 0.6])


def classified():
    return AnswerProfile.from_classes(["late", "late", "in time"], SURE)


def test_classes_are_counted_and_confidence_is_sketched():
    answers = classified()
    assert answers.rows == answers.prediction.count == 3
    assert answers.prediction.categories == {"late": 2, "in time": 1}
    assert (answers.confidence.minimum, answers.confidence.maximum) == (0.8, 1.0)


def test_a_model_without_probabilities_has_no_confidence():
    assert AnswerProfile.from_classes(["a"]).confidence is None


def test_numbers_of_a_regression_are_sketched_as_numbers():
    answers = AnswerProfile.from_numbers(np.array([1.0, 5.0]))
    assert (answers.prediction.kind, answers.prediction.maximum) == ("number", 5.0)


def test_each_prediction_has_one_confidence():
    with raises(PackageError, "LengthMismatch", 1, 2):
        AnswerProfile.from_classes(["a"], UNSURE)


def test_merged_profiles_equal_the_profile_of_all_predictions():
    both = classified().merge(AnswerProfile.from_classes(["late", "never"], UNSURE))
    assert both.rows == 5
    assert both.prediction.categories == {"late": 3, "in time": 1, "never": 1}
    assert both.merge(AnswerProfile.from_classes([], SURE[:0])) == both
    assert both.confidence.count == 5
    assert both.confidence.mean == pytest.approx(np.concatenate([SURE, UNSURE]).mean())


def test_predictions_of_different_kinds_do_not_merge():
    with raises(PackageError, "IncompatibleProfiles"):
        classified().merge(AnswerProfile.from_classes(["late"]))
    with raises(PackageError, "IncompatibleProfiles", "category", "number"):
        AnswerProfile.from_classes(["late"]).merge(AnswerProfile.from_numbers(SURE))


def test_a_profile_keeps_its_predictions_through_json_and_merging():
    profile = loan_profile().model_copy(update={"answers": classified()})
    assert Profile.model_validate_json(profile.model_dump_json()) == profile
    assert profile.merge(profile).answers.rows == 6
    assert loan_profile().merge(loan_profile()).answers is None
    with raises(PackageError, "IncompatibleProfiles"):
        profile.merge(loan_profile())


def test_a_package_from_before_prediction_profiles_loads(tmp_path):
    loan_package(tmp_path)
    before = json.loads((tmp_path / PROFILE).read_text())
    del before["answers"]
    (tmp_path / PROFILE).write_bytes(canonical_json(before) + b"\n")
    sealed = json.loads((tmp_path / MANIFEST).read_text())["files"]
    files = sealed | {PROFILE: sha256_of_file(tmp_path / PROFILE)}
    (tmp_path / MANIFEST).write_bytes(canonical_json(manifest_of(files).model_dump()) + b"\n")

    package = ModelPackage.open(tmp_path)

    assert package.profile == loan_profile()
    assert package.profile.answers is None
