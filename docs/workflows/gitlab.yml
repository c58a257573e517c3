default:
  image: registry.example.org/mesh-ci # your image with bash, mesh and sops
variables:
  GIT_STRATEGY: none # the mesh fetches the repository itself

plan:
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event"
  script:
    - |
      set -eo pipefail
      export MESH_CONTEXT=$(mktemp)
      printf %s "$MESH_PLAN_CONTEXT" > "$MESH_CONTEXT"
      mesh plan --ref "$CI_MERGE_REQUEST_REF_PATH" --prune -o markdown | tee plan.md
  artifacts:
    when: always
    expose_as: Mesh plan
    paths: [plan.md]

prepare:
  stage: build
  rules:
    - if: $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
  resource_group: mesh
  script:
    - |
      set -eo pipefail
      export MESH_CONTEXT=$(mktemp)
      printf %s "$MESH_PUSH_CONTEXT" > "$MESH_CONTEXT"
      mesh build --behind
      mesh apply --behind --prune -y
      mesh build --behind
      mesh plan | tee plan.txt
      sed -n 's/^plan hash: /PLAN_HASH=/p' plan.txt > plan.env
  artifacts:
    reports:
      dotenv: plan.env

push:
  stage: deploy
  needs: [prepare]
  rules:
    - if: $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
  resource_group: mesh
  script:
    - |
      export MESH_CONTEXT=$(mktemp)
      printf %s "$MESH_PUSH_CONTEXT" > "$MESH_CONTEXT"
      mesh push --behind -y --expect "$PLAN_HASH"
