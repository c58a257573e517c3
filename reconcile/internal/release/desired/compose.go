package desired

import (
	"context"
	"errors"
	"reflect"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/schema"
)

// composeNode implements the node.compose reconciler, which computes and stores a node's declaration.
func (c Composer) composeNode(ctx context.Context, run *extension.Run, node string) (string, error) {
	// Reading the mesh costs more than composing a node, so the nodes that are due together share one read.
	inputs, err := work.ReadShared(ctx, run.Batch, node, func(nodes []string) (composeInputs, error) {
		return readComposeInputs(ctx, run.Store, nodes)
	})
	if err != nil {
		return "", err
	}
	labels, exists := inputs.labels[node]
	if !exists {
		return extension.Done, nil // the node has been removed
	}
	sections, err := run.Sections(ctx, extension.Node{Name: node, Labels: labels})
	if err != nil {
		return "", err
	}
	return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error {
		stale, err := composeFromInputs(ctx, tx, c.Secrets, run.Devices, sections, inputs, node)
		if err != nil {
			if errors.Is(err, secrets.ErrNoNode) {
				return nil
			}
			return err
		}
		return run.Work.EnqueueMany(ctx, tx, extension.ComposeKind, stale)
	})
}

// Compose does the work of the reconciler in tx, with the extensions' sections by node. It returns the other nodes whose declarations
// are now outdated: each runs a provider whose grants changed, or uses a newly added dependency. devices is nil for the installer,
// which runs no extensions.
func (c Composer) Compose(
	ctx context.Context, tx pgx.Tx, devices extension.Devices, sections map[string]extension.Section, nodes ...string,
) (stale []string, _ error) {
	nodes = slices.Compact(slices.Sorted(slices.Values(nodes)))
	inputs, err := readComposeInputs(ctx, tx, nodes)
	if err != nil {
		return nil, err
	}
	for _, node := range nodes {
		others, err := composeFromInputs(ctx, tx, c.Secrets, devices, sections[node], inputs, node)
		if err != nil {
			return nil, err
		}
		stale = append(stale, others...)
	}
	return stale, nil
}

// ComposeRollback is like [Composer.Compose] for a node whose assignments have been rolled back. Its routes keep their protection.
func (c Composer) ComposeRollback(
	ctx context.Context, tx pgx.Tx, devices extension.Devices, sections extension.Section, node string,
) ([]string, error) {
	inputs, err := readComposeInputs(ctx, tx, []string{node})
	if err != nil {
		return nil, err
	}
	inputs.rollsBack = true
	return composeFromInputs(ctx, tx, c.Secrets, devices, sections, inputs, node)
}

// composeFromInputs is [Composer.Compose] for a caller that has already read the mesh. If devices is not nil, it also allocates the devices
// that the node's modules claim.
func composeFromInputs(
	ctx context.Context, tx pgx.Tx, secretStore *secrets.Secrets, devices extension.Devices,
	sections extension.Section, inputs composeInputs, node string,
) (stale []string, err error) {
	mesh, assignments := inputs.Mesh, inputs.Assignments[node]
	if inputs.LacksDependencies(node) {
		if mesh, stale, err = assignDependencies(ctx, tx, secretStore, node); err != nil {
			return nil, err
		}
		if assignments, err = inventory.AssignmentsOf(ctx, tx, node); err != nil {
			return nil, err
		}
	}
	mesh.Protections.KeepsDeployed = inputs.rollsBack
	mesh.RefusePlaintext = !inputs.rollsBack
	mesh.Reverts = inputs.rollsBack
	out, outdated, err := composeWithHandovers(ctx, tx, mesh, node, func(mesh compose.Mesh) (compose.Output, []string, error) {
		return composeDeclaration(ctx, tx, secretStore, devices, sections, mesh, inputs.foundations[node], node)
	})
	if err == nil {
		err = declareGenerations(ctx, tx, &out, mesh, inputs.generations)
	}
	if err != nil {
		return nil, err
	}
	wanted, err := parts.Split(out.Declaration, withConfigRevisions(mesh, assignments))
	if err != nil {
		return nil, err
	}
	joined := wanted.Join()
	takers, err := inputs.contest.record(ctx, tx, mesh, joined.Declaration)
	if err != nil {
		return nil, err
	}
	return slices.Concat(stale, outdated, takers), delivery.StoreWanted(ctx, tx, wanted, joined, out.Blocked)
}

// withConfigRevisions returns the assignments with the current revisions of their modules' configs.
func withConfigRevisions(mesh compose.Mesh, assignments []api.Assignment) []api.Assignment {
	assignments = slices.Clone(assignments)
	for i, a := range assignments {
		assignments[i].Config = mesh.ConfigOf(compose.Assignment{Module: a.Module})
	}
	return assignments
}

