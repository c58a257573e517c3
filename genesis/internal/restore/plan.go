package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/internal/data/restic"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/internal/protocol/recovery"
)

// parallelListings limits the restic processes, each of which needs about 100 MB to derive its key.
const parallelListings = 4

// allMembers is the node of a part that is a database in postgres-cluster.
const allMembers = "*"

// moduleSurvey finds the backups from which a recovery would restore the modules.
type moduleSurvey struct {
	target  *backupTarget
	mesh    backupfile.Summary
	lost    []string // nodes
	modules []string
	newest  []backupstore.Backup // by index in modules; without an ID if the module has none
}

// surveyModules fails if the backups of any module cannot be listed, because the recovery would then leave it stopped.
func surveyModules(ctx context.Context, target *backupTarget, mesh backupfile.Summary, lost []string, progress io.Writer) (*moduleSurvey, error) {
	s := &moduleSurvey{target: target, mesh: mesh, lost: lost, modules: moduleNames(slices.Concat(mesh.Included, mesh.Rebuilt))}
	slices.Sort(s.modules)
	s.newest = make([]backupstore.Backup, len(s.modules))
	listings, ctx := errgroup.WithContext(ctx)
	listings.SetLimit(parallelListings)
	var printed time.Time
	for i, module := range s.modules {
		if time.Since(printed) > progressInterval {
			fmt.Fprintf(progress, "      listing the modules' backups: %d of %d\n", i+1, len(s.modules))
			printed = time.Now()
		}
		listings.Go(func() (err error) {
			s.newest[i], err = s.findNewest(ctx, module)
			return err
		})
	}
	return s, listings.Wait()
}

func (s *moduleSurvey) findNewest(ctx context.Context, module string) (none backupstore.Backup, _ error) {
	store := backupstore.Open(s.target.Target, module, backupstore.Password(s.target.key.TargetSecret(), module), "")
	if errors.Is(store.Probe(ctx), restic.ErrNoRepository) { // saves a start of restic for each module without data
		return none, nil
	}
	backups, err := store.List(ctx)
	if err != nil {
		return none, fmt.Errorf("list the backups of %s: %w; to recover without them, move modules/%[1]s out of the target", module, err)
	}
	if len(backups) == 0 {
		return none, nil
	}
	return backups[0], nil
}

// plannedModules leaves out those of Mesh's own modules that have no backup.
func (s *moduleSurvey) plannedModules() (planned []recovery.PlannedModule) {
	for i, name := range s.modules {
		backup := s.newest[i]
		if backup.ID == "" && s.isOwnModule(name) {
			continue
		}
		m := recovery.PlannedModule{Name: name, Backup: backup.ID, Time: backup.Time}
		for _, part := range backup.Parts {
			if part.Node == allMembers {
				m.Clustered = true
				continue
			}
			nodes := &m.Surviving
			if s.isLost(part) {
				nodes = &m.Lost
			}
			if !slices.Contains(*nodes, part.Node) {
				*nodes = append(*nodes, part.Node)
			}
		}
		planned = append(planned, m)
	}
	return planned
}

// isOwnModule reports whether a module comes from the same repository as the control plane.
func (s *moduleSurvey) isOwnModule(name string) bool {
	return slices.ContainsFunc(slices.Concat(s.mesh.Included, s.mesh.Rebuilt), func(m backupfile.Module) bool {
		return m.Module == name && slices.ContainsFunc(s.mesh.Held, func(held backupfile.Module) bool { return held.Repository == m.Repository })
	})
}

func (s *moduleSurvey) isLost(part backupstore.Part) bool {
	return part.Node == s.mesh.Node || slices.Contains(s.lost, part.Node)
}

// firstNodeParts returns what the recovery writes to this machine.
func (s *moduleSurvey) firstNodeParts() []backupstore.Part {
	var parts []backupstore.Part
	for _, name := range []string{recovery.PartState, recovery.PartImages, recovery.PartRepositories} {
		_, part := s.target.find(name)
		parts = append(parts, part)
	}
	for _, backup := range s.newest {
		for _, part := range backup.Parts {
			if part.Node == s.mesh.Node {
				parts = append(parts, part)
			}
		}
	}
	return parts
}
