# shellcheck shell=bash
# Functions that all steps of scripts/run use.
node=n1
stamp=$(date -u +%Y-%m-%dT%H:%M:%SZ)

step() { printf '\n== %s\n' "$*"; }
show() { echo "\$ $*"; "$@"; }
fail() { echo "run: $*" >&2; echo "hint: logs are in $dir/node/state" >&2; exit 1; }
mesh() { bin/mesh --context "$dir/operator.json" --yes "$@"; }
request() { curl -fsS --max-time 60 --noproxy '*' "$@"; }
runs_in_containers() { [ -f "$dir/node/state/config.json" ] && [ ! -f "$dir/genesis/services" ]; }

# This includes the user's own modules, so a partial failure (exit code 4) is not fatal.
for_all_behind() { show mesh "$1" --behind "${@:2}" || [ $? -eq 4 ]; }

# Runs git in the examples' clone, without the user's hooks or signing.
examples_git() {
  GIT_CONFIG_NOSYSTEM=1 GIT_CONFIG_GLOBAL=/dev/null git -C "$work" -c user.name=you -c user.email=you@localhost "$@"
}

# Creates a repository on the mesh's git server, and its clone in $work.
create_repository() {
  work=$dir/examples
  mkdir -p "$work"
  [ -d "$repositories/examples.git" ] || examples_git init -q --bare --initial-branch=main "$repositories/examples.git"
  if [ ! -d "$work/.git" ]; then
    examples_git init -q --initial-branch=main
    examples_git remote add origin "$repositories/examples.git"
  fi
  scripts/git-identity "$work" # for the user's own commits
  # Save the user's uncommitted changes before the examples overwrite them.
  examples_git add -A
  examples_git diff --cached --quiet || examples_git commit -qm "Save local changes"
  if examples_git ls-remote --exit-code origin main >/dev/null; then examples_git pull -q --no-rebase --no-edit origin main; fi
}

watch_repository() {
  local seen_by_catalogue=$repositories
  if runs_in_containers; then seen_by_catalogue=/var/lib/mesh/repositories; fi
  show mesh repo add "$git_url/examples.git" --watch "$seen_by_catalogue/examples.git"
}

copy_examples() {
  local module
  for module in "$@"; do
    rm -rf "${work:?}/$module"
    cp -R "examples/$module" "$work/$module"
  done
}

commit() {
  echo "\$ git commit -am '$1' && git push"
  examples_git add -A
  examples_git commit -qm "$1"
  examples_git push -qu origin main
}

# Waits until the catalogue has noticed a commit to the module.
await_behind() {
  local end=$((SECONDS + 60)) head
  head=$(examples_git rev-parse --short=12 HEAD)
  until grep -qE "^$1 +$head" <<<"$(mesh behind)"; do
    [ $SECONDS -lt $end ] || { mesh repo ls; fail "the catalogue did not notice commit $head"; }
    sleep 0.2
  done
  show mesh behind
}
