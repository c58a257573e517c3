package appbackup

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
)

// planDatabaseMove plans the move of the module's database that a provider, as module@node, can serve.
func (p *planner) planDatabaseMove(module, provider string) (m databaseMove, err error) {
	provider = p.Mesh.Locate(provider)
	name, node, _ := strings.Cut(provider, "@")
	m = databaseMove{Provision: p.ProvisionOf(name, node), Provider: provider, Database: compose.DatabaseName(module)}
	switch current := p.WithProvision(p.Databases(module), m.Provision); len(current) {
	case 0:
	case 1:
		m.Database, m.OldProvider = current[0].Name, current[0].Provider+"@"+current[0].Node
	default:
		return m, invalid("%s has several databases; choose one with mesh database use first", module)
	}
	return m, nil
}

// relocateLostDatabases adds the dumps whose database is lost to a restore's relocation. They go to the replica's new node, or else
// to that of the database that the request names. If the request recreates that one in place, its node's others are lost too.
func (p *planner) relocateLostDatabases(in api.MoveIn, dumps []api.BackupPart, m *relocation) error {
	_, providerNode, _ := strings.Cut(in.Provider, "@")
	if p.Mesh.Locate(in.Provider) == dbcluster.Location {
		providerNode = ""
	}
	recreated := in.Provider != "" && m.Provider == m.OldProvider
	for _, dump := range dumps {
		provision := p.ProvisionOf(dump.Provider, dump.Node)
		current := p.WithProvision(p.Databases(in.Module), provision)
		node := cmp.Or(in.To, providerNode)
		switch {
		case node == "", m.databaseFor(provision).Provider != "", len(p.WithProvision(dumps, provision)) > 1:
			continue
		case p.HasLostDatabase(in.Module, dump):
		case recreated && current[0].Node == providerNode:
			node = providerNode
		default:
			continue
		}
		if dump.Node == dbcluster.AllMembers && p.IsLost(dump.Node) {
			dump.Provider = "postgres"
		}
		move, err := p.planDatabaseMove(in.Module, dump.Provider+"@"+node)
		if err != nil {
			return err
		}
		m.Module = in.Module
		m.addDatabase(move)
	}
	return nil
}

// databaseTool returns the tool of the provider that is deployed on a node, or else of its newest build.
func databaseTool(ctx context.Context, q extension.Queryer, provider, node string) (string, error) {
	manifest, _, err := deployedVersion(ctx, q, provider, node)
	if err == nil && manifest.Module == "" {
		var built map[string]inventory.ManifestRow
		built, err = inventory.Manifests(ctx, q)
		manifest = built[provider].Document
	}
	_, tool := survey.DumpedProvision(manifest)
	return tool, err
}

// createOnNewServers makes a restore create the databases of its dumps again, on the new machines of their nodes.
func (p *planner) createOnNewServers(module string, dumps []api.BackupPart, m *relocation) error {
	for _, dump := range dumps {
		move, err := p.planDatabaseMove(module, dump.Provider+"@"+dump.Node)
		if err != nil {
			return err
		}
		m.Module = module
		m.addDatabase(move)
	}
	return nil
}

// createMissingDatabases makes a restore create the databases that it does not relocate, if the module waits for them. Their server
// may be a new machine, or the destination of a restore that failed before it had created them.
func (p *planner) createMissingDatabases(module string, dumps []api.BackupPart, m *relocation) error {
	if !slices.Contains(p.Incomplete[module], api.OnlyDatabase) {
		return nil
	}
	m.OnlyCreates = m.Module == ""
	for _, dump := range dumps {
		provision := p.ProvisionOf(dump.Provider, dump.Node)
		current := p.WithProvision(p.Databases(module), provision)
		if m.databaseFor(provision).Provider != "" || len(current) != 1 || len(p.WithProvision(dumps, provision)) != 1 {
			continue
		}
		if err := p.createOnNewServers(module, current, m); err != nil {
			return err
		}
	}
	return nil
}
