package removal

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/capacity"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/schema"
)

// Plan is what a removal does. The same value is described to the operator, stored and run.
type Plan struct {
	Module     string   `json:"module"`
	DeleteData bool     `json:"deleteData,omitempty"`
	NoBackup   bool     `json:"noBackup,omitempty"`
	Data       []Data   `json:"data,omitempty"`      // in the order of deletion
	HostPaths  []string `json:"hostPaths,omitempty"` // that the module has chosen; they stay, because they may hold anything
	// InEnvironment allows the removal of an environment's module, whose records stay with the environment.
	InEnvironment bool `json:"inEnvironment,omitempty"`

	// The remaining fields are only displayed.
	Running []string `json:"running,omitempty"` // replicas and routes
	Records []string `json:"records,omitempty"` // see [Plan.KeepsRecords]
	Source  []string `json:"source,omitempty"`  // if it stays regardless
	Points  int      `json:"points,omitempty"`  // restore points, which stay like backups
	Saves   bool     `json:"saves,omitempty"`   // a restore point precedes the deletions
	Undo    string   `json:"undo,omitempty"`    // the command that restores it
	// RestorePoint is the ID in that command.
	RestorePoint string `json:"restorePoint,omitempty"`
	// Extras has the short names of the extra databases that go with each main one, by provision.
	Extras map[string][]string `json:"extras,omitempty"`

	repository string // the URL of its source
	built      bool
}

// HasBuild reports, for a new plan, whether the module has a version that a restore point can bring back.
func (p *Plan) HasBuild() bool { return p.built }

// NewPlan plans the removal of a module, or refuses it.
func NewPlan(ctx context.Context, tx pgx.Tx, module string, deleteData bool) (*Plan, error) {
	if err := inventory.RequireModule(ctx, tx, module); err != nil {
		return nil, err
	}
	mesh, err := inventory.Mesh(ctx, tx)
	if err != nil {
		return nil, err
	}
	p := &Plan{Module: module, DeleteData: deleteData}
	if err := p.Update(ctx, tx, mesh); err != nil {
		return nil, err
	}
	_, p.built = mesh.Manifests[module]
	if err := p.listRunning(ctx, tx, mesh); err != nil {
		return nil, err
	}
	pools, err := capacity.PoolsWithModule(ctx, tx, module)
	if err != nil {
		return nil, err
	}
	for _, pool := range pools {
		p.Running = append(p.Running, "its entry in the modules of the pool "+pool)
	}
	return p, p.listRecords(ctx, tx)
}

// Update appends the data that the plan lacks, such as that of a release that was still running. It fails if the module
// cannot be removed.
func (p *Plan) Update(ctx context.Context, q extension.Queryer, mesh compose.Mesh) error {
	if err := p.checkRemovable(ctx, q, mesh); err != nil {
		return err
	}
	if err := p.addData(ctx, q, mesh); err != nil {
		return err
	}
	for _, d := range p.Deletions() {
		if _, err := d.DeleteCommand(ctx, q, mesh); err != nil {
			return err
		}
	}
	return nil
}

// Deletions returns the data that the removal deletes.
func (p *Plan) Deletions() []Data {
	if !p.DeleteData {
		return nil
	}
	return p.Data
}

func (p *Plan) hasData() bool { return len(p.Data)+len(p.HostPaths) > 0 }

// KeepsRecords reports whether the module's secrets, builds and source stay. Data is often useless without the keys and
// passwords that it was written with, so they stay together.
func (p *Plan) KeepsRecords() bool { return p.InEnvironment || (p.hasData() && !p.DeleteData) }

// NeedsPoint reports whether the removal first writes a restore point. Config and secrets count as data.
func (p *Plan) NeedsPoint() bool {
	return !p.NoBackup && (len(p.Deletions()) > 0 || !p.KeepsRecords())
}

// Describe returns the plan for display.
func (p *Plan) Describe() api.ModuleRemoval {
	var withData []string
	for _, d := range p.Data {
		withData = append(withData, p.describeData(d)...)
	}
	out := api.ModuleRemoval{Removed: append([]string{}, p.Running...), Kept: []string{}, HasData: p.hasData(), Saves: p.Saves, Undo: p.Undo}
	out.RestorePoint = p.RestorePoint
	if p.DeleteData {
		out.Removed = append(out.Removed, withData...)
	} else {
		out.Kept = append(out.Kept, withData...)
	}
	if p.KeepsRecords() {
		out.Kept = append(out.Kept, p.Records...)
	} else {
		out.Removed = append(out.Removed, p.Records...)
	}
	out.Kept = append(out.Kept, p.describeHostPaths()...)
	if p.Saves && len(p.Deletions()) > 0 {
		out.Kept = append(out.Kept, "a restore point of its data for seven days")
	} else if p.Saves {
		out.Kept = append(out.Kept, "a restore point of its version, config and secrets for seven days")
	}
	if p.Points > 0 {
		out.Kept = append(out.Kept, "its restore points until they expire; mesh backup ls "+p.Module+" lists them")
	}
	out.Kept = append(out.Kept, p.Source...)
	return out
}

func describeReplica(node string) string { return "the replica and its jobs on " + node }

// describeData also lists the extra databases, which a provider deletes with the main one.
func (p *Plan) describeData(d Data) []string {
	items := []string{d.String()}
	for _, name := range p.Extras[d.Provision] {
		extra := d
		extra.Name = schema.ExtraDatabaseName(d.Name, name)
		items = append(items, extra.String())
	}
	return items
}

func (p *Plan) describeHostPaths() (items []string) {
	for _, dir := range p.HostPaths {
		items = append(items, "the path "+dir+" on its nodes, until you delete it there")
	}
	return items
}

func (p *Plan) listRunning(ctx context.Context, q extension.Queryer, mesh compose.Mesh) error {
	nodes, err := DeployedNodes(ctx, q, p.Module)
	if err != nil {
		return err
	}
	for _, node := range nodes {
		p.Running = append(p.Running, describeReplica(node))
	}
	for _, host := range slices.Sorted(maps.Keys(mesh.HostNames)) {
		name := mesh.HostNames[host]
		if name.Owner == p.Module || slices.ContainsFunc(name.Claims, func(c compose.RouteClaim) bool { return c.Module == p.Module }) {
			p.Running = append(p.Running, "the routes of "+host)
		}
	}
	return nil
}

func (p *Plan) listRecords(ctx context.Context, tx pgx.Tx) error {
	p.Records = []string{"its builds and releases"}
	names, err := secrets.OwnSecretNames(ctx, tx, p.Module)
	if err != nil {
		return err
	}
	if len(names) > 0 {
		p.Records = append(p.Records, "its secrets and config: "+strings.Join(names, ", "))
	}
	source, err := builds.SourceOf(ctx, tx, p.Module)
	if err != nil {
		return err
	}
	switch p.repository = source.URL; {
	case p.InEnvironment:
	case source.Shared:
		p.Source = []string{fmt.Sprintf("%s in %s; the module is listed until you delete that file", path.Join(source.Path, "module.json"), source.URL)}
	case upload.ModuleOf(source.URL) != "":
		p.Records = append(p.Records, "its snapshot")
	case source.URL != "":
		p.Records = append(p.Records, "the watch on "+source.URL+", with its credential and build secrets")
	}
	return nil
}
