{{- include "sluice.claim" (list . (include "sluice.fullname" .) .Values.persistence) }}
