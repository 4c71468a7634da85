# To release, set the image tag of the Deployment and spec.model.version of the ModelDeployment to
# one value. Sluice reads both versions from the Deployments, so this file does not change.
# Substitute SLUICE_VERDICT_TOKEN with envsubst, or with Flux's postBuild.substituteFrom.
apiVersion: flagger.app/v1beta1
kind: Canary
metadata:
  name: fraud
  namespace: shop
spec:
  # This provider needs no service mesh. Send copies of requests to the Service fraud-canary.
  provider: kubernetes
  targetRef: {apiVersion: apps/v1, kind: Deployment, name: fraud}
  service:
    port: 8080
  analysis:
    interval: 1m
    iterations: 2
    threshold: 5
    # Each URL ends with the namespace and the name of the ModelDeployment. Use the Service
    # directly, because Flagger treats any 200, such as a proxy's login page, as consent.
    webhooks:
      - name: sluice-safe
        type: confirm-promotion
        url: http://sluice-operator-verdicts.sluice/v1/verdicts/shop/fraud
        metadata: {expect: Safe, token: "${SLUICE_VERDICT_TOKEN}"}
      - name: sluice-rollback
        type: rollback
        url: http://sluice-operator-verdicts.sluice/v1/verdicts/shop/fraud
        metadata: {expect: Rollback, token: "${SLUICE_VERDICT_TOKEN}"}
