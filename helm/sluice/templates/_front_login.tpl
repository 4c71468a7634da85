{{- /* front.loginFilters LOGIN: turn a browser session into a JWT, verify the JWT, and check its claims.
       sluice_operator/gateway/policy.py recognizes the same providers for the gateway. */ -}}
{{- define "front.loginFilters" -}}
{{- $audiences := prepend .audiences .clientId | uniq }}
{{- /* Cognito's access tokens have `client_id` instead of `aud`, so the RBAC filter checks the audience. */}}
{{- $omitsAudience := regexMatch `^https://(issuer-)?cognito-idp\.[a-z0-9-]+\.amazonaws\.com/` .issuer -}}
- name: oauth2
  typed_config:
    "@type": type.googleapis.com/envoy.extensions.filters.http.oauth2.v3.OAuth2
    config:
      authorization_endpoint: {{ quote .authorizationEndpoint }}
      token_endpoint: {uri: {{ quote .tokenEndpoint }}, cluster: token, timeout: 10s}
      end_session_endpoint: {{ quote .endSessionEndpoint }}
      auth_type: BASIC_AUTH
      auth_scopes: {{ prepend .scopes "openid" | uniq | toJson }}
      credentials:
        client_id: {{ quote .clientId }}
        token_secret: {name: client-secret}
        hmac_secret: {name: cookie-secret}
      redirect_uri: "https://%REQ(:authority)%/oauth2/callback"
      redirect_path_matcher: {path: {exact: /oauth2/callback}}
      signout_path: {path: {exact: /oauth2/signout}}
      # An access token might not be a JWT, or might have a different audience.
      forward_id_token: {header: x-sluice-id-token}
      disable_access_token_set_cookie: true
      use_refresh_token: {{ .refresh }}
      token_cookie_chunking: {}
      cookie_configs:
        {{- range list "oauth_hmac" "oauth_expires" "id_token" "refresh_token" "oauth_nonce" "code_verifier" }}
        {{ . }}_cookie_config: {same_site: LAX}
        {{- end }}
      pass_through_matcher: [{name: authorization, string_match: {prefix: "Bearer "}}]
      # API clients and page scripts cannot complete a login form.
      deny_redirect_matcher:
        - {name: accept, string_match: {contains: text/html}, invert_match: true, treat_missing_header_as_empty: true}
        # A redirect would drop the form, and the user would not learn that it had no effect.
        - {name: ":method", string_match: {exact: POST}}
- name: jwt
  typed_config:
    "@type": type.googleapis.com/envoy.extensions.filters.http.jwt_authn.v3.JwtAuthentication
    providers:
      provider:
        issuer: {{ quote .issuer }}
        audiences: {{ $omitsAudience | ternary list $audiences | toJson }}
        require_expiration: true
        clock_skew_seconds: 10
        from_headers: [{name: authorization, value_prefix: "Bearer "}, {name: x-sluice-id-token}]
        # The routes remove these headers where the service does not need them.
        forward: true
        payload_in_metadata: claims
        normalize_payload_in_metadata: {space_delimited_claims: [scope, scp]}
        remote_jwks:
          http_uri: {uri: {{ quote .jwksUri }}, cluster: jwks, timeout: 5s}
          # Envoy fetches the keys 5 seconds before this ends. Dex signs with a key as soon as it publishes it.
          cache_duration: 15s
          async_fetch: {fast_listener: true, failed_refetch_duration: 10s}
    rules: [{match: {prefix: ""}, requires: {provider_name: provider}}]
- name: rbac
  typed_config:
    "@type": type.googleapis.com/envoy.extensions.filters.http.rbac.v3.RBAC
    rules:
      action: ALLOW
      policies:
        named:
          permissions: [{any: true}]
          principals:
            - and_ids:
                ids:
                  {{- if $omitsAudience }}
                  - {{ include "front.hasAudience" $audiences | fromYaml | toJson }}
                  {{- end }}
                  - {{ include "front.isListed" . | fromYaml | toJson }}
{{- end }}

{{- /* front.hasAudience AUDIENCES: a principal with one of them in `aud`, or else in `client_id`. */ -}}
{{- define "front.hasAudience" -}}
or_ids:
  ids:
    - {{ include "front.claimHas" (list "aud" .) }}
    - and_ids:
        ids:
          - not_id: {{ include "front.hasClaim" "aud" }}
          - {{ include "front.claimHas" (list "client_id" .) }}
{{- end }}

{{- /* front.isListed LOGIN: a principal that is in one of the groups, or is one of the users. */ -}}
{{- define "front.isListed" -}}
or_ids:
  ids:
    {{- with .groups }}
    - {{ include "front.claimHas" (list $.groupsClaim .) }}
    {{- end }}
    {{- with .users }}
    - and_ids:
        ids:
          - {{ include "front.claimIs" (list $.userClaim . (has $.userClaim (list "email" "upn"))) }}
          {{- if eq $.userClaim "email" }}
          - {{ include "front.hasVerifiedEmail" $.issuer | fromYaml | toJson }}
          {{- end }}
    {{- end }}
{{- end }}

