import sys

import numpy as np
import pytest
from sklearn.base import BaseEstimator, ClassifierMixin
from sklearn.calibration import CalibratedClassifierCV
from sklearn.dummy import DummyRegressor
from sklearn.ensemble import GradientBoostingClassifier, RandomForestClassifier, VotingClassifier
from sklearn.linear_model import (
    LinearRegression,
    LogisticRegression,
    RidgeClassifier,
    SGDClassifier,
)
from sklearn.model_selection import FixedThresholdClassifier, GridSearchCV
from sklearn.naive_bayes import GaussianNB
from sklearn.neighbors import KNeighborsClassifier
from sklearn.neural_network import MLPClassifier
from sklearn.preprocessing import StandardScaler
from sklearn.svm import SVC
from sklearn.tree import DecisionTreeClassifier
from sluice_package.contract import Contract
from sluice_serving.errors import FailedModelError, RefusedPackageError
from sluice_serving.predictor import Predictor, predict_is_argmax
from support import messages
from support.models.packages import LOAN_COLUMNS, LOAN_CONTRACT, loan_model, loans

FRAME = loans(400, seed=9)[[column.name for column in LOAN_COLUMNS.columns]]


class Contrarian(ClassifierMixin, BaseEstimator):
    """Predicts the least likely class, as a custom model may."""

    def fit(self, x, y):
        self.classes_ = np.unique(y)
        return self

    def predict_proba(self, x):
        return np.tile([0.9, 0.1], (len(x), 1))

    def predict(self, x):
        return np.ones(len(x), dtype=int)


@pytest.mark.filterwarnings("ignore:The `probability` parameter was deprecated")
@pytest.mark.filterwarnings("ignore::sklearn.exceptions.ConvergenceWarning")
@pytest.mark.parametrize(
    "estimator",
    [
        LogisticRegression(),
        RandomForestClassifier(n_estimators=7, random_state=1),
        GradientBoostingClassifier(n_estimators=5),
        DecisionTreeClassifier(max_depth=3),
        KNeighborsClassifier(4),
        MLPClassifier(max_iter=50, random_state=1),
        GridSearchCV(LogisticRegression(), {"C": [0.1, 1.0]}),
        CalibratedClassifierCV(GaussianNB()),
        VotingClassifier([("a", LogisticRegression()), ("b", GaussianNB())], voting="soft"),
        SVC(probability=True, random_state=1),
        SGDClassifier(loss="modified_huber", random_state=1),
        FixedThresholdClassifier(LogisticRegression(), threshold=0.8),
        GridSearchCV(SVC(probability=True, random_state=1), {"C": [1.0]}),
        Contrarian(),
    ],
    ids=lambda estimator: type(estimator).__name__,
)
def test_the_result_is_the_scikit_learn_prediction_with_its_probability(estimator):
    model = loan_model(estimator)
    answer = Predictor(model, LOAN_CONTRACT).predict(FRAME)
    assert answer.predictions == model.predict(FRAME).tolist()
    places = np.searchsorted(model.classes_, answer.predictions)
    expected = model.predict_proba(FRAME)[np.arange(len(FRAME)), places]
    assert answer.confidences == pytest.approx(expected, abs=1e-12)


@pytest.mark.parametrize(
    ("estimator", "likeliest"),
    [
        (LogisticRegression(), True),
        (GridSearchCV(LogisticRegression(), {"C": [1.0]}), True),
        (FixedThresholdClassifier(LogisticRegression(), threshold=0.8), False),
        (Contrarian(), False),
    ],
)
def test_a_model_is_called_twice_only_if_predict_may_differ_from_argmax(estimator, likeliest):
    assert predict_is_argmax(loan_model(estimator)) is likeliest


