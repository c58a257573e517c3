package appbackup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/iam"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduleversion"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
	"github.com/mesh-control/mesh/schema"
)

// The actions that release a stopped module with another version.
const (
	actionVersion     = "version"
	actionUndoVersion = "undo-version"
)

// versionChange is the part of a restore or move that concerns the module's version and secrets.
type versionChange struct {
	Whole     bool              `json:"whole,omitempty"`     // the module gets the backup's version
	Recreates bool              `json:"recreates,omitempty"` // implies Whole
	Local     bool              `json:"local,omitempty"`     // the backup is a restore point
	Origins   map[string]string `json:"origins,omitempty"`   // by node: the backup's replica that it continues
	Secrets   secretChange      `json:"secrets,omitzero"`
	// Pinned holds, by node, the versions that the run's releases give the module, once it has changed them.
	Pinned map[string]parts.Version `json:"pinned,omitempty"`
	Before replacedVersion          `json:"before,omitzero"`
	Config int                      `json:"config,omitempty"` // the revision that the run has made the current one
	// Undoes is set if the config that was waiting for a deploy returns too. In a deploy's point, it is part of what is undone.
	Undoes bool `json:"undoes,omitempty"`

	// These two fields concern the backup that the run writes; see recordGaps.
	Gaps         []string `json:"gaps,omitempty"`
	KeepsEarlier bool     `json:"keepsEarlier,omitempty"`

	permissions []string // that the requester needs besides that of a restore; set only while the run is planned
}

// planWithVersion plans a restore or move, including what happens to the module's version and secrets.
func (s *service) planWithVersion(ctx context.Context, tx pgx.Tx, p *planner, r *run) (err error) {
	in := *r.Request
	if onlyData := in.FromModule != "" || r.Upload != nil || (in.Point != nil && in.Point.Leftover); onlyData {
		if in.WithVersion {
			return noVersionError(r.Module, r.Backup)
		}
		if err := p.planRequest(ctx, r, in); err != nil {
			return err
		}
		if in.FromModule == "" {
			return nil
		}
		return s.planCopiedSecrets(ctx, tx, p, r)
	}
	var record *moduleversion.Record
	if in.Source != nil {
		record, err = s.readVersion(ctx, tx, r.Module, in.Source.ID)
	} else if len(p.nodeSecretNames(r.Module)) > 0 {
		record, err = s.describeVersion(ctx, tx, r.Module)
	}
	if err != nil {
		return err
	}
	_, exists := p.Mesh.Manifests[r.Module]
	r.Version = versionChange{Whole: in.WithVersion, Local: in.Point != nil, Undoes: in.Point != nil && !in.Point.Routine}
	switch {
	case record == nil && in.Source != nil && (in.WithVersion || !exists):
		return noVersionError(r.Module, in.Source.ID)
	case record == nil:
		return p.planRequest(ctx, r, in)
	}
	if r.Version.Recreates, err = p.mustRecreate(ctx, in); err != nil {
		return err
	}
	if r.Version.Whole = in.WithVersion || r.Version.Recreates; r.Version.Whole {
		in.version = record
	}
	if err := p.planRequest(ctx, r, in); err != nil {
		return err
	}
	if !r.Version.Recreates {
		r.Version.Origins = p.originsOf(r)
	}
	if r.Version.Whole {
		err = s.addVersionSteps(ctx, tx, p, r, record)
	} else {
		err = s.addLostImages(ctx, tx, p, r, record)
	}
	if err != nil {
		return err
	}
	return s.planSecrets(ctx, tx, p, r, record)
}

// mustRecreate reports whether a restore is of a module that has been removed. One that has only lost its nodes keeps its
// version, if the request says where it goes.
func (p *planner) mustRecreate(ctx context.Context, in request) (bool, error) {
	if in.Source == nil || len(p.Deployed[in.Module]) > 0 {
		return false, nil
	}
	last, _, err := releases.LastDeployed(ctx, p.q, in.Module)
	if err != nil {
		return false, err
	}
	if _, exists := p.Mesh.Manifests[in.Module]; !exists || in.WithVersion || len(last) == 0 {
		return true, nil
	}
	needsReplica := slices.ContainsFunc(in.Source.Parts, func(part api.BackupPart) bool { return survey.IsFile(part) || p.HasLostDatabase(in.Module, part) })
	return needsReplica && len(p.Assigned[in.Module]) == 0 && in.To+in.Provider+in.Only == "", nil
}

