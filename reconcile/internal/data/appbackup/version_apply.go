package appbackup

import (
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduleversion"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
)

// replacedVersion is what the undo of a version change needs.
type replacedVersion struct {
	Deployed     map[string]parts.Version `json:"deployed,omitempty"`
	Assignments  []api.Assignment         `json:"assignments,omitempty"`
	Config       int                      `json:"config,omitempty"` // the current revision, which may not have been deployed
	AddedDomains []api.Domain             `json:"addedDomains,omitempty"`
}

// prepareRelease changes the module's secrets and version as a step's release needs them.
func (r runner) prepareRelease(ctx context.Context, tx pgx.Tx, s step) error {
	if s.Action == actionStop {
		return nil
	}
	if err := r.syncSecrets(ctx, tx); err != nil {
		return err
	}
	switch {
	case s.Action == actionVersion, s.Recreate != nil:
		return r.applyVersion(ctx, tx)
	case s.Action == actionUndoVersion:
		return r.undoVersion(ctx, tx)
	}
	return nil
}

// applyVersion gives the module the backup's version. Bindings stay, because the data is with the present providers.
func (r runner) applyVersion(ctx context.Context, tx pgx.Tx) error {
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return err
	}
	if err := r.captureOrWarn(ctx, tx); err != nil { // a recreation writes its restore point after this step
		return err
	}
	record, err := r.requireVersion(ctx, tx, r.Module, r.Backup)
	if err != nil {
		return err
	}
	deployed, common, deployedErr := releases.LastDeployed(ctx, tx, r.Module)
	assignments, assignmentsErr := inventory.AssignmentsTo(ctx, tx, r.Module)
	replacedConfig, err := inventory.CurrentConfig(ctx, tx, r.Module)
	if err := errors.Join(deployedErr, assignmentsErr, err); err != nil {
		return err
	}
	r.Version.Before = replacedVersion{Deployed: deployed, Assignments: assignments, Config: replacedConfig}
	if r.Recovers {
		if err := recordLaterBuild(ctx, tx, record); err != nil {
			return err
		}
	}
	if err := storeManifests(ctx, tx, record); err != nil {
		return err
	}
	if err := r.importConfig(ctx, tx, record.Config); err != nil {
		return err
	}
	config := api.ConfigRevision{Own: r.Version.Config, Previews: common.Config.Previews}
	if record.Undeployed != nil && r.Version.Undoes {
		if err := r.importConfig(ctx, tx, record.Undeployed); err != nil {
			return err
		}
	}
	r.Version.Pinned = map[string]parts.Version{}
	for _, a := range assignments {
		replica := record.ReplicaOn(r.Version.Origins[a.Node])
		if running, found := deployed[a.Node]; found && !r.Version.Recreates {
			a.Bindings = running.Bindings
		}
		r.Version.Pinned[a.Node] = parts.Version{Manifest: replica.Manifest, Settings: replica.Settings, Bindings: a.Bindings, Config: config}
	}
	if err := releases.AssignVersions(ctx, r.c, tx, r.Module, r.Version.Pinned); err != nil {
		return err
	}
	if err := r.restoreDomains(ctx, tx, record.Domains); err != nil {
		return err
	}
	if err := r.restoreSource(ctx, tx, record.Source); err != nil {
		return err
	}
	return inventory.InvalidateUsers(ctx, r.c, tx, r.Module)
}

func (r runner) importConfig(ctx context.Context, tx pgx.Tx, variables map[string]moduleversion.Variable) (err error) {
	if err := r.service.Secrets.ImportConfig(ctx, r.c, tx, r.Module, variables); err != nil {
		return err
	}
	r.Version.Config, err = inventory.CurrentConfig(ctx, tx, r.Module)
	return err
}

// recordLaterBuild makes a build that the mesh's backup lacks the newest one. The module would otherwise count as rolled back.
func recordLaterBuild(ctx context.Context, tx pgx.Tx, record *moduleversion.Record) error {
	known, err := store.Value[bool](ctx, tx, "look up the build of "+record.Module,
		`SELECT EXISTS (SELECT FROM mesh.manifest_documents WHERE (module, digest) = ($1, $2))`, record.Module, record.Manifest)
	if err != nil || known {
		return err
	}
	return inventory.RecordManifest(ctx, tx, record.Manifest, record.Manifests[record.Manifest], builds.RecoveredBuild)
}

