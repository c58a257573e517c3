package host

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/network/firewall/netfilter"
	"github.com/mesh-control/mesh/schema"
)

func TestContainerDestinationsAreOnlyTheModulesOwnPorts(t *testing.T) {
	var got []string
	for _, d := range containerDestinations([]schema.Resource{
		{ID: "db/server", Type: schema.TypeContainer, Ports: []schema.Port{{Container: 5432, Address: "10.0.0.5"}, {Container: 81, Address: "127.0.0.1"}}},
		{ID: "nosy/server", Type: schema.TypeContainer, Health: &schema.Health{TCP: "10.0.0.5:6379"}, Command: []string{"--serve", "10.0.0.5:22"}},
		{ID: "late/server", Type: schema.TypeContainer, Ports: []schema.Port{{Container: 6379}}, Health: &schema.Health{TCP: "10.0.0.5:6379"}},
		{ID: "resolver/resolver", Type: schema.TypeService, Health: &schema.Health{TCP: "169.254.20.53:53"}},
		{
			ID: "catalogue/server", Type: schema.TypeContainer, Networks: []string{"host"},
			Command: []string{"--serve", "127.0.0.1:7404", "--serve", "10.0.0.5:7404"},
		},
	}, func(d netfilter.Destination) bool { return d.Number == 6379 }) {
		got = append(got, fmt.Sprintf("%s:%s", d.Address, d.Port))
	}
	if got, want := strings.Join(got, " "), "10.0.0.5:5432/tcp 169.254.20.53:53/tcp 169.254.20.53:53/udp 10.0.0.5:7404/tcp"; got != want {
		t.Errorf("destinations = %s, want %s", got, want)
	}
}
