# Requires Argo Rollouts 1.8 or later. Use it in an analysis step, as in argo-rollout.yaml.
# A background analysis does not delay the promotion.
apiVersion: argoproj.io/v1alpha1
kind: AnalysisTemplate
metadata:
  name: sluice-verdict
spec:
  args:
    # Use the Service directly. Argo Rollouts treats any 2xx response that is not JSON, such as a
    # proxy's login page, as a success.
    - name: url
      value: http://sluice-operator-verdicts.sluice
    - name: token
      valueFrom:
        secretKeyRef: {name: sluice-verdict-tokens, key: token}
    - name: namespace
    - name: deployment
    - name: rollout
    - name: candidate-hash
    - name: baseline-hash
  metrics:
    - name: sluice-verdict
      interval: 1m
      successCondition: result.verdict == "Safe"
      failureCondition: result.verdict == "Harm" || result.rollback == true
      consecutiveSuccessLimit: 1
      failureLimit: 0
      # Pause the Rollout after 14 days of Pending. Keep inconclusiveLimit just below count,
      # because reaching count is a success in releases that ignore consecutiveSuccessLimit.
      count: 20160
      inconclusiveLimit: 20159
      # Abort after an outage of about an hour. Errors are retried every 10 seconds.
      consecutiveErrorLimit: 360
      provider:
        web:
          method: POST
          url: "{{args.url}}/v1/verdicts/{{args.namespace}}/{{args.deployment}}"
          headers:
            - {key: Authorization, value: "Bearer {{args.token}}"}
          jsonBody:
            candidateReplicaSet: "{{args.rollout}}-{{args.candidate-hash}}"
            baselineReplicaSet: "{{args.rollout}}-{{args.baseline-hash}}"
