package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/workflows/refplan"
)

// errNewerServes ends a deploy successfully, because [api.Operation.Newer] serves.
var errNewerServes = errors.New("a newer commit serves")

// stepBackGuard keeps the deploy of a commit that is not the head, as by a late pipeline, from replacing a newer one.
type stepBackGuard struct {
	ReadID    string    `json:"readId,omitempty"` // of the request to read the commit
	Requested time.Time `json:"requested,omitzero"`
	Read      bool      `json:"read,omitempty"`

	Newer    []string `json:"newer,omitempty"` // the commits that follow it in the watched ref
	Tree     string   `json:"tree,omitempty"`  // of the module in the commit
	Head     string   `json:"head,omitempty"`
	HeadTree string   `json:"headTree,omitempty"`
}

// admit returns nil if the commit may be built.
func (g *stepBackGuard) admit(ctx context.Context, r *runner, in api.DeployIn, module api.ModuleStatus) error {
	if in.Commit == "" || in.Commit == module.Commit {
		return nil
	}
	if !g.Read {
		if err := g.read(ctx, r, in, module); err != nil {
			return err
		}
	}
	if len(g.Newer) == 0 || in.Replace {
		return nil
	}
	if err := g.awaitNewerDeploys(ctx, r); err != nil {
		return err
	}
	if err := r.waitInQueue(ctx); err != nil {
		return err
	}
	_, err := g.check(ctx, r, in)
	return err
}

// read has the catalogue find the commit in the watched ref. No commit is newer than one of another branch.
func (g *stepBackGuard) read(ctx context.Context, r *runner, in api.DeployIn, module api.ModuleStatus) error {
	if g.ReadID == "" {
		err := r.commit(ctx, func(tx pgx.Tx) error {
			g.Requested = r.Clock.Now()
			source := catalogue.SourceKey(module.Repository, module.Environment)
			return tx.QueryRow(ctx, `SELECT coalesce(catalogue.request_read_commit($1, $2)::text, '')`, source, in.Commit).Scan(&g.ReadID)
		})
		if err != nil {
			return err
		}
	}
	if g.ReadID == "" { // the module has no watched ref
		return nil
	}
	result, err := refplan.ReadResult(ctx, r.Store, g.ReadID)
	if err != nil {
		return err
	}
	timeout := firstReadTimeout
	if in.Replace { // the result only adds a line to the plan
		timeout = pollTimeout
	}
	switch {
	case result == nil && r.Clock.Now().Sub(g.Requested) < timeout:
		wakeWhenRead(ctx, r, g.ReadID)
		return errWaiting
	case result != nil && result.Earlier != nil:
		g.Newer = result.Earlier.Newer
		g.Head = module.Commit
		g.HeadTree = module.Tree
		for _, s := range result.Earlier.Sources {
			if s.Path == module.Path {
				g.Tree = s.Tree
			}
		}
	case in.Replace:
	case result == nil:
		return unorderedError(in, "the catalogue has not answered")
	default:
		return unorderedError(in, result.Error)
	}
	g.Read = true
	return nil
}

func unorderedError(in api.DeployIn, cause string) error {
	return &api.Error{
		Code: api.CodeConflict, Remedy: "to deploy it even if a newer commit serves: " + replaceCommand(in),
		Message: fmt.Sprintf("cannot find commit %s in the history of %s, so nothing was deployed: %s", api.Short(in.Commit), in.Module, cause),
	}
}

func replaceCommand(in api.DeployIn) string {
	return "mesh deploy " + in.Module + " --commit " + in.Commit + " --replace"
}

// awaitNewerDeploys waits for the earlier deploys of newer commits, which this one would overrule while they build.
func (g *stepBackGuard) awaitNewerDeploys(ctx context.Context, r *runner) error {
	earlier, err := query(ctx, r.Store, `module = $1 AND id < $2 AND finished_at IS NULL`, r.Module, r.ID)
	if err != nil {
		return err
	}
	for _, op := range earlier {
		other, isDeploy := op.task.(*deploy)
		if !isDeploy || op.State != api.OperationRunning {
			continue
		}
		takesHead := other.Request.Commit == "" && other.Request.Build == api.NewestBuild
		if takesHead || slices.Contains(g.Newer, other.Request.Commit) {
			return r.wait("waiting for another deploy by " + op.By)
		}
	}
	return nil
}

// check returns errNewerServes if the deploy would be a step back. If the request asks for that, it returns the plan's warning.
func (g *stepBackGuard) check(ctx context.Context, r *runner, in api.DeployIn) ([]api.PlanWarning, error) {
	newer, err := g.findServingCommit(ctx, r)
	if err != nil {
		return nil, err
	}
	switch {
	case newer == "":
		return nil, nil
	case in.Replace:
		message := fmt.Sprintf("%s steps back from commit %s to the older %s", in.Module, api.Commit{Hash: newer}.Label(), api.Commit{Hash: in.Commit}.Label())
		return []api.PlanWarning{{Module: in.Module, Message: message}}, nil
	}
	r.Newer = newer
	r.note("to step back to the older commit: %s", replaceCommand(in))
	return nil, errNewerServes
}

// findServingCommit returns the newer commit that the module serves, or "" if there is none or if it has the same files.
func (g *stepBackGuard) findServingCommit(ctx context.Context, r *runner) (string, error) {
	if len(g.Newer) == 0 {
		return "", nil
	}
	deployed, err := delivery.DeployedManifest(ctx, r.Store, r.Module)
	if err != nil {
		return "", err
	}
	documents, err := inventory.Documents(ctx, r.Store, []string{deployed})
	if err != nil {
		return "", err
	}
	switch source := documents[deployed].Source; {
	case deployed == "" || source.Tree == g.Tree:
		return "", nil
	case slices.Contains(g.Newer, source.Commit):
		return source.Commit, nil
	case source.Tree == g.HeadTree: // a revert uses the build of an earlier commit
		return g.Head, nil
	}
	return "", nil
}
