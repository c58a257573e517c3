package builds

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"net/url"
	"path"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/schema"
)

// recordHandovers holds a module back if its first manifest from a repository would inherit data, or leave data or protection behind.
// The caller must not have recorded the manifest yet.
func recordHandovers(ctx context.Context, tx pgx.Tx, next schema.Manifest, builtBefore bool) error {
	replaced, err := listReplacedModules(ctx, tx, next.Module)
	if err != nil {
		return err
	}
	var relaunched []string
	if !builtBefore {
		if relaunched, err = listModulesOfSameDirectory(ctx, tx, next.Module); err != nil {
			return err
		}
		if len(replaced)+len(relaunched) == 0 {
			return nil
		}
	}
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return err
	}
	mesh, err := inventory.Mesh(ctx, tx)
	if err != nil {
		return err
	}
	if builtBefore {
		same, err := isSameRepository(ctx, tx, mesh.DataRepository(next.Module), next.Source.Repository)
		if err != nil || same {
			return err
		}
		// A grant trusts the authors of one repository.
		if err := errors.Join(inventory.ForgetGrants(ctx, tx, next.Module), recordRepositoryChange(ctx, tx, mesh, next)); err != nil {
			return err
		}
	}
	renamed := relaunched
	for _, previous := range replaced {
		same, err := isSameRepository(ctx, tx, mesh.DataRepository(previous), next.Source.Repository)
		if err != nil {
			return err
		}
		if same {
			renamed = append(renamed, previous)
		}
	}
	for _, previous := range renamed {
		if err := recordRename(ctx, tx, mesh, previous, next); err != nil {
			return err
		}
	}
	return nil
}

func recordRepositoryChange(ctx context.Context, tx pgx.Tx, mesh compose.Mesh, next schema.Manifest) error {
	module := next.Module
	data, err := describeVolumesAndSecrets(ctx, tx, module)
	if err != nil {
		return err
	}
	var databases []string
	for _, provision := range storedProvisions(mesh, module) {
		for _, d := range mesh.UsedDatabases(module, provision) {
			databases = append(databases, d.Describe())
		}
	}
	inherited, _ := compareDataPaths(mesh.Manifests[module].Document, next)
	if data = slices.Concat(databases, inherited, data); len(data) == 0 {
		return nil
	}
	return inventory.RecordHandover(ctx, tx, compose.Handover{Module: module, Previous: module, Repository: mesh.DataRepository(module), Data: data})
}

// RehearseRenames holds a predicted first build back, as recording the real one would if its commit removes modules that have data.
func RehearseRenames(ctx context.Context, tx pgx.Tx, next schema.Manifest, removed []string) error {
	if len(removed) == 0 {
		return nil
	}
	mesh, err := inventory.Mesh(ctx, tx)
	if err != nil {
		return err
	}
	for _, previous := range removed {
		if err := recordRename(ctx, tx, mesh, previous, next); err != nil {
			return err
		}
	}
	return nil
}

func recordRename(ctx context.Context, tx pgx.Tx, mesh compose.Mesh, previous string, next schema.Manifest) error {
	old, built := mesh.Manifests[previous]
	if !built || mesh.Environments[previous].Preview { // a preview's data is disposable
		return nil
	}
	data, err := describeVolumesAndSecrets(ctx, tx, previous)
	if err != nil {
		return err
	}
	_, left := compareDataPaths(old.Document, next)
	data = append(left, data...)
	if len(data)+len(storedProvisions(mesh, previous))+len(mesh.Protections.Deployed[previous]) == 0 {
		return nil
	}
	return inventory.RecordHandover(ctx, tx, compose.Handover{Module: next.Module, Previous: previous, Repository: next.Source.Repository, Data: data})
}

// listReplacedModules returns the removed modules of a module's repository or environment that had its directory, or
// that were removed by the commit that last changed it.
func listReplacedModules(ctx context.Context, tx pgx.Tx, module string) (names []string, err error) {
	return store.Value[[]string](ctx, tx, "list the modules that "+module+" replaces", `
SELECT ARRAY(SELECT gone.module FROM catalogue.sources s JOIN catalogue.sources gone USING (repository_id)
  WHERE s.module = $1 AND s.holder AND gone.module <> $1 AND gone.state = 'removed' AND (gone.path = s.path OR gone.commit = s.commit))`,
		module)
}

