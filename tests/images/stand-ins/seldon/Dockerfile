# Stands in for Seldon Core 2 where no registry can be reached: the double that the contract suite holds to
# Seldon's behaviour. One image for its agent (/bin/agent, beside a model server) and for all the rest.
# tests/images/stand-ins/build makes the folder that this is built from.
ARG ENVOY_IMAGE
ARG OPERATOR_IMAGE

FROM ${ENVOY_IMAGE} AS envoy

FROM ${OPERATOR_IMAGE}
COPY --from=envoy /usr/local/bin/envoy /usr/local/bin/envoy
COPY double/ /opt/double/
COPY --chmod=755 agent /bin/agent
ENV PYTHONPATH=/opt/double
ENTRYPOINT ["python", "-m", "support.seldon_double.in_cluster"]