{{- /* front.hasVerifiedEmail ISSUER: Entra ID, whose tokens have `tid`, sends `xms_edov` instead of `email_verified`, and
       only on request. Other providers that send neither, such as Okta, are trusted. */ -}}
{{- define "front.hasVerifiedEmail" -}}
{{- $entra := `^https://(login\.microsoftonline\.(com|us)|login\.partner\.microsoftonline\.cn|sts\.windows\.net|sts\.chinacloudapi\.cn|[^/]+\.(ciamlogin|b2clogin)\.com)/` }}
{{- $true := fromYaml "or_match: {value_matchers: [{bool_match: true}, {double_match: {exact: 1}}, {string_match: {safe_regex: {regex: '(?i)true|1'}}}]}" -}}
or_ids:
  ids:
    - {{ include "front.claim" (list "email_verified" (list $true)) }}
    - and_ids:
        ids:
          - not_id: {{ include "front.hasClaim" "email_verified" }}
          - {{ include "front.claim" (list "xms_edov" (list $true)) }}
    {{- if not (regexMatch $entra .) }}
    - and_ids:
        ids:
          {{- range list "email_verified" "xms_edov" "tid" }}
          - not_id: {{ include "front.hasClaim" . }}
          {{- end }}
    {{- end }}
{{- end }}

{{- /* front.claimIs (list CLAIM VALUES IGNORE_CASE): a principal whose claim is one of the strings. */ -}}
{{- define "front.claimIs" -}}
{{- $matchers := list }}
{{- range index . 1 }}
{{- $matchers = append $matchers (dict "string_match" (dict "exact" . "ignore_case" (index $ 2))) }}
{{- end }}
{{- include "front.claim" (list (index . 0) $matchers) }}
{{- end }}

{{- /* front.claimHas (list CLAIM VALUES): a principal whose claim is one of the strings, or a list with one of them. */ -}}
{{- define "front.claimHas" -}}
{{- $matchers := list }}
{{- range index . 1 }}
{{- $name := dict "string_match" (dict "exact" .) }}
{{- $matchers = concat $matchers (list $name (dict "list_match" (dict "one_of" $name))) }}
{{- end }}
{{- include "front.claim" (list (index . 0) $matchers) }}
{{- end }}

{{- /* front.hasClaim CLAIM: a principal whose token has the claim, with any value except null. */ -}}
{{- define "front.hasClaim" -}}
{and_ids: {ids: [{{ include "front.claim" (list . (list (dict "present_match" true))) }}, {not_id: {{ include "front.claim" (list . (list (dict "null_match" dict))) }}}]}}
{{- end }}

{{- /* front.claim (list CLAIM MATCHERS): a principal whose verified token has a claim that satisfies one of the matchers.
       A name with dots is either one claim, like Auth0's URLs, or a path, like Keycloak's `realm_access.roles`. */ -}}
{{- define "front.claim" -}}
{{- $name := index . 0 }}{{- $matchers := index . 1 }}
{{- $value := gt (len $matchers) 1 | ternary (dict "or_match" (dict "value_matchers" $matchers)) (first $matchers) }}
{{- $ids := list }}
{{- range list (list $name) (splitList "." $name | compact | default (list $name)) | uniq }}
{{- $path := list }}
{{- range prepend . "claims" }}{{ $path = append $path (dict "key" .) }}{{ end }}
{{- $matcher := dict "filter" "envoy.filters.http.jwt_authn" "path" $path "value" $value }}
{{- $ids = append $ids (dict "sourced_metadata" (dict "metadata_matcher" $matcher)) }}
{{- end }}
{{- dict "or_ids" (dict "ids" $ids) | toJson }}
{{- end }}

{{- /* front.refusals LOGIN: replace Envoy's error messages with ones that explain what to do. The first match wins. */ -}}
{{- define "front.refusals" -}}
{{- $denied := "response.code_details.contains('rbac_access_denied')" }}
{{- $claims := "metadata.filter_metadata['envoy.filters.http.jwt_authn'].claims" }}
{{- $switch := "To switch accounts, log out at the provider and open /oauth2/signout." }}
{{- $causes := "This account is not in front.login.groups or front.login.users, or its ID token lacks that claim." }}
{{- if and .users (eq .userClaim "email") }}
{{- $causes = print $causes " An email address must be verified, which requires the optional claim xms_edov with Entra ID." }}
{{- end }}
{{- $replies := list
  (list (printf "%s && ('hasgroups' in %s || 'groups' in %s['_claim_names'])" $denied $claims $claims) "Access denied. The provider omitted the groups, because this account has too many. In Entra ID, send only the groups assigned to the application, or use app roles with front.login.groupsClaim: roles.")
  (list $denied (printf "Access denied. %s %s" $causes $switch))
  (list "response.code_details.contains('Jwt_is_missing')" "The OIDC provider sent no ID token. Open /oauth2/signout and log in again. If this recurs, set front.login.refresh to false.")
  (list "response.code_details.contains('Jwt_is_expired')" "The token has expired. In a browser, open /oauth2/signout and log in again.")
  (list "response.code_details.contains('not allowed') && 'accept' in request.headers && request.headers['accept'].contains('text/html')" "Your session has expired, so nothing was changed. Go back, reload the page to log in, and submit the form again.")
  (list "response.code_details.contains('not allowed')" "Not logged in. Open this address in a browser, or send the header Authorization: Bearer TOKEN.")
-}}
mappers:
  {{- range $replies }}
  - filter:
      extension_filter:
        name: cel
        typed_config:
          "@type": type.googleapis.com/envoy.extensions.access_loggers.filters.cel.v3.ExpressionFilter
          expression: {{ first . | quote }}
    body: {inline_string: {{ last . | quote }}}
  {{- end }}
{{- end }}
