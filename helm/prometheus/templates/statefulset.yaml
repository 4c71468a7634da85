{{- if .Values.server }}
{{- $name := include "sluice.fullname" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  replicas: 1
  serviceName: {{ $name }}
  selector:
    matchLabels: {{- include "sluice.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "sluice.podLabels" . | nindent 8 }}
      annotations:
        sluice.dev/files: {{ include (print $.Template.BasePath "/configmap.yaml") . | sha256sum }}
        {{- include "sluice.annotations" (list . "") | nindent 8 }}
    spec:
      {{- include "sluice.pod" (list . (include "sluice.account" .) 0) | nindent 6 }}
      terminationGracePeriodSeconds: 120
      containers:
        - name: prometheus
          image: {{ include "sluice.image" (list . .Values.image) }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [prometheus]
          args:
            - --config.file=/etc/prometheus/prometheus.yml
            - --storage.tsdb.path=/prometheus
            - --storage.tsdb.retention.time={{ .Values.retention }}
            - --web.listen-address=0.0.0.0:9090
          ports:
            - {name: http, containerPort: 9090}
          startupProbe:
            httpGet: {path: /-/ready, port: http}
            periodSeconds: 3
            failureThreshold: 100
          livenessProbe:
            httpGet: {path: /-/healthy, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /-/ready, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- include "sluice.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - {name: config, mountPath: /etc/prometheus, readOnly: true}
            - {name: data, mountPath: /prometheus}
            - {name: api-token, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
      volumes:
        - name: config
          projected:
            sources:
              - configMap:
                  name: {{ $name }}
                  items: [{key: prometheus.yml, path: prometheus.yml}]
              {{- if not .Values.rules.asPrometheusRule }}
              - configMap:
                  name: {{ $name }}
                  items:
                    {{- range include "prometheus.ruleFiles" . | fromJsonArray }}
                    - {key: {{ . }}, path: rules/{{ . }}}
                    {{- end }}
              {{- end }}
        - {{- include "sluice.volume" (list "data" $name .Values.persistence) | nindent 10 }}
        {{- include "sluice.apiToken" . | nindent 8 }}
{{- end }}
