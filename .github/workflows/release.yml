# Publishes the output of `make packages` for a tag such as v1.2.3. This workflow has been checked with actionlint,
# but has not run on a forge. Set the repository variable MAINTAINER to "Name <address>" for the Debian packages.
name: release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]
  workflow_dispatch: # for a tag; see rebuild.yml

permissions: {}

jobs:
  # The whole check outlasts a hosted runner. It needs a Debian machine on which the runner is root, and skips the stages that
  # this commit has already passed there.
  check:
    if: github.ref_type == 'tag'
    runs-on: [self-hosted, linux]
    timeout-minutes: 1440
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the compatibility tests install earlier releases
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false
      - run: make check-release

  build:
    if: github.ref_type == 'tag'
    runs-on: ubuntu-24.04
    container: debian:12 # for apt and dpkg; scripts/sysroot chooses the images' Debian release
    timeout-minutes: 90
    permissions:
      contents: read
    steps:
      - run: apt-get update && apt-get install --yes --no-install-recommends busybox-static ca-certificates git make zip
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false
      - run: make packages VERSION="$GITHUB_REF_NAME"
        env:
          MAINTAINER: ${{ vars.MAINTAINER }}
          RELEASE_URL: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ github.ref_name }}
      - uses: actions/upload-artifact@v6
        with:
          name: dist
          path: dist/
          compression-level: 0
          if-no-files-found: error
          retention-days: 3 # outlasts the check

  # Tests the files that will be published. A rebuild's commit has passed the check already, but with other servers.
  test:
    needs: [check, build]
    runs-on: [self-hosted, linux]
    timeout-minutes: 480
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false
      - uses: actions/download-artifact@v7
        with:
          name: dist
          path: ${{ runner.temp }}/dist
      - run: make test-long GROUP=packages
        env:
          MESH_TEST_RELEASE: ${{ runner.temp }}/dist
          SKIPS: expected

  publish:
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      id-token: write
      attestations: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: dist
      - run: sha256sum --check --strict SHA256SUMS
      # Signs SHA256SUMS, for `gh attestation verify`. Most plans offer this only to public repositories.
      - uses: actions/attest-build-provenance@v3
        if: ${{ !github.event.repository.private }}
        with:
          subject-path: SHA256SUMS
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          url=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/download/$GITHUB_REF_NAME
          notes=$(printf 'Install as root:\n\n    RELEASE=%s\n    %s\n' "$url" "curl -fsSL \$RELEASE/install.sh | sh -s -- \$RELEASE")
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "Mesh $GITHUB_REF_NAME" --notes "$notes" ./*
