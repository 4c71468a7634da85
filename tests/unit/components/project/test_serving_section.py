import pytest
from sluice_components.errors import ProjectError
from support.data.training_projects import tumour_project

P99 = {"metric": "latency_p99_ms", "maximum": 50}


@pytest.mark.parametrize(
    ("rule", "load", "said"),
    [
        (P99, None, "acceptance[0].metric: latency_p99_ms is measured under a load; add `serving_"),
        (P99, {"duration": "2s"}, "needs 100 requests, `serving_test` sends 40"),
        (P99 | {"minimum": 1}, {}, "state `maximum` alone"),
        (P99 | {"maximum": 10_000}, {}, "between 0 and `serving_test.timeout` (10,000 ms)"),
        (P99 | {"metric": "latency_p99"}, {}, "did you mean 'latency_p99_ms'?"),
        ({"metric": "request_error_rate", "maximum": 1}, {}, "write 0.01 for 1 %"),
        (P99, {"duration": 0.5}, "serving_test.duration: must be whole seconds"),
        (P99, {"duration": "10m", "rows_per_request": 1000}, "shorten `duration`"),
    ],
)
def test_a_demand_that_no_test_could_decide_is_refused(tmp_path, rule, load, said):
    with pytest.raises(ProjectError) as refused:
        tumour_project(tmp_path, acceptance=[rule], serving_test=load)
    assert said in str(refused.value)


def test_a_champion_is_not_compared_by_latency(tmp_path):
    with pytest.raises(ProjectError, match=r"champion\.metric: must be 'accuracy'"):
        tumour_project(tmp_path, champion={"metric": "latency_p99_ms"}, serving_test={})
