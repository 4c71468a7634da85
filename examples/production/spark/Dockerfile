# The image for the Connect server and the executors: Sluice's step image, with Java and Spark.
# Rebuild it whenever the step image changes, because executors must run the same Sluice.
ARG STEP_IMAGE=sluice-components:0.5.0

FROM apache/spark:4.3.0 AS spark

FROM ${STEP_IMAGE}
USER root
# Spark's entrypoint needs tini, and its scripts need ps.
RUN apt-get update && \
    apt-get install --yes --no-install-recommends openjdk-17-jre-headless procps tini && \
    rm -rf /var/lib/apt/lists/*
COPY --from=spark /opt/spark /opt/spark
COPY --from=spark /opt/entrypoint.sh /opt/
ENV SPARK_HOME=/opt/spark \
    PYSPARK_PYTHON=/opt/sluice/bin/python
USER 65532:65532
ENTRYPOINT ["/opt/entrypoint.sh"]
