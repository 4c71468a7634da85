{{- /* sluice.claimClasses $: maps each claim that this release causes to its StorageClass, which is empty for the default. */ -}}
{{- define "sluice.claimClasses" -}}
{{- $volumes := dict }}
{{- range $name := list "postgresql" "object-store" "prometheus" "valkey" }}
{{- with index $.Subcharts $name }}
{{- if or (ne $name "prometheus") .Values.server }}{{ $_ := set $volumes (include "sluice.fullname" .) .Values.persistence }}{{ end }}
{{- end }}
{{- end }}
{{- with .Subcharts.prometheus }}
{{- if .Values.alertmanager.enabled }}{{ $_ := set $volumes (include "alertmanager.name" .) .Values.alertmanager.persistence }}{{ end }}
{{- end }}
{{- with .Subcharts.kfp }}
{{- if not .Values.database.host }}{{ $_ := set $volumes (printf "%s-mysql" (include "sluice.fullname" .)) .Values.database.persistence }}{{ end }}
{{- end }}
{{- with .Values.backup }}
{{- if and .enabled (not .s3.url) }}{{ $_ := set $volumes (printf "%s-backup" $.Release.Name) .persistence }}{{ end }}
{{- end }}
{{- $classes := dict }}
{{- range $name, $volume := $volumes }}
{{- if and $volume.enabled (not $volume.existingClaim) }}
{{- $_ := set $classes $name (default $.Values.global.storageClass $volume.storageClass) }}
{{- end }}
{{- end }}
{{- /* Seldon's own chart has no value for the StorageClass of its claims. */}}
{{- with (.Subcharts.seldon).Values }}
{{- if .runtime.install }}{{ $_ := set $classes "scheduler-state-seldon-scheduler-0" "" }}{{ end }}
{{- if .server.install }}{{ $_ := set $classes "mlserver-models-sluice-0" (.serverConfig.install | ternary $.Values.global.storageClass "") }}{{ end }}
{{- end }}
{{- toJson $classes }}
{{- end }}

{{- /* sluice.storageProblems $: one problem for each missing StorageClass, as a JSON list. It is empty on upgrades, and
       without a cluster, where lookup returns no list at all. Claims that are already bound need no StorageClass. */ -}}
{{- define "sluice.storageProblems" -}}
{{- $problems := list }}
{{- $claims := include "sluice.claimClasses" . | fromJson }}
{{- $found := dict }}
{{- if and .Release.IsInstall $claims }}{{ $found = lookup "storage.k8s.io/v1" "StorageClass" "" "" }}{{ end }}
{{- if $found }}
{{- $existing := list }}
{{- range $found.items }}
{{- $existing = append $existing .metadata.name }}
{{- $marks := pick (default dict .metadata.annotations) "storageclass.kubernetes.io/is-default-class" "storageclass.beta.kubernetes.io/is-default-class" }}
{{- if has "true" (values $marks) }}{{ $existing = append $existing "" }}{{ end }}
{{- end }}
{{- $waiting := dict }}
{{- range $name, $class := $claims }}
{{- if not (has $class $existing) }}
{{- if not (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $name | dig "spec" "volumeName" "") }}
{{- $_ := set $waiting $class (append (default list (get $waiting $class)) $name) }}
{{- end }}
{{- end }}
{{- end }}
{{- range $class, $names := $waiting }}
{{- $cause := empty $class | ternary "the cluster has no default StorageClass" (printf "the StorageClass %s does not exist" $class) }}
{{- $remedy := "Create it, or correct global.storageClass or persistence.storageClass" }}
{{- if not $class }}{{ $remedy = "Make one the default: kubectl annotate storageclass NAME storageclass.kubernetes.io/is-default-class=true --overwrite" }}{{ end }}
{{- $problems = append $problems (printf "%s, so these PersistentVolumeClaims stay Pending: %s. %s. If you provide static volumes, set global.missingStorageClass to Ignore" $cause (join ", " $names) $remedy) }}
{{- end }}
{{- end }}
{{- toJson $problems }}
{{- end }}

{{- /* sluice.storageWarnings $: for NOTES.txt. A forbidden lookup fails the installation, so this runs only for a release
       that installs CRDs and admission policies, which takes a cluster administrator. */ -}}
{{- define "sluice.storageWarnings" -}}
{{- $operator := .Values.operator }}
{{- if and (eq (toString .Values.global.missingStorageClass) "Warn") $operator.enabled $operator.crds.install $operator.policy.install }}
{{- range include "sluice.storageProblems" . | fromJsonArray }}

WARNING: {{ . }}.
{{- end }}
{{- end }}
{{- end }}
