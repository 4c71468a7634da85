apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "sluice.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
data:
  valkey.sh: |
    {{- .Files.Get "files/valkey.sh" | trim | nindent 4 }}
  valkey.conf: |
    maxmemory {{ .Values.maxMemory }}
    maxmemory-policy noeviction
    # After a crash, a snapshot could restore erased keys. The append-only file loses at most a second.
    save ""
    appendonly {{ ternary "yes" "no" .Values.persistence.enabled }}
    # A rewrite also removes erased keys from the disk.
    auto-aof-rewrite-min-size 1mb
    {{- range $setting, $value := .Values.settings }}
    {{ $setting }} {{ $value }}
    {{- end }}
