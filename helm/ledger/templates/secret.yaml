{{- /* One token for each type of client, generated once. The ledger sees only their digests. */ -}}
{{- if not .Values.tokens.existingSecret }}
{{- $name := include "sluice.fullname" . }}
{{- $holders := list }}
{{- $tokens := dict }}
{{- range $who, $scopes := dict "serving" "write" "label" "label" "operator" "read" "erase" "erase" "monitor" "read monitor" "review" "review label" "training" "review" "streams" "write label monitor" }}
{{- $token := include "sluice.kept" (list $ $name (printf "%s-token" $who) 43) }}
{{- $_ := set $tokens (printf "%s-token" $who) $token }}
{{- $holders = append $holders (dict "name" $who "sha256" ($token | b64dec | sha256sum) "scopes" (splitList " " $scopes)) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
type: Opaque
data:
  {{- toYaml $tokens | nindent 2 }}
  tokens.json: {{ dict "tokens" $holders | toJson | b64enc }}
{{- end }}
