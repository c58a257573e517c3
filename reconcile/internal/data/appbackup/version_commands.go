package appbackup

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduleversion"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// registryTimeout limits a check for missing images, during which a transaction is open.
const registryTimeout = 20 * time.Second

// escrowSteps returns a step for each replica that has secrets of its own. A replica that cannot run it does not delay the backup.
func (p *planner) escrowSteps(module string) (steps []step) {
	for _, node := range slices.Sorted(maps.Keys(p.Deployed[module])) {
		if len(secrets.NodeSecretNames(p.Deployed[module][node])) > 0 && p.CheckNodes(node) == nil {
			steps = append(steps, step{Action: command.BackupEscrow.Name, Node: node})
		}
	}
	return steps
}

// versionPayload returns the part of a step's command that concerns the version, or nil. The first save captures the version.
func (r runner) versionPayload(ctx context.Context, tx pgx.Tx, s step) (*command.BackupVersion, error) {
	if onlyLeftovers := r.Saving != nil && len(r.Saving.Parts) == 0; onlyLeftovers || r.Module == api.MeshBackups {
		return nil, nil
	}
	switch s.Action {
	case command.BackupSave.Name:
		if err := r.captureOrWarn(ctx, tx); err != nil {
			return nil, err
		}
		if precedesDowntime := r.Kind == api.RunMove && len(s.Parts) == 0; !precedesDowntime {
			return nil, nil
		}
	case command.RestoreVersion.Name:
		return &command.BackupVersion{Objects: s.Objects}, nil
	case command.BackupRecord.Name, command.BackupScan.Name, command.BackupEscrow.Name:
	default:
		return nil, nil
	}
	if s.Action == command.BackupScan.Name {
		known, err := readSummaries(ctx, tx, r.Module)
		if err != nil {
			return nil, err
		}
		return &command.BackupVersion{Known: slices.Sorted(maps.Keys(known))}, nil
	}
	record, err := r.readVersion(ctx, tx, r.Module, r.ID)
	switch {
	case err != nil:
		return nil, err
	case s.Action == command.BackupEscrow.Name:
		return escrowPayload(record, s.Node, r.target.Recipient), nil
	case record == nil:
		return nil, nil
	}
	return &command.BackupVersion{Objects: objectsOf(record)}, nil
}

func escrowPayload(record *moduleversion.Record, node, recipient string) *command.BackupVersion {
	payload := &command.BackupVersion{Recipient: recipient, Secrets: map[string]schema.Sealed{}}
	if record != nil {
		for name, secret := range record.Replicas[node].Secrets {
			payload.Secrets[name] = secret.Sealed
		}
	}
	return payload
}

// captureOrWarn lets the run save the data even if the version cannot be read.
func (r runner) captureOrWarn(ctx context.Context, tx pgx.Tx) error {
	err := r.captureVersion(ctx, tx, r.Module, r.ID)
	if refusal, ok := errors.AsType[*api.Error](err); ok {
		r.note("only the data is saved: " + describeRefusal(refusal))
		return nil
	}
	return err
}

// note adds to the run's notes those that it lacks.
func (r *run) note(notes ...string) {
	for _, note := range notes {
		if !slices.Contains(r.Notes, note) {
			r.Notes = append(r.Notes, note)
		}
	}
}

// objectsOf names the images and source of a version.
func objectsOf(record *moduleversion.Record) (objects []string) {
	for _, digest := range slices.Sorted(maps.Keys(record.Manifests)) {
		objects = append(objects, backupstore.ImagesPrefix+digest)
	}
	if digest := record.Source.Snapshot.Digest; digest != "" {
		objects = append(objects, backupstore.SourcePrefix+digest)
	}
	return objects
}

// missingImages names the objects with those of a version's images that the registry lacks.
func (s *service) missingImages(ctx context.Context, tx pgx.Tx, record *moduleversion.Record) (objects []string, _ error) {
	client, err := s.Registry(ctx, tx)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, registryTimeout)
	defer cancel()
	for _, digest := range slices.Sorted(maps.Keys(record.Manifests)) {
		missing, err := client.MissingContent(ctx, registry.ManifestRepository(record.Module), digest)
		if err != nil {
			return nil, &api.Error{Code: api.CodeUnavailable, Message: "look up the backup's images in the registry: " + err.Error(), Remedy: "mesh registry ls"}
		}
		if len(missing) > 0 {
			objects = append(objects, backupstore.ImagesPrefix+digest)
		}
	}
	return objects, nil
}
