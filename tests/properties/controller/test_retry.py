"""A package is fixed under the same URI, and a user requests Retry."""

import pytest
from sluice_kube.resources import MODEL_DEPLOYMENT
from support.operator.storm import Storm, Weather
from support.operator.story import KEY, V1, V4_BROKEN

VERSIONS = ("2.6.0", "2.10.2", "1.17.1")
FIRST = ((0, "wants", V4_BROKEN), (100, "uploads", V4_BROKEN), (110, "asks", "Retry"))
LATER = ((0, "wants", V1), (15, "wants", V4_BROKEN), *FIRST[1:])


@pytest.mark.slow
@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("story", [FIRST, LATER], ids=["first model", "candidate"])
def test_retry_loads_a_package_that_was_uploaded_later(story, version):
    storm = Storm(3, story, Weather(calm_after=400, longest=400), version)
    storm.run()
    status = storm.memory.get(MODEL_DEPLOYMENT, *KEY)["status"]
    assert (status["phase"], status["stable"]["uri"]) == ("Healthy", V4_BROKEN)
