package appbackup

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduleversion"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/reconcile/internal/network/routing"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
)

// captureVersion records a module's deployed or last version under the ID of a backup or restore point, unless that has one.
func (s *service) captureVersion(ctx context.Context, tx pgx.Tx, module, id string) error {
	record, err := s.readVersion(ctx, tx, module, id)
	if err != nil {
		return err
	}
	if record != nil {
		return nil
	}
	record, err = s.describeVersion(ctx, tx, module)
	if err != nil {
		return err
	}
	if record == nil {
		return nil
	}
	if err := s.addRemovalRecords(ctx, tx, record); err != nil {
		return err
	}
	if err := recordEnvironment(ctx, tx, record); err != nil {
		return err
	}
	if record.Source, err = builds.ExportSource(ctx, tx, module, record.Manifests[record.Manifest].Source.Commit); err != nil {
		return err
	}
	if digest := record.Source.Snapshot.Digest; digest != "" {
		err := storeSource(ctx, tx, module, digest, catalogue.ReadSnapshot(ctx, tx, module, digest))
		if errors.Is(err, upload.ErrDamaged) { // it was removed meanwhile
			record.Source = moduleversion.Source{}
		} else if err != nil {
			return err
		}
	}
	return s.storeVersion(ctx, tx, id, record)
}

// describeVersion returns a module's manifests, settings, config and secrets. It is nil if the module has no build.
func (s *service) describeVersion(ctx context.Context, tx pgx.Tx, module string) (*moduleversion.Record, error) {
	deployed, common, err := versionsToRecord(ctx, tx, module)
	if err != nil {
		return nil, err
	}
	if len(deployed) == 0 {
		return nil, nil
	}
	record := &moduleversion.Record{Module: module, Manifest: common.Manifest, Replicas: map[string]moduleversion.Replica{}}
	var digests []string
	for _, version := range deployed {
		digests = append(digests, version.Manifest)
	}
	if record.Manifests, err = inventory.Documents(ctx, tx, digests); err != nil {
		return nil, err
	}
	for node, version := range deployed {
		manifest, retained := record.Manifests[version.Manifest]
		if !retained {
			return nil, failure("the registry no longer retains the build of " + module + " that ran last")
		}
		replica := moduleversion.Replica{Manifest: version.Manifest, Settings: version.Settings, Bindings: version.Bindings}
		if len(secrets.NodeSecretNames(manifest)) > 0 {
			pushed, err := delivery.ReadPushedToAll(ctx, tx, []string{node})
			if err != nil {
				return nil, err
			}
			if replica.Secrets, err = secrets.ExportNodeSecrets(ctx, tx, manifest, node, pushed[node].ResourcesOf(module)); err != nil {
				return nil, err
			}
			if err := s.addEscrowed(ctx, tx, module, replica.Secrets); err != nil {
				return nil, err
			}
		}
		record.Replicas[node] = replica
	}
	if err := s.Secrets.ExportVersion(ctx, tx, record, common.Config.Own); err != nil {
		return nil, err
	}
	return record, nil
}

// versionsToRecord is like [releases.LastDeployed]. If no deploy has succeeded, the data can only be from the newest build. If the
// nodes are unknown, they are those that have the module or its volumes.
func versionsToRecord(ctx context.Context, tx pgx.Tx, module string) (map[string]parts.Version, parts.Version, error) {
	deployed, common, err := releases.LastDeployed(ctx, tx, module)
	if err != nil {
		return nil, common, err
	}
	if _, lacksNodes := deployed[""]; len(deployed) > 0 && !lacksNodes {
		return deployed, common, nil
	}
	p, err := newPlanner(ctx, tx, settings{})
	if err != nil {
		return nil, common, err
	}
	if len(deployed) == 0 {
		common = parts.Version{Manifest: p.Mesh.Manifests[module].Digest, Config: api.ConfigRevision{Own: p.Mesh.Configs[module]}}
	}
	if common.Manifest == "" {
		return nil, common, nil
	}
	deployed = map[string]parts.Version{}
	for _, v := range p.Volumes[module] {
		if v.Superseded.IsZero() {
			deployed[v.Node] = common
		}
	}
	for _, a := range p.Mesh.Assignments {
		if a.Module == module {
			deployed[a.Node] = parts.Version{Manifest: common.Manifest, Settings: a.Settings, Bindings: a.Bindings}
		}
	}
	if len(deployed) == 0 {
		deployed[""] = common
	}
	return deployed, common, nil
}

// addEscrowed gives secrets the copies for the recovery key that the newest backup has of the same values.
func (s *service) addEscrowed(ctx context.Context, tx pgx.Tx, module string, current map[string]moduleversion.NodeSecret) error {
	backups, err := readBackups(ctx, tx, module)
	if err != nil {
		return err
	}
	if len(backups) == 0 {
		return nil
	}
	newest, err := s.readVersion(ctx, tx, module, backups[0].ID)
	if err != nil {
		return err
	}
	if newest == nil {
		return nil
	}
	for _, replica := range newest.Replicas {
		for name, secret := range current {
			if earlier := replica.Secrets[name]; earlier.ValueID() == secret.ValueID() {
				secret.Escrowed = earlier.Escrowed
				current[name] = secret
			}
		}
	}
	return nil
}

// addRemovalRecords adds what a removal deletes, apart from the version itself.
func (s *service) addRemovalRecords(ctx context.Context, tx pgx.Tx, record *moduleversion.Record) error {
	module := record.Module
	p, err := newPlanner(ctx, tx, settings{})
	if err != nil {
		return err
	}
	record.Domains, record.Grants, record.Shares = p.Mesh.Domains[module], p.Mesh.Granted[module], p.Mesh.Shares[module]
	record.PathRules, record.Counts = p.Mesh.PathRules[module], p.Mesh.Counts[module]
	record.Data = slices.DeleteFunc(p.DeployedData(module), func(part api.BackupPart) bool { return survey.IsFile(part) && !p.HasVolume(module, part.Node, part) })
	if record.NumberedRedisURL, err = inventory.HasNumberedRedisURL(ctx, tx, module); err != nil {
		return err
	}
	placements, err := s.Placements(ctx, tx)
	if err != nil {
		return err
	}
	for _, in := range placements {
		if in.Module == module {
			record.Placements = append(record.Placements, moduleversion.Placement{PlaceIn: in, Nodes: slices.Sorted(maps.Keys(in.PerNode))})
		}
	}
	return routing.ExportProtections(ctx, s.Secrets, tx, p.Mesh.Protections, record)
}