// planRestoreOfVersion plans the steps for a restore's data, as the version that will run on it needs them.
func (p *planner) planRestoreOfVersion(ctx context.Context, r *run, in request) ([]step, error) {
	if in.version == nil {
		return p.planRestore(ctx, in.RestoreIn, *in.Source, in.NewServers)
	}
	after := *p
	after.restoresVersion = true
	after.Mesh.Manifests = maps.Clone(p.Mesh.Manifests)
	after.Mesh.Manifests[in.Module] = compose.Manifest{Digest: in.version.Manifest, Document: in.version.Manifests[in.version.Manifest]}
	if r.Version.Recreates {
		return after.planRecreation(ctx, r, in)
	}
	return after.planRestore(ctx, in.RestoreIn, *in.Source, in.NewServers)
}

// originsOf returns, for each node that has the module after a run, the node whose replica it continues.
func (p *planner) originsOf(r *run) map[string]string {
	origins := map[string]string{}
	for _, node := range p.Assigned[r.Module] {
		origins[node] = node
	}
	for _, s := range r.Plan {
		if s.Move.To != "" {
			delete(origins, s.Move.From)
			origins[s.Move.To] = s.Move.From
		}
		for _, part := range s.Parts {
			if s.Action == command.RestoreSwap.Name && survey.IsFile(part) {
				origins[s.Node] = part.Node
			}
		}
	}
	return origins
}

// addVersionSteps makes a restore change the version while the module is stopped. The data is downloaded after that, because
// only the restored version has its paths.
func (s *service) addVersionSteps(ctx context.Context, tx pgx.Tx, p *planner, r *run, record *moduleversion.Record) error {
	r.Version.permissions = []string{api.ReleaseStart.Action, api.ConfigChange.Action}
	if p.replacesUnsavedPath(r) {
		r.keepReplacedData()
	}
	if !r.Version.Recreates {
		inserted := p.pointForUnmounted(r)
		inserted = append(inserted, step{
			Action: actionVersion, Modules: []string{r.Module}, Version: describeBuild(record.Manifest, record.Manifests[record.Manifest]),
			Undo: releaseStep(actionUndoVersion, []string{r.Module}),
		})
		r.Plan = slices.DeleteFunc(r.Plan, func(s step) bool {
			if s.Action == command.RestoreStage.Name {
				inserted = append(inserted, s)
			}
			return s.Action == command.RestoreStage.Name
		})
		r.Plan = slices.Insert(r.Plan, slices.IndexFunc(r.Plan, func(s step) bool { return s.Action == command.RestoreSwap.Name }), inserted...)
	} else if grants := without(record.Grants, p.Mesh.Granted[r.Module]); len(grants) > 0 {
		r.Version.permissions = append(r.Version.permissions, api.ModuleGrantChange.Action)
		r.note(fmt.Sprintf("%s gets its grants %q again", r.Module, grants))
	}
	download, err := s.planVersionDownload(ctx, tx, p, r, record)
	if err != nil {
		return err
	}
	r.Plan = append(download, r.Plan...)
	return p.planEnvironment(ctx, r, record.Environment)
}

// addLostImages makes an operator's restore of missing data download the backup's images, if the registry lacks them. A file need
// not have images, and a rebuild is of the newest commit, which may not be the deployed one.
func (s *service) addLostImages(ctx context.Context, tx pgx.Tx, p *planner, r *run, record *moduleversion.Record) error {
	if !p.lacksData(r.Module) || r.Recovers || r.Version.Local || (record.Gaps != "" && !record.LacksOnlyFiles) {
		return nil
	}
	download, err := s.planVersionDownload(ctx, tx, p, r, record)
	if err != nil {
		return err
	}
	r.Plan = append(download, r.Plan...)
	return nil
}

