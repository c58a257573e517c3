# shellcheck shell=sh
# Installs the packages that a node needs. It names each one, because many cloud images make apt skip recommendations.

docker_socket=/var/run/docker.sock
podman_socket=/run/podman/podman.sock

has() { command -v "$1" >/dev/null; }

has_docker() { has dockerd || [ -S "$docker_socket" ]; }

# retry SECONDS COMMAND repeats a command with exponential backoff. It counts its pauses, because the clock may jump at boot.
retry() {
  left=$1 pause=2
  shift
  until "$@"; do
    [ "$left" -gt 0 ] || return 1
    echo "$1 failed; retrying in $pause seconds" >&2
    sleep "$pause"
    left=$((left - pause)) pause=$((pause < 30 ? pause * 2 : 60))
  done
}

apt_install() {
  if [ -n "$(ls /var/lib/dpkg/updates 2>/dev/null)" ]; then # apt refuses to run after an interrupted dpkg
    DEBIAN_FRONTEND=noninteractive dpkg --configure -a </dev/null || true
  fi
  DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-remove --no-install-recommends -o DPkg::Lock::Timeout=300 "$@" </dev/null
}

# shellcheck disable=SC2086 # the names have no spaces
install_missing() {
  updated=true cli=
  apt-get update </dev/null || updated=false # another apt has the lock, or one repository is broken
  case $required in *docker.io*) [ -z "$(apt-cache madison docker-cli)" ] || cli=docker-cli ;; esac # separate since Debian 13
  [ -z "$required" ] || apt_install $required $cli ca-certificates || return 1
  required=
  [ -z "$optional" ] || apt_install $optional || { $updated; return; } # an air-gapped machine need not wait
  optional=
}

# install_dependencies SECONDS [PROGRAM...] fails without a container engine or a PROGRAM, and warns without sqlite3.
install_dependencies() {
  retry_seconds=$1 required='' optional=''
  shift
  has_docker || has podman || required=' docker.io apparmor' # Docker starts no container if AppArmor lacks its tools
  for program; do has "$program" || required="$required $program"; done
  has sqlite3 || optional=' sqlite3'
  if [ -n "$required$optional" ] && has apt-get; then retry "$retry_seconds" install_missing || true; fi
  if [ -n "$required" ]; then
    echo "cannot install with apt-get:$required; install them, and try again" >&2
    return 1
  fi
  [ -z "$optional" ] || echo "warning: backups and restore points need:$optional; apt-get could not install it" >&2
}

find_socket() { [ -S "$socket" ]; }

# start_engine starts Docker, or Podman if only that is installed, and sets $socket. Without systemd, it can only wait.
start_engine() {
  service=docker socket=$docker_socket
  has_docker || service=podman.socket socket=$podman_socket
  if find_socket || systemctl enable --now $service || retry 14 find_socket; then return; fi
  echo "the container engine has no socket at $socket; start $service, and try again" >&2
  return 1
}
