package inventory

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/schema"
)

// Place assigns a module to the node that the scheduler has chosen.
//
// It drops the assignment's pin if the pinned manifest has been deleted. It also drops a pin that a rollback
// set, once the module's source has changed.
func Place(ctx context.Context, c *extension.Context, tx pgx.Tx, assignment api.Assignment) error {
	in := api.AssignIn{Module: assignment.Module, Node: assignment.Node, Settings: assignment.Settings, Bindings: assignment.Bindings}
	pinValid, err := store.Value[bool](ctx, tx, "check that the pinned manifest of module "+assignment.Module+" still exists",
		`SELECT EXISTS (SELECT FROM mesh.manifest_documents WHERE module = $1 AND digest = $2)`,
		assignment.Module, assignment.At)
	if err != nil {
		return err
	}
	if pinValid && assignment.RolledBack != "" {
		if pinValid, err = RollbackHolds(ctx, tx, assignment.Module, assignment.RolledBack); err != nil {
			return err
		}
	}
	if pinValid {
		in.At = assignment.At
	}
	existing, err := queryAssignments(ctx, tx, `module = $1 AND node = $2`, assignment.Module, assignment.Node)
	if err != nil {
		return err
	}
	for _, before := range existing {
		if before.Origin == OriginHand {
			return nil // leave a manual assignment unchanged
		}
		if before.Origin != OriginPlacer {
			continue
		}
		// The module is already assigned to this node, so replace the pin, settings and bindings.
		in.Latest = in.At == ""
		in.Unset = slices.AppendSeq(slices.Collect(maps.Keys(before.Settings)), maps.Keys(before.Bindings))
	}
	if _, err := assignModule(ctx, c, tx, in, OriginPlacer); err != nil || !pinValid || assignment.RolledBack == "" {
		return err
	}
	_, err = tx.Exec(ctx, `UPDATE mesh.assignments SET rolled_back = $3 WHERE module = $1 AND node = $2`,
		assignment.Module, assignment.Node, assignment.RolledBack)
	return err
}

// Displace undoes [Place]: it unassigns a module that the scheduler placed on a node. It returns the removed
// assignment, or nil if there was none.
func Displace(ctx context.Context, c *extension.Context, tx pgx.Tx, module, node string) (*api.Assignment, error) {
	if err := LockAssignments(ctx, tx); err != nil {
		return nil, err
	}
	existing, err := queryAssignments(ctx, tx, `module = $1 AND node = $2 AND origin = 'placer'`, module, node)
	if err != nil || len(existing) == 0 {
		return nil, err
	}
	_, err = unassignWithUnusedDependencies(ctx, c, tx, api.UnassignIn{Module: module, Node: node})
	return &existing[0], err
}

