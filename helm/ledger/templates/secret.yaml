{{- /* One token for each type of client, generated once. The ledger sees only their digests. */ -}}
{{- if not .Values.tokens.existingSecret }}
{{- $name := include "sluice.fullname" . }}
{{- $holders := list }}
{{- $earlier := list }}
{{- $tokens := dict }}
{{- $added := dict "operator" "operate" "training" "record" "audit" "audit" "console" "audit" }}
{{- range $who, $scopes := dict "serving" "write" "label" "label" "operator" "read" "erase" "erase" "monitor" "read monitor" "review" "review label" "training" "review" "streams" "write label monitor" "audit" "" "console" "review label" }}
{{- $token := include "sluice.kept" (list $ $name (printf "%s-token" $who) 43) }}
{{- $_ := set $tokens (printf "%s-token" $who) $token }}
{{- $entry := dict "name" $who "sha256" ($token | b64dec | sha256sum) }}
{{- if $scopes }}{{ $earlier = append $earlier (merge (dict "scopes" (splitList " " $scopes)) $entry) }}{{ end }}
{{- $holders = append $holders (merge (dict "scopes" (append (splitList " " $scopes) (get $added $who) | compact)) $entry) }}
{{- end }}
{{- /* A Secret from an earlier version lacks these tokens, which must not block an upgrade. */}}
{{- $present := default dict (lookup "v1" "Secret" .Release.Namespace $name).data }}
{{- $all := $holders }}
{{- $third := $holders }}
{{- range $who, $scopes := dict "log" "log" "backtest" "review record backtest" }}
{{- $key := printf "%s-token" $who }}
{{- if or (hasKey $present $key) (ne (toString ($.Values.global).generatePasswords) "false") }}
{{- $_ := set $tokens $key (include "sluice.kept" (list $ $name $key 43)) }}
{{- $all = append $all (dict "name" $who "scopes" (splitList " " $scopes) "sha256" (get $tokens $key | b64dec | sha256sum)) }}
{{- if eq $who "log" }}{{ $third = append $third (last $all) }}{{ end }}
{{- end }}
{{- end }}
{{- $fourth := $all }}
{{- $all = deepCopy $all }}
{{- range $all }}
{{- if has .name (list "operator" "monitor") }}{{ $_ := set . "scopes" (append .scopes "explain") }}{{ end }}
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
  {{- /* During an upgrade, the old Pods reload their file, and would reject newer scopes.
         A new one is complete, because `helm template` also makes Secrets for `existingSecret`. */}}
  {{- $stored := get $present "tokens.json" | b64dec }}
  {{- $isOld := and (ne $stored "") (not (contains "operate" $stored)) }}
  tokens.json: {{ dict "tokens" (ternary $earlier $all $isOld) | toJson | b64enc }}
  tokens-2.json: {{ dict "tokens" $holders | toJson | b64enc }}
  tokens-3.json: {{ dict "tokens" $third | toJson | b64enc }}
  tokens-4.json: {{ dict "tokens" $fourth | toJson | b64enc }}
  tokens-5.json: {{ dict "tokens" $all | toJson | b64enc }}
{{- end }}
