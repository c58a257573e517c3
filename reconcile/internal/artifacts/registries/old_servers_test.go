package registries

import (
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/registry"
)

func TestOldServersAreThoseWithALaterImportedSeries(t *testing.T) {
	var mappings []registry.Mapping
	for pair := range strings.FieldsSeq(`postgres:15=a postgres:17=b postgres:15-to-17=c postgres:installed=c
		mesh-mysql:9.1=a mesh-mysql:10.11=b mesh-mysql:installed=b  mesh-redis:7.0=a mesh-redis:8.0=b mesh-redis:installed=own
		rabbitmq:3.10-management=a rabbitmq:4.0-management=b rabbitmq:installed=a`) {
		name, digest, _ := strings.Cut(pair, "=")
		mappings = append(mappings, registry.Mapping{Name: "local.mesh/" + name, Digest: digest})
	}
	var got []string
	for _, finding := range findOldServers(ownmodules.Servers, mappings) {
		got = append(got, finding.Message)
	}
	want := []string{
		"postgres uses local.mesh/postgres:15-to-17, and Mesh's upgrades bring fixes only for version 17",
		"broker uses local.mesh/rabbitmq:3.10-management, and Mesh's upgrades bring fixes only for version 4.0",
	}
	if !slices.Equal(got, want) {
		t.Errorf("findings = %q, want %q", got, want)
	}
}