// assignModule validates an assignment against the node and its other modules, and records it with any
// dependencies.
func assignModule(ctx context.Context, c *extension.Context, tx pgx.Tx, in api.AssignIn, origin string) (api.AssignOut, error) {
	var out api.AssignOut
	if !namePattern.MatchString(in.Module) {
		return out, invalidInputError("module name %q must match %s", in.Module, namePattern)
	}
	if err := LockAssignments(ctx, tx); err != nil {
		return out, err
	}
	if origin != OriginPlacer { // the scheduler's requests have been checked, and its repairs cannot be refused
		if err := moduledata.CheckNotHeldByOthers(ctx, tx, c.Parent.Holder, in.Module); err != nil {
			return out, err
		}
	}
	mesh, err := MeshOf(ctx, tx, in.Node)
	if err != nil {
		return out, err
	}
	node, ok := findNode(mesh, in.Node)
	if !ok {
		return out, api.NoNode(in.Node)
	}
	if !in.Cordoned {
		if err := checkNotCordoned(ctx, tx, in.Module, in.Node); err != nil {
			return out, err
		}
	}
	_, built := mesh.Manifests[in.Module]
	state, problem, err := readSourceState(ctx, tx, in.Module)
	if err != nil {
		return out, err
	}
	if !built && state == catalogue.StateRemoved {
		return out, &api.Error{
			Code: api.CodeNotFound, Message: fmt.Sprintf("module %s was removed and has never been built: %s", in.Module, problem),
			Remedy: "commit its folder again, then mesh build --behind",
		}
	}
	if !built && state == "" {
		return out, &api.Error{Code: api.CodeNotFound, Message: "there is no module " + in.Module, Remedy: "mesh status, or mesh repo add URL"}
	}
	if note := moduleBuildWarning(in.Module, state, problem, built); note != "" {
		out.Notes = append(out.Notes, note)
	}
	assignment, manifest, err := mergeAssignment(ctx, c, tx, mesh, in, origin)
	if err != nil {
		return out, err
	}
	if assignment.Origin == OriginPlacer && origin != OriginPlacer {
		out.Notes = append(out.Notes, "the scheduler placed this module and will remove it when its reservation ends")
	}
	if assignment.Pool != "" {
		out.Notes = append(out.Notes, "the assignment no longer follows the pool "+assignment.Pool+"; mesh unassign returns it to the pool")
		assignment.Pool = ""
	}
	if built {
		if err := validateAssignment(mesh, node, manifest, in); err != nil {
			return out, err
		}
	}
	if built && origin != OriginPlacer { // the scheduler would mistake the error for a problem with this node
		if err := checkAssignedRoutes(ctx, tx, mesh, manifest, assignment); err != nil {
			return out, err
		}
	}
	if err := PutAssignment(ctx, tx, assignment); err != nil {
		return out, err
	}
	updated, dependencies, err := AddDependencies(ctx, tx, in.Node)
	if err != nil {
		return out, err
	}
	added := []string{in.Module}
	for _, a := range dependencies {
		if a.Node != in.Node {
			out.Notes = append(out.Notes, fmt.Sprintf("adds %s as a dependency on %s, where its data is", a.Module, a.Node))
			if err := scheduleRecomposeOfAffectedNodes(ctx, c, tx, a.Node, a.Module); err != nil {
				return out, err
			}
			continue
		}
		if err := validateAssignment(mesh, node, mesh.Manifests[a.Module], api.AssignIn{Module: a.Module, Node: a.Node}); err != nil {
			return out, err
		}
		out.Notes = append(out.Notes, fmt.Sprintf("adds %s as a dependency", a.Module))
		added = append(added, a.Module)
	}
	unbooked := added
	if origin == OriginPlacer {
		unbooked = added[1:] // the scheduler has already allocated devices for added[0], the requested module
	}
	if err := unmetDeviceClaimsError(allocateClaimedDevices(ctx, c, tx, updated, in.Node, unbooked)); err != nil {
		return out, err
	}
	for _, placed := range compose.Resolve(updated, in.Node).Modules {
		if placed.Assignment.Module != in.Module {
			continue
		}
		for _, blocked := range placed.Blocked {
			out.Notes = append(out.Notes, strings.TrimSpace("waits: "+blocked.Message+"; "+blocked.Remedy))
		}
	}
	out.Assignment = assignment
	return out, scheduleRecomposeOfAffectedNodes(ctx, c, tx, in.Node, added...)
}