def test_a_classifier_without_probabilities_returns_no_confidence():
    model = loan_model(RidgeClassifier())
    predictor = Predictor(model, LOAN_CONTRACT)
    answer = predictor.predict(FRAME)
    assert answer.predictions == model.predict(FRAME).tolist()
    assert answer.confidences is None
    assert (predictor.datatype, predictor.has_confidence) == ("INT64", False)


def test_a_regression_returns_numbers():
    model = loan_model(LinearRegression())
    contract = Contract(input=LOAN_COLUMNS, target="late")
    predictor = Predictor(model, contract)
    assert predictor.predict(FRAME).predictions == model.predict(FRAME).tolist()
    assert predictor.datatype == "FP64"


def test_a_non_finite_prediction_is_a_model_failure():
    model = DummyRegressor(strategy="constant", constant=np.inf)
    model.constant_ = np.array([[np.inf]])
    model.n_outputs_ = 1
    with messages.raises(FailedModelError, "NonFinitePrediction"):
        Predictor(model, Contract(input=LOAN_COLUMNS, target="late")).predict(FRAME)


@pytest.mark.parametrize(
    ("labels", "datatype"), [((0, 1), "INT64"), (("no", "yes"), "BYTES"), ((False, True), "BOOL")]
)
def test_predictions_have_the_type_of_the_labels(labels, datatype):
    model = LogisticRegression().fit([[0.0], [1.0]], labels)
    contract = LOAN_CONTRACT.model_copy(
        update={"classes": ("no", "yes") if labels[0] == "no" else ("0", "1")}
    )
    assert Predictor(model, contract).datatype == datatype


@pytest.mark.parametrize(
    ("labels", "classes", "are_texts"),
    [
        ([0, 1], ("0", "1"), False),
        ([False, True], ("0", "1"), False),
        ([1.0, 2.0], ("1", "2"), False),
        (["1", "1.0"], ("1", "1.0"), True),
    ],
    ids=["integers", "truth values", "numbers", "texts"],
)
def test_the_ledger_target_has_the_classes_and_their_type(labels, classes, are_texts):
    model = LogisticRegression().fit([[0.0], [1.0]], labels)
    contract = LOAN_CONTRACT.model_copy(update={"classes": classes})
    target = Predictor(model, contract).build_target("loans", "loans-1")
    assert (target.classes, target.are_texts) == (classes, are_texts)


def test_a_model_whose_classes_differ_from_its_contract_is_rejected():
    model = LogisticRegression().fit([[0.0], [1.0]], ["no", "yes"])
    with messages.raises(RefusedPackageError, "ClassMismatch", "('no', 'yes')"):
        Predictor(model, LOAN_CONTRACT)


def test_an_object_that_cannot_predict_is_rejected():
    with messages.raises(RefusedPackageError, "NotAnEstimator", "StandardScaler"):
        Predictor(StandardScaler(), LOAN_CONTRACT)


class Failing(Contrarian):
    def __init__(self, how=None):
        self.how = how

    def predict_proba(self, x):
        return self.how(x)


def raises(x):
    raise ZeroDivisionError("secret row")


@pytest.mark.parametrize(
    ("how", "names"),
    [
        (raises, ("ZeroDivisionError",)),
        (lambda _: sys.exit(3), ("SystemExit",)),
        (lambda _: "nonsense", ("ValueError",)),
        (lambda _: np.ones((3, 2)), ()),
        (lambda _: None, ()),
    ],
)
def test_any_model_error_fails_only_one_request(how, names):
    predictor = Predictor(Failing(how).fit([[1.0]] * 2, [0, 1]), LOAN_CONTRACT)
    with messages.raises(FailedModelError, "ModelRaised", *names):
        predictor.predict(FRAME)


def test_a_prediction_of_the_wrong_length_is_a_model_failure():
    class Short(LinearRegression):
        def predict(self, x):
            return np.ones(len(x) - 1)

    predictor = Predictor(Short(), Contract(input=LOAN_COLUMNS, target="late"))
    with pytest.raises(FailedModelError):
        predictor.predict(FRAME)
