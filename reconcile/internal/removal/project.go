package removal

import (
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/inventory"
)

// projectTimeout limits one wait for the hosts to delete a project's directories.
const projectTimeout = 30 * time.Second

// directories returns the paths on its nodes in which a module stores data. Mesh has chosen those in project, and the module
// the others. No host deletes the others, because they may hold anything.
func directories(mesh compose.Mesh, module string) (project, others []string) {
	for _, name := range compose.LocalStorage(mesh.Manifests[module].Document).Paths {
		if slices.ContainsFunc(command.ProjectDirectories(module), func(dir string) bool { return strings.HasPrefix(name+"/", dir+"/") }) {
			project = append(project, name)
		} else {
			others = append(others, name)
		}
	}
	return project, others
}

// deleteProject deletes a Compose project's directories on the nodes that have had the module, or on all if that is no longer known.
func (s Steps) deleteProject(ctx context.Context) error {
	mesh, err := inventory.Mesh(ctx, s.Store)
	if project, _ := directories(mesh, s.Module); err != nil || len(project) == 0 {
		return err
	}
	nodes, err := nodesThatDeclared(ctx, s.Store, s.Module, math.MaxInt32)
	if err != nil {
		return err
	}
	var watch api.CommandWatchIn
	err = s.Tx(ctx, func(tx pgx.Tx) error {
		watch.IDs = nil
		for _, node := range mesh.Nodes {
			if len(nodes) > 0 && !slices.Contains(nodes, node.Name) {
				continue
			}
			id, err := s.Commands.Enqueue(ctx, tx, extension.Command{
				Node: node.Name, Kind: command.RemoveProject.Name, Payload: command.ModuleIn{Module: s.Module}, NotAfter: s.Clock.Now().Add(projectTimeout),
				By: "extension removal", // the caller's name in s.API, because only a command's sender may watch it
			})
			if watch.IDs = append(watch.IDs, id); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil || len(watch.IDs) == 0 {
		return err
	}
	return s.awaitProjectRemoval(ctx, watch)
}

func (s Steps) awaitProjectRemoval(ctx context.Context, watch api.CommandWatchIn) error {
	ctx, cancel := context.WithTimeout(ctx, projectTimeout)
	defer cancel()
	for deleted := map[string]bool{}; len(deleted) < len(watch.IDs); {
		out, err := api.CommandWatch.Do(ctx, s.API, watch)
		if ctx.Err() != nil {
			return PendingError("a node has not deleted its directories yet")
		}
		if err != nil {
			return err
		}
		for _, c := range out.Commands {
			if c.State == command.StateSucceeded {
				deleted[c.Node] = true
			} else if c.Ended {
				return &api.Error{
					Code: api.CodeUnavailable, Message: "cannot delete the directories of " + s.Module + " on " + c.Node + ": " + c.Message,
					Remedy: "check that the node is up to date and reachable, and repeat the command",
				}
			}
		}
		watch.Known = out.Known
	}
	return nil
}
