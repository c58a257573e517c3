package testenv

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/mesh-control/mesh/internal/install/foundation"
)

// Knot is a name server on loopback. It has one zone, in which a TSIG key may update TXT records.
type Knot struct {
	Address string // 127.0.0.1:port
	Key     string // hmac-sha256:NAME:SECRET
}

const knotConfig = `server:
  listen: %[1]q
  rundir: %[2]q
  udp-workers: 1
  tcp-workers: 1
  background-workers: 1
log:
  - target: stderr
    any: info
database:
  storage: %[2]q
key:
  - id: acme
    algorithm: hmac-sha256
    secret: %[3]q
acl:
  - id: acme
    key: acme
    action: update
    update-type: TXT
zone:
  - domain: %[4]q
    storage: %[2]q
    file: zone
    acl: acme
`

// StartKnot starts Knot DNS with an empty zone, and stops it after the test.
func StartKnot(t testing.TB, zone string) Knot {
	t.Helper()
	SkipShort(t)
	dir, err := servers.tempDir("knot")
	must(t, err)
	address, secret := FreeAddress(t), base64.StdEncoding.EncodeToString([]byte(rand.Text()))
	host, port, _ := net.SplitHostPort(address)
	must(t, os.WriteFile(filepath.Join(dir, "knot.conf"), fmt.Appendf(nil, knotConfig, host+"@"+port, dir, secret, zone), 0o600))
	must(t, os.WriteFile(filepath.Join(dir, "zone"), []byte("@ 60 SOA ns hostmaster 1 60 60 60 60\n@ 60 NS ns\nns 60 A 127.0.0.1\n"), 0o600))
	program, _ := exec.LookPath("knotd")
	server, err := servers.startProcess(foundation.Command{Exec: cmp.Or(program, "/usr/sbin/knotd"), Args: []string{"-c", "knot.conf"}, Dir: dir}, syscall.SIGKILL)
	if err != nil {
		t.Fatalf("testenv: %v; install it with: apt-get install knot", err)
	}
	t.Cleanup(server.kill)
	Eventually(t, startTimeout, "Knot serves its zone", func() bool {
		log := server.output.String()
		return strings.Contains(log, "] loaded, serial") && strings.Contains(log, "server started")
	}, server.output.String)
	return Knot{Address: address, Key: "hmac-sha256:acme:" + secret}
}
