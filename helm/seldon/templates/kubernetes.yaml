{{- /* The Kubernetes backend: the PodTemplate from which the operator builds a Deployment for each revision. */ -}}
{{- if include "sluice.hasKubernetes" . }}
{{- if not (and .Values.gateway.install (include "seldon.gatewayEnforces" .)) }}
{{- fail "seldon: the Kubernetes backend needs a gateway that the operator configures; set gateway.install and gateway.enforce, with Envoy 1.40 or later" }}
{{- end }}
{{- $name := "sluice-model-server" }}
{{- $selector := dict "app.kubernetes.io/name" $name }}
{{- $metadata := dict "name" $name "namespace" .Release.Namespace "labels" (merge (dict) $selector (include "sluice.labels" . | fromYaml)) }}
apiVersion: v1
kind: PodTemplate
metadata:
  {{- toYaml $metadata | nindent 2 }}
  annotations:
    sluice.dev/capabilities: {{ join "," .Values.server.capabilities | quote }}
template:
  metadata:
    labels: {{- merge (dict) $selector (dict "app.kubernetes.io/part-of" "sluice") .Values.pod.labels | toYaml | nindent 6 }}
    annotations: {{- include "sluice.annotations" (list . "metrics") | nindent 6 }}
  spec:
    {{- include "sluice.pod" (list . (empty .Values.serviceAccountAnnotations | ternary "default" (include "seldon.account" .)) 0) | nindent 4 }}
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
          {{- if .credentials.name }}
          - name: AWS_ACCESS_KEY_ID
            valueFrom: {secretKeyRef: {name: {{ tpl .credentials.name $ }}, key: {{ .credentials.accessKey }}}}
          - name: AWS_SECRET_ACCESS_KEY
            valueFrom: {secretKeyRef: {name: {{ tpl .credentials.name $ }}, key: {{ .credentials.secretKey }}}}
          {{- end }}
          {{- end }}
        resources: {{- toYaml .Values.server.resources | nindent 10 }}
        securityContext: {{- include "sluice.containerSecurity" . | nindent 10 }}
        volumeMounts:
          - {name: model, mountPath: /mnt/model}
    containers:
      - name: model-server
        image: {{ include "sluice.image" (list . .Values.server.image) }}
        imagePullPolicy: {{ .Values.server.image.pullPolicy }}
        command: [python, -m, sluice_serving.launcher, start, /mnt/model]
        terminationMessagePolicy: FallbackToLogsOnError
        env:
          - {name: OMP_NUM_THREADS, value: "1"}
          - {name: SLUICE_LEDGER_NAMESPACE, value: {{ quote .Release.Namespace }}}
          {{- if .Values.ledgerToken.existingSecret }}
          - {name: SLUICE_LEDGER_TOKEN_FILE, value: /etc/sluice/ledger/token}
          {{- end }}
          {{- include "seldon.featureStore" . | indent 8 }}
          {{- with include "sluice.telemetry" . }}{{ trim . | nindent 10 }}{{ end }}
        ports:
          - {name: http, containerPort: 9000}
          - {name: metrics, containerPort: 8082}
        startupProbe:
          httpGet: {path: /v2/health/ready, port: http}
          periodSeconds: 1
          timeoutSeconds: 10
          failureThreshold: 1800
        readinessProbe:
          httpGet: {path: /v2/health/ready, port: http}
          periodSeconds: 5
          timeoutSeconds: 10
        livenessProbe:
          httpGet: {path: /v2/health/live, port: http}
          periodSeconds: 10
          timeoutSeconds: 15
          failureThreshold: 6
        # The Service takes up to 5 s to remove this Pod, and the gateway keeps a connection for 5 s.
        lifecycle: {preStop: {sleep: {seconds: 10}}}
        resources: {{- toYaml .Values.server.resources | nindent 10 }}
        securityContext: {{- include "sluice.containerSecurity" . | nindent 10 }}
        volumeMounts:
          - {name: model, mountPath: /mnt/model, readOnly: true}
          {{- include "seldon.mounts" . | nindent 10 }}
    volumes:
      - name: model
        emptyDir: {}
      {{- include "seldon.volumes" . | nindent 6 }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- toYaml $metadata | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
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
{{- end }}
