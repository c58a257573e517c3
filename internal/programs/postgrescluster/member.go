package postgrescluster

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/programs/provider"
	"github.com/mesh-control/mesh/internal/protocol/clusterstatus"
)

const (
	passInterval = time.Second
	// handoverTimeout is how long a stopping member keeps its etcd running, so that the others can take over its roles.
	handoverTimeout = 20 * time.Second
	// isolationTimeout is how long Patroni runs without a quorum. It caches etcd's keys, and must not act on them after a partition.
	isolationTimeout = 10 * time.Second
	// stuckTimeout is how long a member may fail to follow a working leader before it copies the data again.
	stuckTimeout = 2 * time.Minute
	// longCopy is the time after which a first copy continues in the background, and no longer fails the health check.
	longCopy = time.Minute
)

// member supervises one member of the cluster.
type member struct {
	options
	self    node
	log     *slog.Logger
	etcd    etcd
	patroni patroni
	peers   *poller
	handler statusHandler
	admin   forwarder // from the Unix socket to the leader's

	since    conditions
	replayed int64 // the standby's position in the last pass
}

func serve(ctx context.Context, o options, log *slog.Logger) error {
	lock, err := provider.Lock(filepath.Join(o.data, "serve.lock")) // a replaced container may still be stopping
	if err != nil {
		return err
	}
	defer lock.Close()
	credentials, err := readCredentials(o.credentials)
	if err != nil {
		return err
	}
	self, api := node{o.node, o.address}, credentials.newClient()
	m := &member{
		options: o, self: self, log: log, since: conditions{}, handler: statusHandler{token: credentials.token},
		etcd:    etcd{client: api, self: self, directory: filepath.Join(o.data, "etcd")},
		patroni: patroni{client: api, self: self, directory: filepath.Join(o.data, "postgres"), maxConnections: o.maxConnections},
	}
	m.peers = newPoller(api, m.route)
	if err := errors.Join(m.prepareFiles(credentials), m.etcd.load()); err != nil {
		return err
	}
	m.publish(m.observe(ctx).self, "starting")
	if err := m.listen(ctx, credentials.tlsConfig()); err != nil {
		return err
	}
	for ok := true; ok; ok = backoff.Sleep(ctx, passInterval) {
		o := m.observe(ctx)
		problem, err := m.act(ctx, o)
		if err != nil {
			problem = cmp.Or(problem, err.Error())
		}
		m.publish(o.self, problem)
	}
	m.shutDown(context.WithoutCancel(ctx))
	return nil
}

// route returns the address at which this member reaches another, or itself. A firewall may block a container from its own node.
func (m *member) route(n node) string {
	if n == m.self {
		return loopback
	}
	return n.Address
}

func (m *member) prepareFiles(member credentials) error {
	server, err := readCredentials(m.tlsFile)
	if err != nil {
		return err
	}
	return errors.Join(
		// After a crash, the PIDs in these can belong to other processes of the new container.
		os.RemoveAll(privateDirectory), os.RemoveAll(filepath.Join(m.patroni.dataDirectory(), "postmaster.pid")),
		os.RemoveAll(leaderSocket), os.RemoveAll(recoveryRequest),
		makeServerDirectory(privateDirectory), makeServerDirectory(m.patroni.directory),
		writePrivateFile(memberPair, member.text), writePrivateFile(memberCA, member.ca),
		writePrivateFile(serverPair, server.text), writePrivateFile(serverCA, server.ca), writePrivateFile(patroniScript, startPatroni))
}

// leaderSocket has the name that PostgreSQL's programs expect in the directory PGHOST.
var leaderSocket = filepath.Join(runDirectory, ".s.PGSQL.5432")

// listen serves the status and both ends of the way to the leader's Unix socket, until the process exits.
func (m *member) listen(ctx context.Context, config *tls.Config) error {
	m.admin.log, m.admin.dial = m.log, func(ctx context.Context, leader node) (net.Conn, error) {
		return (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", hostPort(m.route(leader), adminPort))
	}
	membersOnly := config.Clone()
	membersOnly.ClientAuth = tls.RequireAndVerifyClientCert
	status, statusErr := tls.Listen("tcp", hostPort("", statusPort), config)
	admin, adminErr := tls.Listen("tcp", hostPort("", adminPort), membersOnly)
	socket, err := new(net.ListenConfig).Listen(ctx, "unix", leaderSocket)
	if err := errors.Join(statusErr, adminErr, err); err != nil {
		return err
	}
	server := &http.Server{Handler: &m.handler, ReadTimeout: time.Minute, ErrorLog: slog.NewLogLogger(m.log.Handler(), slog.LevelDebug)}
	go func() { _ = server.Serve(status) }() // it retries temporary errors, and nothing closes the listener
	go accept(socket, m.admin.forward)
	go accept(admin, connectToServer)
	return nil
}

// connectToServer connects another member to this one's PostgreSQL.
func connectToServer(peer net.Conn) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	if peer.(*tls.Conn).HandshakeContext(ctx) != nil {
		return
	}
	if server, err := new(net.Dialer).DialContext(ctx, "unix", fmt.Sprintf("%s/.s.PGSQL.%d", privateDirectory, postgresPort)); err == nil {
		join(context.Background(), peer, server)
	}
}

