{{- /* Fragments of the model server Pod. Seldon merges containers by name and appends every other list to the
       ServerConfig's, so a Server must specify only what its ServerConfig lacks. */ -}}
{{- /* seldon.labels: Seldon copies these to Pods. Versions are omitted, so that a new release does not restart them. */ -}}
{{- define "seldon.labels" -}}
{{ include "sluice.selector" . }}
app.kubernetes.io/part-of: sluice
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- /* seldon.account: the model servers' ServiceAccount. Seldon's operator creates seldon-server without annotations. */ -}}
{{- define "seldon.account" -}}
{{- empty .Values.serviceAccountAnnotations | ternary "seldon-server" (printf "%s-model-server" .Release.Name) -}}
{{- end }}

{{- define "seldon.pod" -}}
{{- with concat .Values.imagePullSecrets (default list ((.Values.global).imagePullSecrets)) | uniq -}}
imagePullSecrets:
  {{- range . }}
  - name: {{ . }}
  {{- end }}
{{ end -}}
# Otherwise, variables such as SLUICE_LEDGER_PORT would be read as settings.
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  {{- if not (.Values.global).omitUserIds }}
  runAsUser: {{ .Values.pod.runAsUser | int }}
  runAsGroup: {{ .Values.pod.runAsUser | int }}
  fsGroup: {{ .Values.pod.runAsUser | int }}
  {{- end }}
  seccompProfile: {type: RuntimeDefault}
{{- with .Values.pod.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- range $name, $rules := pick .Values.pod "tolerations" "affinity" "topologySpreadConstraints" | deepCopy }}
{{- if $rules }}
{{- include "seldon.omitEmpty" $rules }}
{{ $name }}: {{- toYaml $rules | nindent 2 }}
{{- end }}
{{- end }}
{{- if not .Values.pod.affinity }}
{{- /* Also with one replica, so that scaling does not restart the Pods. Per-revision Servers inherit the rule. */}}
affinity:
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector:
            matchExpressions: [{key: seldon-server-name, operator: Exists}]
{{- end }}
{{- with .Values.pod.priorityClassName }}
priorityClassName: {{ . }}
{{- end }}
{{- end }}

