# Runs all tests, publishes the images and the chart to GitHub's registry, and attaches the chart and the wheel to a release.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

concurrency: release

jobs:
  test:
    uses: ./.github/workflows/test.yaml

  release:
    needs: test
    permissions:
      contents: write
      packages: write
    runs-on: ubuntu-24.04 # has Docker, Helm and Python 3.12
    timeout-minutes: 45
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Check that the tag matches the version
        run: |
          version=$(sed -n 's/^version = "\(.*\)"/\1/p' pyproject.toml)
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but pyproject.toml has version $version."
            exit 1
          fi
      - name: Log in to the registry
        run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
      - name: Build the wheel
        run: make wheel
      - name: Push the images and the chart
        run: tools/release/push "ghcr.io/${GITHUB_REPOSITORY_OWNER,,}"
      - name: Create the release
        run: |
          case $GITHUB_REF_NAME in *-*) early=true ;; *) early=false ;; esac
          gh release create "$GITHUB_REF_NAME" build/wheel/*.whl build/chart/*.tgz --verify-tag --prerelease="$early" \
            --notes "See the [changelog]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
