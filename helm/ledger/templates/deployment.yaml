{{- include "sluice.reject" (list . (concat (include "sluice.databaseProblems" . | fromJsonArray) (include "ledger.archiveProblems" . | fromJsonArray))) }}
{{- $name := include "sluice.fullname" . }}
{{- $audit := include "ledger.audit" . | fromJson }}
{{- $archive := default dict .Values.archive }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {{- include "sluice.selector" . | nindent 6 }}
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  template:
    metadata:
      labels: {{- include "sluice.podLabels" . | nindent 8 }}
      annotations: {{- include "sluice.annotations" (list . "http") | nindent 8 }}
    spec:
      {{- include "sluice.pod" (list . (include "sluice.account" .) 0) | nindent 6 }}
      {{- include "sluice.apart" (list . .Values.replicas (include "sluice.selector" .)) | indent 6 }}
      terminationGracePeriodSeconds: {{ add .Values.settings.graceSeconds 15 }}
      containers:
        - name: ledger
          image: {{ include "sluice.image" (list . .Values.image) }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [python, -m, sluice_ledger.server]
          env:
            {{- with .Values.database }}
            - name: SLUICE_LEDGER_DATABASE
              value: {{ include "sluice.databaseUrl" $ | quote }}
            # The driver reads this variable, which keeps the password out of the URL.
            - name: PGPASSWORD
              valueFrom: {secretKeyRef: {name: {{ tpl .existingSecret $ }}, key: {{ .key }}}}
            {{- end }}
            - {name: SLUICE_LEDGER_TOKENS_FILE, value: /etc/sluice/tokens/tokens.json}
            {{- with .Values.subjectKeySecret }}
            - name: SLUICE_LEDGER_SUBJECT_KEYS
              valueFrom: {secretKeyRef: {name: {{ tpl . $ }}, key: subject-keys}}
            {{- end }}
            - {name: SLUICE_LEDGER_AUDIT_KEY_FILE, value: /etc/sluice/audit/key}
            {{- if $audit.configMap }}
            - {name: SLUICE_LEDGER_CHECKPOINT_CONFIG_MAP, value: {{ $name }}-checkpoints}
            {{- end }}
            {{- if $audit.existingClaim }}
            - {name: SLUICE_LEDGER_CHECKPOINT_FILE, value: /var/lib/sluice/audit/checkpoints}
            {{- end }}
            {{- if or $archive.bucket $archive.existingClaim }}
            {{- include "ledger.archiveVariables" . | nindent 12 }}
            {{- end }}
            - {name: SLUICE_LEDGER_PORT, value: "8080"}
            {{- range $setting, $value := .Values.settings }}
            {{- if not (kindIs "invalid" $value) }}
            - {name: SLUICE_LEDGER_{{ snakecase $setting | upper }}, value: {{ kindIs "float64" $value | ternary ($value | int64 | toString) (toString $value) | quote }}}
            {{- end }}
            {{- end }}
          ports:
            - {name: http, containerPort: 8080}
          {{- if gt (int .Values.replicas) 1 }}
          # Wait until every node has stopped routing new connections to this Pod.
          lifecycle: {preStop: {sleep: {seconds: 5}}}
          {{- end }}
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            # Stay in the Service if the database becomes read-only, so that clients receive the cause.
            httpGet: {path: "/readyz?exclude=writable", port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- include "sluice.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - {name: tokens, mountPath: /etc/sluice/tokens, readOnly: true}
            - {name: audit-key, mountPath: /etc/sluice/audit, readOnly: true}
            {{- if $audit.configMap }}
            - {name: api-token, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
            {{- end }}
            {{- if $audit.existingClaim }}
            - {name: checkpoints, mountPath: /var/lib/sluice/audit}
            {{- end }}
            {{- if $archive.existingClaim }}
            - {name: archive, mountPath: /var/lib/sluice/archive}
            {{- end }}
            - {name: tmp, mountPath: /tmp}
            {{- include "sluice.databaseCaMount" . | nindent 12 }}
      volumes:
        - name: tokens
          secret:
            secretName: {{ tpl (default $name .Values.tokens.existingSecret) . }}
            items: [{key: {{ if .Values.tokens.existingSecret }}tokens.json{{ else }}tokens-5.json{{ end }}, path: tokens.json}]
        - name: audit-key
          secret:
            secretName: {{ tpl (default (printf "%s-audit" $name) $audit.existingSecret) . }}
            items: [{key: audit-key, path: key}]
            # A Secret that predates the audit log has no key. The log then has no checkpoints.
            optional: true
        {{- if $audit.configMap }}
        {{- include "sluice.apiToken" . | nindent 8 }}
        {{- end }}
        {{- with $audit.existingClaim }}
        - name: checkpoints
          persistentVolumeClaim: {claimName: {{ tpl . $ }}}
        {{- end }}
        {{- with $archive.existingClaim }}
        - name: archive
          persistentVolumeClaim: {claimName: {{ tpl . $ }}}
        {{- end }}
        - name: tmp
          emptyDir: {}
        {{- include "sluice.databaseCaVolume" . | nindent 8 }}
