# Checks the model on each merge request, and deploys it to staging after a merge.
# Created by `sluice init --ci gitlab`. You can edit this file.
#
# Protected CI/CD variables of type File, with the environment scope `staging`:
#   STAGING_KUBECONFIG    required; its context selects the namespace
#   SLUICE_SIGNING_KEY    optional; signs the package
# A masked variable with the environment scope `sluice-comment`:
#   SLUICE_GITLAB_TOKEN   optional; a project or personal access token of a Reporter, scope api
# Variables so that merge requests can be compared with the champion:
#   MLFLOW_TRACKING_URI and MLFLOW_TRACKING_TOKEN, or REGISTRY_KUBECONFIG (type File)
# A masked variable, if Sluice is installed from a private repository:
#   SLUICE_INSTALL_TOKEN  an access token that can only read that repository
.sluice-@NAME@:
  image: python:3.14
  timeout: 1h
  variables:
    SLUICE_REQUIREMENT: @REQUIREMENT@ # what pip installs, such as "sluice @ git+URL@COMMIT"
    SLUICE_PROJECT: @PROJECT@
  before_script:
    - |
      requirement="${SLUICE_REQUIREMENT:?set it in the pipeline file}"
      if [ -n "$SLUICE_INSTALL_TOKEN" ]; then
        requirement="${requirement/git+ssh:\/\/git@/git+https://}"
        requirement="${requirement/git+https:\/\//git+https://x-access-token:$SLUICE_INSTALL_TOKEN@}"
      fi
      pip install "$requirement"

# A fork's pipeline has none of the variables, and is checked without the champion.
sluice-@NAME@-check:
  extends: .sluice-@NAME@
  stage: test
  interruptible: true
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event"
  script:
    - sluice ci check -f "$SLUICE_PROJECT" ${REGISTRY_KUBECONFIG:+--kubeconfig "$REGISTRY_KUBECONFIG"}
  artifacts:
    when: always
    paths: [build/report]
    expire_in: 14 days

# Only this job gets the token, and it runs no code of the merge request.
sluice-@NAME@-comment:
  extends: .sluice-@NAME@
  stage: test
  needs: [sluice-@NAME@-check]
  resource_group: sluice-@NAME@-comment
  environment:
    name: sluice-comment
    action: access
  variables:
    GIT_STRATEGY: none
  rules:
    - if: >-
        $CI_PIPELINE_SOURCE == "merge_request_event"
        && $CI_MERGE_REQUEST_SOURCE_PROJECT_ID == $CI_MERGE_REQUEST_PROJECT_ID
      when: always
  script:
    - |
      if [ -z "$SLUICE_GITLAB_TOKEN" ]; then
        echo "SLUICE_GITLAB_TOKEN is not set, so the report is only an artifact of the check" >&2
        exit 0
      fi
      sluice ci comment @NAME@ --commit "${CI_MERGE_REQUEST_SOURCE_BRANCH_SHA:-$CI_COMMIT_SHA}"
  after_script:
    - rm -rf build/report # without a checkout, a runner could keep it for the next job

sluice-@NAME@-deploy:
  extends: .sluice-@NAME@
  stage: deploy
  resource_group: sluice-@NAME@-staging
  environment:
    name: staging
  rules:
    - if: $CI_PIPELINE_SOURCE == "push" && $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
  script:
    - ': "${STAGING_KUBECONFIG:?add this variable with the environment scope staging}"'
    - sluice ci check -f "$SLUICE_PROJECT" --kubeconfig "$STAGING_KUBECONFIG"
    - sluice ci deploy -f "$SLUICE_PROJECT" --kubeconfig "$STAGING_KUBECONFIG"
  artifacts:
    when: always
    paths: [build/report]
    expire_in: 14 days
