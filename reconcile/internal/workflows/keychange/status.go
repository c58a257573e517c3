package keychange

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/iam"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
	"github.com/mesh-control/mesh/schema"
)

// nodeState is a node with its last push.
type nodeState struct {
	compose.Node
	pushed parts.Node
}

func (n nodeState) runsControlPlane() bool {
	return n.pushed.Has("controller") || n.pushed.Has("catalogue")
}

func readNodes(ctx context.Context, q extension.Queryer) ([]nodeState, error) {
	mesh, err := inventory.MeshOf(ctx, q, "")
	if err != nil {
		return nil, err
	}
	names := make([]string, len(mesh.Nodes))
	for i, node := range mesh.Nodes {
		names[i] = node.Name
	}
	pushed, err := delivery.ReadPushedToAll(ctx, q, names)
	if err != nil {
		return nil, err
	}
	nodes := make([]nodeState, len(mesh.Nodes))
	for i, node := range mesh.Nodes {
		nodes[i] = nodeState{Node: node, pushed: pushed[node.Name]}
	}
	return nodes, nil
}

// showStatus names modules only to an administrator, because they belong to all tenants.
func showStatus(ctx context.Context, c *extension.MethodContext, _ api.None) (api.KeyStatus, error) {
	status, err := readStatus(ctx, c)
	if err != nil {
		return status, err
	}
	err = iam.RequireAdministrator(ctx, c)
	if api.HasCode(err, api.CodeForbidden) {
		return withoutModules(status), nil
	}
	return status, err
}

func withoutModules(status api.KeyStatus) api.KeyStatus {
	status.Busy = nil
	status.Restarts = nil
	for i, node := range status.Nodes {
		if node.State != api.KeysAwaitRejoin {
			status.Nodes[i].Message = "some modules need new credentials"
		}
	}
	return status
}

func readStatus(ctx context.Context, c *extension.MethodContext) (api.KeyStatus, error) {
	last, err := readLastChange(ctx, c.Tx)
	if err != nil {
		return api.KeyStatus{}, err
	}
	nodes, err := readNodes(ctx, c.Tx)
	if err != nil {
		return api.KeyStatus{}, err
	}
	status := api.KeyStatus{Replaced: last.time, Obstacles: findObstacles(nodes), Restarts: predictRestarts(nodes)}
	if status.Busy, err = findUnfinished(ctx, c.Tx); err != nil {
		return status, err
	}
	status.Nodes, err = describeNodes(ctx, c.Tx)
	return status, err
}

func findObstacles(nodes []nodeState) (obstacles []string) {
	var controlPlane []string
	for _, node := range nodes {
		if node.runsControlPlane() {
			controlPlane = append(controlPlane, node.Name)
		}
		if node.pushed.Generation > 0 && node.HostOutdated {
			refusal := compose.HostOutdatedError(node.Name)
			obstacles = append(obstacles, fmt.Sprintf("%s: run %s, or mesh node forget %s", refusal.Message, refusal.Remedy, node.Name))
		}
		if node.pushed.Suspended != "" {
			obstacles = append(obstacles, fmt.Sprintf("node %s is %s: run mesh node resume %[1]s", node.Name, node.pushed.Suspended))
		}
	}
	if len(controlPlane) > 1 {
		obstacles = append(obstacles, "the control plane runs on "+strings.Join(controlPlane, ", ")+
			": run mesh control-plane rm for all but the first node, and add them again afterwards")
	}
	return obstacles
}

// findUnfinished lists the work that has stored values for the old keys.
func findUnfinished(ctx context.Context, q extension.Queryer) ([]string, error) {
	unfinished, err := appbackup.Unfinished(ctx, q)
	if err != nil {
		return nil, err
	}
	modules, err := releases.UnfinishedModules(ctx, q)
	if err != nil {
		return nil, err
	}
	for _, module := range modules {
		unfinished = append(unfinished, "the release of "+module)
	}
	return unfinished, nil
}

// predictRestarts returns the applications that have a login or a VM, or a container with a secret on the first node.
func predictRestarts(nodes []nodeState) []string {
	modules := map[string]bool{}
	for _, node := range nodes {
		for _, r := range node.pushed.Resources() {
			grant, isGrant := schema.ParseGrantID(r.ID)
			_, isVM := vm.ConfigOf(r)
			switch {
			case isGrant:
				modules[grant.Consumer] = true
			case isVM, len(r.Secrets) > 0 && node.runsControlPlane():
				modules[schema.ModuleOf(r.ID)] = true
			}
		}
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(modules)), ownmodules.Has)
}

func describeNodes(ctx context.Context, q extension.Queryer) ([]api.NodeKeyStatus, error) {
	awaited, err := inventory.AwaitingRejoin(ctx, q)
	if err != nil {
		return nil, err
	}
	updates, err := readUpdates(ctx, q)
	if err != nil {
		return nil, err
	}
	nodes := []api.NodeKeyStatus{}
	for _, name := range awaited {
		delete(updates, name)
		nodes = append(nodes, api.NodeKeyStatus{
			Node: name, State: api.KeysAwaitRejoin, Message: "it still trusts the replaced keys, and cannot reach the servers; its modules are not moved",
		})
	}
	for name, update := range updates {
		status := api.NodeKeyStatus{Node: name, State: api.KeysUpdating, Message: "new credentials for " + strings.Join(update.remaining(), ", ")}
		if update.Obstacle != "" {
			status.State = api.KeysWaiting
			status.Message += " wait: " + update.Obstacle
		}
		nodes = append(nodes, status)
	}
	slices.SortFunc(nodes, func(a, b api.NodeKeyStatus) int { return cmp.Compare(a.Node, b.Node) })
	return nodes, nil
}

func checkNodes(ctx context.Context, c *extension.Context) (findings []api.Finding, _ error) {
	nodes, err := describeNodes(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	for _, node := range nodes {
		finding := api.Finding{Check: "keys.update", Severity: extension.SeverityInfo, Message: "node " + node.Node + ": " + node.Message}
		switch node.State {
		case api.KeysAwaitRejoin:
			finding.Check = "keys.rejoin"
			finding.Severity = extension.SeverityError
			finding.Fix = fmt.Sprintf("mesh setup USER@HOST --join %s, or if the machine is lost, mesh node forget %[1]s", node.Node)
		case api.KeysWaiting:
			finding.Severity = extension.SeverityWarning
			finding.Fix = "remove that cause; the update then continues by itself"
		}
		findings = append(findings, finding)
	}
	return findings, nil
}
