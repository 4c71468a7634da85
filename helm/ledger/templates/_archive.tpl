{{- /* ledger.archiveProblems: the contradictions in the values of `archive`, as a JSON array. */ -}}
{{- define "ledger.archiveProblems" -}}
{{- $problems := list }}
{{- with .Values.archive }}
{{- if and .bucket .existingClaim }}
{{- $problems = list "archive.bucket and archive.existingClaim are both set; remove one of them" }}
{{- else if and (not (or .bucket .existingClaim)) (or .sampleRates (lt (float64 (default 1 .sampleRate)) 1.0)) }}
{{- $problems = list "archive.bucket or archive.existingClaim must be set, because the predictions outside the sample would be lost" }}
{{- end }}
{{- end }}
{{- toJson $problems }}
{{- end }}

{{- /* ledger.archiveVariables: the archive's environment, with defaults for `helm upgrade --reuse-values`. */ -}}
{{- define "ledger.archiveVariables" -}}
{{- with .Values.archive -}}
- {name: SLUICE_LEDGER_SAMPLE_RATE, value: {{ default 1 .sampleRate | quote }}}
- {name: SLUICE_LEDGER_SAMPLE_RATES, value: {{ default dict .sampleRates | toJson | quote }}}
{{- if .bucket }}
- {name: SLUICE_LEDGER_ARCHIVE, value: "s3://{{ .bucket }}/{{ dig "path" "predictions/" . }}"}
- {name: AWS_DEFAULT_REGION, value: {{ default "us-east-1" .region | quote }}}
{{- with .endpoint }}
- {name: AWS_ENDPOINT_URL_S3, value: {{ tpl . $ | quote }}}
{{- end }}
{{- with .credentials }}{{- if .name }}
- name: AWS_ACCESS_KEY_ID
  valueFrom: {secretKeyRef: {name: {{ tpl .name $ }}, key: {{ default "accesskey" .accessKey }}}}
- name: AWS_SECRET_ACCESS_KEY
  valueFrom: {secretKeyRef: {name: {{ tpl .name $ }}, key: {{ default "secretkey" .secretKey }}}}
{{- end }}{{- end }}
{{- else }}
- {name: SLUICE_LEDGER_ARCHIVE, value: /var/lib/sluice/archive}
{{- end }}
{{- end }}
{{- end }}
