# Checks the model on each pull request, and deploys it to staging after a merge.
# Created by `sluice init --ci github`. You can edit this file.
#
# Secrets of the environment `staging`, which you should restrict to the default branch:
#   STAGING_KUBECONFIG   required; its context selects the namespace
#   SLUICE_SIGNING_KEY   optional; signs the package
# Repository secrets, so that pull requests can be compared with the champion:
#   MLFLOW_TRACKING_URI and MLFLOW_TRACKING_TOKEN, or REGISTRY_KUBECONFIG
# A repository secret, if Sluice is installed from a private repository:
#   SLUICE_INSTALL_TOKEN   an access token that can only read that repository
name: Sluice @NAME@

on:
  pull_request:
  push:
    branches: ["**"] # a filter cannot refer to the default branch, so the job checks it

permissions: {}

concurrency:
  group: sluice-@NAME@-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  SLUICE_REQUIREMENT: @REQUIREMENT@ # what pip installs, such as "sluice @ git+URL@COMMIT"
  SLUICE_PROJECT: @PROJECT@

jobs:
  # This job runs the code of the pull request, so its token cannot write.
  check:
    if: github.event_name == 'pull_request'
    runs-on: ubuntu-latest
    timeout-minutes: 60
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.14"
      - name: Install Sluice
        env:
          SLUICE_INSTALL_TOKEN: ${{ secrets.SLUICE_INSTALL_TOKEN }}
        run: |
          requirement="${SLUICE_REQUIREMENT:?set it in the workflow file}"
          if [ -n "$SLUICE_INSTALL_TOKEN" ]; then
            requirement="${requirement/git+ssh:\/\/git@/git+https://}"
            requirement="${requirement/git+https:\/\//git+https://x-access-token:$SLUICE_INSTALL_TOKEN@}"
          fi
          pip install "$requirement"
      - name: Validate the data, train, and compare with the champion
        env: # forks get no secrets, and are checked without the champion
          MLFLOW_TRACKING_URI: ${{ secrets.MLFLOW_TRACKING_URI }}
          MLFLOW_TRACKING_TOKEN: ${{ secrets.MLFLOW_TRACKING_TOKEN }}
          REGISTRY_KUBECONFIG: ${{ secrets.REGISTRY_KUBECONFIG }}
        run: |
          (umask 077 && printf '%s' "$REGISTRY_KUBECONFIG" > "$RUNNER_TEMP/kubeconfig")
          sluice ci check -f "$SLUICE_PROJECT" ${REGISTRY_KUBECONFIG:+--kubeconfig "$RUNNER_TEMP/kubeconfig"}
      - name: Show the report
        if: ${{ !cancelled() && hashFiles('build/report/report.md') != '' }}
        run: cat build/report/report.md >> "$GITHUB_STEP_SUMMARY"
      - uses: actions/upload-artifact@v6
        if: ${{ !cancelled() }}
        with:
          name: sluice-report
          path: build/report
          overwrite: true
          retention-days: 14

  # This job can write, so it runs no code of the pull request. A fork's token is read-only.
  comment:
    needs: check
    if: >-
      !cancelled() && github.event_name == 'pull_request'
      && github.event.pull_request.head.repo.full_name == github.repository
    runs-on: ubuntu-latest
    timeout-minutes: 15
    permissions:
      pull-requests: write
    steps:
      - uses: actions/setup-python@v6
        with:
          python-version: "3.14"
      - name: Install Sluice
        env:
          SLUICE_INSTALL_TOKEN: ${{ secrets.SLUICE_INSTALL_TOKEN }}
        run: |
          requirement="${SLUICE_REQUIREMENT:?set it in the workflow file}"
          if [ -n "$SLUICE_INSTALL_TOKEN" ]; then
            requirement="${requirement/git+ssh:\/\/git@/git+https://}"
            requirement="${requirement/git+https:\/\//git+https://x-access-token:$SLUICE_INSTALL_TOKEN@}"
          fi
          pip install "$requirement"
      - uses: actions/download-artifact@v7
        continue-on-error: true # the comment then states that there is no report
        with:
          name: sluice-report
          path: build/report
      - name: Post the report
        env:
          GITHUB_TOKEN: ${{ github.token }}
          COMMIT: ${{ github.event.pull_request.head.sha }}
        run: sluice ci comment @NAME@ --commit "$COMMIT"

  deploy:
    if: >-
      github.event_name == 'push'
      && github.ref == format('refs/heads/{0}', github.event.repository.default_branch)
    runs-on: ubuntu-latest
    timeout-minutes: 60
    environment: staging
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.14"
      - name: Install Sluice
        env:
          SLUICE_INSTALL_TOKEN: ${{ secrets.SLUICE_INSTALL_TOKEN }}
        run: |
          requirement="${SLUICE_REQUIREMENT:?set it in the workflow file}"
          if [ -n "$SLUICE_INSTALL_TOKEN" ]; then
            requirement="${requirement/git+ssh:\/\/git@/git+https://}"
            requirement="${requirement/git+https:\/\//git+https://x-access-token:$SLUICE_INSTALL_TOKEN@}"
          fi
          pip install "$requirement"
      - name: Validate the data, train, and compare with the champion
        env:
          STAGING_KUBECONFIG: ${{ secrets.STAGING_KUBECONFIG }}
        run: |
          : "${STAGING_KUBECONFIG:?add this secret to the environment staging}"
          (umask 077 && printf '%s' "$STAGING_KUBECONFIG" > "$RUNNER_TEMP/kubeconfig")
          sluice ci check -f "$SLUICE_PROJECT" --kubeconfig "$RUNNER_TEMP/kubeconfig"
      - name: Show the report
        if: ${{ !cancelled() && hashFiles('build/report/report.md') != '' }}
        run: cat build/report/report.md >> "$GITHUB_STEP_SUMMARY"
      - name: Sign and deploy to staging
        env:
          SLUICE_SIGNING_KEY: ${{ secrets.SLUICE_SIGNING_KEY }}
        run: sluice ci deploy -f "$SLUICE_PROJECT" --kubeconfig "$RUNNER_TEMP/kubeconfig"
