package recovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/schema"
)

// laterVersion is a version that a surviving node got after the mesh's backup. The node could not keep it, because the module has
// lost data, and a restore needs a version that the controller can compose.
type laterVersion struct {
	Node     string `json:"node"`
	Manifest string `json:"manifest"`
	// MayHaveMigrated is set if it is another build, and some of the module's data has survived.
	MayHaveMigrated bool `json:"mayHaveMigrated,omitempty"`
}

// reconnectChanged reconnects a surviving node that was changed after the mesh's backup. The changed modules stay as they are, unless
// they have lost data.
func (r recoverer) reconnectChanged(ctx context.Context, tx pgx.Tx, node *recoveredNode, backedUp parts.Node) error {
	running, err := r.fetchDeclaration(ctx, tx, backedUp.Node, node)
	if err != nil {
		return err
	}
	if running == nil {
		return nil
	}
	if err := r.Delivery.Adopt(ctx, tx, backedUp, *running); err != nil {
		return err
	}
	last, err := delivery.ReadPushed(ctx, tx, backedUp.Node)
	if err != nil {
		return err
	}
	changed := parts.ChangedModules(backedUp.Set, last.Set)
	incomplete := r.data.Incomplete.WithSharers(r.data.Mesh.Shares)
	var kept, migrated []string
	for _, module := range changed {
		m := r.Modules[module]
		if m == nil || incomplete[module] == nil || !backedUp.Has(module) {
			kept = append(kept, module)
			continue
		}
		if m.Later == nil || !m.Later.MayHaveMigrated {
			m.Later = r.describeLaterVersion(last, module)
		}
		if m.Later.MayHaveMigrated && m.Later.Manifest != r.data.Mesh.Manifests[module].Digest { // otherwise a deploy sends that build
			migrated = append(migrated, module)
		}
	}
	if _, err := r.send(ctx, tx, last, last.Set, without(slices.Collect(maps.Keys(node.Versions)), kept)); err != nil {
		return err
	}
	if err := delivery.KeepVersions(ctx, tx, last, append(migrated, kept...)); err != nil {
		return err
	}
	if err := r.protectReplacedNodes(ctx, tx, changed); err != nil {
		return err
	}
	node.set(api.StepDone, "has reconnected"+r.describeKept(kept))
	return nil
}

func (r recoverer) describeKept(modules []string) string {
	if len(modules) == 0 {
		return ""
	}
	text := ", and keeps the changes of " + strings.Join(modules, ", ") + " that came after the mesh's backup"
	for _, module := range modules {
		for _, name := range r.data.Assigned[module] {
			if node := r.Nodes[name]; node != nil && node.Lost {
				text += "; " + name + " runs " + module + " without them"
			}
		}
	}
	return text
}

// fetchDeclaration asks a node for the declaration that it runs. It returns nil until the node has responded.
func (r recoverer) fetchDeclaration(ctx context.Context, tx pgx.Tx, name string, node *recoveredNode) (_ *schema.Declaration, err error) {
	if node.Command == "" {
		node.set(api.StepRunning, "read the changes that came after the mesh's backup")
		node.Command, err = r.c.Commands.Enqueue(ctx, tx, extension.Command{
			Node: name, Kind: command.ReadDeclaration.Name, Payload: command.NodeIn{}, By: r.By, NotAfter: r.c.Clock.Now().Add(stallTimeout),
		})
		return nil, err
	}
	response, err := r.ReadCommand(ctx, tx, node.Command)
	switch {
	case errors.Is(err, pgx.ErrNoRows), response.State == command.StateExpired:
		node.Command = ""
		return nil, nil
	case err != nil:
		return nil, err
	case !response.Ended && slices.Contains(r.data.Unreachable, name):
		node.set(api.StepDeferred, "is unreachable")
		return nil, nil
	case !response.Ended:
		return nil, nil
	case response.State != command.StateSucceeded:
		return nil, failure("did not return its declaration: " + response.Message)
	case response.Result == nil && node.State == api.StepFailed: // results expire, and the step retains its cause
		return nil, nil
	}
	var running schema.Declaration
	if err := json.Unmarshal(response.Result, &running); err != nil {
		return nil, failure(fmt.Sprintf("returned no valid declaration: %v", err))
	}
	return &running, nil
}

func (r recoverer) describeLaterVersion(last parts.Node, module string) *laterVersion {
	used := append(r.data.OwnedData(module), r.usedDatabases(module)...)
	someDataSurvives := len(r.lostParts(r.data, used)) < len(used)
	isOtherBuild := last.Manifest(module) != r.Nodes[last.Node].Versions[module].Manifest
	return &laterVersion{Node: last.Node, Manifest: last.Manifest(module), MayHaveMigrated: isOtherBuild && someDataSurvives}
}

// protectReplacedNodes composes the modules again for the new machines that already have them. Their routes then require what those
// of the adopted declaration do.
func (r recoverer) protectReplacedNodes(ctx context.Context, tx pgx.Tx, modules []string) error {
	for _, name := range slices.Sorted(maps.Keys(r.Nodes)) {
		if !r.IsReplaced(name) {
			continue
		}
		last, err := delivery.ReadPushed(ctx, tx, name)
		if err != nil {
			return err
		}
		sent := slices.DeleteFunc(slices.Clone(modules), func(module string) bool {
			return !last.Has(module) || last.Version(module).Key() != r.Nodes[name].Versions[module].Key()
		})
		if _, err := r.send(ctx, tx, last, last.Set, sent); err != nil {
			return err
		}
	}
	return nil
}

// chooseAfterLaterVersion gives a module the later build again if its own backup has that, and otherwise notes why it runs an earlier one.
func (r recoverer) chooseAfterLaterVersion(ctx context.Context, tx pgx.Tx, m *recoveredModule, in *api.RestoreIn) error {
	record, err := r.Backups.ReadVersion(ctx, tx, in.Module, in.Backup)
	if err != nil {
		return err
	}
	hasLaterBuild := record != nil && record.Manifest == m.Later.Manifest
	switch {
	case m.Later.MayHaveMigrated:
		in.WithVersion = in.WithVersion || hasLaterBuild
	case !hasLaterBuild || !in.WithVersion:
		m.Notes = append(m.Notes,
			"it runs the version from before its last deploy to "+m.Later.Node+", which the backups lack; deploy that again")
	}
	return nil
}

// checkNotDowngraded keeps a module stopped while it has the backed-up build, and a later one may have migrated its data.
func (r recoverer) checkNotDowngraded(ctx context.Context, tx pgx.Tx, module string, later *laterVersion) error {
	if later == nil || !later.MayHaveMigrated || !slices.Contains(r.data.Mesh.Stopped, module) {
		return nil
	}
	last, err := delivery.ReadPushed(ctx, tx, later.Node)
	if err != nil {
		return err
	}
	if last.Manifest(module) != r.Nodes[later.Node].Versions[module].Manifest {
		return nil
	}
	return failure(fmt.Sprintf("it stays stopped, because %s ran a later build on the data that has survived, and no backup has that build; "+
		"deploy that commit again with mesh deploy %s", later.Node, module))
}
