package postgrescluster

import (
	"slices"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/clusterstatus"
)

func TestProxyNeverReturnsToSupersededCluster(t *testing.T) {
	old, recovered := node{"n1", "10.0.0.1"}, node{"n3", "10.0.0.3"}
	leading := clusterstatus.Status{Role: clusterstatus.Leader}
	var d discovery
	if got := d.update(nil, statuses{recovered: {Status: leading, Node: recovered, Cluster: 2}}); got != recovered {
		t.Errorf("leader = %v, want %v", got, recovered)
	}
	if got := d.update(nil, statuses{old: {Status: leading, Node: old, Cluster: 1}}); got != (node{}) {
		t.Errorf("leader = %v, want none", got)
	}
}

func TestProxyLearnsNewAddressOfSilentMember(t *testing.T) {
	n1, replacement := node{"n1", "203.0.113.1"}, node{"n2", "10.0.0.9"}
	var d discovery
	d.update([]node{n1, {"n2", "10.0.0.2"}}, statuses{n1: {Listed: []node{{"n1", "10.0.0.1"}, replacement}}})
	if !slices.Equal(d.learned, []node{replacement}) {
		t.Errorf("learned %v, want only %v", d.learned, replacement)
	}
}
