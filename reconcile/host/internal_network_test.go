package host_test

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

func TestInternalNetworkConnectsOnlyItsContainersOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		n.useImage(jsonObject{})
		port := testenv.FreePort(t)
		web := n.appContainer("m/web", "serve", ":80", "/etc/hostname")
		web.Networks = []string{"back:internal", "front"}
		web.Ports = []schema.Port{{Container: 80, Host: port}}
		db := n.appContainer("m/db", "serve", ":80", "/etc/hostname")
		db.Networks = []string{"back:internal"}
		if n.engine.IsPodman(t.Context()) {
			n.applyExpecting(host.OutcomeFailed, "internal networks need Docker", db)
			return
		}
		db.Health = &schema.Health{Path: "/", Port: 80} // the node connects, as its ingress does
		n.mustApply(web, db)

		for _, path := range [][2]string{{"m/web", "db:80"}, {"m/db", "web:80"}} {
			eventually(t, path[0]+" reaches "+path[1], func() bool { return strings.Contains(n.execApp(path[0], "dial", path[1]), "connected") })
		}
		eventually(t, "the port is published", func() bool {
			conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", port))
			return err == nil && conn.Close() == nil
		})
		networks := n.inspectContainer("m/web").Networks
		for i, want := range []bool{false, true} {
			found, err := n.engineClient().NetworkInspect(t.Context(), networks[i], client.NetworkInspectOptions{})
			check(t, err)
			assertEqual(t, networks[i]+" is internal", found.Network.Internal, want)
		}
		assertEqual(t, "db probes the node's firewall", n.inspectContainer("m/db").IsBridged(), false)
	})
}
