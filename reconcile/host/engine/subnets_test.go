package engine

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/netip"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestFreeSubnetSkipsUsedOnes(t *testing.T) {
	used := []netip.Prefix{netip.MustParsePrefix("172.26.0.0/23"), netip.MustParsePrefix("172.26.2.128/25"), {}}
	if got, _ := freeSubnet(netip.MustParsePrefix("172.26.0.0/16"), used); got.String() != "172.26.3.0/24" {
		t.Errorf("subnet = %s, want 172.26.3.0/24", got)
	}
	if got, found := freeSubnet(used[0], used); found {
		t.Errorf("subnet of a full range = %s, want none", got)
	}
}

func TestLongMoreNetworksThanDockerHasRanges(t *testing.T) {
	e, err := Open(testenv.Engine(t))
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	owner := rand.Text()
	labels := map[string]string{"mesh.test": owner}
	defer e.RemoveNetworks(context.Background(), labels, nil)
	for i := range 34 {
		if err := e.ensureNetwork(t.Context(), fmt.Sprint("mesh.", owner, ".", i), labels); err != nil {
			t.Fatal(err)
		}
	}
}
