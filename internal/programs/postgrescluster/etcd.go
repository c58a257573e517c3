package postgrescluster

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/files"
)

// membership is a member's place in an etcd cluster. It is stored beside etcd's data, so both are lost together.
type membership struct {
	Cluster int64  `json:"cluster"` // see [peerStatus]
	Initial string `json:"initial"` // etcd's --initial-cluster
	Founder bool   `json:"founder,omitempty"`
	// Founding is set until a founder's etcd has run. etcd ignores the difference unless it has lost its data.
	Founding bool `json:"founding,omitempty"`
	// Successor is a member of a later cluster. Once it is set, this member never serves its data again.
	Successor string `json:"successor,omitempty"`
}

// etcd runs a member's etcd server.
type etcd struct {
	process
	membership
	client
	self      node
	directory string
}

func (e *etcd) membershipFile() string { return filepath.Join(e.directory, "membership.json") }

func (e *etcd) load() error {
	if err := files.ReadJSON(e.membershipFile(), &e.membership); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (e *etcd) store(m membership) error {
	if err := files.WriteJSON(e.membershipFile(), m); err != nil {
		return err
	}
	e.membership = m
	return nil
}

// leave stops etcd and deletes its data.
func (e *etcd) leave() error {
	e.stop()
	if err := os.RemoveAll(e.membershipFile()); err != nil {
		return err
	}
	e.membership = membership{}
	return errors.Join(os.RemoveAll(e.directory), makeServerDirectory(e.directory))
}

func (e *etcd) found() error {
	initial := e.self.Name + "=" + httpsURL(e.self.Address, etcdPeerPort)
	founded := max(time.Now().UnixMilli(), e.Cluster+1)
	if err := e.leave(); err != nil {
		return err
	}
	return e.store(membership{Cluster: founded, Initial: initial, Founder: true, Founding: true})
}

// join prepares etcd to join the cluster of a leader. Until it has, a further call adopts changes of the other members.
func (e *etcd) join(leader peerStatus) error {
	var initial []string
	for _, member := range leader.Etcd {
		initial = append(initial, cmp.Or(member.Name, e.self.Name)+"="+httpsURL(member.node().Address, etcdPeerPort))
	}
	if e.Cluster == 0 {
		if err := e.leave(); err != nil {
			return err
		}
	}
	return e.store(membership{Cluster: leader.Cluster, Initial: strings.Join(initial, ",")})
}

func (e *etcd) run() error {
	state := "existing"
	if e.Founding {
		state = "new"
	}
	return e.start("etcd", "--name="+e.self.Name, "--data-dir="+filepath.Join(e.directory, "data"), "--logger=zap", "--log-level=error",
		"--initial-cluster="+e.Initial, "--initial-cluster-state="+state,
		"--initial-cluster-token="+strconv.FormatInt(e.Cluster, 10), // a recovered cluster must not have its predecessor's ID
		"--heartbeat-interval=150", "--election-timeout=1500", "--pre-vote=true", "--auto-compaction-retention=1", "--snapshot-count=10000",
		"--listen-client-urls="+httpsURL(loopback, etcdPort), "--advertise-client-urls="+httpsURL(loopback, etcdPort),
		"--client-cert-auth", "--cert-file="+memberPair, "--key-file="+memberPair, "--trusted-ca-file="+memberCA,
		"--listen-peer-urls="+httpsURL("0.0.0.0", etcdPeerPort), "--initial-advertise-peer-urls="+httpsURL(e.self.Address, etcdPeerPort),
		"--peer-client-cert-auth", "--peer-cert-file="+memberPair, "--peer-key-file="+memberPair, "--peer-trusted-ca-file="+memberCA,
		"--experimental-peer-skip-client-san-verification") // the engine translates the peers' addresses
}

func (e *etcd) request(ctx context.Context, path string, in, out any) error {
	return e.call(ctx, httpsURL(loopback, etcdPort)+"/v3/"+path, in, out)
}

// members returns nil unless this server is a voter that knows a leader.
func (e *etcd) members(ctx context.Context) (all []etcdMember, isLeader bool) {
	var status struct {
		Header struct {
			ID string `json:"member_id"`
		}
		Leader string
	}
	var list struct{ Members []etcdMember }
	if !e.running() || e.request(ctx, "maintenance/status", struct{}{}, &status) != nil || status.Leader == "" {
		return nil, false
	}
	if e.request(ctx, "cluster/member/list", struct{}{}, &list) != nil { // a learner refuses
		return nil, false
	}
	return list.Members, status.Leader == status.Header.ID
}

func (e *etcd) apply(ctx context.Context, c change) error {
	var in any = map[string]string{"ID": c.member.ID}
	if c.verb == "add" {
		in = map[string]any{"peerURLs": c.member.PeerURLs, "isLearner": true}
	}
	return e.request(ctx, "cluster/member/"+c.verb, in, nil)
}

func makeServerDirectory(name string) error {
	return errors.Join(os.MkdirAll(name, 0o700), os.Chown(name, serverUID, serverUID))
}