// observation is the input of one pass.
type observation struct {
	view
	server serverState
	leader peerStatus
}

func (m *member) observe(ctx context.Context) (o observation) {
	o.self = peerStatus{Node: m.self, Cluster: m.etcd.Cluster, HasData: m.patroni.hasData(), Serving: m.patroni.running()}
	if err := files.ReadJSON(m.members, &o.self.Listed); err != nil {
		m.log.Error("failed to read the list of members", "error", err)
		o.self.Listed = []node{m.self} // one vote, which changes nothing
	}
	var leadsEtcd bool
	if o.etcd, leadsEtcd = m.etcd.members(ctx); leadsEtcd {
		o.self.Etcd = o.etcd
	}
	o.server, o.self.Status = m.patroni.observe(ctx)
	others := slices.Clone(o.self.Listed)
	for _, e := range o.etcd {
		if e.Name != "" {
			others = append(others, e.node())
		}
	}
	o.peers = m.peers.poll(ctx, slices.DeleteFunc(others, func(n node) bool { return n == m.self }))
	o.self.Superseded = m.etcd.Successor != ""
	for n, s := range o.peers {
		if s.HasData && !s.Superseded && n != m.self {
			o.self.Rivals = append(o.self.Rivals, n.Name)
		}
	}
	o.peers[m.self] = o.self
	o.leader = o.peers.leader()
	if o.self.Serving {
		m.admin.follow(o.leader.Node)
	} else { // the provisioner of a removed member must not vote
		m.admin.follow(node{})
	}
	switch o.self.Leader = o.leader.Node.Name; {
	case o.server.State == stateCopying:
		o.self.Role = clusterstatus.Copying
	case o.server.State == stateRunning && o.leader.Streams(m.node):
		o.self.Role = clusterstatus.Standby
	}
	return o
}

// act takes the next step towards serving, and returns why the member is unhealthy.
func (m *member) act(ctx context.Context, o observation) (problem string, err error) {
	if os.Remove(recoveryRequest) == nil {
		m.log.Warn("founding a new cluster with this member's data")
		m.patroni.stop()
		return "recovering", m.etcd.found()
	}
	if problem, err := m.joinOrLeave(o); problem != "" || err != nil {
		return problem, err
	}
	if err := m.etcd.run(); err != nil {
		return "", err
	}
	if m.since.held("isolated", len(o.etcd) == 0, isolationTimeout) {
		m.patroni.stop()
	}
	if len(o.etcd) == 0 {
		return "this member has no contact with a majority of the members, so it accepts no writes; " + recoveryAdvice, nil
	}
	if founded := m.etcd.membership; founded.Founding {
		founded.Founding = false
		if err := m.etcd.store(founded); err != nil {
			return "", err
		}
	}
	m.changeMembers(ctx, o)
	if o.unwanted(m.self) {
		return "the other members no longer list this node", m.retire(ctx, o)
	}
	if err := m.patroni.run(ctx, &m.etcd, false); err != nil {
		return "", err
	}
	return m.diagnose(o), m.copyAgainIfStuck(ctx, o)
}

// joinOrLeave returns no problem if the member is in an etcd cluster, and stays there.
func (m *member) joinOrLeave(o observation) (problem string, err error) {
	switch leader, invited := o.invitation(); {
	case m.etcd.Cluster == 0 && invited:
		return "joining", m.etcd.join(leader)
	case invited && m.etcd.Cluster == leader.Cluster && !m.etcd.running():
		return "", m.etcd.join(leader)
	case m.etcd.Cluster == 0:
		if obstacle := o.obstacleToFounding(); obstacle != "" {
			return obstacle, nil
		}
		return "founding the cluster", m.etcd.found()
	case m.etcd.Successor != "":
		m.patroni.stop()
		m.etcd.stop()
		return fmt.Sprintf("%s is in a later cluster, which may lack writes that this member has; to join it, move %s away and run "+
			"mesh restart postgres-cluster --node %s", m.etcd.Successor, filepath.Join(m.data, "*"), m.node), nil
	case o.successor() != "":
		superseded := m.etcd.membership
		superseded.Successor = o.successor()
		return "stopping", m.etcd.store(superseded)
	case m.since.held("removed", o.removed(), confirmation):
		m.patroni.stop()
		return "removed from the cluster", m.etcd.leave()
	}
	return "", nil
}

