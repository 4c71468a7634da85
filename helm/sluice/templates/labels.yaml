{{- /* A CronJob for each source of labels. The ledger stores their progress. */ -}}
{{- if (.Values.labelImport).sources }}
{{- $values := merge (dict "global" .Values.global "imagePullSecrets" list) .Values.labelImport }}
{{- $about := dict "Name" "labels" "Version" .Chart.Version "AppVersion" .Chart.AppVersion }}
{{- $chart := dict "Values" $values "Release" .Release "Chart" $about }}
{{- $labels := include "sluice.labels" $chart }}
{{- $steps := .Values.training.settings }}
{{- $claims := default dict $steps.claims }}
{{- $tokens := .Values.ledger.enabled | ternary (default (printf "%s-ledger" .Release.Name) .Values.ledger.tokens.existingSecret) (default "sluice-ledger" $steps.ledger_secret) }}
{{- $ledger := tpl .Values.operator.settings.ledger . | replace "{namespace}" .Release.Namespace }}
{{- if not (hasPrefix "http" $ledger) }}
{{- fail "labelImport.sources needs the ledger service; set operator.settings.ledger to its URL" }}
{{- end }}
{{- include "sluice.serviceAccount" $chart }}
{{- range $values.sources }}
{{- if regexMatch "://[^/@:]*:[^$@][^@]*@" .path }}
{{- fail (printf "labelImport.sources: the path of %s contains a password; write $VARIABLE instead, and add it to the Secret of the pipeline steps" .name) }}
{{- end }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "sluice.fullname" $chart | trunc 31 | trimSuffix "-" }}-{{ .name }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
spec:
  schedule: {{ default $values.schedule .schedule | quote }}
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 3600
  successfulJobsHistoryLimit: 1
  jobTemplate:
    metadata:
      labels: {{- $labels | nindent 8 }}
    spec:
      # The next scheduled import is the retry.
      backoffLimit: 0
      activeDeadlineSeconds: {{ int $values.deadlineSeconds }}
      template:
        metadata:
          labels: {{- include "sluice.podLabels" $chart | nindent 12 }}
          annotations: {{- toYaml $values.pod.annotations | nindent 12 }}
        spec:
          restartPolicy: Never
          {{- include "sluice.pod" (list $chart (include "sluice.account" $chart) 0) | nindent 10 }}
          containers:
            - name: import
              image: {{ include "sluice.image" (list $chart $values.image) }}
              imagePullPolicy: {{ $values.image.pullPolicy }}
              command: [sluice, ledger, label]
              args:
                - {{ quote .path }}
                - --incremental
                - {{ printf "--ledger=%s" $ledger | quote }}
                {{- with .query }}
                {{- /* Kubernetes replaces $$ with $. */}}
                - {{ printf "--query=%s" . | replace "$" "$$" | quote }}
                {{- end }}
                {{- with .watermark }}
                - {{ printf "--watermark=%s" . | quote }}
                {{- end }}
                {{- range .args }}
                - {{ quote . }}
                {{- end }}
              envFrom:
                - configMapRef: {name: {{ default "sluice-pipeline" $steps.config_map }}, optional: true}
                - secretRef: {name: {{ default "sluice-pipeline" $steps.secret }}, optional: true}
              env:
                - {name: SLUICE_LEDGER_NAMESPACE, value: {{ quote $.Release.Namespace }}}
                - name: SLUICE_LEDGER_TOKEN
                  valueFrom: {secretKeyRef: {name: {{ quote $tokens }}, key: label-token}}
              terminationMessagePolicy: FallbackToLogsOnError
              resources: {{- toYaml $values.resources | nindent 16 }}
              securityContext: {{- include "sluice.containerSecurity" $chart | nindent 16 }}
              volumeMounts:
                - {name: tmp, mountPath: /tmp}
                {{- range $path, $claim := $claims }}
                - {name: claim-{{ sha256sum $claim | trunc 8 }}, mountPath: {{ quote $path }}, readOnly: true}
                {{- end }}
          volumes:
            - name: tmp
              emptyDir: {}
            {{- range values $claims | uniq | sortAlpha }}
            - name: claim-{{ sha256sum . | trunc 8 }}
              persistentVolumeClaim: {claimName: {{ . }}}
            {{- end }}
{{- end }}
{{- end }}
