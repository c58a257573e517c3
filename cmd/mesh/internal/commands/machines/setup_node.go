package machines

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/releases"
	"github.com/mesh-control/mesh/cmd/mesh/internal/server"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/compose"
)

// addNode joins the server to the current context's mesh, and gives it the module host, so that it is upgraded with the mesh.
func (s *ServerSetup) addNode(ctx context.Context) (err error) {
	if s.Client, err = s.NewClient(ctx); err != nil {
		return err
	}
	defer s.Client.Close()
	list, err := api.NodeList.Do(ctx, s.Client, api.None{})
	if err != nil {
		return err
	}
	var known api.Node
	if i := slices.IndexFunc(list.Nodes, func(n api.Node) bool { return n.Name == s.Join }); i >= 0 {
		known = list.Nodes[i]
	}
	file, err := apiclient.ReadContext(s.ContextFile(s.ContextPath))
	if err != nil {
		return err
	}
	keys, err := api.KeysShow.Do(ctx, s.Client, api.None{})
	if err != nil {
		return err
	}
	needsKeys := awaitsRejoin(keys, s.Join)
	if !keys.Replaced.IsZero() && known.Name != "" {
		s.Server.JoinedNode.Fingerprint = "" // it may be of the old CA
	}
	if err := checkJoinable(s.Server.State, file.Fingerprint, s.Join, known); err != nil {
		return err
	}
	reporting := !known.LastReport.IsZero() && known.State != api.NodeSilent && !needsKeys
	sameAddresses := cmp.Or(s.address, known.Address) == known.Address && cmp.Or(s.publicAddress, known.PublicAddress) == known.PublicAddress
	if !reporting || !sameAddresses {
		if err := s.Confirm(ctx, fmt.Sprintf("add %s to the mesh at %s, as %s?", s.Server.Host.Destination, file.URL, s.Join)); err != nil {
			return err
		}
		if err := s.joinServer(ctx, known); err != nil {
			return err
		}
	}
	if slices.ContainsFunc(keys.Nodes, func(n api.NodeKeyStatus) bool { return n.Node == s.Join }) {
		if _, err := s.AwaitCredentials(ctx); err != nil {
			return err
		}
	}
	if !runsHostModule(known) {
		s.announce("letting the mesh upgrade this node's host")
		if err := s.AddHostModule(ctx); err != nil {
			return err
		}
	}
	return s.PrintDone("%s is the node %s", s.Server.Host.Destination, s.Join)
}

// AddHostModule gives the new node the build of host that the other nodes run.
func (s *ServerSetup) AddHostModule(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	list, err := api.NodeList.Do(ctx, s.Client, api.None{})
	if err != nil {
		return err
	}
	assignment := api.AssignIn{Module: "host", Node: s.Join}
	if !slices.ContainsFunc(list.Nodes, func(n api.Node) bool { return n.Name != s.Join && runsHostModule(n) }) {
		return s.deployOwnModule(ctx, api.NewestBuild, assignment)
	}
	if _, err := api.AssignmentAdd.Do(ctx, s.Client, assignment); err != nil {
		return err
	}
	in := api.ReleaseIn{Module: "host", Kind: api.ReleaseScale, Nodes: []string{s.Join}, Reason: "join " + s.Join}
	plan, err := api.ReleasePreview.Do(ctx, s.Client, in)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(plan.Blocked, func(b api.Blocked) bool { return b.Reason == compose.PlatformMissing }) {
		fmt.Fprintf(s.Stderr, "the deployed host is not built for the platform of %s, which keeps its packaged host until the next upgrade\n", s.Join)
		return nil
	}
	return releases.Release(ctx, s.quietly(), s.Client, in, "", false)
}

func runsHostModule(node api.Node) bool {
	return slices.ContainsFunc(node.Modules, func(m api.NodeModule) bool { return m.Module == "host" && m.Running != "" })
}

// checkJoinable allows a new machine under a new name, and the repetition of a join. It never lets one machine replace another.
// known is the mesh's node of that name, if any.
func checkJoinable(machine server.State, fingerprint, name string, known api.Node) error {
	joined := machine.JoinedNode.Name
	sameAddress := slices.Contains(machine.Addresses, known.Address)
	otherMesh := cmp.Or(machine.JoinedNode.Fingerprint, fingerprint) != fingerprint
	switch {
	case machine.Started:
		return &cli.ExitError{Code: cli.ExitFailed, Message: "the server has a mesh of its own", Hints: []string{"name the new server, not the first one"}}
	case joined != "" && (joined != name || known.Name == "" || otherMesh):
		return &cli.ExitError{Code: cli.ExitFailed, Message: "the server has already joined a mesh, as the node " + joined, Hints: []string{
			"to reuse it, run mesh-host stop --services there, and move /var/lib/mesh/host away",
		}}
	case known.Name == "", sameAddress && (joined == name || known.LastReport.IsZero()):
		return nil
	}
	return &cli.ExitError{Code: cli.ExitFailed, Message: fmt.Sprintf("the mesh already has a node %s, at %s", name, known.Address), Hints: []string{
		"choose another name, or replace that machine with: mesh node invite " + name + " --rejoin",
	}}
}

func (s *ServerSetup) joinServer(ctx context.Context, known api.Node) error {
	if s.Server.JoinedNode.Name == "" {
		if err := s.installPrograms(ctx, server.JoiningMachine); err != nil {
			return err
		}
	}
	s.announce("joining the mesh as %s", s.Join)
	invitation, err := api.NodeInvite.Do(ctx, s.Client, api.NodeInviteIn{Node: s.Join, Rejoin: known.Name != ""})
	if err != nil {
		return err
	}
	for word := range strings.FieldsSeq(invitation.Command) {
		if _, err := api.ParseJoinToken(word); err == nil {
			return s.Server.Join(ctx, word, s.addressFlags(s.address, cmp.Or(s.publicAddress, known.PublicAddress, s.Server.NATAddress(ctx)))...)
		}
	}
	return fmt.Errorf("the invitation for %s has no token that this CLI can read: upgrade the CLI", s.Join)
}
