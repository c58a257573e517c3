package inventory

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// nodeKeys returns the secrets that Mesh has generated for the version of a module that a node runs, and that only this node can
// read. They may encrypt data. A key pair identifies its node, so it is none of them.
func nodeKeys(ctx context.Context, q Queryer, module, node string) (names []string, _ error) {
	if ownmodules.IsShipped(module) {
		return nil, nil
	}
	digest, err := store.Value[string](ctx, q, "look up the version of "+module+" that runs on "+node,
		`SELECT coalesce((SELECT body->'inventory'->$3::text->>$1::text FROM mesh.reports WHERE node = $2), '')`, module, node, schema.InventoryReleases)
	if err != nil || digest == "" {
		return nil, err
	}
	documents, err := Documents(ctx, q, []string{digest})
	if err != nil {
		return nil, err
	}
	declared := documents[digest].OwnSecrets
	return slices.DeleteFunc(slices.Sorted(maps.Keys(declared)), func(name string) bool {
		return declared[name].Given || declared[name].Shared || declared[name].KeyPair != ""
	}), nil
}

// shareKeysRemedy is for a module that only its keys tie to a node.
func shareKeysRemedy(module string, keys []string) string {
	return fmt.Sprintf(`to keep the value, set "shared": true for %s in module.json, and first run mesh deploy %s`, strings.Join(keys, ", "), module)
}

// NewReplica is the addition of a node to those of a module.
type NewReplica struct {
	Module string
	// Present lists the module's nodes, or those that have its data if it has none.
	Present []string
	// Named is set if an operator, and not the scheduler, chooses the new node.
	Named bool
}

// Check refuses a replica that would stand in for the module's only one, but without its data or keys. A module that is on
// several nodes already has separate ones on purpose, and so has a provider, whose consumers are bound to one node.
func (r NewReplica) Check(ctx context.Context, q Queryer) error {
	if len(r.Present) != 1 || ownmodules.IsShipped(r.Module) {
		return nil
	}
	node := r.Present[0]
	hasData, err := hasDataOn(ctx, q, r.Module, node)
	if err != nil || !hasData {
		return err
	}
	manifests, err := Manifests(ctx, q)
	if err != nil {
		return err
	}
	keys, err := nodeKeys(ctx, q, r.Module, node)
	if err != nil {
		return err
	}
	document := manifests[r.Module].Document
	sharesRoute := slices.ContainsFunc(document.Resources, func(resource schema.Resource) bool { return len(resource.Routes) > 0 })
	sharesEncryptedData := len(keys) > 0 && len(document.Requires) > 0
	if len(document.Provides) > 0 || (r.Named && !sharesRoute && !sharesEncryptedData) {
		return nil
	}
	data, err := LocalData(ctx, q, r.Module, node)
	if err != nil {
		return err
	}
	remedy := "nothing was changed; pass --relocate-stateful to accept that"
	if len(data) == len(keys) {
		remedy += "; " + shareKeysRemedy(r.Module, keys)
	}
	return &api.Error{
		Code: api.CodeConflict, Remedy: remedy,
		Message: fmt.Sprintf("%s is stateful: a new replica would start without its data on %s (%s)", r.Module, node, strings.Join(data, ", ")),
	}
}

// checkAssignedReplica is [NewReplica.Check] for an operator's assignment.
func checkAssignedReplica(ctx context.Context, q Queryer, in api.AssignIn) error {
	if in.RelocateStateful {
		return nil
	}
	present, err := store.Value[[]string](ctx, q, "list the nodes of "+in.Module, `
SELECT ARRAY(SELECT node FROM mesh.assignments WHERE module = $1 UNION SELECT node FROM mesh.data_homes WHERE module = $1)`, in.Module)
	if err != nil || slices.Contains(present, in.Node) {
		return err
	}
	return NewReplica{Module: in.Module, Present: present, Named: true}.Check(ctx, q)
}
