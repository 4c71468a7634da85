{{- /* Shared templates. Each chart links to this library, so it can be installed and packaged on its own. */ -}}

{{- define "sluice.fullname" -}}
{{- default (printf "%s-%s" .Release.Name .Chart.Name) .Values.fullnameOverride | trunc 52 | trimSuffix "-" -}}
{{- end }}

{{- /* sluice.hasSeldon and sluice.hasKubernetes: empty unless global.backend includes that backend. */ -}}
{{- define "sluice.hasSeldon" -}}
{{- if ne (toString (.Values.global).backend) "Kubernetes" }}true{{ end }}
{{- end }}

{{- define "sluice.hasKubernetes" -}}
{{- if has (.Values.global).backend (list "Kubernetes" "Both") }}true{{ end }}
{{- end }}

{{- define "sluice.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "sluice.labels" -}}
{{ include "sluice.selector" . }}
app.kubernetes.io/part-of: sluice
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- /* Flux appends +REVISION to the version, and label values cannot contain a plus sign. */}}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimAll "-._" }}
{{- end }}

{{- /* sluice.podLabels: Pod labels. Versions are omitted, so that a new release does not restart every Pod. */ -}}
{{- define "sluice.podLabels" -}}
{{ include "sluice.selector" . }}
app.kubernetes.io/part-of: sluice
{{- with .Values.pod.labels }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- /* sluice.image (list $ IMAGE): the full image reference. Its registry is the first that is set of
       global.sluiceImageRegistry (for Sluice's images only), global.imageRegistry and its own. Otherwise, other
       projects' images get Docker Hub's, because CRI-O rejects short names. Sluice's are not published there. */ -}}
{{- define "sluice.image" -}}
{{- $root := index . 0 }}{{- $image := index . 1 }}{{- $global := default dict $root.Values.global }}
{{- $isOurs := regexMatch "(^|/)sluice-(components|ledger|mlflow|operator|serving|serving-v1)$" $image.repository }}
{{- with coalesce (and $isOurs $global.sluiceImageRegistry) $global.imageRegistry $image.registry }}{{ . }}/
{{- else }}
{{- if not (or $isOurs (regexMatch "^([^/]*[.:][^/]*|localhost)/" $image.repository)) }}docker.io/
{{- if not (contains "/" $image.repository) }}library/{{ end }}
{{- end }}
{{- end }}
{{- $image.repository }}
{{- if $image.digest }}@{{ $image.digest }}{{ else }}:{{ default $root.Chart.AppVersion $image.tag }}{{ end }}
{{- end }}

{{- /* sluice.componentsImage $: the image of pipeline steps, which is the same in every chart. A subchart's appVersion
       can be that of another project, so the tag is the chart's version without the +REVISION that Flux appends. */ -}}
{{- define "sluice.componentsImage" -}}
{{- include "sluice.image" (list . (dict "repository" "sluice-components" "tag" (splitList "+" .Chart.Version | first))) -}}
{{- end }}

{{- /* sluice.listener (list $ PORT): the address of an Envoy listener. Envoy exits if it cannot bind to IPv6. */ -}}
{{- define "sluice.listener" -}}
{{- $address := dict "address" "0.0.0.0" "port_value" (index . 1) }}
{{- if ((index . 0).Values.global).ipv6 }}{{ $address = merge (dict "address" "::" "ipv4_compat" true) $address }}{{ end }}
{{- dict "socket_address" $address | toJson }}
{{- end }}

{{- /* sluice.pod (list $ ACCOUNT UID): the common Pod spec. Service links are disabled, because variables such as
       SLUICE_LEDGER_PORT would be read as settings. */ -}}
{{- define "sluice.pod" -}}
{{- $root := index . 0 }}{{- $user := default $root.Values.pod.runAsUser (index . 2) | int }}
serviceAccountName: {{ index . 1 }}
automountServiceAccountToken: false
enableServiceLinks: false
{{- with concat $root.Values.imagePullSecrets (default list (($root.Values.global).imagePullSecrets)) | uniq }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . }}
  {{- end }}
{{- end }}
securityContext:
  runAsNonRoot: true
  {{- if not ($root.Values.global).omitUserIds }}
  runAsUser: {{ $user }}
  runAsGroup: {{ $user }}
  fsGroup: {{ $user }}
  {{- end }}
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- with $root.Values.pod }}
{{- with .nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .affinity }}
affinity: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .topologySpreadConstraints }}
topologySpreadConstraints: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .priorityClassName }}
priorityClassName: {{ . }}
{{- end }}
{{- end }}
{{- end }}

