-- Sends the requests of testers to the candidate. preview.py builds the settings of each route.

local function find_name(handle, preview)
  if not preview.is_authenticated then return handle:headers():getAtIndex("x-sluice-user", 0) end
  local access = handle:streamInfo():dynamicMetadata():get("sluice.access")
  return access and access.client
end

local function is_tester(name, preview)
  for _, tester in ipairs(preview.testers) do
    if tester == name then return true end
  end
  return false
end

function envoy_on_request(handle)
  local headers, preview = handle:headers(), handle:filterContext():get("preview")
  if not is_tester(find_name(handle, preview), preview) then
    if preview.seldon_model and headers:get("seldon-model") == preview.seldon_model then
      handle:respond({[":status"] = "403"}, "only testers can use the candidate during its preview")
    end
    return
  end
  -- Model servers of every version neither count nor record a request with this header.
  headers:replace("x-sluice-fallback", "preview")
  if preview.seldon_model then
    headers:replace("seldon-model", preview.seldon_model)
    headers:remove("x-seldon-route")
    headers:remove("x-sluice-pin")
  else
    handle:streamInfo():dynamicMetadata():set("sluice.preview", "is_tester", true)
    handle:clearRouteCache()
  end
end
