{{- if .Values.argo }}
{{- $name := "workflow-controller" }}
{{ include "kfp.serviceAccount" (list . $name) }}
---
{{ include "kfp.role" (list . $name (.Files.Get "files/rules/workflow-controller.yaml")) }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "kfp.meta" (list . "workflow-controller-configmap") | nindent 2 }}
data:
  artifactRepository: |
    archiveLogs: true
    s3:
      endpoint: {{ include "kfp.artifactAddress" . }}
      bucket: {{ .Values.artifacts.bucket }}
      region: {{ .Values.artifacts.region }}
      insecure: {{ not .Values.artifacts.secure }}
      keyFormat: "{{ include "kfp.logKeyFormat" . }}"
      {{- if include "kfp.artifactSecret" . }}
      accessKeySecret: {name: {{ include "kfp.artifactSecret" . }}, key: {{ .Values.artifacts.credentials.accessKey }}}
      secretKeySecret: {name: {{ include "kfp.artifactSecret" . }}, key: {{ .Values.artifacts.credentials.secretKey }}}
      {{- else }}
      useSDKCreds: true
      {{- end }}
  executor: |
    imagePullPolicy: {{ .Values.images.executor.pullPolicy }}
    resources:
      requests: {cpu: 10m, memory: 32Mi}
      limits: {cpu: 500m, memory: 256Mi}
    securityContext:
      {{- include "sluice.containerSecurity" . | nindent 6 }}
      {{- if not (.Values.global).omitUserIds }}
      runAsUser: 65532
      {{- end }}
  workflowDefaults: |
    spec:
      # The UI then reads their logs from the archive. A failed Pod stays until its Workflow is deleted.
      podGC: {strategy: OnPodSuccess}
      ttlStrategy: {secondsAfterCompletion: 3600}
      templateDefaults:
        # Retry a failed container as its step specifies. Do not retry a DAG, which has no exit code.
        # Kubeflow's launcher always exits with 1, so steps report a permanent failure in their termination message.
        retryStrategy:
          limit: "2"
          retryPolicy: Always
          expression: lastRetry.status == 'Error' || (asInt(lastRetry.exitCode) > 0 && !(lastRetry.message matches 'Failed permanently'))
---
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "kfp.meta" (list . $name) | nindent 2 }}
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {{- include "kfp.selector" (list . $name) | nindent 6 }}
  template:
    {{- include "kfp.pod" (list . $name) | nindent 4 }}
    spec:
      {{- include "sluice.pod" (list . $name 0) | nindent 6 }}
      containers:
        - name: workflow-controller
          {{- include "kfp.container" (list . .Values.images.workflowController) | nindent 10 }}
          args:
            - --configmap
            - workflow-controller-configmap
            - --executor-image
            - {{ include "sluice.image" (list . .Values.images.executor) }}
            - --namespaced
          env:
            - {name: LEADER_ELECTION_IDENTITY, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            # Each step has two Pods, and Argo waits this long after each. Its default is 10s.
            - {name: DEFAULT_REQUEUE_TIME, value: 2s}
          ports:
            - {name: metrics, containerPort: 9090}
            - {name: health, containerPort: 6060}
          startupProbe:
            httpGet: {path: /healthz, port: health}
            periodSeconds: 5
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /healthz, port: health}
            periodSeconds: 60
            timeoutSeconds: 30
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /healthz, port: health}
            periodSeconds: 30
            timeoutSeconds: 30
          resources: {{- toYaml .Values.resources.workflowController | nindent 12 }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            {{- include "kfp.apiTokenMount" . | nindent 12 }}
      volumes:
        - name: tmp
          emptyDir: {}
        {{- include "sluice.apiToken" . | nindent 8 }}
{{- end }}
