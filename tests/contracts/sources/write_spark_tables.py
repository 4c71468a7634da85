"""Write `spark-tables/`: Delta and Iceberg tables, and the rows that Spark reads from them.

Python's writers produce neither deletion vectors nor position deletes. Run this with pyspark 4.0.1,
and pass a folder with the jars of delta-spark and delta-storage 4.0.0 and of
iceberg-spark-runtime-4.0 1.10.0. Further arguments select tables.
"""

import json
import shutil
import sys
import zipfile
from pathlib import Path

from pyspark.sql import SparkSession

ROOT = Path("/tmp/lakes")
COLUMNS = (
    "id INT, shop STRING, day DATE, price FLOAT, due TIMESTAMP, note STRING, "
    "address STRUCT<city: STRING, zip: INT>, items ARRAY<STRUCT<sku: STRING>>"
)
INSERT = """
INSERT INTO {t} SELECT /*+ COALESCE(1) */ CAST(id AS INT),
  CASE id % 3 WHEN 0 THEN 'a b/%é' WHEN 1 THEN 'north' END, DATE'2024-02-29', CAST(id / 2 AS FLOAT),
  IF(id = 4, TIMESTAMP'9999-12-31 00:00:00', TIMESTAMP'2024-03-01 12:00:00'), 'old',
  IF(id = 3, NULL, named_struct('city', 'Ulm', 'zip', CAST(id AS INT))),
  IF(id = 6, NULL, array(named_struct('sku', concat('s', id)))) FROM range(12)
"""
CHANGES = (
    INSERT,
    "DELETE FROM {t} WHERE id IN (0, 7)",
    "UPDATE {t} SET price = 99 WHERE id = 1",
    "ALTER TABLE {t} RENAME COLUMN price TO amount",
    "ALTER TABLE {t} RENAME COLUMN shop TO store",
    "ALTER TABLE {t} RENAME COLUMN address.city TO town",
    "ALTER TABLE {t} RENAME COLUMN items.element.sku TO code",
    "ALTER TABLE {t} DROP COLUMN note",
    "ALTER TABLE {t} ADD COLUMN note STRING",
    "ALTER TABLE {t} ALTER COLUMN id TYPE BIGINT",
    "UPDATE {t} SET note = 'new', id = 5000000000 WHERE id = 9",
    "DELETE FROM {t} WHERE id IN (2, 5, 8, 11)",
)
DELTA = (
    "'delta.enableDeletionVectors' = 'true', 'delta.enableTypeWidening' = 'true', "
    "'delta.checkpointInterval' = '8', 'delta.columnMapping.mode' = "
)
ICEBERG = (
    "'write.delete.mode' = 'merge-on-read', 'write.update.mode' = 'merge-on-read', "
    "'format-version' = "
)
TABLES = {
    "delta-name": f"{DELTA}'name'",
    "delta-id": f"{DELTA}'id', 'delta.checkpointPolicy' = 'v2'",
    "iceberg_v2": f"{ICEBERG}'2'",
    "iceberg_v3": f"{ICEBERG}'3'",
}


def start_spark(jars: Path) -> SparkSession:
    settings = {
        "spark.jars": ",".join(str(jar) for jar in jars.glob("[di]*.jar")),
        "spark.driver.host": "127.0.0.1",
        "spark.ui.enabled": "false",
        "spark.sql.codegen.wholeStage": "false",
        "spark.sql.shuffle.partitions": "1",
        "spark.databricks.delta.snapshotPartitions": "1",
        "spark.sql.session.timeZone": "UTC",
        "spark.sql.extensions": "io.delta.sql.DeltaSparkSessionExtension,"
        "org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions",
        "spark.sql.catalog.spark_catalog": "org.apache.spark.sql.delta.catalog.DeltaCatalog",
        "spark.sql.catalog.lake": "org.apache.iceberg.spark.SparkCatalog",
        "spark.sql.catalog.lake.type": "hadoop",
        "spark.sql.catalog.lake.warehouse": f"file:{ROOT}",
    }
    return SparkSession.builder.master("local[1]").config(map=settings).getOrCreate()


def write_table(spark: SparkSession, name: str) -> list[dict]:
    """Return the version and the rows after the first, the third and the last change."""
    is_delta = name.startswith("delta")
    table = f"delta.`{ROOT / name}`" if is_delta else f"lake.{name}"
    spark.sql(
        f"CREATE TABLE {table} ({COLUMNS}) USING {'delta' if is_delta else 'iceberg'} "
        f"PARTITIONED BY (shop, day) TBLPROPERTIES ({TABLES[name]})"
    )
    states = []
    for count, change in enumerate(CHANGES, 1):
        spark.sql(change.format(t=table))
        if count in {1, 3, len(CHANGES)}:
            latest = f"DESCRIBE HISTORY {table}" if is_delta else f"SELECT * FROM {table}.refs"
            version = spark.sql(latest).first()["version" if is_delta else "snapshot_id"]
            rows = spark.table(table).orderBy("id").toJSON().collect()
            states.append({"version": version, "rows": list(map(json.loads, rows))})
    return states


def save_table(name: str, states: list[dict]) -> None:
    target = Path(__file__).with_name("spark-tables") / f"{name}.zip"
    with zipfile.ZipFile(target, "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("expected.json", json.dumps(states))
        for file in sorted((ROOT / name).rglob("*")):
            if file.is_file() and file.suffix != ".crc":
                archive.write(file, "t" / file.relative_to(ROOT / name))


if __name__ == "__main__":
    shutil.rmtree(ROOT, ignore_errors=True)
    session = start_spark(Path(sys.argv[1]))
    for chosen in sys.argv[2:] or TABLES:
        save_table(chosen, write_table(session, chosen))
    shutil.rmtree(ROOT)
