package genesis

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/genesis/internal/restore"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/reconcile"
)

// Restorer restores a mesh on a bare machine. It needs only a backup and its key.
type Restorer struct {
	Installer // the backup supplies Installer.Mesh, Installer.Node and the default Installer.Address
	File      string
	Key       backupfile.Key
	// OtherKeys are tried after Key. If the recovery key was replaced and the target was not, earlier releases wrote backups that
	// need both.
	OtherKeys []backupfile.Key
	// Plugins configures how the data of controller plugins is restored. It is needed only if the backup
	// lacks a plugin's database migrations.
	Plugins reconcile.PluginOptions
	// From is a backup target to use instead of File. The restore then also recovers the modules of the lost nodes.
	From     string
	BackupID string   // selects one of the mesh's backups at From; the default is the newest
	Lost     []string // the nodes that were lost besides the first
	// Rehearse recovers an isolated copy from From, beside a mesh that still runs.
	Rehearse bool
	// NewKeys, if set, replaces the backup's keys after the restore.
	NewKeys *NewKeysOptions
}

// Restore verifies the whole backup before it changes anything, then runs the restore phases. It is safe to
// run again with the same file after a failure or interruption.
func (r *Restorer) Restore(ctx context.Context) error {
	if r.Rehearse && r.NewKeys != nil {
		return errors.New("a rehearsal cannot replace the keys of the target: omit --new-keys")
	}
	err := r.restore(ctx)
	if r.NewKeys == nil {
		return err
	}
	if err != nil && !errors.Is(err, restore.ErrModulesNotRecovered) {
		if (layout.Layout{Dir: r.Dir}).HandedOver() {
			return fmt.Errorf("%w\nthe mesh runs with the backup's keys until this command has succeeded", err)
		}
		return err
	}
	if repairErr := r.Repair(ctx, RepairOptions{NewKeys: r.NewKeys}); repairErr != nil {
		return errors.Join(err, fmt.Errorf("the mesh is recovered; complete its new keys with mesh-genesis repair --new-keys: %w", repairErr))
	}
	return err
}

func (r *Restorer) restore(ctx context.Context) error {
	return r.run(func(s *installSteps) error {
		options := restore.Options{
			File: r.File, Key: r.Key, OtherKeys: r.OtherKeys, Plugins: r.Plugins,
			From: r.From, BackupID: r.BackupID, Lost: r.Lost, Rehearse: r.Rehearse,
		}
		return restore.Run(ctx, &s.Installation, s.restoreSteps(), options)
	})
}

// RunStage runs the part of a recovery that mesh setup requests. The request replaces Key, From and BackupID, and its format
// belongs to this release. Only a plan has a response.
func (r *Restorer) RunStage(ctx context.Context, request io.Reader, response io.Writer) error {
	var stage recovery.Request
	if err := json.NewDecoder(request).Decode(&stage); err != nil {
		return fmt.Errorf("read the request of mesh setup: %w", err)
	}
	if !slices.Contains([]recovery.Stage{recovery.StagePlan, recovery.StageStart, recovery.StageFinish}, stage.Stage) {
		return fmt.Errorf("mesh setup has requested the unknown stage %q: use the CLI of this release", stage.Stage)
	}
	key, err := backupfile.ReadKey(strings.NewReader(stage.Key))
	if err != nil {
		return err
	}
	options := restore.Options{
		Key: key, Plugins: r.Plugins, From: stage.Target.Location, BackupID: stage.Backup, Lost: r.Lost, Workstation: stage, Response: response,
		Rehearse: r.Rehearse,
	}
	return r.run(func(s *installSteps) error { return restore.Run(ctx, &s.Installation, s.restoreSteps(), options) })
}

// RestorePhases returns the names of the restore phases, in order.
func RestorePhases() []string {
	return restore.Phases()
}

func (in *installSteps) restoreSteps() restore.Steps {
	return restore.Steps{
		Preflight:              in.runPreflight,
		InstallKeysAndPrograms: in.installKeysAndPrograms,
		EnsureRegistry:         in.ensureRegistry,
		Carry:                  in.importShippedImagesAndGoModules,
		FetchSource:            in.fetchSource,
		StartFoundation:        in.startFoundation,
		HandOver:               in.handOverToController,
		AwaitCatalogue:         in.waitForCatalogueToReadSource,
		VerifyImages:           in.verifyImages,

		PreflightNewInstallation: in.preflightNewInstallation,
		DescribeNode:             in.describeNode,
		MachineSettings:          in.machineSpecificModuleSettings,
		ApplyFirstDeclaration:    in.applyFirstDeclaration,
		NewBuild:                 in.installerBuild,
		WithGoProxyAllowed:       in.withGoProxyAllowed,
	}
}
