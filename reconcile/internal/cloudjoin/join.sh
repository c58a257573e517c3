#!/bin/sh
# Joins this machine to a mesh. If it fails, remove the cause and run it again.
set -eu
cd "$(dirname "$0")"
. ./settings

fail() {
  echo "mesh join: $*" >&2
  exit 1
}

has() { command -v "$1" >/dev/null; }

# retry SECONDS COMMAND repeats a command with exponential backoff. It counts its pauses, because the clock may jump at boot.
retry() {
  left=$1 pause=2
  shift
  until "$@"; do
    [ "$left" -gt 0 ] || return 1
    echo "mesh join: $1 failed; retrying in $pause seconds" >&2
    sleep "$pause"
    left=$((left - pause)) pause=$((pause < 30 ? pause * 2 : 60))
  done
}

apt_install() {
  apt-get update || true # one broken repository need not stop the installation
  DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-remove --no-install-recommends -o DPkg::Lock::Timeout=300 "$@"
}

verified() { [ -f host.tar ] && [ "$(sha256sum <host.tar)" = "$sha256  -" ]; }

# download trusts only the mesh's CA. The request is in a file, because any user can read a program's arguments.
download() {
  for controller in $controllers; do
    status=$(curl -q --silent --show-error --noproxy '*' --cacert ca.pem --capath . --connect-to "::$controller" \
      --connect-timeout 10 --speed-limit 1 --speed-time 60 --header 'Content-Type: application/json' --data-binary @request.json \
      --output host.tar --write-out '%{http_code}' "$url") || continue
    case $status in
    200) verified && return || fail "the download of mesh-host does not have the SHA-256 $sha256" ;;
    403 | 404) fail "the controller refused the download: $(cat host.tar)" ;;
    *) echo "mesh join: $controller responded with $status: $(cat host.tar)" >&2 ;;
    esac
  done
  return 1
}

case $(uname -m) in
x86_64) actual=amd64 ;;
aarch64) actual=arm64 ;;
*) actual=$(uname -m) ;;
esac
[ "$actual" = "$arch" ] || fail "this machine is $actual, but the invitation is for $arch; invite it again with --arch $actual"

packages= service=docker socket=/var/run/docker.sock
if ! has dockerd && [ ! -S $socket ]; then
  if has podman; then
    service=podman.socket socket=/run/podman/podman.sock
  else
    packages='docker.io apparmor' # Docker starts no container if the kernel has AppArmor and its tools are missing
  fi
fi
has restic || packages="$packages restic sqlite3"
has curl || packages="$packages curl"
if [ -n "$packages" ]; then
  has apt-get || fail "this machine has no apt-get; use an image of Debian or Ubuntu, or one that has: $packages"
  # shellcheck disable=SC2086 # the names have no spaces
  retry 600 apt_install $packages ca-certificates || fail "cannot install: $packages"
fi
[ -S $socket ] || systemctl enable --now $service || fail "cannot start $service"

verified || retry "$seconds" download || fail "cannot download mesh-host from: $controllers"
mkdir -p unpacked /usr/local/bin
tar -xf host.tar -C unpacked
install -m 755 unpacked/mesh-host /usr/local/bin/mesh-host
retry 600 /usr/local/bin/mesh-host join --token-file token --engine unix://$socket || fail "cannot join; to try again, run: sh $PWD/join.sh"
rm -r token request.json ca.pem settings host.tar unpacked join.sh
rmdir "$PWD" || true
