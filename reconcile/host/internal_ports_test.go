package host

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/mesh-control/mesh/internal/network/firewall"
	"github.com/mesh-control/mesh/internal/protocol/databasetool"
	"github.com/mesh-control/mesh/schema"
)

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
	const want = "[{192.0.2.1 5432} {invalid IP 5671} {192.0.2.1 7400} {192.0.2.1 7404} {invalid IP 27017}]"
	if got := fmt.Sprint(servers); got != want {
		t.Errorf("servers = %s, want %s", got, want)
	}
}
