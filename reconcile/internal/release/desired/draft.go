package desired

import (
	"context"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
)

// Request specifies a draft.
type Request struct {
	Node     string
	Sections extension.Section
	Versions map[string]parts.Version // by module: replaces the assigned one
	// KeepsProtection is set if nobody reviews the change. Routes then keep their deployed passwords and conditions.
	KeepsProtection bool
	// RefusesPlaintext is set for a deploy or an added replica. Other drafts have versions that have run on the node.
	RefusesPlaintext bool
	// Reverts is set for a rollback, stop or start, which an outdated host gets too.
	Reverts bool
}

// Draft is a node's parts as composed for a release. It is not stored as the node's desired state.
type Draft struct {
	parts.Set
	Resolution compose.Resolution
	Blocked    []api.Blocked
	Stale      []string // other nodes that are affected by newly generated secrets
}

// SectionsOf returns the extensions' additions to the declarations of a module's nodes. It must be called outside
// a transaction.
func SectionsOf(ctx context.Context, c *extension.Context, module string) (map[string]extension.Section, error) {
	assignments, err := inventory.AssignmentsTo(ctx, c.Store, module)
	if err != nil {
		return nil, err
	}
	sections := map[string]extension.Section{}
	for _, a := range assignments {
		if sections[a.Node], err = SectionsOfNode(ctx, c, a.Node); err != nil {
			return nil, err
		}
	}
	return sections, nil
}

// Draft composes nodes from their assignments, except that some modules have the requested version, and providers the address at
// which they run. It assigns missing dependencies and generates missing secrets. The drafts are in the order of the requests.
func (c Composer) Draft(ctx context.Context, ext *extension.Context, tx pgx.Tx, requests ...Request) ([]Draft, error) {
	if len(requests) == 0 {
		return nil, nil
	}
	inputs, err := readDraftInputs(ctx, tx, requests)
	if err != nil {
		return nil, err
	}
	drafts := make([]Draft, len(requests))
	for i, in := range requests {
		var affected []string
		if inputs.LacksDependencies(in.Node) {
			if _, affected, err = assignDependencies(ctx, tx, c.Secrets, in.Node); err != nil {
				return nil, err
			}
			if inputs, err = readDraftInputs(ctx, tx, requests[i:]); err != nil {
				return nil, err
			}
		}
		if drafts[i], err = c.draftNode(ctx, ext, tx, inputs, in); err != nil {
			return nil, err
		}
		drafts[i].Stale = append(affected, drafts[i].Stale...)
	}
	return drafts, nil
}

// draftInputs is what the drafts of several nodes share. Reading it costs more than composing one.
type draftInputs struct {
	meshInputs
	moved delivery.MovedReplicas
}

func readDraftInputs(ctx context.Context, tx pgx.Tx, requests []Request) (in draftInputs, err error) {
	nodes := make([]string, len(requests))
	for i, request := range requests {
		nodes[i] = request.Node
	}
	if in.meshInputs, err = readMeshInputs(ctx, tx, nodes); err != nil {
		return in, err
	}
	in.moved, err = delivery.ReadMovedReplicas(ctx, tx)
	return in, err
}

func (c Composer) draftNode(ctx context.Context, ext *extension.Context, tx pgx.Tx, inputs draftInputs, in Request) (Draft, error) {
	mesh, err := inputs.meshFor(ctx, ext, tx, in)
	if err != nil {
		return Draft{}, err
	}
	pinned := slices.Collect(maps.Keys(in.Versions))
	foundation := slices.Clone(inputs.foundations[in.Node])
	out, stale, err := composeDeclaration(ctx, tx, c.Secrets, ext.Devices, in.Sections, mesh, foundation, in.Node, pinned...)
	if err != nil {
		return Draft{}, err
	}
	if err := declareGenerations(ctx, tx, &out, mesh, inputs.generations); err != nil {
		return Draft{}, err
	}
	own := withConfigRevisions(inputs.Mesh, inputs.Assignments[in.Node])
	for i, a := range own {
		if version, ok := in.Versions[a.Module]; ok {
			own[i].Settings = version.Settings
			own[i].Bindings = version.Bindings
			own[i].Config = version.Config
		}
	}
	set, err := parts.Split(out.Declaration, own)
	if err != nil {
		return Draft{}, err
	}
	return Draft{Set: set, Resolution: out.Resolution, Blocked: out.Blocked, Stale: stale}, nil
}

// meshFor returns the mesh with a request's versions and rules.
func (inputs draftInputs) meshFor(ctx context.Context, ext *extension.Context, tx pgx.Tx, in Request) (compose.Mesh, error) {
	mesh := inputs.Mesh
	mesh.Protections.KeepsDeployed = in.KeepsProtection
	mesh.RefusePlaintext = in.RefusesPlaintext
	mesh.Reverts = in.Reverts
	if len(in.Versions)+len(inputs.moved) == 0 {
		return mesh, nil
	}
	assignments := slices.Clone(mesh.Assignments)
	for i, a := range assignments {
		version, isPinned := in.Versions[a.Module]
		if !isPinned || a.Node != in.Node {
			continue
		}
		manifest, err := inventory.ResolvePin(ctx, ext, tx, a.Module, version.Manifest)
		if err != nil {
			return mesh, err
		}
		assignments[i].Pinned = &manifest
		assignments[i].Settings = version.Settings
		assignments[i].Bindings = version.Bindings
		assignments[i].Config = &version.Config
	}
	inputs.moved.PinRunningAddresses(mesh, assignments)
	return mesh.WithAssignments(assignments), nil
}

// PushedVersions returns the version of each module in a node's last push, for a [Request]. The first release did not record
// settings, so a module that it pushed has its present ones.
func PushedVersions(ctx context.Context, q inventory.Queryer, sent parts.Set) (map[string]parts.Version, error) {
	present, err := inventory.AssignmentsOf(ctx, q, sent.Node)
	if err != nil {
		return nil, err
	}
	for _, a := range present {
		if _, isRecorded := sent.Assignment(a.Module); !isRecorded {
			sent = sent.WithAssignment(a.Module, a)
		}
	}
	versions := map[string]parts.Version{}
	for _, module := range sent.Modules() {
		versions[module] = sent.Version(module)
	}
	return versions, nil
}
