{{- /* backup.databases: the database values of each enabled subchart with their overrides, as JSON. */ -}}
{{- define "backup.databases" -}}
{{- $found := dict }}
{{- range $part := list "ledger" "mlflow" }}
{{- if (index $.Values $part).enabled }}
{{- $database := deepCopy (index $.Values $part).database }}
{{- range $key, $value := dig "databases" $part dict $.Values.backup }}
{{- if $value }}{{ $_ := set $database $key $value }}{{ end }}
{{- end }}
{{- $_ := set $found $part $database }}
{{- end }}
{{- end }}
{{- toJson $found }}
{{- end }}

{{- /* backup.archiveBucket: the bucket of the ledger's archive, if it is in the store that the Jobs can read. */ -}}
{{- define "backup.archiveBucket" -}}
{{- with and .Values.ledger.enabled .Values.mlflow.enabled .Values.ledger.archive }}
{{- if eq (tpl (default "" .endpoint) $) (tpl $.Values.mlflow.artifacts.endpoint $) }}{{ default "" .bucket }}{{ end }}
{{- end }}
{{- end }}

{{- /* backup.authorities: the certificate authorities that are configured, by database or "s3", as JSON. */ -}}
{{- define "backup.authorities" -}}
{{- $found := dict }}
{{- $peers := include "backup.databases" . | fromJson }}
{{- if .Values.backup.s3.url }}{{ $_ := set $peers "s3" .Values.backup.s3 }}{{ end }}
{{- range $name, $peer := $peers }}
{{- if or (dig "ca" "secret" "" $peer) (dig "ca" "configMap" "" $peer) }}{{ $_ := set $found $name $peer.ca }}{{ end }}
{{- end }}
{{- toJson $found }}
{{- end }}

{{- /* backup.store (list $ PREFIX VALUES): environment variables for connecting to an object store. */ -}}
{{- define "backup.store" -}}
{{- $root := index . 0 }}{{- $prefix := index . 1 }}{{- $store := index . 2 -}}
- {name: {{ $prefix }}_REGION, value: {{ $store.region | quote }}}
{{- with tpl $store.endpoint $root }}
- {name: {{ $prefix }}_ENDPOINT_URL, value: {{ quote . }}}
{{- end }}
{{- with tpl $store.credentials.name $root }}
- name: {{ $prefix }}_ACCESS_KEY_ID
  valueFrom: {secretKeyRef: {name: {{ . }}, key: {{ $store.credentials.accessKey }}}}
- name: {{ $prefix }}_SECRET_ACCESS_KEY
  valueFrom: {secretKeyRef: {name: {{ . }}, key: {{ $store.credentials.secretKey }}}}
{{- end }}
{{- end }}

{{- /* backup.pod (list $ CHART ARGUMENTS): the Pod of a Job that runs `sluice backup ARGUMENTS`. */ -}}
{{- define "backup.pod" -}}
{{- $root := index . 0 }}{{- $chart := index . 1 }}{{- $values := $chart.Values }}
{{- $name := include "sluice.fullname" $chart }}
{{- $databases := include "backup.databases" $root | fromJson }}
{{- $authorities := include "backup.authorities" $root | fromJson }}
{{- $verifies := or (has "--verify=auto" (index . 2)) (has "--verify=restore" (index . 2)) }}
{{- /* The PostgreSQL images, by the suffix of their init container and folder. */}}
{{- $images := dict "" $values.postgresqlImage }}
{{- range $part, $database := $databases }}{{- with $database.postgresqlTag }}
{{- $_ := set $images (printf "/%s" $part) (set (set (deepCopy $values.postgresqlImage) "tag" .) "digest" "") }}
{{- end }}{{- end }}
{{- $path := "" }}
{{- range $folder, $_ := $images }}{{ $path = printf "%s/opt/postgresql%s/bin:" $path $folder }}{{ end -}}
metadata:
  labels: {{- include "sluice.podLabels" $chart | nindent 4 }}
  annotations: {{- toYaml $values.pod.annotations | nindent 4 }}
