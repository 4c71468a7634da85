"""The engines that must all give the results of the in-memory stages."""

import pytest
from sluice_components.project.engine import EngineSettings


@pytest.fixture(scope="session", params=["duckdb"])
def engine(request):
    return EngineSettings.model_validate({request.param: {}})
