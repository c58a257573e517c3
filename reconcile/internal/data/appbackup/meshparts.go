package appbackup

import (
	"context"
	"io"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// recoverySteps returns the steps that add to the mesh's own backup what a recovery needs. node saves the state, and they follow
// that, so they include everything that it refers to. If one fails, the run fails but records the other parts.
func (p *planner) recoverySteps(node string) (steps []step) {
	add := func(node string, names ...string) {
		s := step{Action: command.BackupSave.Name, Node: node, Optional: true}
		for _, name := range names {
			s.Parts = append(s.Parts, api.BackupPart{Kind: api.PartMesh, Name: name, Node: node})
		}
		steps = append(steps, s)
	}
	add(node, recovery.PartImages)
	if node := p.catalogueNode(); node != "" {
		add(node, recovery.PartCredentials, recovery.PartRepositories)
	}
	return steps
}

// catalogueNode returns a node with the catalogue, preferably a reachable one. A mesh with several hosts no repositories.
func (p *planner) catalogueNode() (found string) {
	for _, node := range append([]string{p.settings.Node}, p.Assigned["catalogue"]...) {
		if _, deployed := p.Deployed["catalogue"][node]; deployed && p.CheckNodes(found) != nil {
			found = node
		}
	}
	return found
}

func hasMeshPart(parts []api.BackupPart, name string) bool {
	return slices.ContainsFunc(parts, func(part api.BackupPart) bool { return part.Kind == api.PartMesh && part.Name == name })
}

// missingMeshParts describes the parts that a recovery needs, and that a backup of the mesh lacks.
func (p *planner) missingMeshParts(backup api.DataBackup) (missing []string) {
	needed := []api.BackupPart{{Kind: api.PartMesh, Name: recovery.PartState}}
	for _, s := range p.recoverySteps(p.settings.Node) {
		needed = append(needed, s.Parts...)
	}
	for _, part := range needed {
		if !hasMeshPart(backup.Parts, part.Name) {
			missing = append(missing, "the backup lacks the "+part.String())
		}
	}
	return missing
}

// meshImages returns the images for the mesh's backup in progress, and notes there the deployed versions that are missing.
func (s *service) meshImages(c *extension.Context) api.File {
	return func(ctx context.Context, w io.Writer) error {
		lacking, err := s.MeshImages(ctx, c.Store, w)
		if err != nil {
			return err
		}
		if len(lacking) == 0 {
			return nil
		}
		return c.Transact(ctx, func(tx pgx.Tx) error {
			r, err := activeRun(ctx, tx, api.MeshBackups, "FOR UPDATE")
			if err != nil {
				return err
			}
			if r == nil {
				return nil
			}
			r.note("it lacks the deployed images of " + strings.Join(lacking, ", ") + ", because the registry does; build and deploy those modules")
			return r.save(ctx, tx)
		})
	}
}

// isPartialMeshBackup reports whether the run lacks something that a recovery needs, and so must not make the complete backups expire.
func (r *run) isPartialMeshBackup() bool {
	failed := func(s step) bool { return s.Optional && s.State == api.StepFailed }
	return r.Module == api.MeshBackups && (len(r.Notes) > 0 || slices.ContainsFunc(r.Plan, failed))
}
