{{- $publisher := tpl .Values.artifacts.restrictedSecret . | empty | ternary dict (dict "publisher" 5001) }}
{{- include "sluice.service" (list . (merge (dict "http" 5000) $publisher)) }}