{{- /* Settings that the mlserver container needs with any ServerConfig. The image provides the rest. */ -}}
{{- define "seldon.ours" -}}
name: mlserver
image: {{ include "sluice.image" (list . .Values.server.image) }}
imagePullPolicy: {{ .Values.server.image.pullPolicy }}
env:
  - {name: SLUICE_LEDGER_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
{{- if .Values.ledgerToken.existingSecret }}
  - {name: SLUICE_LEDGER_TOKEN_FILE, value: /etc/sluice/ledger/token}
{{- end }}
  - {{ include "seldon.spoolSize" . }}
{{- include "seldon.featureStore" . }}
{{- with include "sluice.telemetry" . }}{{ trim . | nindent 2 }}{{ end }}
# Relax the ServerConfig's probes for busy nodes.
startupProbe: {timeoutSeconds: 10, failureThreshold: 60}
livenessProbe: {timeoutSeconds: 15, failureThreshold: 6}
readinessProbe: {timeoutSeconds: 15, failureThreshold: 6}
resources: {{- include "seldon.resources" .Values.server.resources | indent 2 }}
securityContext: {{- include "sluice.containerSecurity" . | nindent 2 }}
volumeMounts:
  {{- include "seldon.mounts" . | nindent 2 }}
  - {{ include "seldon.noToken" . }}
{{- end }}

{{- /* seldon.featureStore: an item of `env`, if a store is configured. */ -}}
{{- define "seldon.featureStore" -}}
{{- with .Values.featureStore }}
{{- if tpl .existingSecret $ }}
  - name: SLUICE_FEATURE_STORE
    valueFrom: {secretKeyRef: {name: {{ tpl .existingSecret $ | quote }}, key: {{ quote .key }}}}
{{- else if tpl .url $ }}
  - {name: SLUICE_FEATURE_STORE, value: {{ tpl .url $ | quote }}}
{{- end }}
{{- end }}
{{- end }}

{{- /* seldon.spoolSize: an item of `env`, which keeps the spool below the limit of its volume. */ -}}
{{- define "seldon.spoolSize" -}}
{name: SLUICE_SPOOL_SIZE, value: "{{ float64 .Values.server.spoolSize | int64 | default .Values.server.spoolSize }}B"}
{{- end }}

{{- /* seldon.noToken: an item of `volumeMounts` that hides the account's token, which can read every Secret. Only the
       agent needs it. A model's code runs in mlserver, and can make rclone copy any of rclone's files. */ -}}
{{- define "seldon.noToken" -}}
{name: no-token, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
{{- end }}

{{- define "seldon.mounts" -}}
- {name: spool, mountPath: /var/lib/sluice/spool}
- {name: tmp, mountPath: /tmp}
{{- if .Values.ledgerToken.existingSecret }}
- {name: ledger-token, mountPath: /etc/sluice/ledger, readOnly: true}
{{- end }}
{{- end }}

{{- define "seldon.mlserver" -}}
name: mlserver
image: {{ include "sluice.image" (list . .Values.server.image) }}
imagePullPolicy: {{ .Values.server.image.pullPolicy }}
env:
  # Serve every package with the Sluice runtime, regardless of the settings files in the bucket.
  - {name: MLSERVER_MODEL_REPOSITORY_IMPLEMENTATION, value: sluice_serving.repository.PackageRepository}
  - {name: MLSERVER_PARALLEL_WORKERS, value: "0"}
  - {name: MLSERVER_HTTP_PORT, value: "9000"}
  - {name: MLSERVER_GRPC_PORT, value: "9500"}
  - {name: MLSERVER_METRICS_PORT, value: "8082"}
  - {name: MLSERVER_MODELS_DIR, value: /mnt/agent/models}
  - {name: MLSERVER_LOAD_MODELS_AT_STARTUP, value: "false"}
  - {name: SLUICE_SPOOL, value: /var/lib/sluice/spool}
  - {{ include "seldon.spoolSize" . }}
  - {name: SLUICE_LEDGER_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
  {{- if .Values.ledgerToken.existingSecret }}
  - {name: SLUICE_LEDGER_TOKEN_FILE, value: /etc/sluice/ledger/token}
  {{- end }}
  {{- include "seldon.featureStore" . }}
  {{- with include "sluice.telemetry" . }}{{ trim . | nindent 2 }}{{ end }}
ports:
  - {name: server-http, containerPort: 9000}
  - {name: server-grpc, containerPort: 9500}
  - {name: server-metrics, containerPort: 8082}
startupProbe:
  httpGet: {path: /v2/health/live, port: server-http}
  periodSeconds: 3
  timeoutSeconds: 10
  failureThreshold: 60
livenessProbe:
  httpGet: {path: /v2/health/live, port: server-http}
  periodSeconds: 10
  timeoutSeconds: 15
  failureThreshold: 6
readinessProbe:
  httpGet: {path: /v2/health/live, port: server-http}
  periodSeconds: 5
  timeoutSeconds: 15
  failureThreshold: 6
resources: {{- toYaml .Values.server.resources | nindent 2 }}
securityContext: {{- include "sluice.containerSecurity" . | nindent 2 }}
volumeMounts:
  - {name: mlserver-models, mountPath: /mnt/agent}
  - {{ include "seldon.noToken" . }}
  {{- include "seldon.mounts" . | nindent 2 }}
{{- end }}

{{- define "seldon.packages" -}}
{{- with .Values.packages -}}
# rclone's remote `s3`
- {name: RCLONE_CONFIG_S3_TYPE, value: s3}
- {name: RCLONE_CONFIG_S3_PROVIDER, value: {{ empty .endpoint | ternary "AWS" "Other" }}}
{{- with .region }}
- {name: RCLONE_CONFIG_S3_REGION, value: {{ quote . }}}
{{- end }}
{{- if .endpoint }}
- {name: RCLONE_CONFIG_S3_ENDPOINT, value: {{ tpl .endpoint $ | quote }}}
{{- end }}
{{- if .credentials.name }}
- name: RCLONE_CONFIG_S3_ACCESS_KEY_ID
  valueFrom: {secretKeyRef: {name: {{ tpl .credentials.name $ }}, key: {{ .credentials.accessKey }}}}
- name: RCLONE_CONFIG_S3_SECRET_ACCESS_KEY
  valueFrom: {secretKeyRef: {name: {{ tpl .credentials.name $ }}, key: {{ .credentials.secretKey }}}}
{{- else }}
- {name: RCLONE_CONFIG_S3_ENV_AUTH, value: "true"}
{{- end }}
{{- end }}
{{- end }}

{{- define "seldon.volumes" -}}
- name: spool
  emptyDir: {sizeLimit: {{ include "seldon.quantity" .Values.server.spoolSize }}}
- name: tmp
  emptyDir: {}
{{- with .Values.ledgerToken }}{{- if .existingSecret }}
- name: ledger-token
  secret:
    secretName: {{ tpl .existingSecret $ }}
    items: [{key: {{ .key }}, path: token}]
{{- end }}{{- end }}
{{- end }}

{{- /* Gates require the namespace and pod labels on every series. */ -}}
{{- define "seldon.scraped" -}}
- {sourceLabels: [__meta_kubernetes_namespace], targetLabel: namespace}
- {sourceLabels: [__meta_kubernetes_pod_name], targetLabel: pod}
- {sourceLabels: [__meta_kubernetes_pod_container_name], targetLabel: container}
{{- end }}

{{- /* An Envoy sidecar that exposes the routes and statistics that Seldon's Envoy serves only inside its Pod. */ -}}
{{- define "seldon.routes" -}}
static_resources:
  clusters:
    - name: admin
      connect_timeout: 1s
      load_assignment:
        cluster_name: admin
        endpoints:
          - lb_endpoints:
              - endpoint: {address: {socket_address: {address: 127.0.0.1, port_value: 9901}}}
  listeners:
    - name: routes
      address: {socket_address: {address: 0.0.0.0, port_value: 9903}}
      filter_chains:
        - filters:
            - name: envoy.filters.network.http_connection_manager
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: routes
                http_filters:
                  - name: envoy.filters.http.router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
                route_config:
                  virtual_hosts:
                    - name: admin
                      domains: ["*"]
                      routes:
                        - {match: {path: /config_dump}, route: {cluster: admin, timeout: 60s}}
                        - {match: {prefix: /stats, headers: [{name: ":method", string_match: {exact: GET}}]}, route: {cluster: admin}}
{{- end }}
