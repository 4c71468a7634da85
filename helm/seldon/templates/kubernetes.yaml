{{- /* The Kubernetes backend: the PodTemplates from which the operator builds a Deployment for each revision. */ -}}
{{- if include "sluice.hasKubernetes" . }}
{{- if not (and .Values.gateway.install (include "seldon.gatewayEnforces" .)) }}
{{- fail "seldon: the Kubernetes backend needs a gateway that the operator configures; set gateway.install and gateway.enforce, with Envoy 1.40 or later" }}
{{- end }}
{{- $name := "sluice-model-server" }}
{{- $selector := dict "app.kubernetes.io/name" $name }}
{{- $metadata := dict "name" $name "namespace" .Release.Namespace "labels" (merge (dict) $selector (include "sluice.labels" . | fromYaml)) }}
{{- $relay := .Values.relay }}
{{- $imageLabel := dict "sluice.dev/runs-image" "true" }}
{{- $imageMetadata := merge (dict "name" "sluice-model-image") $metadata }}
{{- range $kind := list "server" "url" "image" }}
{{- $isImage := eq $kind "image" }}
{{- $resources := eq $kind "server" | ternary $.Values.server.resources $relay.resources }}
{{- $account := empty $.Values.serviceAccountAnnotations | ternary "default" (include "seldon.account" $) }}
{{- $own := dict "Values" (pick $.Values "pod" "imagePullSecrets" "global") }}
{{- if $isImage }}
{{- /* Cloud identities are granted to whole Pods, by account, label or annotation, so an image inherits none of them. */}}
{{- $account = $imageMetadata.name }}
{{- $pod := deepCopy $relay.images.pod }}
{{- range $key, $value := omit $.Values.pod "labels" "annotations" }}{{ $_ := set $pod $key (default $value (get $pod $key)) }}{{ end }}
{{- $_ := set $own.Values "pod" (merge (dict "labels" (deepCopy $imageLabel)) $pod) }}
{{- end }}
{{- $spec := include "sluice.pod" (list $own $account 0) | fromYaml }}
{{- if $isImage }}
{{- /* Many images listen on port 80. The `restricted` Pod Security Standard allows this setting. */}}
{{- $_ := set $spec.securityContext "sysctls" (list (dict "name" "net.ipv4.ip_unprivileged_port_start" "value" "0")) }}
{{- with $relay.images.runtimeClassName }}{{ $_ := set $spec "runtimeClassName" . }}{{ end }}
{{- end }}
{{- with $ }}
---
apiVersion: v1
kind: PodTemplate
metadata:
  {{- merge (dict "name" (printf "sluice-model-%s" $kind)) $metadata | toYaml | nindent 2 }}
  annotations:
    {{- if eq $kind "server" }}
    sluice.dev/capabilities: {{ join "," .Values.server.capabilities | quote }}
    {{- with .Values.server.environments }}
    sluice.dev/environments: {{ toJson . | quote }}
    {{- end }}
    {{- else }}
    sluice.dev/allowed: {{ ternary $relay.allowedImages $relay.allowedHosts $isImage | join " " | quote }}
    {{- end }}
