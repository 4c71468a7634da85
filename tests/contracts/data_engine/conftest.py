"""The engines that must all give the results of the in-memory stages.

A step takes several seconds on Spark, so only some tests run there by default. Set ALL_ON_SPARK=1
to run all of them.
"""

import os

import pytest
from sluice_components.engine import source_files
from sluice_components.project.engine import EngineSettings
from support.spark import cluster

ON_SPARK = {
    "test_reading_and_joining_give_the_table_of_the_in_memory_stage",
    "test_validation_gives_the_same_report_rows_and_quarantine",
    "test_rows_keep_their_position_in_the_source_as_their_id",
    "test_too_many_training_rows_are_reduced_to_a_stratified_sample",
}


def pytest_generate_tests(metafunc):
    if "engine" in metafunc.fixturenames:
        has_spark = metafunc.function.__name__ in ON_SPARK or os.environ.get("ALL_ON_SPARK")
        spark = pytest.param("spark", marks=[pytest.mark.integration, pytest.mark.timeout(900)])
        names = ["duckdb", spark] if has_spark else ["duckdb"]
        metafunc.parametrize("engine", names, indirect=True, scope="module")


@pytest.fixture(scope="module")
def engine(request):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(source_files, "TASK_BYTES", 1)  # each file is read by its own task
        settings = cluster.shared_cluster().address if request.param == "spark" else {}
        yield EngineSettings.model_validate({request.param: settings})
