package preflight

import (
	"fmt"
	"net"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestCheckPortsCountsOnlyTheAddressesThatMeshBinds(t *testing.T) {
	testenv.RequirePrivileges(t)
	for name, c := range map[string]struct{ listener, want string }{
		"PostgreSQL on loopback":      {"127.0.0.1:5432", "free from 7400"},
		"PostgreSQL on all addresses": {":5432", "port 5432, which a Mesh server needs"},
		"the registry's port":         {"127.0.0.2:5000", "port 5000, which a Mesh server needs"},
		"the broker's management":     {"127.0.0.1:15671", "keep it from listening on 127.0.0.1"},
	} {
		t.Run(name, func(t *testing.T) {
			runtime.LockOSThread() // the thread ends with the test, and its namespace with it
			if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
				t.Fatal(err)
			}
			if out, err := exec.Command("ip", "link", "set", "lo", "up").CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			listener, err := net.Listen("tcp4", c.listener)
			if err != nil {
				t.Fatal(err)
			}
			defer listener.Close()
			target := Target{Layout: layout.Layout{Dir: t.TempDir()}, Address: "127.0.0.2", Containers: true}
			if got := fmt.Sprint(target.checkPorts(t.Context())); !strings.Contains(got, c.want) {
				t.Errorf("checks = %s, want %q", got, c.want)
			}
		})
	}
}
