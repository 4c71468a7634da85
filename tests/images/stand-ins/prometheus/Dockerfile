# Stands in for prom/prometheus where no registry can be reached: the same release, built from its module,
# with two of its ways to find targets, and without its pages. tools/node/node builds the program.
FROM scratch
COPY prometheus /bin/prometheus
ENV PATH=/bin
USER 65534:65534
EXPOSE 9090
ENTRYPOINT ["prometheus"]
