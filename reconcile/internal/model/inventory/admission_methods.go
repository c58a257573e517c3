package inventory

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/network/firewall"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/admission"
)

const maxAllowedSources = 1000

// PortsExtension returns the extension that tells the hosts which machines may reach their internal ports.
func (i *Inventory) PortsExtension() extension.Extension {
	return extension.Extension{
		Name: "internal-ports", Requires: []string{"inventory", "network", "commands"},
		API: i.admissionMethods, SelfCheck: i.checkAccess,
		CommandKinds: []command.Kind{admission.Update}, StatusHandlers: []extension.StatusHandler{recordAdmissionStatus},
		Reconcilers: []extension.Reconciler{
			{Name: workAdmission, ShardBy: extension.ShardNone, Run: i.syncAdmission, Periodic: []extension.Periodic{{Key: "all", Every: admissionInterval}}},
		},
	}
}

func (i *Inventory) admissionMethods(*extension.Context) []extension.Method {
	return []extension.Method{
		extension.Handle(api.NodeAdmit, extension.Options{Open: true}, i.admitNode),
		extension.Handle(api.NetworkAccessSet, extension.Options{}, i.setAccess),
		extension.Handle(api.NetworkAccessShow, extension.Options{}, func(ctx context.Context, c *extension.MethodContext, _ api.None) (api.NetworkAccess, error) {
			s, err := i.readAccess(ctx, c.Tx)
			return s.describe(), err
		}),
	}
}

func (i *Inventory) admitNode(ctx context.Context, c *extension.MethodContext, in api.NodeAdmitIn) (api.NodeAdmitOut, error) {
	if err := CheckName(in.Node); err != nil {
		return api.NodeAdmitOut{}, err
	}
	var identity []byte
	var recorded string
	err := c.Tx.QueryRow(ctx, `
SELECT n.identity, coalesce(a.source, '') FROM mesh.nodes n LEFT JOIN mesh.admissions a ON a.node = n.name WHERE n.name = $1 FOR SHARE OF n`,
		in.Node).Scan(&identity, &recorded)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return api.NodeAdmitOut{}, fmt.Errorf("read the identity of node %s: %w", in.Node, err)
	}
	if len(identity) != ed25519.PublicKeySize || !ed25519.Verify(identity, admission.Claim(i.config.Joining.Mesh, in.Node, in.Source), in.Proof) {
		return api.NodeAdmitOut{}, &api.Error{
			Code: api.CodeForbidden, Message: "the request is not signed by node " + in.Node + ": the node was forgotten, or another machine has replaced it",
			Remedy: "mesh node invite " + in.Node,
		}
	}
	source := admission.Source(ctx).String()
	if in.Source != source {
		return api.NodeAdmitOut{Source: source, Admitted: recorded == source}, nil
	}
	return api.NodeAdmitOut{Source: source, Admitted: true}, recordSource(ctx, c.Context, c.Tx, in.Node)
}

// recordSource admits a node from the address of the current request, which the caller has authenticated, instead of the previous one.
func recordSource(ctx context.Context, c *extension.Context, tx pgx.Tx, node string) error {
	source := admission.Source(ctx)
	if !source.IsValid() {
		return nil
	}
	changed, err := tx.Exec(ctx, `
INSERT INTO mesh.admissions AS a (node, source) VALUES ($1, $2) ON CONFLICT (node) DO UPDATE SET source = $2 WHERE a.source <> $2`, node, source.String())
	if err != nil {
		return fmt.Errorf("store the source address of node %s: %w", node, err)
	}
	if changed.RowsAffected() == 0 {
		return nil
	}
	return enqueueAdmission(ctx, c, tx)
}

func (i *Inventory) setAccess(ctx context.Context, c *extension.MethodContext, in api.NetworkAccessIn) (out api.NetworkAccess, _ error) {
	if err := LockAssignments(ctx, c.Tx); err != nil {
		return out, err
	}
	if err := changeAllowedSources(ctx, c.Tx, in); err != nil {
		return out, err
	}
	s, err := i.readAccess(ctx, c.Tx)
	if err != nil {
		return out, err
	}
	if len(s.allowed) > maxAllowedSources {
		return out, invalidInputError("at most %d addresses can be allowed: list their networks instead", maxAllowedSources)
	}
	if in.Closed != nil {
		statement := `INSERT INTO mesh.open_ports DEFAULT VALUES ON CONFLICT (singleton) DO UPDATE SET until_confirmed = false`
		if *in.Closed {
			statement = `DELETE FROM mesh.open_ports`
		}
		if *in.Closed && !s.common.Closed && !in.Force {
			if err := s.checkSourcesKnown(); err != nil {
				return out, err
			}
		}
		if _, err := c.Tx.Exec(ctx, statement); err != nil {
			return out, fmt.Errorf("store whether the internal ports are closed: %w", err)
		}
		s.common.Closed = *in.Closed
	}
	return s.describe(), enqueueAdmission(ctx, c.Context, c.Tx)
}