{{- define "sluice.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
runAsNonRoot: true
capabilities: {drop: [ALL]}
seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "sluice.account" -}}
{{- default (include "sluice.fullname" .) ((.Values.serviceAccount).name) -}}
{{- end }}

{{- /* sluice.serviceAccount: the ServiceAccount. Pods that call the API server mount its token explicitly. */ -}}
{{- define "sluice.serviceAccount" -}}
{{- if dig "create" true (default dict .Values.serviceAccount) }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "sluice.account" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
  {{- with (.Values.serviceAccount).annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
{{- end }}

{{- /* sluice.kept (list $ SECRET KEY LENGTH): the Secret's current value or a new random one, in base64. */ -}}
{{- define "sluice.kept" -}}
{{- $root := index . 0 }}
{{- $there := lookup "v1" "Secret" $root.Release.Namespace (index . 1) }}
{{- $value := get (default dict $there.data) (index . 2) }}
{{- if and (not $value) (eq (toString ($root.Values.global).generatePasswords) "false") }}
{{- $values := dict "ledger" "tokens.existingSecret" "postgresql" "existingSecret and databases[].existingSecret" "object-store" "credentials.name" "kfp" "database.existingSecret" }}
{{- $problem := printf "%s must be set to an existing Secret, because global.generatePasswords is false" (default "existingSecret" (get $values $root.Chart.Name)) }}
{{- include "sluice.reject" (list $root (list $problem)) }}
{{- end }}
{{- default (randAlphaNum (index . 3) | b64enc) $value -}}
{{- end }}

{{- /* sluice.claim (list $ NAME PERSISTENCE): a PersistentVolumeClaim that is kept on uninstall. */ -}}
{{- define "sluice.claim" -}}
{{- $root := index . 0 }}{{- $persistence := index . 2 }}
{{- if and $persistence.enabled (not $persistence.existingClaim) }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ index . 1 }}
  namespace: {{ $root.Release.Namespace }}
  labels: {{- include "sluice.labels" $root | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [{{ $persistence.accessMode }}]
  {{- with default (($root.Values.global).storageClass) $persistence.storageClass }}
  storageClassName: {{ . }}
  {{- end }}
  resources:
    requests:
      storage: {{ $persistence.size }}
{{- end }}
{{- end }}

{{- /* sluice.volume (list NAME CLAIM PERSISTENCE): the volume for a sluice.claim. */ -}}
{{- define "sluice.volume" -}}
{{- $persistence := index . 2 -}}
name: {{ index . 0 }}
{{- if $persistence.enabled }}
persistentVolumeClaim:
  claimName: {{ default (index . 1) $persistence.existingClaim }}
{{- else }}
emptyDir: {}
{{- end }}
{{- end }}

{{- /* sluice.networkPolicy (list $ PORTS URLS): restricts access to these ports of the chart's Pods. If egress is
       restricted too, the ports of the optional URLS are allowed. */ -}}
{{- define "sluice.networkPolicy" -}}
{{- $root := index . 0 }}{{- $urls := gt (len .) 2 | ternary (last .) list }}
{{- if $root.Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "sluice.fullname" $root }}
  namespace: {{ $root.Release.Namespace }}
  labels: {{- include "sluice.labels" $root | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "sluice.selector" $root | nindent 6 }}
  policyTypes: [Ingress{{ if $root.Values.networkPolicy.egressPorts }}, Egress{{ end }}]
  ingress:
    - from: {{- toYaml $root.Values.networkPolicy.sources | nindent 8 }}
      ports:
        {{- range index . 1 }}
        - {protocol: TCP, port: {{ . }}}
        {{- end }}
  {{- with $root.Values.networkPolicy.egressPorts }}
  egress:
    - ports:
        - {protocol: UDP, port: 53}
        - {protocol: TCP, port: 53}
        {{- $ports := list }}
        {{- range . }}{{ $ports = append $ports (int .) }}{{ end }}
        {{- range $urls }}{{ $ports = append $ports (include "sluice.urlPort" . | int) }}{{ end }}
        {{- range $ports | compact | uniq }}
        - {protocol: TCP, port: {{ . }}}
        {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{- /* sluice.urlAddress URL: the host and port. urlParse would reject a host that contains {namespace}. */ -}}
{{- define "sluice.urlAddress" -}}
{{- regexReplaceAll "^[^/]*//([^/?#]*@)?([^/?#]*).*$" . "${2}" -}}
{{- end }}

{{- /* sluice.urlPort URL: the port, or the default port of the scheme. Empty if there is neither. */ -}}
{{- define "sluice.urlPort" -}}
{{- $defaults := dict "http" 80 "https" 443 "postgresql" 5432 }}
{{- include "sluice.urlAddress" . | regexFind ":[0-9]+$" | trimPrefix ":" | default (get $defaults (regexFind "^[a-z]+" .)) -}}
{{- end }}

{{- /* sluice.service (list $ PORTS): a Service. PORTS maps names to numbers. */ -}}
{{- define "sluice.service" -}}
{{- $root := index . 0 -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "sluice.fullname" $root }}
  namespace: {{ $root.Release.Namespace }}
  labels: {{- include "sluice.labels" $root | nindent 4 }}
spec:
  selector: {{- include "sluice.selector" $root | nindent 4 }}
  ports:
    {{- range $name, $port := index . 1 }}
    - {name: {{ $name }}, port: {{ $port | int }}, targetPort: {{ $name }}}
    {{- end }}
{{- end }}

{{- /* sluice.monitor (list $ PORT): a ServiceMonitor, if enabled. */ -}}
{{- define "sluice.monitor" -}}
{{- $root := index . 0 }}
{{- with $root.Values.serviceMonitor }}{{- if .enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "sluice.fullname" $root }}
  namespace: {{ $root.Release.Namespace }}
  labels:
    {{- include "sluice.labels" $root | nindent 4 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels: {{- include "sluice.selector" $root | nindent 6 }}
  endpoints:
    # Keep a series' own namespace label, such as that of a ModelDeployment.
    - {port: {{ index $ 1 }}, interval: {{ .interval }}, honorLabels: true}
{{- end }}{{- end }}
{{- end }}

{{- /* sluice.apart (list $ REPLICAS LABELS): anti-affinity that spreads Pods with these labels across nodes, if there
       is more than one replica and pod.affinity is not set. */ -}}
{{- define "sluice.apart" -}}
{{- if and (gt (int (index . 1)) 1) (not (index . 0).Values.pod.affinity) }}
affinity:
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {{- index . 2 | nindent 14 }}
{{- end }}
{{- end }}

{{- /* sluice.budget (list $ REPLICAS LABELS NAME): a PodDisruptionBudget for Pods with these labels, if there is more
       than one replica. NAME defaults to the name of the chart's objects. */ -}}
{{- define "sluice.budget" -}}
{{- $root := index . 0 }}
{{- if and $root.Values.disruptionBudget.enabled (gt (int (index . 1)) 1) }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ gt (len .) 3 | ternary (last .) (include "sluice.fullname" $root) }}
  namespace: {{ $root.Release.Namespace }}
  labels: {{- include "sluice.labels" $root | nindent 4 }}
spec:
  maxUnavailable: {{ $root.Values.disruptionBudget.maxUnavailable }}
  selector:
    matchLabels: {{- index . 2 | nindent 6 }}
{{- end }}
{{- end }}

{{- /* sluice.annotations (list $ PORT): Pod annotations. PORT is the name of the port that Prometheus scrapes. */ -}}
{{- define "sluice.annotations" -}}
{{- $root := index . 0 -}}
{{- with index . 1 -}}
sluice.dev/scrape: {{ . }}
{{- end }}
{{- with $root.Values.pod.annotations }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- /* sluice.apiToken: a volume with an automatically renewed ServiceAccount token. Only Pods that call the API server
       mount it. */ -}}
{{- define "sluice.apiToken" -}}
- name: api-token
  projected:
    sources:
      - serviceAccountToken: {path: token, expirationSeconds: 3600}
      - configMap:
          name: kube-root-ca.crt
          items: [{key: ca.crt, path: ca.crt}]
      - downwardAPI:
          items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]
{{- end }}

{{- /* sluice.telemetry: the environment variables for OpenTelemetry, or nothing if there is no endpoint. */ -}}
{{- define "sluice.telemetry" -}}
{{- with .Values.telemetry }}{{- if .endpoint }}
- {name: OTEL_EXPORTER_OTLP_ENDPOINT, value: {{ tpl .endpoint $ | quote }}}
- {name: OTEL_EXPORTER_OTLP_PROTOCOL, value: {{ quote .protocol }}}
{{- if .existingSecret }}
- name: OTEL_EXPORTER_OTLP_HEADERS
  valueFrom: {secretKeyRef: {name: {{ tpl .existingSecret $ | quote }}, key: {{ quote .headersKey }}}}
{{- end }}
{{- range $name, $value := .variables }}
- {name: {{ quote $name }}, value: {{ quote $value }}}
{{- end }}
{{- end }}{{- end }}
{{- end }}
