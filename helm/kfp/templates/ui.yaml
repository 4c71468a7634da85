{{- if .Values.ui }}
{{- $name := "ml-pipeline-ui" }}
{{ include "kfp.storeAccount" (list . $name) }}
automountServiceAccountToken: false
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  selector: {{- include "kfp.selector" (list . $name) | nindent 4 }}
  ports:
    - {name: http, port: 80, targetPort: http}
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
        - name: ml-pipeline-ui
          {{- include "kfp.container" (list . .Values.images.ui) | nindent 10 }}
          env:
            - name: FRONTEND_SERVER_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: ML_PIPELINE_SERVICE_HOST, value: ml-pipeline}
            - {name: ML_PIPELINE_SERVICE_PORT, value: "8888"}
            - {name: METADATA_ENVOY_SERVICE_SERVICE_HOST, value: metadata-envoy-service}
            - {name: METADATA_ENVOY_SERVICE_SERVICE_PORT, value: "9090"}
            - {name: CLUSTER_DOMAIN, value: .svc.{{ .Values.clusterDomain }}}
            - {name: DISABLE_GKE_METADATA, value: "true"}
            - {name: ALLOW_CUSTOM_VISUALIZATIONS, value: "false"}
            # Read the logs of deleted Pods from Argo's archive.
            - {name: ARGO_ARCHIVE_LOGS, value: "true"}
            - {name: ARGO_ARCHIVE_BUCKETNAME, value: {{ .Values.artifacts.bucket }}}
            - {name: ARGO_KEYFORMAT, value: "{{ include "kfp.logKeyFormat" . }}"}
            - {name: MINIO_HOST, value: {{ include "kfp.artifactHost" . }}}
            - {name: MINIO_NAMESPACE, value: ""}
            - {name: MINIO_PORT, value: {{ .Values.artifacts.port | toString | quote }}}
            - {name: MINIO_SSL, value: {{ .Values.artifacts.secure | toString | quote }}}
            # Each artifact records its own location.
            - {name: AWS_REGION, value: {{ .Values.artifacts.region }}}
            {{- if include "kfp.artifactSecret" . }}
            {{- range list "MINIO" "AWS" }}
            - name: {{ . }}_{{ eq . "AWS" | ternary "ACCESS_KEY_ID" "ACCESS_KEY" }}
              valueFrom: {secretKeyRef: {name: {{ include "kfp.artifactSecret" $ }}, key: {{ $.Values.artifacts.credentials.accessKey }}}}
            - name: {{ . }}_{{ eq . "AWS" | ternary "SECRET_ACCESS_KEY" "SECRET_KEY" }}
              valueFrom: {secretKeyRef: {name: {{ include "kfp.artifactSecret" $ }}, key: {{ $.Values.artifacts.credentials.secretKey }}}}
            {{- end }}
            {{- else }}
            # Without keys, the UI ignores that location and uses AWS's credential chain with this endpoint.
            - {name: AWS_S3_ENDPOINT, value: {{ include "kfp.artifactHost" . }}}
            - {name: AWS_SSL, value: {{ .Values.artifacts.secure | toString | quote }}}
            - {name: ARGO_ARCHIVE_ARTIFACTORY, value: s3}
            {{- end }}
          ports:
            - {name: http, containerPort: 3000}
          startupProbe:
            httpGet: {path: /apis/v1beta1/healthz, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 120
          livenessProbe:
            httpGet: {path: /apis/v1beta1/healthz, port: http}
            periodSeconds: 15
            timeoutSeconds: 5
            failureThreshold: 20
          readinessProbe:
            httpGet: {path: /apis/v1beta1/healthz, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{- toYaml .Values.resources.ui | nindent 12 }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            {{- include "kfp.apiTokenMount" . | nindent 12 }}
      volumes:
        - name: tmp
          emptyDir: {}
        {{- include "sluice.apiToken" . | nindent 8 }}
---
{{ include "kfp.role" (list . $name (tpl (.Files.Get "files/rules/ml-pipeline-ui.yaml") .)) }}
{{- end }}
