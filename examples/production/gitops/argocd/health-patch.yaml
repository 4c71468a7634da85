# A patch for Argo CD's ConfigMap argocd-cm. The script does not require `useOpenLibs`.
data:
  resource.customizations.health.sluice.dev_ModelDeployment: |
    local status = obj.status
    if status == nil or status.observedGeneration ~= obj.metadata.generation then
      return {status = "Progressing", message = "Waiting for the operator to read this spec"}
    end

    local holds = {}
    for _, condition in ipairs(status.conditions or {}) do
      if condition.status == "True" then holds[condition.type] = condition.message or "" end
    end
    local message = status.message or ""

    if holds.Stalled then return {status = "Degraded", message = holds.Stalled} end
    if holds.Paused then return {status = "Suspended", message = holds.Paused} end
    if holds.Reconciling then
      if holds.ScalingLimited then message = message .. "; " .. holds.ScalingLimited end
      return {status = "Progressing", message = message}
    end
    if status.phase == "Healthy" or status.phase == "Recommended" then
      return {status = "Healthy", message = message}
    end
    return {status = "Degraded", message = message}