spec:
  {{- include "sluice.pod" (list $chart (include "sluice.account" $chart) 0) | nindent 2 }}
  restartPolicy: Never
  initContainers:
    {{- range $folder, $image := $images }}
    - name: clients{{ replace "/" "-" $folder }}
      image: {{ include "sluice.image" (list $chart $image) }}
      imagePullPolicy: {{ $image.pullPolicy }}
      command: [sh, /etc/sluice/files/postgresql-clients.sh, /opt/postgresql{{ $folder }}{{ if $verifies }}, server{{ end }}]
      terminationMessagePolicy: FallbackToLogsOnError
      resources: {{- toYaml $values.resources | nindent 8 }}
      securityContext: {{- include "sluice.containerSecurity" $chart | nindent 8 }}
      volumeMounts:
        - {name: files, mountPath: /etc/sluice/files, readOnly: true}
        - {name: clients, mountPath: /opt/postgresql}
        - {name: tmp, mountPath: /tmp}
    {{- end }}
  containers:
    - name: sluice
      image: {{ include "sluice.image" (list $chart $values.image) }}
      imagePullPolicy: {{ $values.image.pullPolicy }}
      command: [sh, -c, 'PATH="{{ $path }}$PATH" exec sluice backup "$@"', sluice]
      args:
        {{- toYaml (index . 2) | nindent 8 }}
        {{- range $part, $database := $databases }}
        {{- $options := printf "sslmode=%s" .sslMode }}
        {{- if hasKey $authorities $part }}
        {{- $options = printf "%s&sslrootcert=/etc/sluice/ca/%s/ca.crt" $options $part }}
        {{- else if eq .sslMode "verify-full" }}
        {{- $options = printf "%s&sslrootcert=/etc/ssl/certs/ca-certificates.crt" $options }}
        {{- end }}
        - {{ printf "--%s=postgresql://%s@%s:%d/%s?%s" $part (urlquery .user) (tpl .host $root) (int .port) .name $options | quote }}
        {{- end }}
      env:
        {{- range $part, $database := $databases }}
        - name: SLUICE_BACKUP_{{ upper $part }}_PASSWORD
          valueFrom: {secretKeyRef: {name: {{ tpl .existingSecret $root }}, key: {{ .key }}}}
        {{- end }}
        {{- if $root.Values.mlflow.enabled }}
        {{- include "backup.store" (list $root "SLUICE_STORE" $root.Values.mlflow.artifacts) | nindent 8 }}
        {{- end }}
        {{- if $values.s3.url }}
        {{- include "backup.store" (list $root "SLUICE_BACKUP" $values.s3) | nindent 8 }}
        - {name: SLUICE_BACKUP_PART_MIB, value: {{ dig "partSizeMib" 64 $values.s3 | int | quote }}}
        {{- end }}
        {{- if $authorities.s3 }}
        - {name: SLUICE_BACKUP_CA_BUNDLE, value: /etc/sluice/ca/s3/ca.crt}
        {{- end }}
      terminationMessagePolicy: FallbackToLogsOnError
      resources: {{- toYaml $values.resources | nindent 8 }}
      securityContext: {{- include "sluice.containerSecurity" $chart | nindent 8 }}
      volumeMounts:
        - {name: api-token, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
        - {name: clients, mountPath: /opt/postgresql, readOnly: true}
        - {name: tmp, mountPath: /tmp}
        {{- range $peer, $_ := $authorities }}
        - {name: ca-{{ $peer }}, mountPath: /etc/sluice/ca/{{ $peer }}, readOnly: true}
        {{- end }}
        {{- if not $values.s3.url }}
        - {name: backups, mountPath: /backups}
        {{- end }}
  volumes:
    {{- include "sluice.apiToken" $chart | nindent 4 }}
    - name: files
      configMap: {name: {{ $name }}}
    - name: clients
      emptyDir: {}
    - name: tmp
      {{- if and $verifies (dig "scratchVolume" "size" "" $values) }}
      ephemeral:
        volumeClaimTemplate:
          spec:
            accessModes: [ReadWriteOnce]
            {{- with default (($values.global).storageClass) $values.scratchVolume.storageClass }}
            storageClassName: {{ . }}
            {{- end }}
            resources:
              requests: {storage: {{ $values.scratchVolume.size }}}
      {{- else }}
      emptyDir: {}
      {{- end }}
    {{- range $peer, $ca := $authorities }}
    - name: ca-{{ $peer }}
      {{- if $ca.secret }}
      secret:
        secretName: {{ tpl $ca.secret $root | quote }}
      {{- else }}
      configMap:
        name: {{ tpl $ca.configMap $root | quote }}
      {{- end }}
        items: [{key: {{ default "ca.crt" $ca.key | quote }}, path: ca.crt}]
    {{- end }}
    {{- if not $values.s3.url }}
    - {{- include "sluice.volume" (list "backups" $name $values.persistence) | nindent 6 }}
    {{- end }}
{{- end }}

{{- /* backup.rules: RBAC rules for each namespace with deployments. They cannot list or change Secrets. */ -}}
{{- define "backup.rules" -}}
{{- $restores := .Values.backup.restore.name -}}
- apiGroups: [sluice.dev]
  resources: [modeldeployments, gatetemplates, rolloutruns, incidents, trainingruns, modelattestations]
  verbs: [get, list{{ if $restores }}, create{{ end }}]
- apiGroups: [sluice.dev]
  resources: [modelapprovals]
  verbs: [get, list]
{{- with dig "gateway" "tokenSecrets" (list "sluice-tokens") .Values.operator }}
- apiGroups: [""]
  resources: [secrets]
  resourceNames: {{ toJson . }}
  verbs: [get]
{{- end }}
{{- if $restores }}
- apiGroups: [sluice.dev]
  resources: [modeldeployments, modeldeployments/status, rolloutruns/status, incidents/status, trainingruns/status]
  verbs: [update]
- apiGroups: [""]
  resources: [secrets]
  verbs: [create]
{{- end }}
{{- end }}
