{{- /* Exists if the model servers have an online store: where commands find it, and the workloads that fill it. */ -}}
{{- $store := default dict .Values.seldon.featureStore }}
{{- $secret := tpl (default "" $store.existingSecret) . }}
{{- $url := tpl (default "" $store.url) . }}
{{- if or $secret $url }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: sluice-feature-store
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
data: {{ empty $secret | ternary (dict "url" $url) (dict "secret" $secret "key" $store.key) | toJson }}
{{- if (.Values.featureFill).enabled }}
{{- $values := merge (dict "global" .Values.global "imagePullSecrets" list) .Values.featureFill }}
{{- $about := dict "Name" "feature-fill" "Version" .Chart.Version "AppVersion" .Chart.AppVersion }}
{{- $chart := dict "Values" $values "Release" .Release "Chart" $about }}
{{- $name := include "sluice.fullname" $chart }}
{{- $labels := include "sluice.labels" $chart }}
{{- $steps := .Values.training.settings }}
{{- $registry := tpl .Values.operator.settings.mlflowUrl . | replace "{namespace}" .Release.Namespace }}
{{- $tokens := .Values.ledger.enabled | ternary (default (printf "%s-ledger" .Release.Name) .Values.ledger.tokens.existingSecret) "sluice-ledger" }}
{{- $ledger := tpl .Values.operator.settings.ledger . | replace "{namespace}" .Release.Namespace }}
{{- $pod := dict "ledger" $ledger "tokens" (default $tokens $steps.ledger_secret) "chart" $chart "steps" $steps "registry" $registry "secret" $secret "key" $store.key "url" $url }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
spec:
  schedule: {{ quote $values.schedule }}
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 3600
  successfulJobsHistoryLimit: 1
  jobTemplate:
    metadata:
      labels: {{- $labels | nindent 8 }}
    spec:
      # The next scheduled fill is the retry.
      backoffLimit: 0
      activeDeadlineSeconds: {{ int $values.deadlineSeconds }}
      template:
        metadata:
          labels: {{- include "sluice.podLabels" $chart | nindent 12 }}
          annotations: {{- toYaml $values.pod.annotations | nindent 12 }}
        spec:
          restartPolicy: Never
          {{- include "sluice.featureFillPod" $pod | nindent 10 }}
{{- if ($values.follow).enabled }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
spec:
  # One replica writes each view, and the others take over if it stops.
  replicas: {{ int $values.follow.replicas }}
  selector:
    matchLabels:
      {{- include "sluice.selector" $chart | nindent 6 }}
      app.kubernetes.io/component: follow
  template:
    metadata:
      labels:
        {{- include "sluice.podLabels" $chart | nindent 8 }}
        app.kubernetes.io/component: follow
      annotations: {{- toYaml $values.pod.annotations | nindent 8 }}
    spec:
      {{- include "sluice.featureFillPod" (merge (dict "follow" true) $pod) | nindent 6 }}
{{- end }}
---
{{- include "sluice.serviceAccount" $chart }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
rules:
  - apiGroups: [sluice.dev]
    resources: [modeldeployments]
    verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "sluice.account" $chart }}, namespace: {{ .Release.Namespace }}}
{{- end }}
{{- end }}

{{- /* sluice.featureFillPod: the Pod spec of the CronJob and of the Deployment that follows topics. */}}
{{- define "sluice.featureFillPod" -}}
{{- $chart := .chart }}{{- $values := $chart.Values }}{{- $steps := .steps }}{{- $claims := default dict $steps.claims }}
{{- include "sluice.pod" (list $chart (include "sluice.account" $chart) 0) }}
containers:
  - name: fill
    image: {{ include "sluice.image" (list $chart $values.image) }}
    imagePullPolicy: {{ $values.image.pullPolicy }}
    command: [sluice, features, fill]
    args:
      {{- if .follow }}
      - --follow
      {{- end }}
      - --namespace={{ $chart.Release.Namespace }}
      {{- /* Without a registry, deployments name their packages by URL, and nothing opens this one. */}}
      - {{ printf "--registry=%s" (default "sqlite:////tmp/mlflow.db" .registry) | quote }}
      {{- with default $steps.base $values.base }}
      - {{ printf "--base=%s" . | quote }}
      {{- end }}
    envFrom:
      - configMapRef: {name: {{ default "sluice-pipeline" $steps.config_map }}, optional: true}
      - secretRef: {name: {{ default "sluice-pipeline" $steps.secret }}, optional: true}
    env:
      - name: SLUICE_FEATURE_STORE
        {{- if .secret }}
        valueFrom: {secretKeyRef: {name: {{ quote .secret }}, key: {{ quote .key }}}}
        {{- else }}
        value: {{ quote .url }}
        {{- end }}
      {{- if hasPrefix "http" .ledger }}
      {{- /* For the erasure list. */}}
      - {name: SLUICE_LEDGER_URL, value: {{ quote .ledger }}}
      - name: SLUICE_LEDGER_TOKEN
        valueFrom: {secretKeyRef: {name: {{ quote .tokens }}, key: training-token, optional: true}}
      {{- end }}
    terminationMessagePolicy: FallbackToLogsOnError
    resources: {{- toYaml $values.resources | nindent 6 }}
    securityContext: {{- include "sluice.containerSecurity" $chart | nindent 6 }}
    volumeMounts:
      - {name: api-token, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
      - {name: tmp, mountPath: /tmp}
      {{- range $path, $claim := $claims }}
      - {name: claim-{{ sha256sum $claim | trunc 8 }}, mountPath: {{ quote $path }}, readOnly: true}
      {{- end }}
volumes:
  {{- include "sluice.apiToken" $chart | nindent 2 }}
  - name: tmp
    emptyDir: {}
  {{- range values $claims | uniq | sortAlpha }}
  - name: claim-{{ sha256sum . | trunc 8 }}
    persistentVolumeClaim: {claimName: {{ . }}}
  {{- end }}
{{- end }}
