{{- include "sluice.serviceAccount" . }}
