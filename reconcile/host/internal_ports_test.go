package host

import (
	"net/netip"
	"testing"

	"github.com/mesh-control/mesh/internal/network/firewall"
	"github.com/mesh-control/mesh/internal/protocol/databasetool"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/portaccess"
	"github.com/mesh-control/mesh/schema"
)

func formatServers(servers []firewall.Server) string {
	var ports []portaccess.Server
	for _, s := range servers {
		ports = append(ports, portaccess.Server(s))
	}
	return portaccess.Format(ports...)
}

func TestInternalServersExcludeSSHAndOtherPrograms(t *testing.T) {
	const node = "192.0.2.1"
	servers := internalServers([]schema.Resource{
		{ID: "postgres/server", Ports: []schema.Port{{Container: 5432, Address: node}}},
		{ID: "broker/server", Ports: []schema.Port{{Container: 5671, Address: "0.0.0.0"}, {Container: 15671, Address: "127.0.0.1"}}},
		{ID: "foundation/registry", Health: &schema.Health{TCP: "127.0.0.1:7400"}},
		{ID: "foundation/certificates"},
		{ID: "catalogue/server", Networks: []string{"host"}, Command: []string{"--serve", "127.0.0.1:7404", "--serve", node + ":7404"}},
		{ID: "mongo/server", Env: map[string]string{databasetool.Variable: "/tool"}, Ports: []schema.Port{{Container: 22}, {Container: 2222}, {Container: 27017}}},
		{ID: "shop/web", Ports: []schema.Port{{Container: 8080}}},
	}, netip.MustParseAddr(node), func(s firewall.Server) bool { return s.Port == 2222 })
	const want = "192.0.2.1:5432/tcp 5671/tcp 192.0.2.1:7400/tcp 192.0.2.1:7404/tcp 27017/tcp"
	if got := formatServers(servers); got != want {
		t.Errorf("servers = %s, want %s", got, want)
	}
}

func TestApplicationPortsAreOnlyThoseThatTheControllerLabelled(t *testing.T) {
	internal := func(servers ...portaccess.Server) map[string]string {
		return portaccess.Ports{Internal: servers}.Label(nil)
	}
	private, public := applicationPorts([]schema.Resource{
		{ID: "earlier/web", Ports: []schema.Port{{Container: 8080}}},
		{ID: "game/server", Labels: portaccess.Ports{Public: []portaccess.Server{{Port: 27015, UDP: true}}}.Label(nil)},
		{ID: "forge/server", Labels: internal(portaccess.Server{Port: 22}, portaccess.Server{Port: 7700}, portaccess.Server{Port: 7700, UDP: true})},
		{ID: "wiki/web", Networks: []string{"host"}, Labels: internal(portaccess.Server{Port: 22}, portaccess.Server{Port: 3000})},
	}, func(s firewall.Server) bool { return s.Port == 22 || s.Port == 3000 })
	if got, want := formatServers(private), "3000/tcp 7700/tcp 7700/udp"; got != want {
		t.Errorf("internal ports = %s, want %s", got, want)
	}
	if got, want := formatServers(public), "27015/udp"; got != want {
		t.Errorf("public ports = %s, want %s", got, want)
	}
}
