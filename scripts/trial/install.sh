# shellcheck shell=bash
# The steps of scripts/run that install the mesh. It starts without an engine on every machine, because the loop needs none, and
# BuildKit and the images take minutes.
export MESH_HOST_PROTECT=off # hold no disk reserve on a workstation

# Sets $dir, and $no_containers to the reason if containers cannot run.
check_machine() {
  scripts/machine debian go
  no_containers=$(scripts/machine containers) || true
  if [ -d .mesh ] && [ ! -O .mesh ]; then
    echo "make: the trial in .mesh belongs to $(stat -Lc %U .mesh)" >&2
    echo "hint: run make as that user, or first remove the trial with make clean as that user" >&2
    exit 1
  fi
  dir=$(scripts/meshdir)
  # A trial holds the ports of the examples that it has deployed.
  [ -d .mesh/examples/page ] || scripts/machine 127.0.0.1:8084
  [ -d .mesh/examples/uploads ] || [ -n "$no_containers" ] || scripts/machine 127.0.0.1:{8443,8480} '*:'{5432,8081,8082,8083}
}

install_packages_and_compile() {
  [ "$(id -u)" -eq 0 ] || scripts/deps trial # it can only name what is missing, and must do that first
  step "compiling Mesh"
  make --no-print-directory build PROGRAMS='mesh mesh-host mesh-registry mesh-genesis' 2> >(grep --line-buffered -v '^go: downloading' >&2) &
  local compiler=$!
  scripts/deps trial
  wait $compiler
}

# Sets $socket and $address, or $no_containers.
start_engine() {
  address=127.0.0.1
  if [ -z "$no_containers" ] && grep -qsx "address=$address" "$dir/addresses.sh"; then
    no_containers="this trial was installed without an engine; run make clean to start again"
  fi
  if [ -z "$no_containers" ]; then
    socket=$(scripts/engine start "$dir/engine" 2>&1) || no_containers=$socket
    socket=${socket##*$'\n'}
  fi
  if [ -n "$no_containers" ]; then
    if runs_in_containers; then echo "run: this trial runs in containers, but: $no_containers" >&2; exit 1; fi
    return
  fi
  address=$(ip -4 -o address show docker0 | awk -F '[ /]+' '{ print $4; exit }')
  close_ports
}

# Closes the examples' and the installer's ports. Until the installer has chosen its own, that is every port that it may choose.
close_ports() {
  local chosen=(7400:8401)
  if [ -f "$dir/genesis/ports.json" ]; then mapfile -t chosen < <(grep -oE '[0-9]+' "$dir/genesis/ports.json"); fi
  scripts/network close "$dir/engine" "$address" 5432 8081:8083 "${chosen[@]}"
}

# Uses the time in which the loop waits for servers. timeout passes a signal on to all of a command's processes.
prepare_containers_meanwhile() {
  timeout 1h nice -n 19 scripts/base-image >/dev/null &
  base_image=$!
  # The installer waits for this compilation, and repeats it if it has failed.
  (. scripts/goenv; exec timeout 1h nice -n 19 go run -ldflags='-s -w' ./cmd/mesh-carried --buildkit) &>/dev/null &
}

run_installer() {
  bin/mesh-genesis install --dir "$dir" --foundation processes --node $node --address "$address" --source . --programs bin "$@"
}

install_mesh() {
  step "installing a mesh in $dir"
  if runs_in_containers; then
    run_installer --engine "unix://$socket"
  elif [ -f "$dir/node/state/config.json" ]; then
    run_installer # resumes with the engine, if any, that an earlier run has chosen
  else
    run_installer --engine none
  fi
  [ -n "$no_containers" ] || close_ports
  # shellcheck disable=SC1091
  . "$dir/addresses.sh" # address, controller_port, git_url, repositories
}

add_engine() {
  step "preparing BuildKit and a base image, and moving Mesh into containers"
  runs_in_containers || run_installer --engine "unix://$socket"
  wait "$base_image" || fail "scripts/base-image failed"
}