// composeDeclaration generates a node's missing secrets and computes its declaration. It also returns the other
// nodes that the new secrets affect. The modules in asPushed do not get pending changes to their shared secrets.
// Only a deploy or push has none of those, and can remove or replace the password or condition of a route.
func composeDeclaration(
	ctx context.Context, tx pgx.Tx, secretStore *secrets.Secrets, devices extension.Devices,
	sections extension.Section, mesh compose.Mesh, foundation []schema.Resource, node string, asPushed ...string,
) (out compose.Output, stale []string, err error) {
	ensured, err := secretStore.EnsureAsPushed(ctx, tx, mesh, node, asPushed)
	if err != nil {
		return out, nil, err
	}
	// A module that is held back keeps its last pushed version. Without the lock, a concurrent push could update that
	// module, and this composition would then revert the update.
	if err := delivery.LockNodes(ctx, tx, node); err != nil {
		return out, nil, err
	}
	mesh.Protections.KeepsDeployed = mesh.Protections.KeepsDeployed || len(asPushed) > 0
	out, err = composeWithDevices(ctx, tx, devices, compose.Input{
		Mesh: mesh, Node: node, Secrets: ensured.Secrets, Credentials: ensured.Credentials, Grants: ensured.Grants, PublicKeys: ensured.PublicKeys,
		Foundation: foundation, ArtifactStore: ensured.ArtifactStore, DatabaseCA: ensured.DatabaseCA, Config: ensured.Config,
		OwnBroker: secretStore.Broker(),
	})
	if err != nil {
		return out, nil, err
	}
	out.Declaration, err = mergeExtensionSections(out.Declaration, sections)
	return out, ensured.Stale, err
}

// assignDependencies assigns a provider module for each service that the node's modules require but do not
// have yet. It returns the updated mesh state, and the other nodes that the new assignments affect.
func assignDependencies(ctx context.Context, tx pgx.Tx, secretStore *secrets.Secrets, node string) (compose.Mesh, []string, error) {
	mesh, added, err := inventory.AddDependencies(ctx, tx, node)
	if err != nil || len(added) == 0 {
		return mesh, nil, err
	}
	modules := make([]string, len(added))
	for i, a := range added {
		modules[i] = a.Module
	}
	stale, err := inventory.AffectedNodes(ctx, tx, secretStore, node, modules...)
	return mesh, slices.DeleteFunc(stale, func(other string) bool { return other == node }), err
}

// mergeExtensionSections adds the fields that other extensions contribute to a node's composed declaration. It leaves
// the hash alone, which joining the parts computes.
func mergeExtensionSections(declaration schema.Declaration, sections extension.Section) (schema.Declaration, error) {
	if len(declaration.Devices.Assignments) == 0 && reflect.DeepEqual(sections, extension.Merge()) {
		declaration.Devices = compose.Empty(declaration.Node).Devices
		return declaration, nil
	}
	merged := extension.Merge(extension.Section{
		Modules: declaration.Modules, Resources: declaration.Resources, Host: declaration.Host,
		Devices: declaration.Devices, Instances: declaration.Instances, Site: declaration.Site, Daemon: declaration.Daemon,
	}, sections)
	declaration.Modules, declaration.Resources, declaration.Host = merged.Modules, merged.Resources, merged.Host
	declaration.Devices, declaration.Instances = merged.Devices, merged.Instances
	declaration.Site, declaration.Daemon = merged.Site, merged.Daemon
	return declaration, addAssignedDevices(declaration)
}

// composeAgainstLastPush is [compose.Compose] with the node's last push as input.Previous. That decides only which
// module wins a conflict, what a blocked one keeps and what has changed for an outdated host, so it is read only if a module is blocked.
func composeAgainstLastPush(ctx context.Context, tx pgx.Tx, input compose.Input) (compose.Output, error) {
	out, err := compose.Compose(input)
	if err != nil || len(out.Blocked) == 0 {
		return out, err
	}
	if input.Previous, err = delivery.LastPushed(ctx, tx, input.Node); err != nil || input.Previous == nil {
		return out, err
	}
	if err := removeAssignedDevices(*input.Previous); err != nil { // mergeExtensionSections adds back those that are still assigned
		return out, err
	}
	return compose.Compose(input)
}

// SectionsOfNode asks the extensions what they add to a node's declaration, and returns the
// combined additions.
func SectionsOfNode(ctx context.Context, c *extension.Context, node string) (extension.Section, error) {
	labels, err := store.Value[map[string]string](ctx, c.Store, "read the labels of node "+node, `SELECT labels FROM mesh.nodes WHERE name = $1`, node)
	if err != nil {
		return extension.Section{}, err
	}
	return c.Sections(ctx, extension.Node{Name: node, Labels: labels})
}
