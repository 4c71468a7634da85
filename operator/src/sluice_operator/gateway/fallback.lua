-- Serves a fallback response when a revision fails. fallback.py builds the settings of each route.

local NAMESPACE = "sluice.fallback"
local MAX_BODY_BYTES = 1048576 -- the size of Envoy's request buffer
local MAX_DEFAULT_BYTES = 1048576
local TIMEOUT_MS = 15000 -- for a fallback revision, if the spec sets no timeout
local ENVELOPES = {"dataframe_records", "dataframe_split", "instances", "inputs"}
local REQUEST_HEADERS = {
  ":method", ":authority", "content-type", "content-encoding",
  "inference-header-content-length", "x-request-id", "x-sluice-outputs", "traceparent",
  "x-sluice-user",
}
local RESPONSE_HEADERS = {
  ":status", "content-type", "content-encoding", "inference-header-content-length",
  "ce-id", "ce-requestid", "retry-after",
}

-- The default response

local function find_string_end(json, opening)
  local at = json:find('["\\]', opening + 1)
  while at and json:sub(at, at) == "\\" do
    at = json:find('["\\]', at + 2)
  end
  return at
end

-- Envoy's Lua has no JSON parser. These functions find values by position and do not validate them.
local function skip_value(json, at)
  local scalar_end, depth = json:match("^[%w.+-]+()", at), 0
  if scalar_end or not json:match('^["{[]', at) then return scalar_end end
  while at do
    local char = json:sub(at, at)
    if char == '"' then
      at = find_string_end(json, at)
      if not at then return nil end
    else
      depth = depth + ((char == "{" or char == "[") and 1 or -1)
    end
    if depth == 0 then return at + 1 end
    at = json:find('["{}%[%]]', at + 1)
  end
end

local function opens(json, at, bracket)
  return at ~= nil and json:sub(at, at) == bracket
end

-- Returns the length of a list, or the sum of `weigh` over its items. Returns nil if it is empty,
-- malformed or not a list.
local function count_items(json, at, weigh)
  local items = 0
  at = opens(json, at, "[") and json:match("^%s*()", at + 1)
  while at do
    local after = skip_value(json, at)
    local weight = after and (not weigh and 1 or weigh(json, at))
    if not weight then return nil end
    items = items + weight
    if json:match("^%s*%]", after) then return items end
    at = json:match("^%s*,%s*()", after)
  end
end

-- Returns the position of each value of an object by key, and that of the first value.
local function read_object(json, at)
  local values, first = {}, nil
  at = opens(json, at, "{") and json:match('^%s*()"', at + 1)
  while at do
    local closing = find_string_end(json, at)
    local value = closing and json:match("^%s*:%s*()", closing + 1)
    local after = value and skip_value(json, value)
    if not after then return nil end
    values[json:sub(at + 1, closing - 1)], first = value, first or value
    if json:match("^%s*}", after) then return values, first end
    at = json:match('^%s*,%s*()"', after)
  end
end

-- Returns the rows of a KServe instance that is a whole table, or nil for any other value.
local function count_table(json, at)
  if json:match("^%[%s*{", at) then return count_items(json, at) end
  local columns, first = read_object(json, at)
  if not columns then return nil end
  for _, column in pairs(columns) do
    if not opens(json, column, json:sub(first, first)) then return nil end
  end
  local labelled, rows = read_object(json, first), 0
  if not labelled then return count_items(json, first) end
  for _ in pairs(labelled) do rows = rows + 1 end
  return rows
end

local function count_envelope(json, key, at)
  local members, first = read_object(json, at)
  if key == "dataframe_split" then return members and count_items(json, members.data) end
  if not members then return count_items(json, at, count_table) or count_items(json, at) end
  if opens(json, first, "[") then return count_items(json, first) end
  return 1
end

