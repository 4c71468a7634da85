{{- /* The operator deletes the claims of unused Seldon Servers. RBAC cannot limit that permission by label. */ -}}
{{- if not .Values.monitorOnly }}
{{- $name := printf "%s-%s-claims" .Release.Namespace (include "sluice.fullname" .) }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [DELETE], resources: [persistentvolumeclaims]}
  matchConditions:
    - name: operator
      expression: request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:{{ include "sluice.account" . }}'
  validations:
    - expression: "'seldon-server-name' in oldObject.metadata.?labels.orValue({})"
      message: the operator can delete only the volume claims of Seldon Servers
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end }}