// changeMembers makes one change if this member has etcd's leader. etcd refuses those that would endanger its quorum, or promote a
// learner too early, so a later pass repeats them.
func (m *member) changeMembers(ctx context.Context, o observation) {
	c := o.nextChange(m.since)
	if c.verb == "" || len(o.self.Etcd) == 0 {
		return
	}
	err := m.etcd.apply(ctx, c)
	if m.since.held("refused", err != nil, time.Minute) {
		delete(m.since, "refused")
		m.log.Warn("etcd refuses a change of its members", "change", c.verb, "address", c.member.node().Address, "error", err)
	} else if err == nil {
		m.log.Info("members changed", "change", c.verb, "address", c.member.node().Address)
	}
}

// retire hands the member's roles to others, and then stops Patroni.
func (m *member) retire(ctx context.Context, o observation) error {
	switch successor := o.leader.Synchronous(); {
	case successor != "" && successor != m.node && o.leader.Node != m.self:
		m.patroni.stop()
		return nil
	case successor != "" && o.leader.Node == m.self && m.patroni.retiring:
		return m.patroni.request(ctx, "/switchover", object{"leader": m.node, "candidate": successor}, nil)
	}
	return m.patroni.run(ctx, &m.etcd, true)
}

func (m *member) diagnose(o observation) (problem string) {
	copiesLong := m.since.held("copying", o.self.Role == clusterstatus.Copying, longCopy)
	switch {
	case o.self.Leader == "":
		return "the cluster has no leader; only the last leader or its synchronous standby can become one"
	case o.leader.Synchronous() == "" && !copiesLong:
		return "writes wait, because the leader " + o.self.Leader + " has no synchronous standby"
	case o.self.Role == clusterstatus.Copying && !copiesLong:
		return "copying the data from " + o.self.Leader
	case o.self.Role == "":
		return "this member does not stream from the leader " + o.self.Leader
	}
	return ""
}

// copyAgainIfStuck replaces the data of a member that cannot catch up: the leader no longer has the log that it needs, or a copy or rewind
// was interrupted. Two other members have every acknowledged write.
func (m *member) copyAgainIfStuck(ctx context.Context, o observation) error {
	stuck := o.self.Role == "" && o.server.State != "" && o.leader.Synchronous() != "" && o.leader.Synchronous() != m.node && o.server.Xlog.Replayed == m.replayed
	if m.replayed = o.server.Xlog.Replayed; !m.since.held("stuck", stuck, stuckTimeout) {
		return nil
	}
	delete(m.since, "stuck")
	m.log.Warn("copying the data again, because this member cannot catch up", "leader", o.self.Leader)
	return m.patroni.request(ctx, "/reinitialize", object{"force": true}, nil)
}

func (m *member) publish(status peerStatus, problem string) {
	status.Cluster, status.Problem = m.etcd.Cluster, problem
	if before := m.handler.status.Swap(&status); before == nil || before.Role != status.Role || before.Problem != problem {
		m.log.Info("status changed", "role", status.Role, "problem", problem)
	}
	text, _ := json.Marshal(status)
	temporary := clusterstatus.File + ".new" // not synced, which would add a disk write to each pass
	if err := errors.Join(os.WriteFile(temporary, text, 0o600), os.Rename(temporary, clusterstatus.File)); err != nil {
		m.log.Error("failed to write the status", "error", err)
	}
}

// shutDown stops Patroni, which hands over its role. It then waits until the others accept writes, so that the next member may stop too.
func (m *member) shutDown(ctx context.Context) {
	o := m.observe(ctx)
	o.self.Status, o.self.Etcd = clusterstatus.Status{}, nil
	m.publish(o.self, "stopping")
	m.patroni.stop()
	for deadline := time.Now().Add(handoverTimeout); time.Now().Before(deadline); time.Sleep(proxyPollInterval) {
		o, serving := m.observe(ctx), 0
		for _, s := range o.peers {
			if s.Serving {
				serving++
			}
		}
		if standby := o.leader.Synchronous(); serving < minMembers-1 || (standby != "" && standby != m.node) {
			break
		}
	}
	m.etcd.stop()
	_ = os.Remove(clusterstatus.File) // otherwise it expires
}
