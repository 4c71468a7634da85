# Add to values.yaml for the web console. The API server must trust the same OIDC client.
front:
  hosts:
    console: console.example.com
