package secrets

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/datageneration"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/schema"
)

// useDatabase records an operator's choice of a module's database. Replicas switch at their next push.
func useDatabase(ctx context.Context, c *extension.MethodContext, in api.DatabaseUseIn) (out api.DatabaseUseOut, err error) {
	if err := inventory.LockAssignments(ctx, c.Tx); err != nil {
		return out, err
	}
	if err := moduledata.CheckNotHeldByOthers(ctx, c.Tx, c.Parent.Holder, in.Module); err != nil {
		return out, err
	}
	mesh, err := inventory.Mesh(ctx, c.Tx)
	if err != nil {
		return out, err
	}
	chosen, err := resolveChoice(mesh, in)
	if err != nil {
		return out, err
	}
	out.Database = describeDatabase(chosen)
	for _, d := range mesh.DatabasesOf(in.Module, chosen.Provision) {
		here := d.Location() == chosen.Location()
		neitherSharedHere := here && !chosen.Shared && !d.Shared
		keptAlongside := !here && in.Alongside
		if neitherSharedHere || keptAlongside {
			continue
		}
		if !here || d.Name != chosen.Name {
			out.Unused = append(out.Unused, describeDatabase(d))
		}
		if err := inventory.ForgetDatabase(ctx, c.Tx, d); err != nil {
			return out, err
		}
	}
	if err := inventory.RecordDatabase(ctx, c.Tx, chosen); err != nil {
		return out, err
	}
	if err := recordChoice(ctx, c, mesh.DatabasesOf(in.Module, chosen.Provision), out); err != nil {
		return out, err
	}
	if in.Empty { // the present grants may forbid creating the database, so have Ensure replace them
		_, err := c.Tx.Exec(ctx, `
UPDATE mesh.credentials SET variant = '' WHERE request IN (SELECT request FROM mesh.logins
  WHERE owner = $1 AND database = $2 AND provider_node = $3 AND provision = $4)`, in.Module, chosen.Name, chosen.Node, chosen.Provision)
		if err != nil {
			return out, fmt.Errorf("replace the logins for database %s: %w", chosen.Name, err)
		}
	}
	return out, inventory.InvalidateDatabaseUsers(ctx, c.Context, c.Tx, in.Module)
}

// recordChoice raises the generation of the module's data, if the choice changes its databases.
func recordChoice(ctx context.Context, c *extension.MethodContext, before []compose.Database, choice api.DatabaseUseOut) error {
	chosen, superseded := choice.Database, choice.Unused
	conflicts, err := moduledata.ReadConflicts(ctx, c.Tx)
	if err != nil {
		return err
	}
	conflict := conflicts.Of(chosen.Module)
	switch {
	case conflict != nil:
		return conflict.Refusal() // the module's files may have moved too
	case len(superseded) == 0 && slices.ContainsFunc(before, func(d compose.Database) bool { return d.Location() == chosen.Provider }):
		return nil
	}
	for _, d := range superseded {
		if err := moduledata.Supersede(ctx, c.Tx, d); err != nil {
			return err
		}
	}
	if err := moduledata.ForgetSuperseded(ctx, c.Tx, chosen); err != nil {
		return err
	}
	return moduledata.Raise(ctx, c.Tx, chosen.Module, c.Clock.Now(), func(record *datageneration.Record) {
		replaced := func(d datageneration.Database) bool { return d.Provision == chosen.Provision }
		record.Databases = append(slices.DeleteFunc(record.Databases, replaced),
			datageneration.Database{Provision: chosen.Provision, Provider: chosen.Provider, Name: chosen.Name})
	})
}

// resolveChoice validates a request and fills in its defaults.
func resolveChoice(mesh compose.Mesh, in api.DatabaseUseIn) (chosen compose.Database, err error) {
	if in.Provision, err = resolveProvision(mesh, in); err != nil {
		return chosen, err
	}
	in.Provider = mesh.Locate(in.Provider)
	known := mesh.DatabasesOf(in.Module, in.Provision)
	matching := slices.DeleteFunc(slices.Clone(known), func(d compose.Database) bool {
		return d.Name != cmp.Or(in.Name, d.Name) || d.Location() != cmp.Or(in.Provider, d.Location())
	})
	if len(matching) == 0 {
		matching = known
	}
	provider, err := resolveProvider(mesh, in, matching)
	if err != nil {
		return chosen, err
	}
	chosen = compose.Database{Module: in.Module, Provision: in.Provision, Exists: !in.Empty}
	chosen.Provider, chosen.Node, _ = strings.Cut(provider, "@")
	if mesh.SharedGrants(chosen.Provider, chosen.Node, in.Provision) != "" {
		chosen.Shared, chosen.Chosen = true, true
		chosen.Name, err = resolveName(mesh, in, matching)
		return chosen, err
	}
	// Only the provider can be chosen here. The record of one replica's per-node database selects it.
	replica := slices.IndexFunc(mesh.Assignments, func(a compose.Assignment) bool { return a.Module == in.Module })
	if in.Name != "" || !in.Empty || replica < 0 {
		return chosen, &api.Error{
			Code: api.CodeUnsupported, Message: provider + " creates a database for each node, and cannot check that one exists",
			Remedy: "upgrade it with mesh deploy " + chosen.Provider + "; or assign " + in.Module + ", and pass --empty without a name",
		}
	}
	chosen.Name = compose.AccountName(in.Module, mesh.Assignments[replica].Node, 0)
	return chosen, nil
}

