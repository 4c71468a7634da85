{{- /* The web console. front.yaml has its route, and the policy that admits the proxy. */ -}}
{{- if ((.Values.front).hosts).console }}
{{- $budget := dict "enabled" true "maxUnavailable" 1 }}
{{- $values := merge (dict "global" .Values.global "imagePullSecrets" list "disruptionBudget" $budget) .Values.console }}
{{- $about := dict "Name" "console" "Version" .Chart.Version "AppVersion" .Chart.AppVersion }}
{{- $chart := dict "Values" $values "Release" .Release "Chart" $about }}
{{- $name := include "sluice.fullname" $chart }}
{{- $labels := include "sluice.labels" $chart }}
{{- $selector := include "sluice.selector" $chart }}
{{- $rules := include "console.rules" . | fromJsonArray }}
{{- $token := tpl (default .Values.operator.ledgerToken.existingSecret $values.ledgerToken.existingSecret) . }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
spec:
  replicas: {{ $values.replicas }}
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  template:
    metadata:
      labels: {{- include "sluice.podLabels" $chart | nindent 8 }}
      annotations: {{- include "sluice.annotations" (list $chart "") | nindent 8 }}
    spec:
      {{- include "sluice.pod" (list $chart (include "sluice.account" $chart) 0) | nindent 6 }}
      {{- include "sluice.apart" (list $chart $values.replicas $selector) | indent 6 }}
      containers:
        - name: console
          image: {{ include "sluice.image" (list $chart $values.image) }}
          imagePullPolicy: {{ $values.image.pullPolicy }}
          command: [python, -m, sluice_console]
          env: {{- include "console.environment" . | trim | nindent 12 }}
          ports:
            - {name: http, containerPort: 8080}
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 2
            failureThreshold: 90
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          # Wait until every node has stopped routing new connections to this Pod.
          lifecycle: {preStop: {sleep: {seconds: 5}}}
          resources: {{- toYaml $values.resources | nindent 12 }}
          securityContext: {{- include "sluice.containerSecurity" $chart | nindent 12 }}
          volumeMounts:
            - {name: api-token, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
            {{- if $token }}
            - {name: ledger-token, mountPath: /etc/sluice/ledger, readOnly: true}
            {{- end }}
            - {name: tmp, mountPath: /tmp}
      volumes:
        {{- if $rules }}
        {{- include "sluice.apiToken" $chart | nindent 8 }}
        {{- else }}
        # Only the CA, because every request has the token of a user.
        - name: api-token
          configMap: {name: kube-root-ca.crt}
        {{- end }}
        {{- with $token }}
        - name: ledger-token
          secret:
            secretName: {{ quote . }}
            items: [{key: {{ quote $values.ledgerToken.key }}, path: token}]
            # Rollout pages need no ledger. The other pages report the missing token.
            optional: true
        {{- end }}
        - name: tmp
          emptyDir: {}
---
{{ include "sluice.serviceAccount" $chart }}
---
{{ include "sluice.service" (list $chart (dict "http" 8080)) }}
---
{{ include "sluice.budget" (list $chart $values.replicas $selector) }}
{{- if $rules }}
{{- $role := printf "%s-%s" .Release.Namespace $name }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $role }}
  labels: {{- $labels | nindent 4 }}
rules: {{- toYaml $rules | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $role }}
  labels: {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $role }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "sluice.account" $chart }}, namespace: {{ .Release.Namespace }}}
{{- end }}
{{- end }}
