package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/cmd/mesh/internal/server"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/compose"
)

// addNode joins the server to the current context's mesh, and gives it the module host, so that it is upgraded with the mesh.
func (s *serverSetup) addNode(ctx context.Context) (err error) {
	if s.client, err = s.newClient(ctx); err != nil {
		return err
	}
	defer s.client.Close()
	list, err := api.NodeList.Do(ctx, s.client, api.None{})
	if err != nil {
		return err
	}
	var known api.Node
	if i := slices.IndexFunc(list.Nodes, func(n api.Node) bool { return n.Name == s.join }); i >= 0 {
		known = list.Nodes[i]
	}
	file, err := apiclient.ReadContext(s.contextFile(s.contextPath))
	if err != nil {
		return err
	}
	keys, err := readKeyStatus(ctx, s.client)
	if err != nil {
		return err
	}
	needsKeys := awaitsRejoin(keys, s.join)
	if !keys.Replaced.IsZero() && known.Name != "" {
		s.server.JoinedNode.Fingerprint = "" // it may be of the old CA
	}
	if err := checkJoinable(s.server.State, file.Fingerprint, s.join, known); err != nil {
		return err
	}
	reporting := !known.LastReport.IsZero() && known.State != api.NodeSilent && !needsKeys
	sameAddresses := cmp.Or(s.address, known.Address) == known.Address && cmp.Or(s.publicAddress, known.PublicAddress) == known.PublicAddress
	if !reporting || !sameAddresses {
		if err := s.confirm(ctx, fmt.Sprintf("add %s to the mesh at %s, as %s?", s.server.Host.Destination, file.URL, s.join)); err != nil {
			return err
		}
		if err := s.joinServer(ctx, known); err != nil {
			return err
		}
	}
	if slices.ContainsFunc(keys.Nodes, func(n api.NodeKeyStatus) bool { return n.Node == s.join }) {
		if _, err := s.awaitCredentials(ctx); err != nil {
			return err
		}
	}
	if !runsHostModule(known) {
		s.announce("letting the mesh upgrade this node's host")
		if err := s.addHostModule(ctx); err != nil {
			return err
		}
	}
	return s.printDone("%s is the node %s", s.server.Host.Destination, s.join)
}

// readKeyStatus returns an empty status for a controller that is too old to replace its keys.
func readKeyStatus(ctx context.Context, client api.Caller) (api.KeyStatus, error) {
	status, err := api.KeysShow.Do(ctx, client, api.None{})
	if isMissingMethod(err, api.KeysShow) {
		return api.KeyStatus{}, nil
	}
	return status, err
}

// addHostModule gives the new node the build of host that the other nodes run.
func (s *serverSetup) addHostModule(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	list, err := api.NodeList.Do(ctx, s.client, api.None{})
	if err != nil {
		return err
	}
	assignment := api.AssignIn{Module: "host", Node: s.join}
	if !slices.ContainsFunc(list.Nodes, func(n api.Node) bool { return n.Name != s.join && runsHostModule(n) }) {
		return s.deployOwnModule(ctx, api.NewestBuild, assignment)
	}
	if _, err := api.AssignmentAdd.Do(ctx, s.client, assignment); err != nil {
		return err
	}
	in := api.ReleaseIn{Module: "host", Kind: api.ReleaseScale, Nodes: []string{s.join}, Reason: "join " + s.join}
	plan, err := api.ReleasePreview.Do(ctx, s.client, in)
	if err != nil {
		return explainMissingReleases(err)
	}
	if slices.ContainsFunc(plan.Blocked, func(b api.Blocked) bool { return b.Reason == compose.PlatformMissing }) {
		fmt.Fprintf(s.stderr, "the deployed host is not built for the platform of %s, which keeps its packaged host until the next upgrade\n", s.join)
		return nil
	}
	return s.quietly().release(ctx, s.client, in, "", false)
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
		return &exitError{code: exitFailed, message: "the server has a mesh of its own", hints: []string{"name the new server, not the first one"}}
	case joined != "" && (joined != name || known.Name == "" || otherMesh):
		return &exitError{code: exitFailed, message: "the server has already joined a mesh, as the node " + joined, hints: []string{
			"to reuse it, run mesh-host stop --services there, and move /var/lib/mesh/host away",
		}}
	case known.Name == "", sameAddress && (joined == name || known.LastReport.IsZero()):
		return nil
	}
	return &exitError{code: exitFailed, message: fmt.Sprintf("the mesh already has a node %s, at %s", name, known.Address), hints: []string{
		"choose another name, or replace that machine with: mesh node invite " + name + " --rejoin",
	}}
}

func (s *serverSetup) joinServer(ctx context.Context, known api.Node) error {
	if s.server.JoinedNode.Name == "" {
		if err := s.installPrograms(ctx, server.JoiningMachine); err != nil {
			return err
		}
	}
	s.announce("joining the mesh as %s", s.join)
	invitation, err := api.NodeInvite.Do(ctx, s.client, api.NodeInviteIn{Node: s.join, Rejoin: known.Name != ""})
	if err != nil {
		return err
	}
	for word := range strings.FieldsSeq(invitation.Command) {
		if _, err := api.ParseJoinToken(word); err == nil {
			return s.server.Join(ctx, word, s.addressFlags(s.address, cmp.Or(s.publicAddress, known.PublicAddress, s.server.NATAddress(ctx)))...)
		}
	}
	return fmt.Errorf("the invitation for %s has no token that this CLI can read: upgrade the CLI", s.join)
}
