{{- if and .Values.runtime.install (include "sluice.hasSeldon" $) }}
# Every Seldon agent reads this Secret at startup, and exits if it is missing.
apiVersion: v1
kind: Secret
metadata:
  name: seldon-rclone-gs-public
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
data:
  gs: {{ dict "type" "google cloud storage" "name" "gs" "parameters" (dict "anonymous" true) | toJson | b64enc }}
---
apiVersion: mlops.seldon.io/v1alpha1
kind: SeldonRuntime
metadata:
  name: seldon
  namespace: {{ .Release.Namespace }}
  labels: {{- include "seldon.labels" . | nindent 4 }}
spec:
  seldonConfig: default
  # This list must not contain empty or false fields. See _canonical.tpl.
  overrides:
    - name: seldon-scheduler
      replicas: 1
      serviceType: ClusterIP
    - name: seldon-envoy
      replicas: {{ .Values.runtime.envoyReplicas }}
      serviceType: {{ .Values.runtime.serviceType }}
      {{- if semverCompare ">=2.8.5" .Values.runtime.release }}
      podSpec:
        containers:
          - name: routes
            image: {{ include "sluice.image" (list . .Values.runtime.routesImage) }}
            imagePullPolicy: {{ .Values.runtime.routesImage.pullPolicy }}
            command: [/usr/local/bin/envoy]
            args: [--disable-hot-restart, --concurrency, "1", --config-yaml, {{ include "seldon.routes" . | fromYaml | toJson | quote }}]
            ports:
              # Seldon's Service targets the first port with this name.
              - {name: envoy-stats, containerPort: 9903}
            resources: {{- include "seldon.resources" .Values.runtime.routesResources | indent 14 }}
            securityContext: {{- include "sluice.containerSecurity" . | nindent 14 }}
          {{- if not .Values.runtime.retries }}
          - name: envoy
            resources: {}
            # The image's start script, with one additional setting.
            command: [/bin/bash, -c]
            args: ['script=$(</start-envoy.sh); eval "${script// -c / --config-yaml \$NO_RETRIES -c }"']
            env:
              # Must not contain spaces, because the shell would split it.
              - name: NO_RETRIES
                value: '{"layered_runtime":{"layers":[{"name":"sluice","static_layer":{"upstream.use_retry":0}}]}}'
          {{- end }}
      {{- end }}
    {{- range list "seldon-dataflow-engine" "seldon-modelgateway" "seldon-pipelinegateway" }}
    - name: {{ . }}
      {{- if not $.Values.runtime.pipelines }}
      disable: true
      {{- end }}
    {{- end }}
    # Disable Seldon's usage telemetry.
    - name: hodometer
      disable: true
  config:
    serviceConfig:
      serviceType: {{ .Values.runtime.serviceType }}
    {{- if not .Values.runtime.tracing }}
    # Seldon inherits all other tracing settings from its own chart.
    tracingConfig: {disable: true}
    {{- end }}
{{- end }}
