# Runs the cluster quickstart on kind with each backend, using the published third-party images.
name: kind

on:
  pull_request:
    paths: [.github/workflows/kind.yaml, Makefile, "helm/**", "tools/images/**"]
  push:
    branches: [main]
  schedule:
    - cron: "47 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: kind-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  demo:
    # The cluster needs 4 CPUs. In a private repository, set the variable KIND_RUNNER to a larger runner.
    runs-on: ${{ vars.KIND_RUNNER || 'ubuntu-24.04' }} # has Docker, Helm and Python
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        backend: [SeldonV2, Kubernetes]
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Free disk space for the images
        if: runner.environment == 'github-hosted'
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      - name: Install the expected versions of kind and kubectl
        run: |
          kind=$(sed -n 's/^kind=//p' helm/kind/up.sh)
          kubectl=$(sed -n 's/^kubectl=//p' helm/kind/up.sh)
          mkdir -p "$RUNNER_TEMP/bin"
          cd "$RUNNER_TEMP/bin"
          curl -fsSL --retry 3 -o kind "https://kind.sigs.k8s.io/dl/v$kind/kind-linux-amd64"
          curl -fsSL --retry 3 -o kubectl "https://dl.k8s.io/release/v$kubectl/bin/linux/amd64/kubectl"
          chmod +x kind kubectl
          pwd >>"$GITHUB_PATH"
      - name: Create the cluster
        timeout-minutes: 50
        run: make kind-up BACKEND=${{ matrix.backend }}
      - name: Run the demo
        timeout-minutes: 55
        run: .venv/bin/sluice demo -n sluice
      - name: Collect diagnostics
        if: failure()
        run: |
          set +e
          .venv/bin/sluice doctor -n sluice
          kubectl get pods,events --namespace sluice
          kind export logs build/kind-logs --name sluice
      - uses: actions/upload-artifact@v4
        if: ${{ !cancelled() }}
        with:
          name: kind-${{ matrix.backend }}
          path: |
            build/demo/report.html
            build/demo/summary.json
            build/kind-logs
          retention-days: 14