// storeManifests makes a version's builds known. They replace no newer build.
func storeManifests(ctx context.Context, tx pgx.Tx, record *moduleversion.Record) error {
	newest, err := inventory.Manifests(ctx, tx)
	if err != nil {
		return err
	}
	for digest, manifest := range record.Manifests {
		if err := inventory.RecordEarlierManifest(ctx, tx, digest, manifest); err != nil {
			return err
		}
	}
	switch newest[record.Module].Digest {
	case "":
		return inventory.RecordManifest(ctx, tx, record.Manifest, record.Manifests[record.Manifest], "")
	case record.Manifest:
		return inventory.FoundManifest(ctx, tx, record.Module)
	}
	return nil
}

// restoreDomains adds the host names that the module has lost. Those that it has gained stay, because DNS points to them.
func (r runner) restoreDomains(ctx context.Context, tx pgx.Tx, domains []api.Domain) error {
	current, err := inventory.Domains(ctx, tx)
	if err != nil {
		return err
	}
	for _, domain := range domains {
		replaces := func(d api.Domain) bool {
			sameDefault := d.Default && domain.Default && d.Container == domain.Container
			return d.Module == r.Module && (d.Host == domain.Host || sameDefault)
		}
		if slices.ContainsFunc(current.Domains, replaces) {
			continue
		}
		added, err := r.tryToRestore(ctx, tx, "the domain "+domain.Host, func(tx pgx.Tx) error { return inventory.RestoreDomain(ctx, r.c, tx, domain) })
		if err != nil {
			return err
		}
		if added {
			r.Version.Before.AddedDomains = append(r.Version.Before.AddedDomains, domain)
		}
	}
	return nil
}

func (r runner) restoreSource(ctx context.Context, tx pgx.Tx, source moduleversion.Source) error {
	retained, err := builds.SnapshotCommit(ctx, tx, r.Module, source.Snapshot.Digest)
	if err != nil {
		return err
	}
	if retained != "" || (source.Snapshot.Digest == "" && !r.Version.Recreates) {
		return nil
	}
	_, err = r.tryToRestore(ctx, tx, "the source", func(tx pgx.Tx) error {
		added, err := builds.ImportSource(ctx, tx, r.Module, source, readSource(ctx, tx, r.Module, source.Snapshot.Digest))
		if err != nil {
			return err
		}
		if added {
			r.note(source.URL + " is watched again, without its credentials and automatic deploys; see mesh repo --help")
		}
		return nil
	})
	return err
}

// tryToRestore makes a change that the module can run without. A refusal becomes a note.
func (r runner) tryToRestore(ctx context.Context, tx pgx.Tx, subject string, change func(pgx.Tx) error) (done bool, _ error) {
	err := pgx.BeginFunc(ctx, tx, change)
	if refusal, ok := errors.AsType[*api.Error](err); ok {
		r.note(subject + " is not restored: " + describeRefusal(refusal))
		return false, nil
	}
	return err == nil, err
}

// undoVersion is the inverse of applyVersion. It leaves alone a config that someone has changed since.
func (r runner) undoVersion(ctx context.Context, tx pgx.Tx) error {
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return err
	}
	config, err := inventory.CurrentConfig(ctx, tx, r.Module)
	if err != nil {
		return err
	}
	before := r.Version.Before
	for _, a := range before.Assignments {
		if err := inventory.ReplaceAssignment(ctx, tx, a); err != nil {
			return err
		}
	}
	if config == r.Version.Config {
		if err := inventory.SelectConfig(ctx, tx, r.Module, before.Config); err != nil {
			return err
		}
	}
	for _, domain := range before.AddedDomains {
		err := inventory.RemoveDomain(ctx, r.c, tx, domain)
		if _, alreadyRemoved := errors.AsType[*api.Error](err); err != nil && !alreadyRemoved {
			return err
		}
	}
	r.Version.Pinned = before.Deployed
	return inventory.InvalidateUsers(ctx, r.c, tx, r.Module)
}
