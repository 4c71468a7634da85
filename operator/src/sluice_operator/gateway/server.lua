-- Adapts the requests and responses of a relay. It runs only on the routes of revision_routes.py.

local OVERLAP = 32
local ERROR_EVENTS = {"^event: ?error[\r\n]", "^event: ?response%.failed[\r\n]"}
local ERROR_OBJECTS = {
  '^{ ?"error": ?"[^"]', '^{ ?"error": ?{ ?"', '^{ ?"error": ?true', '^{ ?"type": ?"error"',
}

-- A caller on this machine has the relay's own address, so its server needs no further entry.
-- Envoy's `use_remote_address` would add one, and overwrite the `x-forwarded-proto` of an ingress.
local function add_caller_address(handle, headers)
  local address = handle:streamInfo():downstreamDirectRemoteAddress():match("^%[?(.-)%]?:%d+$")
  if not address or address == "127.0.0.1" or address == "::1" then return end
  local earlier = headers:get("x-forwarded-for")
  headers:replace("x-forwarded-for", earlier and earlier .. "," .. address or address)
end

function envoy_on_request(handle)
  local headers = handle:headers()
  add_caller_address(handle, headers)
  -- The header is gone if the deployment has spec.access. Clients send API tokens to others too.
  if (headers:get("authorization") or ""):find("sluice_[%w.-]+_%x+_%x+") then
    headers:remove("authorization")
  end
  -- Unless the spec chooses, the relay adds its Secret only for callers that spec.access admitted.
  if handle:streamInfo():dynamicMetadata():get("sluice.access") then
    headers:replace("x-sluice-admitted", "1")
  end
  -- A local relay rejects `Origin`, so that web pages cannot bypass the gateway.
  local origin = headers:get("origin")
  headers:remove("x-sluice-origin")
  if origin then headers:add("x-sluice-origin", origin) end
end

local function matches_any(text, at, patterns)
  for _, pattern in ipairs(patterns) do
    if text:find(pattern, at) then return true end
  end
end

-- The rules are those of `_ERROR_EVENT` in sluice_serving/relay/streams.py.
local function has_error(text)
  if not (text:find("error", 1, true) or text:find("failed", 1, true)) then return false end
  for line in text:gmatch("\n()") do
    local object = text:match("^data: ?()", line) or line
    if matches_any(text, line, ERROR_EVENTS) or matches_any(text, object, ERROR_OBJECTS) then
      return true
    end
  end
end

-- The relay marks a failed stream at its end, but the `openai` client leaves as soon as it reads an
-- error. An access log in local/envoy_config.py counts such a stream by this metadata instead.
local function watch_stream(handle)
  local tail = "\n"
  for part in handle:bodyChunks() do
    local text = tail .. part:getBytes(0, part:length())
    if has_error(text) then
      return handle:streamInfo():dynamicMetadata():set("sluice.server", "has_failed", true)
    end
    tail = text:sub(-OVERLAP)
  end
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
  if headers:get("x-sluice-stream") then
    headers:remove("x-sluice-stream")
    return watch_stream(handle)
  end
  local status = headers:get("x-sluice-status")
  if not status then return end
  headers:remove("x-sluice-status")
  if status:find("^[2-5]%d%d$") then headers:replace(":status", status) end
  if status == "204" or status == "304" then headers:remove("content-length") end
end
