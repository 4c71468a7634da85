"""A project's Kubeflow pipeline in the Python API."""

import pytest
import sluice
import yaml
from sluice_components.project.template import commented_template
from support.kubeflow.double import kubeflow_double


@pytest.fixture
def project(tmp_path):
    text = commented_template("loyal").replace("raw/customers.csv", "s3://raw/customers.csv")
    (tmp_path / "sluice.yaml").write_text(text)
    return tmp_path


@pytest.mark.slow
def test_a_pipeline_is_compiled_and_scheduled(project):
    with kubeflow_double() as double:
        pipeline = sluice.Client().pipeline(project, host=double.url)
        pipeline.compile(project / "pipeline.yaml")
        assert "s3://raw/customers.csv" in (project / "pipeline.yaml").read_text()
        pipeline.compile(project / "objects.yaml", objects=True)
        objects = yaml.safe_load_all((project / "objects.yaml").read_text())
        assert [one["kind"] for one in objects] == ["Pipeline", "PipelineVersion"]

        pipeline.schedule("0 3 * * *")
        schedule = pipeline.schedule("0 4 * * *")
        assert schedule.next_at is not None
        assert schedule.next_at.hour == 4
        assert [one.name for one in pipeline.schedules()] == [schedule.name]
        assert (pipeline.unschedule(), pipeline.unschedule()) == (True, False)


def test_a_mistake_is_named_with_its_argument(project):
    client = sluice.Client()
    with pytest.raises(sluice.SluiceError, match=r"absent\.yaml: no such file"):
        client.pipeline(project / "absent.yaml")
    with pytest.raises(sluice.SluiceError, match="pass `host`"):
        client.pipeline(project).schedules()
    with pytest.raises(sluice.InvalidInputError, match="requires an S3 location"):
        client.pipeline(project).upload()