// mergeAssignment merges an assign request into the module's existing assignment, if any. Settings, bindings
// and the pin keep their values unless the request changes them. It returns the merged assignment and the
// manifest that the node will run.
func mergeAssignment(
	ctx context.Context, c *extension.Context, tx pgx.Tx, mesh compose.Mesh, in api.AssignIn, origin string,
) (api.Assignment, compose.Manifest, error) {
	out := api.Assignment{Module: in.Module, Node: in.Node, Settings: map[string]string{}, Bindings: map[string]string{}, Origin: origin}
	manifest := mesh.Manifests[in.Module]
	existing, err := AssignmentsOf(ctx, tx, in.Node)
	if err != nil {
		return out, manifest, err
	}
	for _, before := range existing {
		if before.Module == in.Module {
			maps.Copy(out.Settings, before.Settings)
			maps.Copy(out.Bindings, before.Bindings)
			out.At, out.RolledBack, out.Pool = before.At, before.RolledBack, before.Pool
			if before.Origin == OriginPlacer || (origin == OriginPlacer && before.Origin != OriginBrought) {
				out.Origin = before.Origin // reassigning does not change whether the scheduler manages the assignment
			}
		}
	}
	switch {
	case in.At != "" && in.Latest:
		return out, manifest, invalidInputError("module %s: --at cannot be combined with --latest", in.Module)
	case in.At != "":
		out.At, out.RolledBack = in.At, ""
	case in.Latest:
		out.At, out.RolledBack = "", ""
	}
	if out.At != "" {
		if manifest, err = ResolvePin(ctx, c, tx, in.Module, out.At); err != nil {
			return out, manifest, err
		}
		out.At = manifest.Digest
	}
	for _, name := range in.Unset {
		delete(out.Settings, name)
		delete(out.Bindings, name)
	}
	maps.Copy(out.Settings, in.Settings)
	maps.Copy(out.Bindings, in.Bindings)
	return out, manifest, nil
}

func findNode(mesh compose.Mesh, name string) (compose.Node, bool) {
	for _, node := range mesh.Nodes {
		if node.Name == name {
			return node, true
		}
	}
	return compose.Node{}, false
}

// hasCatalogue reports whether the catalogue has created its tables.
func hasCatalogue(ctx context.Context, q Queryer) (exists bool, err error) {
	err = q.QueryRow(ctx, `SELECT to_regclass('catalogue.sources') IS NOT NULL`).Scan(&exists)
	return exists, err
}

// readSourceState returns the state (such as ok or invalid) and error message that the catalogue recorded for
// a module. The state is empty for an unknown module.
func readSourceState(ctx context.Context, tx pgx.Tx, module string) (state, problem string, err error) {
	if ready, err := hasCatalogue(ctx, tx); err != nil || !ready {
		return "", "", err
	}
	err = tx.QueryRow(ctx, `
SELECT state, error FROM catalogue.sources WHERE module = $1 ORDER BY state = 'removed', holder DESC LIMIT 1`, module).Scan(&state, &problem)
	if errors.Is(err, pgx.ErrNoRows) {
		return "", "", nil
	}
	return state, problem, err
}

// moduleBuildWarning returns a warning if the module being assigned has not been built, has an invalid module.json
// or was removed from its repository. Otherwise it returns "".
func moduleBuildWarning(module, state, problem string, built bool) string {
	switch {
	case state == catalogue.StateRemoved:
		return module + " was removed from its repository; its last build will be deployed: " + problem
	case built && state != "" && state != catalogue.StateOK:
		return module + " cannot currently be built; its last build will be deployed: " + problem
	case !built && state != catalogue.StateOK:
		return module + " cannot currently be built and has no earlier build to deploy: " + problem
	case !built:
		return module + " is not built yet: mesh build --behind"
	}
	return ""
}

