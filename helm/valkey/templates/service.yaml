{{- include "sluice.service" (list . (dict "valkey" 6379)) }}
