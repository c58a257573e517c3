package postgrescluster

import (
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/clusterstatus"
)

func nodes(names string) (all []node) {
	for name := range strings.FieldsSeq(names) {
		all = append(all, node{name, "10.0.0." + name[1:]})
	}
	return all
}

// status returns that of a member of a cluster, or of a new one if cluster is 0.
func status(name string, cluster int64, listed string) peerStatus {
	return peerStatus{Node: nodes(name)[0], Listed: nodes(listed), Cluster: cluster, HasData: cluster != 0, Serving: cluster != 0}
}

// newView returns the view of the first status.
func newView(voters string, all ...peerStatus) view {
	v := view{self: all[0], peers: statuses{}}
	for _, s := range all {
		v.peers[s.Node] = s
	}
	for _, n := range nodes(voters) {
		v.etcd = append(v.etcd, etcdMember{ID: n.Name, Name: n.Name, PeerURLs: []string{httpsURL(n.Address, etcdPeerPort)}})
	}
	return v
}

func TestClusterIsFoundedOnlyIfNoMemberCanHaveData(t *testing.T) {
	const three = "n1 n2 n3"
	n1, n2, n3 := status("n1", 0, three), status("n2", 0, three), status("n3", 0, three)
	withData := n3
	withData.HasData = true
	for want, v := range map[string]view{
		"":                        newView("", n1, n2, n3),
		"waiting for n1 to found": newView("", n2, n1, n3),
		"waiting for n3;":         newView("", n1, n2),
		"waiting to be added":     newView("", n1, n2, status("n3", 7, three)),
		"has data":                newView("", n1, n2, withData),
		"different lists":         newView("", n1, n2, status("n3", 0, "n1 n3 n4")),
		"three members":           newView("", status("n1", 0, "n1 n2"), status("n2", 0, "n1 n2")),
	} {
		if got := v.obstacleToFounding(); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("obstacle = %q, want %q", got, want)
		}
	}
}

func TestMembersChangeOnlyByMajority(t *testing.T) {
	const before, after = "n1 n2 n3", "n1 n2 n4"
	n1, n2, n4 := status("n1", 7, after), status("n2", 7, after), status("n4", 0, after)
	retired := status("n3", 7, before)
	retired.Serving = false
	learning := newView("n1 n2 n4", n1, n2, status("n4", 7, after))
	learning.etcd[2].Learner = true
	for _, c := range []struct {
		name string
		view view
		want string
	}{
		{"only one list has changed", newView(before, n1, status("n2", 7, before), n4), ""},
		{"the old member is dead", newView(before, n1, n2, n4), "remove 10.0.0.3"},
		{"the old member still serves", newView(before, n1, n2, status("n3", 7, before), n4), "add 10.0.0.4"},
		{"the old member has retired", newView(before, n1, n2, retired, n4), "remove 10.0.0.3"},
		{"the new member learns", learning, "promote 10.0.0.4"},
		{"etcd's leader has an old list", newView(after, status("n1", 7, before), n2, status("n4", 7, after), status("n3", 0, before)), ""},
		{"a listed member is dead", newView(after, n1, n2), ""},
		{"the new member is in another cluster", newView("n1 n2", n1, n2, status("n4", 3, after)), ""},
	} {
		next := c.view.nextChange(conditions{})
		if got := strings.TrimSpace(next.verb + " " + next.member.node().Address); got != c.want {
			t.Errorf("%s: change = %q, want %q", c.name, got, c.want)
		}
	}
}

func TestMemberWithoutEtcdDataIsRemovedAfterConfirmation(t *testing.T) {
	const three = "n1 n2 n3"
	v, since := newView(three, status("n1", 7, three), status("n2", 7, three), status("n3", 0, three)), conditions{}
	if next := v.nextChange(since); next.verb != "" {
		t.Errorf("change = %+v at once, want none", next)
	}
	since["lost data n3"] = time.Now().Add(-confirmation)
	if next := v.nextChange(since); next.verb != "remove" || next.member.Name != "n3" {
		t.Errorf("change = %+v, want the removal of n3", next)
	}
}

func TestLeaderIsTheLatestThatClaimsIt(t *testing.T) {
	claim := func(name string, cluster int64, timeline int) peerStatus {
		s := status(name, cluster, "")
		s.Status = clusterstatus.Status{Role: clusterstatus.Leader, Timeline: timeline}
		return s
	}
	for want, v := range map[string]view{
		"":   newView("", status("n1", 7, "")),
		"n2": newView("", claim("n1", 7, 4), claim("n2", 7, 5)),
		"n3": newView("", claim("n1", 7, 9), claim("n3", 8, 2)),
	} {
		if got := v.peers.leader().Node.Name; got != want {
			t.Errorf("leader = %q, want %q", got, want)
		}
	}
}
