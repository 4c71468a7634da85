{{- /* mlflow.store (list $ SECRET): the object store's region and credentials, as environment variables. */ -}}
{{- define "mlflow.store" -}}
{{- $artifacts := (first .).Values.artifacts -}}
- {name: AWS_DEFAULT_REGION, value: {{ $artifacts.region }}}
{{- with last . }}
- name: AWS_ACCESS_KEY_ID
  valueFrom: {secretKeyRef: {name: {{ . }}, key: {{ $artifacts.credentials.accessKey }}}}
- name: AWS_SECRET_ACCESS_KEY
  valueFrom: {secretKeyRef: {name: {{ . }}, key: {{ $artifacts.credentials.secretKey }}}}
{{- end }}
{{- end }}
{{- $bucketProblem := include "sluice.bucketProblem" (list (tpl .Values.artifacts.endpoint .) .Values.artifacts.bucket "mlflow") }}
{{- include "sluice.reject" (list . (append (include "sluice.databaseProblems" . | fromJsonArray) $bucketProblem)) }}
{{- $name := include "sluice.fullname" . }}
{{- $hosts := list }}
{{- range list "" (printf ".%s" .Release.Namespace) (printf ".%s.svc" .Release.Namespace) (printf ".%s.svc.*" .Release.Namespace) }}
{{- $hosts = append $hosts (printf "%s%s:5000" $name .) }}
{{- end }}
{{- $hosts = concat $hosts .Values.allowedHosts }}
{{- /* Browsers send the origin of MLflow's own UI with each search. Skip wildcard hosts, which would allow other
       origins. */ -}}
{{- $origins := list }}
{{- range $hosts }}
{{- if regexMatch `^[^*]+(:\*)?$` . }}
{{- $origins = concat $origins (list (printf "http://%s" .) (printf "https://%s" .)) }}
{{- end }}
{{- end }}
{{- /* After a failover, the old primary stops responding. Without these timeouts, Linux would wait 15 minutes.
       A cached address can also lead to a standby, whose connections must not enter the pool. */}}
{{- $database := printf "%s&connect_timeout=10&tcp_user_timeout=5000&keepalives_idle=10&keepalives_interval=2&target_session_attrs=read-write" (include "sluice.databaseUrl" .) }}
{{- $artifacts := printf "s3://%s/%s" .Values.artifacts.bucket .Values.artifacts.path }}
{{- $password := printf "{secretKeyRef: {name: %s, key: %s}}" (tpl .Values.database.existingSecret .) .Values.database.key }}
{{- $restricted := tpl .Values.artifacts.restrictedSecret . }}
{{- $replicated := gt (int .Values.replicas) 1 }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {{- include "sluice.selector" . | nindent 6 }}
  # A new version could migrate the tables while the old one is still running.
  strategy: {type: Recreate}
  template:
    metadata:
      labels: {{- include "sluice.podLabels" . | nindent 8 }}
      annotations: {{- include "sluice.annotations" (list . "") | nindent 8 }}
    spec:
      {{- include "sluice.pod" (list . (include "sluice.account" .) 0) | nindent 6 }}
      {{- include "sluice.apart" (list . .Values.replicas (include "sluice.selector" .)) | indent 6 }}
      {{- if $replicated }}
      initContainers:
        - name: tables
          image: {{ include "sluice.image" (list . .Values.image) }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [python, -c, {{ .Files.Get "files/tables.py" | quote }}]
          args: [{{ quote $database }}, {{ quote $artifacts }}]
          env:
            - {name: MLFLOW_DISABLE_TELEMETRY, value: "true"}
            - {name: PGPASSWORD, valueFrom: {{ $password }}}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- include "sluice.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            {{- include "sluice.databaseCaMount" . | nindent 12 }}
      {{- end }}
      containers:
        - name: mlflow
          image: {{ include "sluice.image" (list . .Values.image) }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          {{- if (.Values.global).ipv6 }}
          # MLflow listens on one family only. Probes and Services use that of the Pod's first address.
          command: [sh, -c, 'case $POD_IP in *:*) host=:: ;; *) host=0.0.0.0 ;; esac; exec mlflow server --host=$host "$@"', mlflow]
          args:
          {{- else }}
          command: [mlflow, server]
          args:
            - --host=0.0.0.0
          {{- end }}
            - --port=5000
            - --workers={{ .Values.workers }}
            - --backend-store-uri={{ $database }}
            # Clients download artifacts directly, because Seldon cannot download them through MLflow.
            - --no-serve-artifacts
            - --default-artifact-root={{ $artifacts }}
            - --allowed-hosts={{ join "," $hosts }}
            - --cors-allowed-origins={{ concat $origins .Values.allowedOrigins | join "," }}
          env:
            {{- if (.Values.global).ipv6 }}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            {{- end }}
            - {name: HOME, value: /tmp}
            - {name: MLFLOW_DISABLE_TELEMETRY, value: "true"}
            - {name: PGPASSWORD, valueFrom: {{ $password }}}
            {{- /* MLflow lets any client upload into any run with these credentials. */}}
            {{- include "mlflow.store" (list . (default (tpl .Values.artifacts.credentials.name .) $restricted)) | nindent 12 }}
            {{- with .Values.artifacts.endpoint }}
            - {name: MLFLOW_S3_ENDPOINT_URL, value: {{ tpl . $ | quote }}}
            {{- end }}
          ports:
            - {name: http, containerPort: 5000}
          {{- if $replicated }}
          # Wait until every node has stopped routing new connections to this Pod.
          lifecycle: {preStop: {sleep: {seconds: 5}}}
          {{- end }}
          startupProbe:
            httpGet: {path: /health, port: http}
            periodSeconds: 3
            failureThreshold: 100
          livenessProbe:
            httpGet: {path: /health, port: http}
            periodSeconds: 15
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /health, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- include "sluice.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            {{- include "sluice.databaseCaMount" . | nindent 12 }}
        {{- if $restricted }}
        - name: publisher
          image: {{ include "sluice.image" (list . .Values.image) }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [python, -c, {{ .Files.Get "files/publisher.py" | quote }}]
          args: [{{ ternary "::" "0.0.0.0" (not (not (.Values.global).ipv6)) | quote }}, "5001"]
          env:
            {{- include "mlflow.store" (list . (tpl .Values.artifacts.credentials.name .)) | nindent 12 }}
            {{- with .Values.artifacts.endpoint }}
            - {name: AWS_ENDPOINT_URL, value: {{ tpl . $ | quote }}}
            {{- end }}
          ports:
            - {name: publisher, containerPort: 5001}
          livenessProbe: {tcpSocket: {port: publisher}, periodSeconds: 30, failureThreshold: 10}
          readinessProbe: {tcpSocket: {port: publisher}, periodSeconds: 5}
          resources: {{- toYaml .Values.publisherResources | nindent 12 }}
          securityContext: {{- include "sluice.containerSecurity" . | nindent 12 }}
        {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        {{- include "sluice.databaseCaVolume" . | nindent 8 }}