template:
  metadata:
    labels: {{- merge (dict) $selector (dict "app.kubernetes.io/part-of" "sluice") $own.Values.pod.labels | toYaml | nindent 6 }}
    annotations: {{- include "sluice.annotations" (list $own "metrics") | nindent 6 }}
  spec:
    {{- toYaml $spec | nindent 4 }}
    # For the preStop hook, the last requests, and 60 s of delivering predictions to the ledger.
    terminationGracePeriodSeconds: 100
    initContainers:
      - name: download
        image: {{ include "sluice.image" (list . .Values.server.image) }}
        imagePullPolicy: {{ .Values.server.image.pullPolicy }}
        command: [python, -m, sluice_serving.download, /mnt/model]
        terminationMessagePolicy: FallbackToLogsOnError
        env:
          {{- with .Values.packages }}
          - {name: AWS_DEFAULT_REGION, value: {{ default "us-east-1" .region | quote }}}
          {{- if .endpoint }}
          - {name: AWS_ENDPOINT_URL, value: {{ tpl .endpoint $ | quote }}}
          {{- end }}
          {{- if and .mlflowUrl (eq $kind "server") }}
          - {name: MLFLOW_TRACKING_URI, value: {{ tpl .mlflowUrl $ | quote }}}
          {{- with $.Values.global.mlflowWorkspace }}
          - {name: MLFLOW_WORKSPACE, value: {{ quote . }}}
          {{- end }}
          {{- with $secret := tpl .mlflowSecret $ }}
          {{- range list "TOKEN" "USERNAME" "PASSWORD" }}
          - name: MLFLOW_TRACKING_{{ . }}
            valueFrom: {secretKeyRef: {name: {{ quote $secret }}, key: MLFLOW_TRACKING_{{ . }}, optional: true}}
          {{- end }}
          {{- end }}
          {{- end }}
          {{- if .credentials.name }}
          - name: AWS_ACCESS_KEY_ID
            valueFrom: {secretKeyRef: {name: {{ tpl .credentials.name $ }}, key: {{ .credentials.accessKey }}}}
          - name: AWS_SECRET_ACCESS_KEY
            valueFrom: {secretKeyRef: {name: {{ tpl .credentials.name $ }}, key: {{ .credentials.secretKey }}}}
          {{- end }}
          {{- end }}
        resources: {{- toYaml $resources | nindent 10 }}
        securityContext: {{- include "sluice.containerSecurity" . | nindent 10 }}
        volumeMounts:
          - {name: model, mountPath: /mnt/model}
      {{- if $isImage }}
      # A sidecar stops only after the relay has drained. The operator replaces the image.
      - name: image
        image: {{ include "sluice.image" (list . .Values.server.image) }}
        imagePullPolicy: {{ .Values.server.image.pullPolicy }}
        restartPolicy: Always
        terminationMessagePolicy: FallbackToLogsOnError
        # The user ID is not in the image's /etc/passwd.
        env: [{name: HOME, value: /tmp}, {name: USER, value: model}]
        resources: {{- merge (dict "limits" (deepCopy $relay.images.extendedResources)) $relay.images.resources | toYaml | nindent 10 }}
        securityContext: {{- set (include "sluice.containerSecurity" . | fromYaml) "readOnlyRootFilesystem" $relay.images.readOnlyRootFilesystem | toYaml | nindent 10 }}
        volumeMounts:
          - {name: image-tmp, mountPath: /tmp}
          - {name: image-shm, mountPath: /dev/shm}
      {{- end }}
    containers:
      - name: model-server
        image: {{ include "sluice.image" (list . .Values.server.image) }}
        imagePullPolicy: {{ .Values.server.image.pullPolicy }}
        command: [python, -m, sluice_serving.launcher, start, /mnt/model]
        terminationMessagePolicy: FallbackToLogsOnError
        env:
          - {name: OMP_NUM_THREADS, value: "1"}
          - {{ include "seldon.spoolSize" . }}
          - {name: SLUICE_LEDGER_NAMESPACE, value: {{ quote .Release.Namespace }}}
          {{- if .Values.ledgerToken.existingSecret }}
          - {name: SLUICE_LEDGER_TOKEN_FILE, value: /etc/sluice/ledger/token}
          {{- end }}
          {{- if eq $kind "server" }}{{ include "seldon.featureStore" . | indent 8 }}{{ end }}
          {{- with include "sluice.telemetry" . }}{{ trim . | nindent 10 }}{{ end }}
        ports:
          - {name: http, containerPort: {{ ternary 29000 9000 $isImage }}}
          - {name: metrics, containerPort: {{ ternary 29082 8082 $isImage }}}
        startupProbe:
          httpGet: {path: /v2/health/ready, port: http}
          periodSeconds: 1
          timeoutSeconds: 10
          failureThreshold: 1800
        readinessProbe:
          # A relay counts the failures of a brief outage. A longer one shows even without traffic.
          httpGet: {path: /v2/health/{{ eq $kind "server" | ternary "ready" "upstream" }}, port: http}
          periodSeconds: 5
          {{- if ne $kind "server" }}
          # By then, Prometheus has scraped the cause.
          failureThreshold: 5
          {{- end }}
          timeoutSeconds: 10
        livenessProbe:
          httpGet: {path: /v2/health/live, port: http}
          periodSeconds: 10
          timeoutSeconds: 15
          failureThreshold: 6
        # The Service takes up to 5 s to remove this Pod, and the gateway keeps a connection for 5 s.
        lifecycle: {preStop: {sleep: {seconds: 10}}}
        resources: {{- toYaml $resources | nindent 10 }}
        securityContext: {{- include "sluice.containerSecurity" . | nindent 10 }}
        volumeMounts:
          - {name: model, mountPath: /mnt/model, readOnly: true}
          {{- include "seldon.mounts" . | nindent 10 }}
    volumes:
      - name: model
        emptyDir: {}
      {{- include "seldon.volumes" . | nindent 6 }}
      {{- if $isImage }}
      - name: image-tmp
        emptyDir: {}
      - name: image-shm
        emptyDir: {medium: Memory}
      {{- end }}
{{- end }}
{{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- toYaml $imageMetadata | nindent 2 }}
automountServiceAccountToken: false
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- toYaml $imageMetadata | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- toYaml $imageLabel | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "seldon.gatewayLabels" . | nindent 14 }}
      ports: [{port: 29000}]
    - from: {{- toYaml .Values.networkPolicy.observers | nindent 8 }}
      ports: [{port: 29082}]
  egress:
    - ports: [{protocol: UDP, port: 53}, {protocol: TCP, port: 53}]
    {{- range $chart, $port := dict "ledger" 8080 "object-store" 8333 }}
    - to:
        - namespaceSelector: {}
          podSelector:
            matchLabels: {app.kubernetes.io/name: {{ $chart }}, app.kubernetes.io/part-of: sluice}
      ports: [{port: {{ $port }}}]
    {{- end }}
    {{- with $relay.images.egress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- toYaml $metadata | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
    matchExpressions: [{key: sluice.dev/runs-image, operator: DoesNotExist}]
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "seldon.gatewayLabels" . | nindent 14 }}
        - podSelector:
            matchLabels: {app.kubernetes.io/name: sluice-streams}
      ports: [{port: 9000}]
    - from: {{- toYaml .Values.networkPolicy.observers | nindent 8 }}
      ports: [{port: 8082}]
{{- end }}
{{- with .Values.podMonitor }}{{- if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- merge (dict "labels" (deepCopy .labels)) $metadata | toYaml | nindent 2 }}
spec:
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      interval: {{ .interval }}
      relabelings: {{- include "seldon.scraped" $ | nindent 8 }}
{{- end }}{{- end }}
{{- else if (.Values.server).environments }}
{{- fail "seldon: server.environments needs the Kubernetes backend; set global.backend to Both, or set server.image to an image that has the environments" }}
{{- else if or (.Values.relay).allowedHosts (.Values.relay).allowedImages }}
{{- fail "seldon: relay: URLs and images run on the Kubernetes backend; set global.backend to Both, which leaves other deployments on Seldon" }}
{{- end }}
