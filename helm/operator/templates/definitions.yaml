{{- /* The CRDs are templates because Helm never upgrades files in crds/. They have the `keep` policy, so helm uninstall
       keeps them and every ModelDeployment. */ -}}
{{- if .Values.crds.install }}
{{- range $path, $_ := .Files.Glob "files/definitions/*.yaml" }}
{{- $text := $.Files.Get $path }}
{{- /* Without Seldon, a new deployment shows the backend that serves it. */}}
{{- if not (include "sluice.hasSeldon" $) }}
{{- $text = regexReplaceAll "(?m)^( +(type|default)): SeldonV2$" $text "${1}: Kubernetes" }}
{{- end }}
---
{{ $text }}
{{- end }}
{{- end }}
