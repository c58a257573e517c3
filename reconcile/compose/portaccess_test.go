package compose

import (
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/databasetool"
	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func TestPlanNamesPublicAndPrivatePorts(t *testing.T) {
	t.Parallel()
	const public = "public, if the node's firewall allows: "
	for name, c := range map[string]struct {
		ports    []schema.Port
		networks []string
		want     string
	}{
		"ordinary":         {ports: []schema.Port{{Container: 25}, {Container: 53, Protocol: "udp", Address: "fd00::1"}}, want: public + "25/tcp [fd00::1]:53/udp"},
		"internal":         {ports: []schema.Port{{Container: 7700, Address: "0.0.0.0", Internal: true}}, want: "private: 7700/tcp"},
		"private address":  {ports: []schema.Port{{Container: 9000, Address: "${node.private-address}"}}, want: "private: 10.0.0.1:9000/tcp"},
		"protected route":  {ports: []schema.Port{{Container: 80, Host: 8080}, {Container: 80, Protocol: "udp"}}, want: public + "80/udp; private: 8080/tcp"},
		"loopback":         {ports: []schema.Port{{Container: 80, Host: 8080, Address: "127.0.0.1"}}},
		"the node network": {networks: []string{"host"}, want: "private: 80/tcp"},
	} {
		t.Run(name, func(t *testing.T) {
			in := protectedInput(api.RouteSelector{Target: "a"})
			in.Mesh.Nodes[0].Address = "10.0.0.1"
			web := &in.Mesh.Manifests["a"].Document.Resources[0]
			web.Ports = c.ports
			web.Networks = c.networks
			web.Labels = map[string]string{"mesh.internal-ports": "22/tcp"} // a module cannot close another program's port
			out := mustCompose(t, in)
			if len(out.Blocked) > 0 {
				t.Fatalf("blocked = %+v, want nothing", out.Blocked)
			}
			declaration := out.Declaration
			changes := Diff(nil, &declaration)
			change := changes[slices.IndexFunc(changes, func(c api.Change) bool { return c.Resource == "a/web" })]
			if _, got, _ := strings.Cut(change.Detail, "; "); got != c.want {
				t.Errorf("ports in the plan = %q, want %q", got, c.want)
			}
			if ports := findResource(t, declaration, "a/web").Ports; slices.ContainsFunc(ports, func(p schema.Port) bool { return p.Internal }) {
				t.Errorf("declared ports = %+v, want none with the field internal", ports)
			}
		})
	}
}

func TestUnlabelledServersAreThoseThatHostsClose(t *testing.T) {
	t.Parallel()
	if want := ownmodules.InternalPorts.Modules(); !slices.Equal(serverModules, want) || databaseToolVariable != databasetool.Variable {
		t.Errorf("modules = %q, variable = %s; want %q and %s", serverModules, databaseToolVariable, want, databasetool.Variable)
	}
}
