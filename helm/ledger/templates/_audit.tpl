{{- /* ledger.audit: the values of `audit` as JSON, with defaults for `helm upgrade --reuse-values`. */ -}}
{{- define "ledger.audit" -}}
{{- $given := default dict .Values.audit }}
{{- $secret := default .Values.tokens.existingSecret $given.existingSecret }}
{{- dict "existingSecret" $secret "configMap" (dig "configMap" true $given) "existingClaim" $given.existingClaim | toJson }}
{{- end }}
