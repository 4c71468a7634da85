{{- /* Validation only. Fails with all problems at once: those that the subcharts have recorded, and references to
       something that this release does not create, because a subchart is disabled or uses an existing Secret. */ -}}
{{- $problems := list }}
{{- range $chart, $context := .Subcharts }}
{{- range $context.Values.problems }}{{ $problems = append $problems (printf "%s.%s" $chart .) }}{{ end }}
{{- end }}
{{- with .Subcharts.kfp }}
{{- with include "sluice.bucketProblem" (list (tpl .Values.artifacts.host .) .Values.artifacts.bucket "mlpipeline") }}
{{- $problems = append $problems (printf "kfp.%s" .) }}
{{- end }}
{{- end }}
{{- $name := .Release.Name }}
{{- $host := printf "%s-postgresql" $name }}
{{- $store := printf "%s-object-store" $name }}
{{- $storeValues := index .Values "object-store" }}
{{- $postgresql := .Values.postgresql.enabled }}
{{- $keys := and $storeValues.enabled (not (dig "credentials" "name" "" $storeValues)) }}
{{- /* An existing Secret can have the default name, which is where a shared operator looks for it. */ -}}
{{- $tokens := and .Values.ledger.enabled (has (dig "tokens" "existingSecret" "" .Values.ledger) (list "" (printf "%s-ledger" $name))) }}
{{- $prometheus := and .Values.prometheus.enabled .Values.prometheus.server }}
{{- $passwords := list }}
{{- range ternary .Values.postgresql.databases list $postgresql }}
{{- if not .existingSecret }}
{{- $passwords = append $passwords (printf "%s-%s" $host (replace "_" "-" .name)) }}
{{- end }}
{{- end }}
{{- $ledgerPassword := printf "%s-ledger" $host }}
{{- $mlflowPassword := printf "%s-mlflow" $host }}
{{- $ledger := printf "%s-ledger" $name }}
{{- $s3 := printf "http://%s:8333" $store }}
{{- /* Each entry: the subchart, its value, the default target, whether this release creates it, and what to set
       instead. */ -}}
{{- $readings := list
  (list "operator" "settings.prometheusUrl" (printf "http://%s-prometheus:9090" $name) $prometheus "the URL of your Prometheus")
  (list "operator" "settings.ledger" (printf "http://%s.%s:8080" $ledger .Release.Namespace) .Values.ledger.enabled "the URL of your ledger or to an empty string")
  (list "operator" "settings.mlflowUrl" (printf "http://%s-mlflow:5000" $name) .Values.mlflow.enabled "the URL of your MLflow or to an empty string")
  (list "operator" "ledgerToken.existingSecret" $ledger $tokens "the Secret with the ledger token")
  (list "seldon" "ledgerToken.existingSecret" $ledger $tokens "the Secret with the ledger token")
  (list "ledger" "database.host" $host $postgresql "the host name of your PostgreSQL server")
  (list "mlflow" "database.host" $host $postgresql "the host name of your PostgreSQL server")
  (list "ledger" "database.existingSecret" $ledgerPassword (has $ledgerPassword $passwords) "the Secret with the database password")
  (list "mlflow" "database.existingSecret" $mlflowPassword (has $mlflowPassword $passwords) "the Secret with the database password")
  (list "mlflow" "artifacts.endpoint" $s3 $storeValues.enabled "the URL of your object store")
  (list "seldon" "packages.endpoint" $s3 $storeValues.enabled "the URL of your object store")
  (list "kfp" "artifacts.host" $store $storeValues.enabled "the host name of your object store")
  (list "mlflow" "artifacts.credentials.name" $store $keys "the Secret with the object store's credentials")
  (list "seldon" "packages.credentials.name" (printf "%s-reader" $store) $keys "the Secret with the object store's credentials")
  (list "kfp" "artifacts.credentials.name" (printf "%s-artifacts" $store) $keys "the Secret with the object store's credentials")
}}
{{- with .Values.kfp }}
{{- if and .enabled $keys (eq (tpl .artifacts.credentials.name $) (printf "%s-artifacts" $store)) (not (has .artifacts.bucket $storeValues.artifactBuckets)) }}
{{- $problems = append $problems (printf "object-store.artifactBuckets must include %s, which is kfp.artifacts.bucket" .artifacts.bucket) }}
{{- end }}
{{- end }}
{{- $archive := default dict .Values.ledger.archive }}
{{- if and .Values.ledger.enabled $archive.bucket }}
{{- if $archive.endpoint }}
{{- $readings = append $readings (list "ledger" "archive.endpoint" $s3 $storeValues.enabled "the URL of your object store") }}
{{- if and $storeValues.enabled (eq (tpl $archive.endpoint .) $s3) (not (has $archive.bucket $storeValues.buckets.names)) }}
{{- $problems = append $problems (printf "object-store.buckets.names must include %s, which is ledger.archive.bucket" $archive.bucket) }}
{{- end }}
{{- end }}
{{- if ($archive.credentials).name }}
{{- $readings = append $readings (list "ledger" "archive.credentials.name" $store $keys "the Secret with the object store's credentials") }}
{{- end }}
{{- end }}
{{- range $readings }}
{{- $values := index $.Values (first .) }}
{{- if $values.enabled }}
{{- $value := $values }}
{{- range splitList "." (index . 1) }}
{{- $value = index $value . }}
{{- end }}
{{- $context := dict "Values" $values "Release" $.Release "Chart" $.Chart "Capabilities" $.Capabilities "Template" $.Template }}
{{- if and (eq (tpl $value $context) (index . 2)) (not (index . 3)) }}
{{- $problems = append $problems (printf "%s.%s must be set to %s, because this release does not create %s" (first .) (index . 1) (last .) (index . 2)) }}
{{- end }}
{{- end }}
{{- end }}
{{- with .Subcharts.mlflow }}
{{- $writer := tpl .Values.artifacts.credentials.name . }}
{{- if and $writer .Values.artifacts.requireWriteOnce }}
{{- $remedy := printf "must be set to the Secret of a user who cannot write below */artifacts/package/, because training could otherwise replace a package with the keys in %s. If your store prevents that itself, set mlflow.artifacts.requireWriteOnce=false" $writer }}
{{- if has (tpl .Values.artifacts.restrictedSecret .) (list "" $writer) }}
{{- $problems = append $problems (printf "mlflow.artifacts.restrictedSecret %s" $remedy) }}
{{- end }}
{{- with $.Subcharts.kfp }}
{{- if eq (tpl .Values.artifacts.credentials.name .) $writer }}
{{- $problems = append $problems (printf "kfp.artifacts.credentials.name %s" $remedy) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- $featureStore := default dict .Values.seldon.featureStore }}
{{- with .Subcharts.valkey }}
{{- if not (or $featureStore.existingSecret $featureStore.url) }}
{{- $problems = append $problems (printf "seldon.featureStore.existingSecret must be set to %s, so that model servers and fills use the bundled Valkey" (tpl (default (include "sluice.fullname" .) .Values.existingSecret) .)) }}
{{- end }}
{{- else }}
{{- if eq (tpl (default "" $featureStore.existingSecret) $) (printf "%s-valkey" $name) }}
{{- $problems = append $problems (printf "seldon.featureStore.existingSecret must be set to the Secret with the URL of your online store, because this release does not create %s-valkey without valkey.enabled" $name) }}
{{- end }}
{{- end }}
{{- if and .Values.operator.enabled (not $prometheus) (not .Values.operator.settings.prometheusUrl) }}
{{- $problems = append $problems "operator.settings.prometheusUrl must be set to the URL of your Prometheus, because gates need metrics and this release runs no Prometheus" }}
{{- end }}
{{- if and .Values.operator.enabled .Values.seldon.enabled }}
{{- $runtime := .Values.seldon.runtime }}
{{- $envoys := printf "http://seldon-envoys:%d" (semverCompare ">=2.8.5" $runtime.release | ternary 9903 9003) }}
{{- $envoys = gt (int $runtime.envoyReplicas) 1 | ternary $envoys "http://seldon-mesh:9003" }}
{{- range .Values.operator.settings.envoyAdminUrls }}
{{- if and (hasPrefix "http://seldon-envoys:" .) (ne . $envoys) }}
{{- $problems = append $problems (printf "operator.settings.envoyAdminUrls must list %s instead of %s, to match seldon.runtime.release and seldon.runtime.envoyReplicas" $envoys .) }}
{{- end }}
{{- end }}
{{- end }}
{{- if eq (toString .Values.global.missingStorageClass) "Fail" }}
{{- $problems = concat $problems (include "sluice.storageProblems" . | fromJsonArray) }}
{{- end }}
{{- include "sluice.fail" (list "sluice" $problems) }}
{{- /* An upgrade without the production values would add a PostgreSQL server and point the ledger at it. */ -}}
{{- if and .Release.IsUpgrade $postgresql (not (lookup "apps/v1" "StatefulSet" .Release.Namespace $host)) }}
{{- range list "ledger" "mlflow" }}
{{- $reader := printf "%s-%s" $name . }}
{{- with lookup "apps/v1" "Deployment" $.Release.Namespace $reader }}
{{- if not (contains (printf "@%s:" $host) (toJson .spec)) }}
{{- fail (printf "sluice: postgresql.enabled: this release uses an external PostgreSQL, but the upgrade would add the bundled one. Pass all --values files of the original installation again. To switch to the bundled server, delete the Deployment %s first" $reader) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
