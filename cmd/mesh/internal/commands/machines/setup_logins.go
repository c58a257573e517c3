package machines

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/mesh-control/mesh/cmd/mesh/internal/remote"
	"github.com/mesh-control/mesh/cmd/mesh/internal/server"
	"github.com/mesh-control/mesh/reconcile/api"
)

// nodeLogins holds SSH logins to a mesh's nodes besides the first, in order to rejoin them.
type nodeLogins struct {
	setup   *ServerSetup
	servers map[string]*server.Server // by node
	// fingerprint, if set, is that of the mesh which the nodes must have joined. An address in a backup may have been reused.
	fingerprint string
}

func newNodeLogins(setup *ServerSetup) *nodeLogins {
	return &nodeLogins{setup: setup, servers: map[string]*server.Server{}}
}

func (l *nodeLogins) close() {
	for _, machine := range l.servers {
		machine.Host.Close()
	}
}

// connect logs in to the wanted nodes, and returns those that it cannot reach. It trusts no new host key, because the addresses
// come from a backup, or from a mesh whose keys may be stolen.
func (l *nodeLogins) connect(ctx context.Context, wanted func(node string) bool) (unreachable []string, _ error) {
	s := l.setup
	list, err := api.NodeList.Do(ctx, s.Client, api.None{})
	if err != nil {
		return nil, err
	}
	for _, node := range list.Nodes {
		if node.Name == s.Server.FirstNode.Name || l.servers[node.Name] != nil || !wanted(node.Name) {
			continue
		}
		destination := remote.WithHost(s.Server.Host.Destination, cmp.Or(node.PublicAddress, node.Address))
		s.announce("connecting to %s at %s", node.Name, destination)
		if err := l.connectTo(ctx, node, destination); err != nil {
			fmt.Fprintf(s.Stderr, "  cannot reach %s: %v\n", node.Name, err)
			unreachable = append(unreachable, node.Name)
		}
	}
	return unreachable, ctx.Err()
}

func (l *nodeLogins) connectTo(ctx context.Context, node api.Node, destination string) error {
	host, err := remote.New(ctx, destination)
	if err != nil {
		return err
	}
	host.RequireKnownHost()
	machine := &server.Server{Host: host, Dir: l.setup.dir, Log: l.setup.Stderr}
	if err = l.setup.logIn(ctx, host, io.Discard); err == nil {
		err = machine.Inspect(ctx)
	}
	if err == nil && !l.isNode(machine.JoinedNode, node.Name) {
		err = fmt.Errorf("%s is not that node", destination)
	}
	if err != nil {
		host.Close()
		return err
	}
	l.servers[node.Name] = machine
	return nil
}

// isNode reports whether a machine has joined as the named node. Not every host records its mesh's fingerprint.
func (l *nodeLogins) isNode(joined server.Node, name string) bool {
	otherMesh := l.fingerprint != "" && joined.Fingerprint != "" && joined.Fingerprint != l.fingerprint
	return joined.Name == name && !otherMesh
}

// rejoin returns the wanted nodes that have rejoined. It continues after one that fails.
func (l *nodeLogins) rejoin(ctx context.Context, wanted func(node string) bool) (rejoined []string, _ error) {
	list, err := api.NodeList.Do(ctx, l.setup.Client, api.None{})
	if err != nil {
		return nil, err
	}
	for _, node := range list.Nodes {
		if l.servers[node.Name] == nil || !wanted(node.Name) {
			continue
		}
		joining := *l.setup
		joining.Server = l.servers[node.Name]
		joining.Join = node.Name
		joining.address = "" // these flags describe the first server
		joining.publicAddress = ""
		if err := joining.joinServer(ctx, node); err != nil {
			fmt.Fprintf(l.setup.Stderr, "warning: %s has not rejoined: %v\n", node.Name, err)
			continue
		}
		rejoined = append(rejoined, node.Name)
	}
	return rejoined, ctx.Err()
}
