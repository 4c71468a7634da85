{{- /* Kubeflow hard-codes the names of its Services and ConfigMaps, so a namespace can have only one release. */ -}}

{{- /* kfp.meta (list $ NAME): object metadata, with the label that selects its Pods. */ -}}
{{- define "kfp.meta" -}}
{{- $root := index . 0 -}}
name: {{ index . 1 }}
namespace: {{ $root.Release.Namespace }}
labels:
  {{- include "sluice.labels" $root | nindent 2 }}
  app: {{ index . 1 }}
{{- end }}

{{- define "kfp.selector" -}}
{{- $root := index . 0 -}}
{{ include "sluice.selector" $root }}
app: {{ index . 1 }}
{{- end }}

{{- define "kfp.podLabels" -}}
{{- $root := index . 0 -}}
{{ include "sluice.podLabels" $root }}
app: {{ index . 1 }}
{{- end }}

{{- define "kfp.pod" -}}
{{- $root := index . 0 -}}
metadata:
  labels: {{- include "kfp.podLabels" . | nindent 4 }}
  {{- with $root.Values.pod.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}

{{- define "kfp.databaseHost" -}}
{{ default (printf "%s-mysql" (include "sluice.fullname" .)) (tpl .Values.database.host .) }}
{{- end }}

{{- define "kfp.databaseSecret" -}}
{{ default (printf "%s-mysql" (include "sluice.fullname" .)) (tpl .Values.database.existingSecret .) }}
{{- end }}

{{- define "kfp.artifactHost" -}}
{{ required "kfp: artifacts.host must be set to the host name of the object store" (tpl .Values.artifacts.host .) }}
{{- end }}

{{- /* kfp.artifactSecret: empty if the credentials come from the environment, such as an IAM role. */ -}}
{{- define "kfp.artifactSecret" -}}
{{ tpl .Values.artifacts.credentials.name . }}
{{- end }}

{{- /* kfp.artifactAddress: a host and port that resolve from any namespace. */ -}}
{{- define "kfp.artifactAddress" -}}
{{- $host := include "kfp.artifactHost" . -}}
{{ $host }}{{ if not (contains "." $host) }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}{{ end }}:{{ .Values.artifacts.port | int }}
{{- end }}

{{- define "kfp.artifactEndpoint" -}}
{{ .Values.artifacts.secure | ternary "https" "http" }}://{{ include "kfp.artifactAddress" . }}
{{- end }}

{{- define "kfp.serviceAccount" -}}
{{- $root := index . 0 -}}
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "kfp.meta" . | nindent 2 }}
automountServiceAccountToken: false
{{- end }}

{{- /* kfp.storeAccount (list $ NAME): a ServiceAccount whose Pods use the object store. */ -}}
{{- define "kfp.storeAccount" -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "kfp.meta" . | nindent 2 }}
  {{- with (index . 0).Values.serviceAccountAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}

{{- /* kfp.role (list $ NAME RULES): a Role and its binding to the ServiceAccount of that name. */ -}}
{{- define "kfp.role" -}}
{{- $root := index . 0 -}}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "kfp.meta" . | nindent 2 }}
rules: {{- index . 2 | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "kfp.meta" . | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ index . 1 }}}
subjects:
  - {kind: ServiceAccount, name: {{ index . 1 }}, namespace: {{ $root.Release.Namespace }}}
{{- end }}

{{- define "kfp.service" -}}
{{- $root := index . 0 -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ index . 1 }}
  namespace: {{ $root.Release.Namespace }}
  labels: {{- include "sluice.labels" $root | nindent 4 }}
spec:
  selector: {{- include "kfp.selector" (list $root (index . 2)) | nindent 4 }}
  ports:
    {{- range $name, $port := index . 3 }}
    - {name: {{ $name }}, port: {{ $port }}, targetPort: {{ $name }}}
    {{- end }}
{{- end }}

{{- /* kfp.apiTokenMount: mounts the API server token and CA certificate at the standard path. */ -}}
{{- define "kfp.apiTokenMount" -}}
- {name: api-token, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
{{- end }}

{{- define "kfp.container" -}}
{{- $root := index . 0 }}{{- $image := index . 1 -}}
image: {{ include "sluice.image" (list $root $image) }}
imagePullPolicy: {{ $image.pullPolicy }}
securityContext: {{- include "sluice.containerSecurity" $root | nindent 2 }}
{{- end }}

{{- /* kfp.logKeyFormat: where Argo archives logs and the UI reads them. Argo expands the placeholders.
       It omits the Workflow, whose name the UI derives wrongly from the Pod of a task with retries. */ -}}
{{- define "kfp.logKeyFormat" -}}
private-artifacts/{{ "{{workflow.namespace}}/{{pod.name}}" }}
{{- end }}
