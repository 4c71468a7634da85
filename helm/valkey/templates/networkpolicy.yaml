{{- include "sluice.networkPolicy" (list . (list 6379)) }}
