{{- if and .Values.server.install (include "sluice.hasSeldon" $) }}
apiVersion: mlops.seldon.io/v1alpha1
kind: Server
metadata:
  name: sluice
  namespace: {{ .Release.Namespace }}
  labels: {{- include "seldon.labels" . | nindent 4 }}
spec:
  serverConfig: mlserver
  replicas: {{ .Values.server.replicas }}
  # Sluice Models require this capability, so they are never scheduled on Seldon's default servers.
  capabilities: {{- toYaml .Values.server.capabilities | nindent 4 }}
  {{- if not .Values.serverConfig.install }}
  # Seldon appends lists to the ServerConfig's, so do not repeat its entries here. See also _canonical.tpl.
  podSpec:
    {{- include "seldon.pod" . | nindent 4 }}
    {{- if .Values.serviceAccountAnnotations }}
    serviceAccountName: {{ include "seldon.account" . }}
    {{- end }}
    containers:
      - {{- include "seldon.ours" . | nindent 8 }}
      - name: rclone
        resources: {}
        env: {{- include "seldon.packages" . | nindent 10 }}
        {{- if semverCompare ">=2.10.0" .Values.runtime.release }}
        # Otherwise, one slow response would restart rclone and the agent. Earlier versions have no probe to extend.
        livenessProbe: {timeoutSeconds: 5, failureThreshold: 6}
        {{- end }}
        readinessProbe: {timeoutSeconds: 5, failureThreshold: 6}
        securityContext: &least {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        # rclone stores its remotes here. The image's directory belongs to another user, which adds 5 seconds per remote.
        volumeMounts: [{name: rclone, mountPath: /rclone}, {{ include "seldon.noToken" . }}]
      - name: agent
        resources: {}
        {{- if semverCompare "<2.9.0" .Values.runtime.release }}
        # The agent listens once it has found the model server. Only then can the Pod host a replica.
        readinessProbe: {tcpSocket: {port: 9001}, periodSeconds: 2, timeoutSeconds: 5}
        {{- end }}
        securityContext: *least
    volumes:
      {{- include "seldon.volumes" . | nindent 6 }}
      - name: rclone
        emptyDir: {}
      - name: no-token
        emptyDir: {}
  {{- end }}
{{- end }}
