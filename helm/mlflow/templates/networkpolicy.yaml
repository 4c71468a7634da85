{{- include "sluice.networkPolicy" (list . (tpl .Values.artifacts.restrictedSecret . | empty | ternary (list 5000) (list 5000 5001))) }}
