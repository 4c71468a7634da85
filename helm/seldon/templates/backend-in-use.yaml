{{- /* Validation only. An upgrade must not remove a backend that still serves a deployment. */ -}}
{{- if .Release.IsUpgrade }}
{{- $left := list }}
{{- if not (include "sluice.hasKubernetes" .) }}
{{- range (lookup "v1" "Service" .Release.Namespace "").items }}
{{- if eq (dig "labels" "app.kubernetes.io/name" "" .metadata) "sluice-model-server" }}{{ $left = append $left . }}{{ end }}
{{- end }}
{{- else if and (not (include "sluice.hasSeldon" .)) (.Capabilities.APIVersions.Has "mlops.seldon.io/v1alpha1") }}
{{- $left = (lookup "mlops.seldon.io/v1alpha1" "Model" .Release.Namespace "").items }}
{{- end }}
{{- range $left }}
{{- with dig "labels" "sluice.dev/deployment" "" .metadata }}
{{- fail (printf "seldon: global.backend: this upgrade would remove the backend of the ModelDeployment %s. Keep the installed value, or set it to Both and move the deployment first. See docs/operations/backends.md" .) }}
{{- end }}
{{- end }}
{{- end }}
