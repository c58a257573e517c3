package appbackup

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/data/dbdump"
	"github.com/mesh-control/mesh/internal/programs/provider/grants"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/model/optionalproviders"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
)

// FindDatabase returns the grant for a stream to a module's database, and the node that can serve it.
func FindDatabase(ctx context.Context, q extension.Queryer, ref api.DatabaseRef, operation string) (command.DatabaseGrant, string, error) {
	p, err := newPlanner(ctx, q, settings{})
	if err != nil {
		return command.DatabaseGrant{}, "", err
	}
	return p.grantDatabase(ctx, ref, operation)
}

func (p *planner) grantDatabase(ctx context.Context, ref api.DatabaseRef, operation string) (grant command.DatabaseGrant, _ string, err error) {
	grant = command.DatabaseGrant{Operation: operation, Module: ref.Module, Extra: ref.Extra}
	if ref.Extra != "" && !grants.ShortName.MatchString(ref.Extra) {
		return grant, "", invalid(`%.70q is not the name of an extra database; use one from "databases" in module.json`, ref.Extra)
	}
	if grant.Part.BackupPart, err = p.chooseDatabase(ref); err != nil {
		return grant, "", err
	}
	provider := grant.Part.Provider
	node, err := p.importingHost(grant.Part.Node)
	if err != nil {
		return grant, "", err
	}
	manifest, given, err := deployedVersion(ctx, p.q, provider, node.Name)
	if err != nil {
		return grant, "", err
	}
	switch grant.Provision, grant.Part.Tool = survey.DumpedProvision(manifest); {
	case grant.Provision == "":
		return grant, "", &api.Error{Code: api.CodeBlocked, Message: provider + " is not deployed on " + node.Name, Remedy: "mesh deploy " + ref.Module}
	case operation == command.DatabaseUpload && grant.Part.Tool != "" && optionalproviders.Provision(provider) == "":
		// Its tool is written for its own dumps, and may trust them.
		return grant, "", &api.Error{
			Code: api.CodeUnsupported, Message: "Mesh cannot check dumps for " + provider, Remedy: "load it with your own client: mesh database url " + ref.Module,
		}
	}
	for _, provided := range manifest.Provides {
		if provided.Name == grant.Provision {
			grant.Host, grant.Port, grant.Grants = cmp.Or(provided.Host, node.Address), uint16(provided.Port), provided.Grants
		}
	}
	allowed, isSet := given["extensions"]
	if !isSet {
		_ = json.Unmarshal(manifest.Settings["extensions"].Default, &allowed) // a provider without the setting allows none
	}
	grant.Extensions = strings.Fields(strings.ReplaceAll(allowed, ",", " "))
	err = prepareExtras(ctx, p.q, node.Name, &grant.Part)
	return grant, node.Name, err
}

// chooseDatabase never returns a database that the module only shares, because the permission is checked on the module.
func (p *planner) chooseDatabase(ref api.DatabaseRef) (api.BackupPart, error) {
	provisions := []string{dbdump.PostgreSQL, dbdump.MySQL, dbdump.Redis}
	if ref.Provision != "" {
		provisions = []string{ref.Provision}
	}
	for _, provision := range provisions {
		found, owner := p.WithProvision(p.Databases(ref.Module), provision), p.Mesh.Shares[ref.Module][provision]
		switch {
		case owner != "" && owner != ref.Module:
			return api.BackupPart{}, invalid("%s uses the %s database of %s; run the command for %[3]s", ref.Module, provision, owner)
		case len(found) > 1:
			return api.BackupPart{}, invalid("%s has several %s databases; choose one with mesh database use first", ref.Module, provision)
		case len(found) == 1:
			return found[0], nil
		}
	}
	if _, built := p.Mesh.Manifests[ref.Module]; !built {
		return api.BackupPart{}, &api.Error{
			Code: api.CodeNotFound, Message: fmt.Sprintf("there is no built module %.70s", ref.Module), Remedy: "mesh status lists the modules",
		}
	}
	return api.BackupPart{}, &api.Error{
		Code: api.CodeNotFound, Message: fmt.Sprintf("%.70s has no %.70s database", ref.Module, cmp.Or(ref.Provision, "provided")),
		Remedy: `list postgresql, mysql or redis under "requires" in its module.json, and deploy it`,
	}
}

// importingHost returns the node that reaches the data in a place.
func (p *planner) importingHost(place string) (compose.Node, error) {
	if err := p.CheckNodes(place); err != nil {
		return compose.Node{}, err
	}
	if place == dbcluster.AllMembers {
		place = p.Cluster.Contact("")
	}
	i := slices.IndexFunc(p.Mesh.Nodes, func(n compose.Node) bool { return n.Name == place })
	return p.Mesh.Nodes[i], nil
}