// listModulesOfSameDirectory returns the other modules that were launched from the directory of a module's snapshot. Each snapshot
// is a repository of its own. Only a directory has a checkout: an image can be launched under many names.
func listModulesOfSameDirectory(ctx context.Context, tx pgx.Tx, module string) (names []string, _ error) {
	own, err := newestSnapshot(ctx, tx, module)
	if err != nil {
		return nil, err
	}
	if own.Checkout == nil {
		return nil, nil
	}
	all, err := listSnapshots(ctx, tx, "")
	if err != nil {
		return nil, err
	}
	for _, other := range all {
		if other.Module != module && other.Origin == own.Origin {
			names = append(names, other.Module)
		}
	}
	return names, nil
}

// isSameRepository reports whether two URLs name one repository. The installer rewrites the URLs of the built-in git
// server when it restores a mesh at another address, and that of mesh.git when it moves the control plane. The
// catalogue then has no row for the old URL, whereas it retains that of a repository that was removed.
func isSameRepository(ctx context.Context, q inventory.Queryer, before, after string) (same bool, err error) {
	if before == after {
		return true, nil
	}
	if name := path.Base(before); !hasAddressAndPort(before) || (name != path.Base(after) && name != "mesh.git") {
		return false, nil
	}
	return store.Value[bool](ctx, q, "look up repository "+before, `SELECT NOT EXISTS (SELECT FROM catalogue.repositories WHERE url = $1)`, before)
}

func hasAddressAndPort(repository string) bool {
	u, err := url.Parse(repository)
	if err == nil {
		_, err = netip.ParseAddrPort(u.Host)
	}
	return err == nil
}

// storedProvisions returns the provisions for which a module owns or shares a database.
func storedProvisions(mesh compose.Mesh, module string) []string {
	provisions := slices.Collect(maps.Keys(mesh.Shares[module]))
	for _, d := range mesh.Databases[module] {
		provisions = append(provisions, d.Provision)
	}
	slices.Sort(provisions)
	return slices.Compact(provisions)
}

func describeVolumesAndSecrets(ctx context.Context, tx pgx.Tx, module string) (data []string, err error) {
	volumes, err := inventory.Volumes(ctx, tx, api.VolumeListIn{Module: module})
	if err != nil {
		return nil, err
	}
	for _, v := range volumes {
		data = append(data, "volume "+v.Name+" on "+v.Node)
	}
	names, err := secrets.OwnSecretNames(ctx, tx, module)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		data = append(data, "secret "+name)
	}
	return data, nil
}

// compareDataPaths describes the paths in which old stores data, divided by whether next uses them too.
func compareDataPaths(old, next schema.Manifest) (kept, dropped []string) {
	for _, name := range compose.LocalStorage(old).Paths {
		if slices.Contains(compose.LocalStorage(next).Paths, name) {
			kept = append(kept, "path "+name)
		} else {
			dropped = append(dropped, "path "+name)
		}
	}
	return kept, dropped
}

// acceptModule allows a module that [recordHandovers] has held back.
func acceptModule(ctx context.Context, c *extension.MethodContext, in api.ModuleAcceptIn) (none api.None, _ error) {
	if err := inventory.LockAssignments(ctx, c.Tx); err != nil {
		return none, err
	}
	held, err := inventory.DeleteHandovers(ctx, c.Tx, in.Module)
	if err != nil {
		return none, err
	}
	if !held {
		return none, &api.Error{
			Code: api.CodeConflict, Message: in.Module + " has no rename or change of repository to accept", Remedy: "mesh why " + in.Module,
		}
	}
	if err := inventory.SetShares(ctx, c.Context, c.Tx, in.Module, in.Shares); err != nil {
		return none, err
	}
	return none, inventory.InvalidateUsers(ctx, c.Context, c.Tx, in.Module)
}
