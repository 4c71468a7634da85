{{- /* Defined in the umbrella chart, because only it knows whether the gateway requires tokens. */ -}}
{{- $exposed := include "front.exposed" . | fromJson }}
{{- if and (not $exposed) (or ((.Values.front).ingress).className ((.Values.front).httpRoute).gateway ((.Values.front).tls).issuer) }}
{{- fail "sluice: front.hosts is empty, but front.ingress, front.httpRoute or front.tls is set; add at least one host" }}
{{- end }}
{{- if $exposed }}
{{- include "front.check" (list . $exposed) }}
{{- $budget := dict "enabled" true "maxUnavailable" 1 }}
{{- $values := merge (dict "global" .Values.global "imagePullSecrets" list "disruptionBudget" $budget) .Values.front }}
{{- $about := dict "Name" "front" "Version" .Chart.Version "AppVersion" .Chart.AppVersion }}
{{- $chart := dict "Values" $values "Release" .Release "Chart" $about }}
{{- $name := include "sluice.fullname" $chart }}
{{- $labels := include "sluice.labels" $chart }}
{{- $selector := include "sluice.selector" $chart }}
{{- $hosts := list }}
{{- range $exposed }}{{ $hosts = append $hosts .host }}{{ end }}
{{- $hasLogin := or $exposed.console $exposed.mlflow $exposed.pipelines }}
{{- $proxy := include "front.proxy" (list $values $exposed) | fromYaml }}
{{- with $proxy.Error }}{{ fail (printf "sluice: front: cannot build the proxy's configuration: %s" .) }}{{ end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
  annotations:
    # Read by sluice doctor.
    sluice.dev/hosts: {{ join "," $hosts | quote }}
spec:
  replicas: {{ $values.replicas }}
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  template:
    metadata:
      labels: {{- include "sluice.podLabels" $chart | nindent 8 }}
      annotations: {{- include "sluice.annotations" (list $chart "") | nindent 8 }}
    spec:
      {{- include "sluice.pod" (list $chart "default" 0) | nindent 6 }}
      {{- include "sluice.apart" (list $chart $values.replicas $selector) | indent 6 }}
      terminationGracePeriodSeconds: 40
      containers:
        - name: envoy
          image: {{ include "sluice.image" (list $chart $values.image) }}
          imagePullPolicy: {{ $values.image.pullPolicy }}
          command: [envoy]
          # Passed as an argument, because team members can edit ConfigMaps.
          args: [--disable-hot-restart, --concurrency, "2", --log-level, warn, --file-flush-interval-msec, "500", --config-yaml, {{ toJson $proxy | quote }}]
          ports:
            - {name: http, containerPort: 8080}
          livenessProbe:
            tcpSocket: {port: http}
            initialDelaySeconds: 30
            timeoutSeconds: 5
          readinessProbe:
            # GKE and Azure Application Gateway copy this path into their own health checks.
            httpGet: {path: {{ include "front.healthPath" . }}, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
          # Covers the last connection and its last request, as in the gateway.
          lifecycle: {preStop: {sleep: {seconds: 35}}}
          resources: {{- toYaml $values.resources | nindent 12 }}
          securityContext: {{- include "sluice.containerSecurity" $chart | nindent 12 }}
      {{- if $hasLogin }}
          volumeMounts:
            - {name: login, mountPath: /etc/sluice/login, readOnly: true}
      volumes:
        - name: login
          secret:
            secretName: {{ $values.login.existingSecret }}
            items: [{key: client-secret, path: client-secret}, {key: cookie-secret, path: cookie-secret}]
      {{- end }}
---
{{- $service := include "sluice.service" (list $chart (dict "http" 8080)) | fromYaml }}
{{- with $values.serviceAnnotations }}{{ $_ := set $service.metadata "annotations" . }}{{ end }}
{{ toYaml $service }}
---
{{- include "sluice.budget" (list $chart $values.replicas $selector) }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- $selector | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{protocol: TCP, port: 8080}]
      {{- with $values.sources }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- range $service, $one := $exposed }}
{{- /* The gateway already allows all peers. Skip services without their own policy, which this one would isolate. */}}
{{- if or $one.isOwn (and $one.podPort (index $.Values $one.chart).networkPolicy.enabled) }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}-{{ $service }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "sluice.selector" (dict "Chart" (dict "Name" $one.chart) "Release" $.Release) | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- $selector | nindent 14 }}
      ports: [{protocol: TCP, port: {{ int $one.podPort }}}]
{{- end }}
{{- end }}
---
{{- if $values.httpRoute.gateway }}
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
spec:
  # Defaults are explicit, or Argo CD would report a difference.
  parentRefs:
    - group: gateway.networking.k8s.io
      kind: Gateway
      name: {{ quote $values.httpRoute.gateway }}
      namespace: {{ default .Release.Namespace $values.httpRoute.namespace | quote }}
      sectionName: {{ quote $values.httpRoute.listener }}
  hostnames: {{ toJson $hosts }}
  rules:
    - matches: [{path: {type: PathPrefix, value: /}}]
      backendRefs: [{group: "", kind: Service, name: {{ $name }}, port: 8080, weight: 1}]
{{- else }}
{{- $secret := default (printf "%s-tls" $name) $values.tls.existingSecret }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
  {{- with $values.ingress.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with $values.ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  tls:
    - {hosts: {{ toJson $hosts }}, secretName: {{ quote $secret }}}
  rules:
    {{- range $hosts }}
    - host: {{ quote . }}
      http:
        paths:
          - {path: /, pathType: Prefix, backend: {service: {name: {{ $name }}, port: {name: http}}}}
    {{- end }}
{{- with $values.tls.issuer }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
spec:
  secretName: {{ $secret }}
  dnsNames: {{ toJson $hosts }}
  issuerRef: {group: cert-manager.io, kind: {{ $values.tls.issuerKind }}, name: {{ quote . }}}
{{- end }}
{{- end }}
{{- end }}
