"""Topics in a project file."""

import json

import pytest
from pydantic import ValidationError
from sluice_components.errors import ProjectError
from sluice_components.project.config import as_parameter
from sluice_components.project.source import Source
from sluice_components.project.views import View
from sluice_pipelines.train import training_graph
from support.data.training_projects import tumour_project

PATH = "kafka://kafka.example:9092/orders"
SCHEMA = {"type": "record", "name": "Order", "fields": [{"name": "n", "type": "long"}]}


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ({"path": "kafka://me:$PASSWORD@kafka.example/orders"}, "SLUICE_KAFKA_PASSWORD"),
        ({"path": "kafka://kafka.example"}, "has no topic name"),
        ({"path": "orders.csv", "since": "2026-01-01"}, "`since` needs a `path` such as"),
        ({"path": "orders.csv", "kind": "kafka"}, "`kind: kafka` needs a `path` such as"),
        ({"kind": "delta"}, "the kind cannot be `delta`"),
        ({"query": "orders"}, "`query` does not apply"),
        ({"format": "csv"}, "must be `json` or `avro`"),
        ({"format": "json", "avro_schema": "{}"}, "remove one of them"),
        ({"since": "2026-01-02", "until": "2026-01-01"}, "must be before"),
        ({"offsets": {0: [5, 2]}}, "partition 0 end before they start"),
        ({"offsets": {0: [0, 2]}, "version": "id/0:0-2"}, "includes the offsets"),
    ],
)
def test_conflicting_keys_are_refused(keys, message):
    with pytest.raises(ValidationError, match=message):
        Source.model_validate({"path": PATH} | keys)


def test_title_has_the_bounds_also_after_a_pipeline_parameter():
    source = Source(path=PATH, since="2026-01-01", offsets={10: [0, 1], 2: [3, 4]})
    passed = json.loads(json.dumps(as_parameter(source), sort_keys=True), parse_int=float)
    expected = f"{PATH} since 2026-01-01 offsets {{2: [3, 4], 10: [0, 1]}}"
    assert source.title == Source.model_validate(passed).title == expected


@pytest.mark.parametrize(
    ("keys", "known_at"),
    [
        ({"time": "paid_at"}, "_kafka_timestamp"),
        ({"time": "paid_at", "known_at": "paid_at"}, "paid_at"),
        ({"time": "_kafka_timestamp"}, None),
        ({"time": "paid_at", "source": {"path": "payments.csv"}}, None),
        ({}, None),
    ],
)
def test_events_of_a_topic_are_known_at_the_time_of_their_record(keys, known_at):
    stated = {"name": "v", "source": {"path": PATH}, "key": ["id"], "latest": ["plan"]}
    view = View.model_validate(stated | keys)
    assert view.build_spec({}).known_at == known_at


def test_schema_file_becomes_part_of_the_project(tmp_path):
    source = {"path": PATH, "avro_schema": "order.avsc"}
    with pytest.raises(ProjectError, match=r"source.avro_schema: order.avsc: no such file"):
        tumour_project(tmp_path, source=source)
    (tmp_path / "order.avsc").write_text(json.dumps(SCHEMA, indent=2))
    assert json.loads(tumour_project(tmp_path, source=source).source.avro_schema) == SCHEMA


def test_pipeline_steps_receive_the_kafka_variables(tmp_path):
    graph = training_graph(tumour_project(tmp_path, source={"path": PATH}))
    assert {"SLUICE_KAFKA_PASSWORD", "SLUICE_KAFKA_CA"} <= set(graph.secrets)
