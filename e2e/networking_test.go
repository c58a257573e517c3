package e2e

import (
	"context"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// A second node joins from another network namespace, and both nodes run the networking module. The second
// node must be able to look up a module of the first node in DNS, and connect to it over the private network.
func TestNetworkingProvidesPrivateNetworkAndDNS(t *testing.T) {
	l := sharedMesh(t)
	second, host, root := testenv.StartNeighbour(t), filepath.Join(shared.bin, "mesh-host"), t.TempDir()
	runOnSecond := func(words ...string) string {
		t.Helper()
		words = append(second.CommandPrefix(), words...)
		return l.mustRun(words[0], words[1:]...)
	}
	t.Cleanup(func() {
		out, err := second.Command(context.Background(), host, "stop", "--services", "--root", root).CombinedOutput()
		if err != nil {
			text, _ := os.ReadFile(filepath.Join(root, "state/host.log"))
			t.Errorf("stop the second host: %v: %s\n%s", err, out, text)
		}
	})
	runOnSecond("ip", "route", "add", "default", "via", second.LocalAddress)
	line := strings.TrimSpace(l.mustRun("mesh", "node", "invite", "e3"))
	runOnSecond("sh", "-c", strings.Replace(line, "mesh-host", host, 1)+" --engine none --root "+root)
	if !t.Run("assigned", func(t *testing.T) { testMesh{t}.runScript("networking") }) {
		text, err := l.tryRun("sh", "-c", "ip address; ls /run/wireguard; tail -n 40 "+
			filepath.Join(shared.dir, "node/state/host.log")+" "+filepath.Join(shared.dir, "node/state/logs/*"))
		t.Fatalf("%s\n%v", text, err)
	}

	resolver := &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return second.Dial(ctx, network, "169.254.20.53:53")
	}}
	addresses, err := resolver.LookupHost(t.Context(), "private-site."+node+".mesh")
	if err != nil || len(addresses) != 1 || !strings.HasPrefix(addresses[0], "100.80.") {
		t.Fatalf("addresses = %v, %v; want one in 100.80.0.0/16", addresses, err)
	}
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return second.Dial(ctx, network, addresses[0]+":8097")
	}}}
	body := ""
	l.waitFor("the second node reaches the first", func() bool {
		response, err := web.Get("http://" + node + ".mesh:8097/text.txt")
		if err != nil {
			return false
		}
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		body = string(text)
		return err == nil
	})
	if body != "private\n" {
		t.Errorf("body = %q, want private", body)
	}

	readPeers := func() string {
		t.Helper()
		text, err := os.ReadFile(filepath.Join(shared.dir, "node/etc/mesh/wireguard/nodes.json"))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	if !strings.Contains(readPeers(), `"node":"e3"`) {
		t.Errorf("peers = %s, want e3 included", readPeers())
	}
	l.mustRun("mesh", "node", "forget", "e3", "-y")
	l.mustRun("mesh", "push", node, "-y")
	if strings.Contains(readPeers(), `"node":"e3"`) {
		t.Errorf("peers = %s, want e3 removed", readPeers())
	}
	for _, module := range []string{"private-site", "networking", "resolver"} {
		l.mustRun("mesh", "unassign", module, "--node", node, "-y")
	}
	l.mustRun("mesh", "push", node, "-y")
	if _, err := net.InterfaceByName("mesh-private"); err == nil {
		t.Error("the interface still exists after networking was unassigned")
	}
}
