{{- if .Values.server.install }}
apiVersion: mlops.seldon.io/v1alpha1
kind: Server
metadata:
  name: sluice
  namespace: {{ .Release.Namespace }}
  labels: {{- include "seldon.labels" . | nindent 4 }}
spec:
  serverConfig: mlserver
  replicas: {{ .Values.server.replicas }}
  # Models of Sluice require it; Seldon's own servers do not have it, and so never get one
  capabilities: {{- toYaml .Values.server.capabilities | nindent 4 }}
  {{- if not .Values.serverConfig.install }}
  # Seldon appends lists to those of the ServerConfig: what it has already is not named here
  podSpec:
    {{- include "seldon.pod" . | nindent 4 }}
    containers:
      - {{- include "seldon.ours" . | nindent 8 }}
      - name: rclone
        env: {{- include "seldon.packages" . | nindent 10 }}
        {{- if semverCompare ">=2.10.0" .Values.runtime.release }}
        # one late answer would end it, and the agent with it; earlier releases have no such probe to add to
        livenessProbe: {timeoutSeconds: 5, failureThreshold: 6}
        {{- end }}
        securityContext: &least {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        # where it keeps its remotes; the image's folder is another user's, and each remote would take 5 s
        volumeMounts: [{name: rclone, mountPath: /rclone}]
      - name: agent
        {{- if semverCompare "<2.9.0" .Values.runtime.release }}
        # it listens once it has found the model server: only then can the Pod take a replica
        readinessProbe: {tcpSocket: {port: 9001}, periodSeconds: 2, timeoutSeconds: 5}
        {{- end }}
        securityContext: *least
    volumes:
      {{- include "seldon.volumes" . | nindent 6 }}
      - name: rclone
        emptyDir: {}
  {{- end }}
{{- end }}