func invalidChoice(format string, args ...any) error {
	return &api.Error{Code: api.CodeInvalidInput, Message: fmt.Sprintf(format, args...), Remedy: "mesh database ls"}
}

func resolveProvision(mesh compose.Mesh, in api.DatabaseUseIn) (string, error) {
	manifest, built := mesh.Manifests[in.Module]
	used := slices.DeleteFunc(compose.CredentialsUsed(manifest.Document), func(name string) bool { return name != cmp.Or(in.Provision, name) })
	switch {
	case !built:
		return "", &api.Error{Code: api.CodeNotFound, Message: "no manifest has been built for module " + in.Module, Remedy: "mesh database ls"}
	case len(used) == 0:
		return "", invalidChoice("%s uses no login for %s", in.Module, cmp.Or(in.Provision, "any provision"))
	case len(used) > 1:
		return "", invalidChoice("%s uses %s; choose one with --provision", in.Module, strings.Join(used, ", "))
	case mesh.Shares[in.Module][used[0]] != "":
		return "", invalidChoice("%s uses the database of %s; choose that module's database instead", in.Module, mesh.Shares[in.Module][used[0]])
	}
	return used[0], nil
}

// resolveProvider returns the requested provider, or else the only one that has the known databases, or else
// the only one that is assigned.
func resolveProvider(mesh compose.Mesh, in api.DatabaseUseIn, known []compose.Database) (string, error) {
	provides := func(module, node string) bool {
		return slices.ContainsFunc(mesh.On(module, node).Document.Provides, func(p schema.Provision) bool {
			return p.Name == in.Provision && p.Scope == "mesh" && p.Grants != ""
		})
	}
	var candidates []string
	for _, d := range known {
		candidates = append(candidates, d.Location())
	}
	for _, a := range mesh.Assignments {
		if len(known) == 0 && provides(a.Module, a.Node) && !mesh.IsCluster(a.Module) {
			candidates = append(candidates, a.Module+"@"+a.Node)
		}
	}
	if candidates = slices.Compact(candidates); in.Provider == "" && len(candidates) == 1 {
		in.Provider = candidates[0]
	}
	module, node, ok := strings.Cut(in.Provider, "@")
	switch {
	case !ok:
		return "", invalidChoice("choose the provider of %s with --provider MODULE@NODE", in.Provision)
	case len(mesh.ProviderNodes(node)) == 0:
		return "", &api.Error{Code: api.CodeBlocked, Message: dbcluster.Module + " has no members", Remedy: dbcluster.DeployCommand}
	case in.Provider != dbcluster.Location && !slices.ContainsFunc(mesh.Nodes, func(n compose.Node) bool { return n.Name == node }):
		return "", api.NoNode(node)
	case !provides(module, node):
		return "", invalidChoice("%s does not provide %s logins to the whole mesh", module, in.Provision)
	}
	return in.Provider, nil
}

var nameSuffix = regexp.MustCompile(`^[a-z][a-z0-9-]*$`)

// resolveName returns the database's name. It accepts only names that no other module's database can have.
func resolveName(mesh compose.Mesh, in api.DatabaseUseIn, known []compose.Database) (string, error) {
	suffix, prefixed := strings.CutPrefix(in.Name, in.Module+"_")
	switch {
	case in.Name == "" && len(known) == 0:
		return compose.DatabaseName(in.Module), nil
	case in.Name == "" && len(known) == 1:
		return known[0].Name, nil
	case in.Name == "":
		return "", invalidChoice("%s; name one", compose.DescribeDatabases(known))
	case in.Name == compose.DatabaseName(in.Module),
		prefixed && nameSuffix.MatchString(suffix) && len(in.Name) <= 63,
		slices.ContainsFunc(known, func(d compose.Database) bool { return d.Name == in.Name }),
		slices.ContainsFunc(mesh.Nodes, func(n compose.Node) bool { return compose.AccountName(in.Module, n.Name, 0) == in.Name }):
		return in.Name, nil
	}
	return "", invalidChoice("database %q does not belong to %s: expected %s or %[2]s_SUFFIX; to use another module's database, assign with --share",
		in.Name, in.Module, compose.DatabaseName(in.Module))
}