-- Returns the format, the row count and the position of the id. The rules are those of
-- sluice_serving/json_rows.py.
local function read_request(json)
  local start = json:match("^%s*()")
  local body = read_object(json, start)
  if not body then return "rows", count_items(json, start) end
  local tensor = opens(json, body.inputs, "[")
    and read_object(json, json:match("^%s*()", body.inputs + 1))
  if tensor and (opens(json, tensor.shape, "[") or opens(json, tensor.data, "[")) then
    local rows = tensor.shape and json:match("^%[%s*(%d+)%s*[,%]]", tensor.shape)
    return "v2", rows and tonumber(rows), body.id
  end
  for _, key in ipairs(ENVELOPES) do
    if opens(json, body[key], "[") or opens(json, body[key], "{") then
      return "rows", count_envelope(json, key, body[key]), body.id
    end
  end
  return "record", 1
end

local function quote(text)
  local escaped = text:gsub('[%c"\\]', function(char) return ("\\u%04x"):format(char:byte()) end)
  return '"' .. escaped .. '"'
end

local function build_default(deployment, default, request, reason)
  local format, rows, id_at = read_request(request.body)
  -- a row takes at least one byte, regardless of the declared shape
  if not rows or rows < 1 or rows > #request.body then return nil end
  if rows * (#default.literal + 1) > MAX_DEFAULT_BYTES then return nil end
  local header_id = request.headers["x-request-id"]
  local id = id_at and request.body:match('^"[^"]', id_at)
    and request.body:sub(id_at, find_string_end(request.body, id_at))
    or header_id and quote(header_id)
  local id_field, values = id and '"id":' .. id .. "," or "", default.literal:rep(rows, ",")
  if format ~= "v2" then
    local field = format == "record" and '"prediction":' .. values or '"predictions":[' .. values .. "]"
    return "{" .. field .. "," .. id_field .. '"fallback":"' .. reason .. '"}'
  end
  return table.concat({
    '{"model_name":"', deployment, '",', id_field,
    '"parameters":{"fallback":"', reason, '"},',
    '"outputs":[{"name":"prediction","shape":[', rows, '],"datatype":"', default.datatype,
    '","data":[', values, "]}]}",
  })
end

-- The request

-- Returns the path after the rewrite of paths.py, which the router applies only to the first try.
-- `server` is set on the routes for the predictions of a user's own server; see revision_routes.py.
local function rewrite_path(headers, server)
  local path, query = (headers:get(":path") or ""):match("^([^?]*)(.*)")
  if server then return server.path, query end
  local name = path:match("^/v1/models/([%w_-]+):predict$")
    or path:match("^/v2/models/([%w_-]+)/invocations$")
  return name and "/v2/models/" .. name .. "/infer" or path, query
end

local function can_repeat(headers, server)
  local length = tonumber(headers:get("content-length") or "")
  local is_inference = headers:get(":method") == "POST" and rewrite_path(headers):sub(-6) == "/infer"
  return (server or is_inference) and length and length > 0 and length <= MAX_BODY_BYTES
end

-- Any header can matter to a user's own server. The route removes these only from the first try.
local function copy_headers(headers)
  local kept = {}
  for name, value in pairs(headers) do
    kept[name] = kept[name] and kept[name] .. (name == "cookie" and "; " or ",") .. value or value
  end
  kept["origin"], kept["seldon-model"], kept["x-sluice-mirror"] = nil, nil, nil
  return kept
end

local function format_deadline(handle, timeout_ms)
  return ("%.0f"):format(tonumber(handle:timestampString()) + timeout_ms)
end

function envoy_on_request(handle)
  local outputs = handle:filterContext():get("outputs")
  local fallback = handle:filterContext():get("fallback")
  if outputs then handle:headers():replace("x-sluice-outputs", outputs) end
  local server = fallback and handle:filterContext():get("server")
  if not (fallback and can_repeat(handle:headers(), server)) then return end
  if handle:headers():get("x-sluice-fallback") then return end -- a tester; see preview.lua

  local buffer = handle:body(true)
  local body = buffer:getBytes(0, buffer:length())
  local is_binary = body:find("\0", 1, true) ~= nil -- metadata would be truncated at a NUL
  local headers = handle:headers()
  local kept = server and copy_headers(headers) or {}
  for _, name in ipairs(REQUEST_HEADERS) do kept[name] = headers:get(name) end
  kept[":path"] = table.concat({rewrite_path(headers, server)})
  handle:streamInfo():dynamicMetadata():set(NAMESPACE, "request", {
    headers = kept,
    body = is_binary and handle:base64Escape(body) or body,
    is_binary = is_binary,
    is_sticky = headers:get("x-seldon-route") ~= nil,
  })
  if fallback.timeout_ms then
    headers:replace("x-envoy-upstream-rq-timeout-ms", fallback.timeout_ms)
    headers:replace("x-sluice-deadline", format_deadline(handle, fallback.timeout_ms))
  end
end

-- The response

local function find_reason(headers)
  local status = tonumber(headers:get(":status"))
  if status == 504 then return "timeout" end
  if status >= 500 then return "error" end
  -- Seldon returns a plain 404 if no server has the model. A model server's 404 is JSON.
  if status == 404 and not (headers:get("content-type") or ""):find("json") then
    return "unavailable"
  end
end

local function find_failed_revision(headers)
  return (headers:get("x-seldon-route") or ""):match(":([%w-]+)_%d+:")
    or (headers:get("x-sluice-route") or ""):match("^[%w-]+$")
end

-- Returns the source, headers and body of the fallback response, or nothing if there is none.
local function find_answer(handle, request, reason, failed)
  local deployment = handle:filterContext():get("deployment")
  local fallback = handle:filterContext():get("fallback")
  local server = handle:filterContext():get("server")
  local timeout_ms = fallback.timeout_ms or server and server.timeout_ms or TIMEOUT_MS
  if request.is_binary then request.body = handle:base64Decode(request.body) end
  request.headers["x-sluice-fallback"] = reason
  for _, revision in ipairs(fallback.revisions) do
    if revision.name ~= failed then
      if not server then request.headers["seldon-model"] = revision.name end
      -- lets a server with a backlog skip requests that have timed out
      request.headers["x-sluice-deadline"] = format_deadline(handle, timeout_ms)
      -- raises while Envoy does not know the cluster yet
      local was_sent, headers, body = pcall(
        handle.httpCall, handle, revision.cluster, request.headers, request.body,
        {timeout_ms = timeout_ms, return_duplicate_headers = server ~= nil, send_xff = not server})
      if was_sent and headers[":status"]:find("^2") and body then
        return revision.name, headers, body
      end
    end
  end
  local body = fallback.default and build_default(deployment, fallback.default, request, reason)
  if body then
    return "default", {[":status"] = "200", ["content-type"] = "application/json"}, body
  end
end

local function count(handle, reason, source)
  local answer = not source and "none" or source == "default" and "default" or "previous"
  local name = ("sluice_fallbacks.deployment=%s.reason=%s.answer=%s"):format(
    handle:filterContext():get("deployment"), reason, answer)
  handle:stats():counter(name):inc()
end

local function replace_all_headers(headers, others)
  local names = {}
  for name in pairs(headers) do names[#names + 1] = name end
  for _, name in ipairs(names) do headers:remove(name) end
  for name, values in pairs(others) do
    for _, value in ipairs(type(values) == "table" and values or {values}) do
      headers:add(name, value)
    end
  end
end

function envoy_on_response(handle)
  local reason = find_reason(handle:headers())
  local kept = reason and handle:streamInfo():dynamicMetadata():get(NAMESPACE)
  if not kept then return end
  local server = handle:filterContext():get("server")
  -- a client must receive its own server's 404, and that of a removed revision to which it is pinned
  if reason == "unavailable" and (server or kept.request.is_sticky) then return end

  local failed = find_failed_revision(handle:headers())
  handle:body(true) -- buffers the whole body, so that it can be replaced
  local source, answer_headers, body = find_answer(handle, kept.request, reason, failed)
  count(handle, reason, source)
  if not source then return end

  handle:body(true):setBytes(body)
  local headers = handle:headers()
  if server then
    replace_all_headers(headers, answer_headers)
  else
    for _, name in ipairs(RESPONSE_HEADERS) do
      local value = answer_headers[name]
      if value then headers:replace(name, value) else headers:remove(name) end
    end
  end
  headers:replace("content-length", #body)
  headers:remove("transfer-encoding")
  headers:remove("x-sluice-route")
  headers:remove("x-seldon-route")
  headers:replace("x-sluice-fallback", source)
  if failed then headers:replace("x-sluice-failed", failed) end
end
