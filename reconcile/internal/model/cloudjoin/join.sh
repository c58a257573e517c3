#!/bin/sh
# Joins this machine to a mesh. If it fails, remove the cause and run it again.
set -eu
cd "$(dirname "$0")"
. ./settings
. ./packages.sh

fail() {
  echo "mesh join: $*" >&2
  exit 1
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

install_dependencies 600 curl restic || fail "use an image of Debian or Ubuntu that reaches its mirrors, or one that has those packages"
start_engine || fail "cannot start $service"

verified || retry "$seconds" download || fail "cannot download mesh-host from: $controllers"
mkdir -p unpacked /usr/local/bin
tar -xf host.tar -C unpacked
install -m 755 unpacked/mesh-host /usr/local/bin/mesh-host
retry 600 /usr/local/bin/mesh-host join --token-file token --engine unix://$socket || fail "cannot join; to try again, run: sh $PWD/join.sh"
rm -r token request.json ca.pem settings host.tar unpacked packages.sh join.sh
rmdir "$PWD" || true
