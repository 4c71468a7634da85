{{- if or .Values.ui .Values.caching }}
{{- $name := "metadata-envoy-deployment" }}
{{ include "kfp.serviceAccount" (list . $name) }}
---
{{ include "kfp.service" (list . "metadata-envoy-service" $name (dict "md-envoy" 9090)) }}
---
{{ include "kfp.service" (list . "ml-pipeline-cache" $name (dict "cache" 8887)) }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "kfp.meta" (list . $name) | nindent 2 }}
data:
  envoy-config.yaml: |
    {{- .Files.Get "files/envoy.yaml" | nindent 4 }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "kfp.meta" (list . $name) | nindent 2 }}
spec:
  replicas: 1
  selector:
    matchLabels: {{- include "kfp.selector" (list . $name) | nindent 6 }}
  template:
    {{- include "kfp.pod" (list . $name) | nindent 4 }}
    spec:
      {{- include "sluice.pod" (list . $name 0) | nindent 6 }}
      containers:
        - name: container
          {{- include "kfp.container" (list . .Values.images.metadataEnvoy) | nindent 10 }}
          args: [/etc/envoy/envoy-config.yaml]
          ports:
            - {name: md-envoy, containerPort: 9090}
            - {name: cache, containerPort: 8886}
          startupProbe: &answers
            tcpSocket: {port: md-envoy}
            periodSeconds: 5
            failureThreshold: 24
          livenessProbe: *answers
          readinessProbe: *answers
          resources: {{- toYaml .Values.resources.metadataEnvoy | nindent 12 }}
          volumeMounts:
            - {name: config, mountPath: /etc/envoy, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: config
          configMap: {name: {{ $name }}}
        - name: tmp
          emptyDir: {}
{{- end }}
