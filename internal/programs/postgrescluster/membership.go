package postgrescluster

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"
)

const (
	minMembers = 3
	// confirmation is how long a member must appear to have lost etcd's data. Its status may be older than etcd's list.
	confirmation = 2 * statusLifetime
)

// etcdMember is an entry of etcd's list of members.
type etcdMember struct {
	ID       string   `json:"ID"`
	Name     string   `json:"name,omitempty"` // empty until it has started
	PeerURLs []string `json:"peerURLs"`
	Learner  bool     `json:"isLearner,omitempty"`
}

func (e etcdMember) node() node {
	if len(e.PeerURLs) == 0 {
		return node{}
	}
	parsed, err := url.Parse(e.PeerURLs[0])
	if err != nil {
		return node{}
	}
	return node{e.Name, parsed.Hostname()}
}

// is reports whether the entry is that of a node.
func (e etcdMember) is(n node) bool {
	return e.node().Address == n.Address && (e.Name == "" || e.Name == n.Name)
}

// view is what one member knows of the cluster.
type view struct {
	self  peerStatus
	peers statuses     // includes self
	etcd  []etcdMember // empty unless its own etcd knows a leader
}

// obstacleToFounding explains why a member that is in no cluster must not found one. It returns "" if it must.
func (v view) obstacleToFounding() string {
	var silent []string
	for _, n := range v.self.Listed {
		if _, responds := v.peers[n]; !responds {
			silent = append(silent, n.Name)
		}
	}
	all := slices.Collect(maps.Values(v.peers))
	switch {
	case slices.ContainsFunc(all, func(s peerStatus) bool { return s.Cluster != 0 }):
		return "waiting to be added: a majority of the members must list this node, and none may be lost; forget a lost one with mesh node forget"
	case slices.ContainsFunc(all, func(s peerStatus) bool { return s.HasData }):
		return "a member has data but is in no cluster; " + recoveryAdvice
	case len(v.self.Listed) < minMembers:
		return "a cluster needs three members, so that two can outvote a lost one; run mesh deploy postgres-cluster --replicas 3"
	case len(silent) > 0:
		return fmt.Sprintf("waiting for %s; members must reach each other on ports %d to %d", strings.Join(silent, ", "), postgresPort, adminPort)
	case slices.ContainsFunc(all, func(s peerStatus) bool { return !slices.Equal(s.Listed, v.self.Listed) }):
		return "the members have different lists of members; run mesh deploy postgres-cluster"
	case v.self.Listed[0] != v.self.Node:
		return "waiting for " + v.self.Listed[0].Name + " to found the cluster"
	}
	return ""
}

const recoveryAdvice = "if the others are lost, run mesh exec postgres-cluster/server --node NODE -- /mesh-postgres-cluster recover"

// invitation returns the status of etcd's leader, once that has added this member.
func (v view) invitation() (leader peerStatus, invited bool) {
	for _, s := range v.peers {
		if slices.ContainsFunc(s.Etcd, func(e etcdMember) bool { return e.Name == "" && e.is(v.self.Node) }) {
			return s, true
		}
	}
	return peerStatus{}, false
}

// removed reports whether this member's etcd has no leader, while the leader of its cluster does not list it.
func (v view) removed() bool {
	for _, s := range v.peers {
		listsSelf := slices.ContainsFunc(s.Etcd, func(e etcdMember) bool { return e.is(v.self.Node) })
		if len(v.etcd) == 0 && s.Cluster == v.self.Cluster && len(s.Etcd) > 0 && !listsSelf {
			return true
		}
	}
	return false
}

// successor returns a member of a cluster that was founded after this member's, or "".
func (v view) successor() string {
	for n, s := range v.peers {
		if s.Cluster > v.self.Cluster {
			return n.Name
		}
	}
	return ""
}

// majority reports whether more than half of etcd's voters respond, and list a member or lack it as specified.
func (v view) majority(lists bool, isMember func(node) bool) bool {
	voters, agree := 0, 0
	for _, e := range v.etcd {
		if e.Learner {
			continue
		}
		voters++
		if s, responds := v.peers[e.node()]; responds && slices.ContainsFunc(s.Listed, isMember) == lists {
			agree++
		}
	}
	return agree > voters/2
}

func (v view) unwanted(n node) bool {
	return v.majority(false, func(listed node) bool { return listed == n })
}

// statusOf returns the status of the node that an entry of etcd's list refers to.
func (v view) statusOf(e etcdMember) (status peerStatus, responds bool) {
	for n, s := range v.peers {
		if e.is(n) {
			return s, true
		}
	}
	return peerStatus{}, false
}

// change is a request to etcd's membership API.
type change struct {
	verb   string // add, promote or remove
	member etcdMember
}

// nextChange returns the zero value if etcd's members need no change now.
func (v view) nextChange(since conditions) (next change) {
	for _, e := range v.etcd {
		status, responds := v.statusOf(e)
		lostData := since.held("lost data "+e.ID, e.Name != "" && responds && status.Cluster == 0, confirmation)
		stalled := since.held("stalled "+e.ID, e.Learner && !responds, confirmation) // etcd allows only one learner
		hasLeft := v.majority(false, e.is) && !status.Serving
		switch {
		case lostData || stalled || hasLeft:
			next = change{"remove", e}
		case e.Learner && next.verb == "":
			next = change{"promote", e}
		}
	}
	if next.verb != "" {
		return next
	}
	for _, n := range slices.SortedFunc(maps.Keys(v.peers), func(a, b node) int { return strings.Compare(a.Name, b.Name) }) {
		present := slices.ContainsFunc(v.etcd, func(e etcdMember) bool { return e.node().Address == n.Address || e.Name == n.Name })
		if !present && v.peers[n].Cluster == 0 && v.majority(true, func(listed node) bool { return listed == n }) {
			return change{"add", etcdMember{PeerURLs: []string{httpsURL(n.Address, etcdPeerPort)}, Learner: true}}
		}
	}
	return change{}
}

// conditions records since when each has been true.
type conditions map[string]time.Time

// held reports whether a condition has been true in each call for at least a duration.
func (c conditions) held(name string, isTrue bool, duration time.Duration) bool {
	if !isTrue {
		delete(c, name)
		return false
	}
	if c[name].IsZero() {
		c[name] = time.Now()
	}
	return time.Since(c[name]) >= duration
}
