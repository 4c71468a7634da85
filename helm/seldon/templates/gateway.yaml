{{- if .Values.gateway.install }}
{{- $name := include "seldon.gateway" . }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  type: {{ .Values.gateway.serviceType }}
  selector: {{- include "seldon.gatewayLabels" . | nindent 4 }}
  ports:
    - {name: http, port: 80, targetPort: http}
---
# Clients can connect from anywhere, but only to the http port.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "seldon.gatewayLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: http}
    # The operator and Prometheus can be in any namespace.
    - from: [{namespaceSelector: {}}]
      ports:
        - {port: status}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.gateway.replicas }}
  selector:
    matchLabels: {{- include "seldon.gatewayLabels" . | nindent 6 }}
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  template:
    metadata:
      labels:
        {{- include "sluice.podLabels" . | nindent 8 }}
        app.kubernetes.io/component: gateway
      annotations: {{- include "sluice.annotations" (list . "status") | nindent 8 }}
    spec:
      {{- $values := deepCopy .Values }}
      {{- $_ := set $values.pod "tolerations" (concat .Values.pod.tolerations .Values.gateway.tolerations) }}
      {{- include "sluice.pod" (list (dict "Values" $values) "default" 0) | nindent 6 }}
      {{- include "sluice.apart" (list . .Values.gateway.replicas (include "seldon.gatewayLabels" .)) | indent 6 }}
      terminationGracePeriodSeconds: 40
      containers:
        - name: envoy
          image: {{ include "sluice.image" (list . .Values.gateway.image) }}
          imagePullPolicy: {{ .Values.gateway.image.pullPolicy }}
          workingDir: /tmp
          {{- if include "seldon.gatewayEnforces" . }}
          {{- $listener := set (include "seldon.plainListener" . | fromJson) "@type" "type.googleapis.com/envoy.config.listener.v3.Listener" }}
          command: [sh, -c, {{ .Files.Get "files/gateway.sh" | quote }}, gateway]
          env:
            - {name: OPERATOR_FILES, value: /etc/sluice/gateway}
            - {name: PLAIN_LISTENERS, value: {{ dict "resources" (list $listener) | toJson | quote }}}
          {{- else }}
          command: [envoy]
          {{- end }}
          {{- /* One worker thread: each thread would count the same user again. */}}
          args: [--disable-hot-restart, --concurrency, "1", --drain-time-s, "25", --drain-strategy, immediate, --config-yaml, {{ include "seldon.gatewayConfig" . | fromYaml | toJson | quote }}]
          ports:
            - {name: http, containerPort: 9000}
            - {name: status, containerPort: 9003}
          livenessProbe:
            tcpSocket: {port: status}
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            tcpSocket: {port: http}
            periodSeconds: 2
            timeoutSeconds: 5
          # Envoy exits at once on SIGTERM. The Service takes up to 5 s to remove this Pod, a connection
          # accepts requests for 15 s, and its last request may take 15 s.
          lifecycle: {preStop: {sleep: {seconds: 35}}}
          resources: {{- toYaml .Values.gateway.resources | nindent 12 }}
          securityContext: {{- include "sluice.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: operator, mountPath: /etc/sluice/gateway, readOnly: true}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: operator
          projected:
            sources:
              - configMap: {name: sluice-gateway-config, optional: true}
              - secret: {name: sluice-gateway-config, optional: true}
{{- if .Values.podMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "sluice.labels" . | nindent 4 }}
    {{- with .Values.podMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels: {{- include "seldon.gatewayLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: status
      interval: {{ .Values.podMonitor.interval }}
      relabelings: {{- include "seldon.scraped" . | nindent 8 }}
{{- end }}
{{- end }}
