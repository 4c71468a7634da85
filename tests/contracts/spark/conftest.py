from collections.abc import Iterator

import pytest
from sluice_components.project.spark import SparkSettings
from sluice_components.spark.session import SparkSession
from support.spark.cluster import shared_cluster


@pytest.fixture(scope="session")
def settings(tmp_path_factory) -> SparkSettings:
    # Spark reads the characters of this name as a pattern and as a partition
    staging = tmp_path_factory.mktemp("staging") / "a [b]=100%"
    staging.mkdir()
    return SparkSettings(address=shared_cluster().address, staging=str(staging))


@pytest.fixture(scope="session")
def session(settings) -> Iterator[SparkSession]:
    with SparkSession(settings) as opened:
        yield opened
