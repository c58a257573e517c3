# For GitHub Actions and Gitea Actions. The mesh fetches the repository itself, so no job checks it out.
name: mesh
on:
  pull_request:
  push:
    branches: [main]
permissions: {}
concurrency: mesh-${{ github.ref }}
defaults:
  run:
    shell: bash # with pipefail

jobs:
  plan:
    if: github.event_name == 'pull_request'
    runs-on: ubuntu-latest
    container: registry.example.org/mesh-ci # your image with bash, mesh and sops
    env:
      MESH_PLAN_CONTEXT: ${{ secrets.MESH_PLAN_CONTEXT }}
    steps:
      - run: |
          export MESH_CONTEXT=$(mktemp)
          printf %s "$MESH_PLAN_CONTEXT" > "$MESH_CONTEXT"
          mesh plan --ref "$GITHUB_REF" --prune -o markdown | tee -a "$GITHUB_STEP_SUMMARY"

  prepare:
    if: github.event_name == 'push'
    runs-on: ubuntu-latest
    container: registry.example.org/mesh-ci
    environment: production
    env:
      MESH_PUSH_CONTEXT: ${{ secrets.MESH_PUSH_CONTEXT }}
      SOPS_AGE_KEY: ${{ secrets.SOPS_AGE_KEY }}
    outputs:
      hash: ${{ steps.plan.outputs.PLAN_HASH }}
    steps:
      - id: plan
        run: |
          export MESH_CONTEXT=$(mktemp)
          printf %s "$MESH_PUSH_CONTEXT" > "$MESH_CONTEXT"
          mesh build --behind
          mesh apply --behind --prune -y
          mesh build --behind
          mesh plan | tee plan.txt
          sed -n 's/^plan hash: /PLAN_HASH=/p' plan.txt >> "$GITHUB_OUTPUT"

  push:
    needs: prepare
    runs-on: ubuntu-latest
    container: registry.example.org/mesh-ci
    environment: production
    env:
      MESH_PUSH_CONTEXT: ${{ secrets.MESH_PUSH_CONTEXT }}
      PLAN_HASH: ${{ needs.prepare.outputs.hash }}
    steps:
      - run: |
          export MESH_CONTEXT=$(mktemp)
          printf %s "$MESH_PUSH_CONTEXT" > "$MESH_CONTEXT"
          mesh push --behind -y --expect "$PLAN_HASH"
