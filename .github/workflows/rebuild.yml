# Releases the latest release's commit again, as the next patch version, when Debian has updated one of its servers.
# This workflow has been checked with actionlint, but has not run on a forge.
name: rebuild

on:
  schedule:
    - cron: "17 4 * * *"
  workflow_dispatch:

permissions: {}

concurrency: rebuild

env:
  GH_REPO: ${{ github.repository }}

jobs:
  compare:
    runs-on: ubuntu-24.04
    container: debian:13 # for Debian's keyring
    timeout-minutes: 15
    permissions:
      contents: write # to create the tag
      actions: write # to start the release, which a tag from this token does not
    steps:
      - run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates gh git
      - name: Find the latest release
        id: latest
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release list --json tagName,isLatest --jq '.[] | select(.isLatest) | "tag=" + .tagName' >>"$GITHUB_OUTPUT"
      - uses: actions/checkout@v5
        id: checkout
        if: steps.latest.outputs.tag
        with:
          ref: ${{ steps.latest.outputs.tag }}
          persist-credentials: false
      - run: scripts/rebuild-release "$TAG" "$COMMIT"
        if: steps.latest.outputs.tag
        env:
          GH_TOKEN: ${{ github.token }}
          TAG: ${{ steps.latest.outputs.tag }}
          COMMIT: ${{ steps.checkout.outputs.commit }}
