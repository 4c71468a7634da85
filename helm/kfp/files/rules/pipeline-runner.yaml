# A step runs a team's code, so it gets only what Kubeflow's driver and launcher and Argo's executor request.
# Source: backend/src/v2 of Kubeflow Pipelines 2.17.0, and docs/workflow-rbac.md of Argo Workflows.
- {apiGroups: [""], resources: [configmaps, pods], verbs: [get]}
- {apiGroups: [argoproj.io], resources: [workflows], verbs: [get]}
- {apiGroups: [argoproj.io], resources: [workflowtaskresults], verbs: [create, patch]}
{{- with include "kfp.artifactSecret" . }}
- {apiGroups: [""], resources: [secrets], resourceNames: [{{ quote . }}], verbs: [get]}
{{- end }}
