{{- if and .Values.serverConfig.install (include "sluice.hasSeldon" $) }}
apiVersion: mlops.seldon.io/v1alpha1
kind: ServerConfig
metadata:
  name: mlserver
  namespace: {{ .Release.Namespace }}
  labels: {{- include "seldon.labels" . | nindent 4 }}
spec:
  podSpec:
    {{- include "seldon.pod" . | nindent 4 }}
    # The agent exits immediately without this account's token.
    serviceAccountName: {{ include "seldon.account" . }}
    terminationGracePeriodSeconds: 120
    containers:
      - name: rclone
        image: {{ include "sluice.image" (list . .Values.serverConfig.rcloneImage) }}
        imagePullPolicy: {{ .Values.serverConfig.rcloneImage.pullPolicy }}
        command: [rclone]
        args: [rcd, --rc-no-auth, --config=/tmp/rclone.conf, "--rc-addr=127.0.0.1:5572", --max-buffer-memory=64M]
        env:
          {{- include "seldon.packages" . | nindent 10 }}
        ports:
          - {name: rclone, containerPort: 5572}
        # rclone listens only on loopback, which TCP probes cannot reach. This looks for its listening socket on port
        # 5572 (hexadecimal 15C4), because starting a second rclone takes too long on a busy node.
        livenessProbe: &rclone
          exec: {command: [grep, -q, ":15C4 00000000:0000 0A", /proc/net/tcp]}
          periodSeconds: 10
          timeoutSeconds: 30
          failureThreshold: 6
        readinessProbe: *rclone
        lifecycle: &drain
          preStop:
            httpGet: {path: terminate, port: 9007}
        resources: {{- toYaml .Values.server.rclone | nindent 10 }}
        securityContext: {{- include "sluice.containerSecurity" . | nindent 10 }}
        volumeMounts:
          - {name: mlserver-models, mountPath: /mnt/agent}
          - {name: tmp, mountPath: /tmp}
          - {{ include "seldon.noToken" . }}
      - name: agent
        image: {{ include "sluice.image" (list . .Values.serverConfig.agentImage) }}
        imagePullPolicy: {{ .Values.serverConfig.agentImage.pullPolicy }}
        command: [/bin/agent]
        args: [--tracing-config-path=/mnt/tracing/tracing.json]
        env:
          - {name: SELDON_SERVER_TYPE, value: mlserver}
          - {name: SELDON_SERVER_CAPABILITIES, value: {{ .Values.server.capabilities | join "," }}}
          - {name: SELDON_SERVER_HTTP_PORT, value: "9000"}
          - {name: SELDON_SERVER_GRPC_PORT, value: "9500"}
          - {name: SELDON_REVERSE_PROXY_HTTP_PORT, value: "9001"}
          - {name: SELDON_REVERSE_PROXY_GRPC_PORT, value: "9501"}
          - {name: SELDON_SCHEDULER_HOST, value: seldon-scheduler}
          - {name: SELDON_SCHEDULER_PORT, value: "9005"}
          - {name: SELDON_SCHEDULER_TLS_PORT, value: "9055"}
          - {name: SELDON_METRICS_PORT, value: "9006"}
          - {name: SELDON_DRAINER_PORT, value: "9007"}
          - {name: SELDON_ENVOY_HOST, value: seldon-mesh}
          - {name: SELDON_ENVOY_PORT, value: "80"}
          - {name: SELDON_OVERCOMMIT_PERCENTAGE, value: {{ .Values.server.memoryOvercommitPercent | toString | quote }}}
          - {name: SELDON_LOG_LEVEL, value: {{ .Values.logLevel }}}
          - name: POD_NAME
            valueFrom: {fieldRef: {fieldPath: metadata.name}}
          - name: POD_NAMESPACE
            valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          - name: MEMORY_REQUEST
            valueFrom: {resourceFieldRef: {containerName: mlserver, resource: requests.memory}}
        ports:
          - {name: grpc, containerPort: 9501}
          - {name: http, containerPort: 9001}
          - {name: metrics, containerPort: 9006}
        livenessProbe: &agent
          tcpSocket: {port: http}
          initialDelaySeconds: 10
          periodSeconds: 10
          failureThreshold: 60
        readinessProbe: *agent
        lifecycle: *drain
        resources: {{- toYaml .Values.server.agent | nindent 10 }}
        securityContext: {{- include "sluice.containerSecurity" . | nindent 10 }}
        volumeMounts:
          - {name: mlserver-models, mountPath: /mnt/agent}
          - {name: config-volume, mountPath: /mnt/config}
          - {name: tracing-config-volume, mountPath: /mnt/tracing}
          - {name: tmp, mountPath: /tmp}
      - {{- include "seldon.mlserver" . | nindent 8 }}
        lifecycle: *drain
    volumes:
      {{- include "seldon.volumes" . | nindent 6 }}
      - name: no-token
        emptyDir: {}
      - name: config-volume
        configMap: {name: seldon-agent}
      - name: tracing-config-volume
        configMap: {name: seldon-tracing}
  volumeClaimTemplates:
    - name: mlserver-models
      spec:
        accessModes: [ReadWriteOnce]
        {{- with ((.Values.global).storageClass) }}
        storageClassName: {{ . }}
        {{- end }}
        resources: {requests: {storage: 1Gi}}
{{- end }}
