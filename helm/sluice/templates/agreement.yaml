{{- /* Renders nothing. Refuses what would be installed and then never work: a part that reads what this release
       does not make, since another part is left out, or a Secret of somebody else is named there. */ -}}
{{- $name := .Release.Name }}
{{- $host := printf "%s-postgresql" $name }}
{{- $store := printf "%s-object-store" $name }}
{{- $storeValues := index .Values "object-store" }}
{{- $postgresql := .Values.postgresql.enabled }}
{{- $keys := and $storeValues.enabled (not (dig "credentials" "name" "" $storeValues)) }}
{{- /* a Secret of somebody else may have the usual name, under which a shared operator looks for it */ -}}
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
{{- /* who reads it, by which value, its name if this release makes it, whether it does, what it is */ -}}
{{- $readings := list
  (list "operator" "settings.prometheusUrl" (printf "http://%s-prometheus:9090" $name) $prometheus "Prometheus, which answers gates")
  (list "operator" "settings.ledger" (printf "http://%s.%s:8080" $ledger .Release.Namespace) .Values.ledger.enabled "ledger, or nothing")
  (list "operator" "settings.mlflowUrl" (printf "http://%s-mlflow:5000" $name) .Values.mlflow.enabled "MLflow, or nothing")
  (list "operator" "ledgerToken.existingSecret" $ledger $tokens "Secret with the token")
  (list "seldon" "ledgerToken.existingSecret" $ledger $tokens "Secret with the token")
  (list "ledger" "database.host" $host $postgresql "PostgreSQL server")
  (list "mlflow" "database.host" $host $postgresql "PostgreSQL server")
  (list "ledger" "database.existingSecret" $ledgerPassword (has $ledgerPassword $passwords) "Secret with the password")
  (list "mlflow" "database.existingSecret" $mlflowPassword (has $mlflowPassword $passwords) "Secret with the password")
  (list "mlflow" "artifacts.endpoint" $s3 $storeValues.enabled "object store")
  (list "seldon" "packages.endpoint" $s3 $storeValues.enabled "object store")
  (list "kfp" "artifacts.host" $store $storeValues.enabled "object store")
  (list "mlflow" "artifacts.credentials.name" $store $keys "Secret with the keys")
  (list "seldon" "packages.credentials.name" $store $keys "Secret with the keys")
  (list "kfp" "artifacts.credentials.name" $store $keys "Secret with the keys")
}}
{{- range $readings }}
{{- $values := index $.Values (first .) }}
{{- if $values.enabled }}
{{- $value := $values }}
{{- range splitList "." (index . 1) }}
{{- $value = index $value . }}
{{- end }}
{{- $context := dict "Values" $values "Release" $.Release "Chart" $.Chart "Capabilities" $.Capabilities "Template" $.Template }}
{{- if and (eq (tpl $value $context) (index . 2)) (not (index . 3)) }}
{{- fail (printf "sluice: %s.%s: name the %s; this release makes none called %s" (first .) (index . 1) (last .) (index . 2)) }}
{{- end }}
{{- end }}
{{- end }}
{{- if and .Values.operator.enabled (not $prometheus) (not .Values.operator.settings.prometheusUrl) }}
{{- fail "sluice: operator.settings.prometheusUrl: name the Prometheus, which answers gates; this release runs none" }}
{{- end }}
{{- /* an upgrade that forgot the values of production would add a PostgreSQL, and turn the ledger to it */ -}}
{{- if and .Release.IsUpgrade $postgresql (not (lookup "apps/v1" "StatefulSet" .Release.Namespace $host)) }}
{{- range list "ledger" "mlflow" }}
{{- $reader := printf "%s-%s" $name . }}
{{- with lookup "apps/v1" "Deployment" $.Release.Namespace $reader }}
{{- if not (contains (printf "@%s:" $host) (toJson .spec)) }}
{{- fail (printf "sluice: postgresql.enabled: this release has used another PostgreSQL, and the upgrade would add one of its own: give every --values file of the installation again. If you do want one, delete the Deployment %s first" $reader) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