// replacesUnsavedPath reports whether a restore overwrites a directory that its point cannot have, because only the restored
// version or its settings name it.
func (p *planner) replacesUnsavedPath(r *run) bool {
	if r.Request.NoBackup || slices.Contains(p.Incomplete[r.Module], api.OnlyFiles) {
		return false
	}
	_, exists := p.Mesh.Manifests[r.Module]
	return slices.ContainsFunc(r.Plan, func(s step) bool {
		return s.Action == command.RestoreSwap.Name && slices.ContainsFunc(s.Parts, func(part api.BackupPart) bool {
			part.Node = s.Node
			saved := survey.IndexOfPart(p.DeployedData(r.Module), part) >= 0 && !strings.Contains(part.Name, "${")
			deleted := !exists && isProjectPath(r.Module, part.Name)
			return part.Kind == api.PartPath && !saved && !deleted
		})
	})
}

// authorizeVersion requires the permissions for what a restore changes besides the data.
func (r *run) authorizeVersion(ctx context.Context, c *extension.MethodContext) error {
	if r.Request.NewServers { // a recovery, which the controller runs by itself
		return nil
	}
	actions := r.Version.permissions
	if slices.ContainsFunc(r.Plan, func(s step) bool { return s.Action == actionEnvironment }) {
		actions = append(actions, api.EnvironmentAllow.Action)
	}
	return iam.RequireAlso(ctx, c, actions...)
}

// pointForUnmounted adds to a restore's point the volumes that it replaces, and that only the restored version mounts.
func (p *planner) pointForUnmounted(r *run) []step {
	if r.Request.NoBackup {
		return nil
	}
	var saved, unsaved []api.BackupPart
	for _, s := range r.Plan {
		if s.writesPoint() {
			saved = append(saved, s.Parts...)
		}
		for _, part := range s.Parts {
			present := api.BackupPart{Kind: part.Kind, Name: part.Name, Node: s.Node}
			if s.Action == command.RestoreSwap.Name && p.HasVolume(r.Module, s.Node, present) && survey.IndexOfPart(saved, present) < 0 && p.CheckNodes(s.Node) == nil {
				unsaved = append(unsaved, present)
			}
		}
	}
	return r.pointSteps(unsaved, false)
}

// describeBuild omits the commit of a snapshot, which is not in the user's repository.
func describeBuild(digest string, manifest schema.Manifest) string {
	if manifest.Source.Commit == "" || upload.ModuleOf(manifest.Source.Repository) != "" {
		return "build " + api.Short(digest)
	}
	return fmt.Sprintf("build %s of commit %.12s", api.Short(digest), manifest.Source.Commit)
}

// planVersionDownload returns the step that gets from the target what the mesh no longer has of a version, if anything.
func (s *service) planVersionDownload(ctx context.Context, tx pgx.Tx, p *planner, r *run, record *moduleversion.Record) ([]step, error) {
	objects, err := s.missingImages(ctx, tx, record)
	switch {
	case err != nil:
		return nil, err
	case r.Version.Local && len(objects) > 0:
		return nil, &api.Error{
			Code: api.CodeBlocked, Message: "the registry lacks the images of restore point " + r.Backup,
			Remedy: "deploy the module, and then restore without --with-version; or choose a backup from mesh backup ls " + r.Module,
		}
	case r.Version.Local:
		return nil, nil
	}
	if digest := record.Source.Snapshot.Digest; digest != "" {
		retained, err := builds.SnapshotCommit(ctx, tx, r.Module, digest)
		if err != nil {
			return nil, err
		}
		if retained == "" {
			objects = append(objects, backupstore.SourcePrefix+digest)
		}
	}
	if len(objects) == 0 {
		return nil, nil
	}
	node, err := p.anyNode(r.Module)
	if err != nil {
		return nil, err
	}
	return []step{{Action: command.RestoreVersion.Name, Node: node, Objects: objects}}, nil
}