// validateAssignment checks an assignment for missing node capabilities, conflicting claims, and invalid
// settings or bindings.
func validateAssignment(mesh compose.Mesh, node compose.Node, manifest compose.Manifest, a api.AssignIn) error {
	refuse := func(remedy, format string, args ...any) error {
		return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf(format, args...), Remedy: remedy}
	}
	document := manifest.Document
	if missing := compose.MissingCapabilities(document, node); len(missing) > 0 {
		return refuse("mesh node show "+node.Name, "node %s does not report the capability %q that %s needs", node.Name, missing[0], a.Module)
	}
	for _, other := range mesh.Assignments {
		if other.Node != node.Name || other.Module == a.Module {
			continue
		}
		claimed := map[string]bool{}
		otherManifest, _ := mesh.Manifest(other)
		for _, claim := range otherManifest.Document.Claims {
			claimed[compose.ClaimLabel(claim)] = true
		}
		for _, claim := range document.Claims {
			if label := compose.ClaimLabel(claim); label != "" && claimed[label] {
				return refuse("mesh unassign "+other.Module+" --node "+node.Name, "%s is claimed by %s on node %s, and %s claims it too",
					label, other.Module, node.Name, a.Module)
			}
		}
	}
	if err := compose.CheckSettings(document.Settings, a.Settings); err != nil {
		refusal := &api.Error{Code: api.CodeInvalidInput, Message: fmt.Sprintf("module %s: %v", a.Module, err)}
		for name := range a.Settings {
			if _, declared := document.Settings[name]; !declared {
				refusal.Remedy = "if a new commit adds the setting, build it first: mesh build " + a.Module
			}
		}
		return refusal
	}
	for provision, bound := range a.Bindings {
		if err := validateProviderBinding(mesh, document, provision, bound); err != nil {
			return err
		}
	}
	return nil
}

func validateProviderBinding(mesh compose.Mesh, consumer schema.Manifest, provision, bound string) error {
	required := false
	for _, requirement := range consumer.Requires {
		required = required || requirement.Name == provision
	}
	if !required {
		return invalidInputError("invalid binding: module %s does not require %s", consumer.Module, provision)
	}
	module, node, ok := strings.Cut(bound, "@")
	if !ok {
		return invalidInputError("invalid binding %s=%s: expected module@node", provision, bound)
	}
	if _, known := findNode(mesh, node); !known {
		return api.NoNode(node)
	}
	for _, provides := range mesh.On(module, node).Document.Provides {
		if provides.Name == provision {
			return nil
		}
	}
	return invalidInputError("invalid binding %s=%s: module %s does not provide %s", provision, bound, module, provision)
}

// unassignModule removes a module from a node at an operator's request. It fails if the scheduler placed the
// module, because the scheduler would assign it again.
func unassignModule(ctx context.Context, c *extension.Context, tx pgx.Tx, in api.UnassignIn) (api.UnassignOut, error) {
	if err := lockModules(ctx, c, tx, in.Module); err != nil {
		return api.UnassignOut{}, err
	}
	if err := refusePoolAssignment(ctx, tx, in); err != nil {
		return api.UnassignOut{}, err
	}
	placed, err := queryAssignments(ctx, tx, `module = $1 AND node = $2 AND origin = 'placer'`, in.Module, in.Node)
	if err == nil && len(placed) > 0 {
		err = &api.Error{
			Code: api.CodeConflict, Message: fmt.Sprintf("cannot unassign %s from %s: it has a reservation and would be placed again", in.Module, in.Node),
			Remedy: "mesh place " + in.Module + " --replicas N changes the replica count; see mesh reservation ls --module " + in.Module,
		}
	}
	if err != nil {
		return api.UnassignOut{}, err
	}
	if err := recordLastHome(ctx, tx, in); err != nil {
		return api.UnassignOut{}, err
	}
	return unassignWithUnusedDependencies(ctx, c, tx, in)
}

func unassignWithUnusedDependencies(ctx context.Context, c *extension.Context, tx pgx.Tx, in api.UnassignIn) (out api.UnassignOut, err error) {
	if err := deleteAssignment(ctx, c, tx, in); err != nil {
		return out, err
	}
	if out.Dropped, err = removeUnusedDependencies(ctx, c, tx); err != nil {
		return out, err
	}
	return out, errors.Join(scheduleRecomposeOfAffectedNodes(ctx, c, tx, in.Node, in.Module), enqueuePlacement(ctx, c, tx))
}

// enqueuePlacement queues a scheduler run. The scheduler finds a node for each reservation that has none, or
// whose node is no longer usable.
func enqueuePlacement(ctx context.Context, c *extension.Context, tx pgx.Tx) error {
	return c.Work.Enqueue(ctx, tx, extension.PlaceKind, extension.PlaceKey, time.Time{})
}