func changeAllowedSources(ctx context.Context, tx pgx.Tx, in api.NetworkAccessIn) error {
	for position, text := range slices.Concat(in.Disallow, in.Allow) {
		network, err := firewall.ParseSource(text)
		if err != nil {
			return invalidInputError("%v", err)
		}
		statement, removes := `INSERT INTO mesh.allowed_sources (network) VALUES ($1) ON CONFLICT DO NOTHING`, position < len(in.Disallow)
		if removes {
			statement = `DELETE FROM mesh.allowed_sources WHERE network = $1`
		}
		changed, err := tx.Exec(ctx, statement, network)
		if err != nil {
			return fmt.Errorf("change the allowed address %s: %w", text, err)
		}
		if removes && changed.RowsAffected() == 0 {
			return &api.Error{
				Code: api.CodeNotFound, Message: text + " is not an entry of the allowed addresses",
				Remedy: "mesh network access lists them; a node is admitted until mesh node forget",
			}
		}
	}
	return nil
}

// nodesWithUnknownSource returns the nodes that closing the ports may disconnect, because NAT may hide their addresses.
func (s accessState) nodesWithUnknownSource() (unknown []string) {
	for _, n := range s.nodes {
		if n.status == nil || (n.source == "" && !n.status.LocalOnly && len(s.nodes) > 1) {
			unknown = append(unknown, n.Name)
		}
	}
	return unknown
}

func (s accessState) checkSourcesKnown() error {
	unknown := s.nodesWithUnknownSource()
	if unknown == nil {
		return nil
	}
	return &api.Error{
		Code: api.CodeConflict,
		Message: "closing the ports could disconnect " + shortlist.Join(unknown, ", ", 5) +
			": a host that is too old, is stopped or cannot reach the controller cannot confirm its address",
		Remedy: "upgrade and start those hosts; or add any address that mesh network access lacks with mesh network allow, and pass --force",
	}
}

func (s accessState) describe() api.NetworkAccess {
	out := api.NetworkAccess{Closed: s.common.Closed}
	for _, network := range s.allowed {
		out.Allowed = append(out.Allowed, firewall.FormatSource(network))
	}
	for _, n := range s.nodes {
		node := api.NodeAccess{Node: n.Name}
		for _, source := range n.sources(n.Node) {
			node.Sources = append(node.Sources, firewall.FormatSource(source))
		}
		switch {
		case n.status != nil:
			_, node.Pending = s.outdatedPolicy(n)
			node.Problem = fmt.Sprintf("%.300s", n.status.Problem)
			for _, port := range n.status.Ports {
				node.Ports = append(node.Ports, int(port))
			}
		case n.brokerSource != "" && n.hasServers && s.common.Closed:
			node.Problem = "its host is too old to close ports"
		}
		out.Nodes = append(out.Nodes, node)
	}
	return out
}

// checkAccess reports the internal ports that other machines can reach.
func (i *Inventory) checkAccess(ctx context.Context, c *extension.Context) (findings []api.Finding, err error) {
	var s accessState
	err = c.Transact(ctx, func(tx pgx.Tx) (err error) {
		s, err = i.readAccess(ctx, tx)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("check the access to the internal ports: %w", err)
	}
	warn := func(check, message, fix string) {
		findings = append(findings, api.Finding{Check: check, Severity: extension.SeverityWarning, Message: message, Fix: fix})
	}
	var open []string
	for position, n := range s.describe().Nodes {
		switch known := s.nodes[position]; {
		case known.status == nil:
			if n.Problem != "" && len(n.Sources) > 0 {
				warn("firewall.admission", "the internal ports of "+n.Node+" may be open: "+n.Problem, "upgrade the host of "+n.Node+": see docs/operations/upgrade.md")
			}
		case n.Ports != nil && !s.common.Closed:
			open = append(open, fmt.Sprintf("%s %v", n.Node, n.Ports))
		case n.Problem != "":
			warn("firewall.admission", "the ports of "+n.Node+" may be open: "+n.Problem,
				"remove that cause on "+n.Node+"; the host requires root and a kernel with nftables")
		case n.Ports != nil && n.Pending && known.unconfirmed && known.sentDigest != "":
			warn("firewall.admission", n.Node+" has not confirmed which machines may reach its internal ports", "look for "+admission.Update.Name+" in its host's log")
		}
	}
	if open != nil {
		warn("exposure.ports", "Mesh lets any machine connect to the internal ports of "+shortlist.Join(open, ", ", 3)+
			". Before you close them, list the clients that are not nodes with mesh network allow ADDRESS", "mesh network close")
	}
	return findings, nil
}
