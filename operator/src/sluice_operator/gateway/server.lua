-- Adapts the requests and responses of a relay. It runs only on the routes of server_routes.py.

function envoy_on_request(handle)
  local headers = handle:headers()
  -- The header is gone if the deployment has spec.access. Clients send API tokens to others too.
  if (headers:get("authorization") or ""):find("sluice_[%w.-]+_%x+_%x+") then
    headers:remove("authorization")
  end
  -- A local relay rejects `Origin`, so that web pages cannot bypass the gateway.
  local origin = headers:get("origin")
  headers:remove("x-sluice-origin")
  if origin then headers:add("x-sluice-origin", origin) end
end

-- The relay reports an unreadable response as 502, for the gates and the fallback, which have seen
-- it by now. The client gets the server's own status.
function envoy_on_response(handle)
  local headers = handle:headers()
  -- Envoy times a whole stream, so local gates read this histogram instead. See evidence/envoy.py.
  local timed = headers:get("x-sluice-timed")
  if timed then
    local milliseconds = tonumber(headers:get("x-envoy-upstream-service-time") or "")
    headers:remove("x-sluice-timed")
    if milliseconds then handle:stats():histogram("first_part." .. timed, "ms"):recordValue(milliseconds) end
  end
  local status = headers:get("x-sluice-status")
  if not status then return end
  headers:remove("x-sluice-status")
  if status:find("^[2-5]%d%d$") then headers:replace(":status", status) end
  if status == "204" or status == "304" then headers:remove("content-length") end
end
