package operations

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// comparedDeploys is how many of a repository's last deploys a new one is compared with.
const comparedDeploys = 8

// commitOrder relates a [deployAll] to the others of its repository. Only one at a time builds and applies. The next starts once that
// one has pushed, so that a fix need not wait for the release that it fixes.
type commitOrder struct {
	HasTurn bool      `json:"hasTurn,omitempty"`
	Turn    time.Time `json:"turn,omitzero"`
	// Began is set once the deploy has made a permanent change, and Concluded once each module has its result.
	Began     bool `json:"began,omitempty"`
	Concluded bool `json:"concluded,omitempty"`
	// HasBaseline is set if another commit's deploy was concluded before.
	HasBaseline bool `json:"hasBaseline,omitempty"`
	// Changed has the modules that differ from that commit, or that a deploy has changed since. They decide the result.
	Changed map[string]bool `json:"changed,omitempty"`
	// Restated has those of which only the entries in mesh.json differ, and that no deploy of this commit has applied.
	Restated map[string]bool `json:"restated,omitempty"`
	// Leftover has the modules whose earlier changes have failed. They are pushed once they can be, also if another repository has them.
	Leftover []string `json:"leftover,omitempty"`
	// Sections is set if the mesh.json has changed what nodes get besides their modules.
	Sections bool `json:"sections,omitempty"`
}

// takeTurn returns nil once no other deploy of the repository builds or applies. It sets [api.CommitDeploy.Newer] instead if this one
// would undo a later commit.
func (o *commitOrder) takeTurn(ctx context.Context, r commitRun) error {
	if o.HasTurn || r.Applying || r.Commit.Newer != "" {
		return nil
	}
	return r.commit(ctx, func(tx pgx.Tx) error {
		if err := inventory.LockAssignments(ctx, tx); err != nil {
			return err
		}
		others, err := readOtherDeploys(ctx, tx, r)
		if err != nil {
			return err
		}
		var newer *operation
		var earlier []*deployAll
		for _, op := range others {
			other := op.task.(*deployAll)
			isNewer := other.Order.Began && follows(other, r.deployAll) && !wasTakenBack(other, r.deployAll)
			switch {
			case !op.Done() && (other.Order.HasTurn || isNewer):
				return r.wait("waiting for " + op.Name())
			case isNewer && newer == nil:
				newer = op
			case other.Order.Began && !isNewer:
				earlier = append(earlier, other)
			}
		}
		o.compareWith(r.deployAll, earlier)
		if newer != nil {
			r.Pusher.followNewer(r, newer)
			return nil
		}
		if r.Commit.Newer, err = findNewerRelease(ctx, tx, &r.Contents); err != nil {
			return err
		}
		o.HasTurn = r.Commit.Newer == ""
		o.Turn = r.Clock.Now()
		return nil
	})
}

// readOtherDeploys returns the repository's unfinished and recent deploys, the last to have had its turn first.
func readOtherDeploys(ctx context.Context, q extension.Queryer, r commitRun) ([]*operation, error) {
	const ofRepository = `module = '' AND id <> $1 AND status->'commit'->>'repository' = $2`
	others, err := query(ctx, q, ofRepository+` AND (finished_at IS NULL OR id IN (
  SELECT id FROM mesh.operations WHERE `+ofRepository+` AND task->'order' ? 'began' ORDER BY id DESC LIMIT $3))`,
		r.ID, r.Request.Repository, comparedDeploys)
	if err != nil {
		return nil, err
	}
	others = slices.DeleteFunc(others, func(op *operation) bool { return op.Kind != api.KindDeployAll })
	slices.SortFunc(others, func(a, b *operation) int {
		return b.task.(*deployAll).Order.Turn.Compare(a.task.(*deployAll).Order.Turn)
	})
	return others, nil
}

// follows reports whether a's commit is later than b's. Each was in the watched ref when it was read, so one that the other's read
// has not listed arrived afterwards, or precedes it.
func follows(a, b *deployAll) bool {
	switch {
	case a.Request.Commit == b.Request.Commit, slices.Contains(a.Contents.Newer, b.Request.Commit):
		return false
	case slices.Contains(b.Contents.Newer, a.Request.Commit):
		return true
	}
	return a.Contents.Position > b.Contents.Position
}

// wasTakenBack reports whether everything that newer's commit changes in older's has been rolled back. A change of mesh.json never is.
func wasTakenBack(newer, older *deployAll) bool {
	now := newer.Contents.Fingerprints
	before := older.Contents.Fingerprints
	if !newer.Order.Concluded || newer.Contents.FileDigest != older.Contents.FileDigest || maps.Equal(now, before) {
		return false
	}
	remains := func(module string) bool {
		return now[module] != before[module] && !newer.Pusher.Unserved[module].RolledBack
	}
	return !slices.ContainsFunc(slices.AppendSeq(slices.Collect(maps.Keys(now)), maps.Keys(before)), remains)
}

// compareWith takes over the work of interrupted deploys, and finds what the commit changes. earlier starts with the last deploy.
func (o *commitOrder) compareWith(d *deployAll, earlier []*deployAll) {
	for _, other := range earlier {
		if !other.Order.Concluded || other.Request.Commit == d.Request.Commit {
			for module := range other.Order.Changed {
				o.markChanged(module)
			}
			o.Sections = o.Sections || other.Order.Sections
			continue
		}
		o.HasBaseline = true
		o.Leftover = slices.DeleteFunc(slices.Sorted(maps.Keys(other.Pusher.Unserved)), func(module string) bool {
			wasDue := other.Order.Changed[module] || slices.Contains(other.Order.Leftover, module)
			return !wasDue || other.Pusher.Unserved[module].Deliberate
		})
		for module, now := range d.Contents.Fingerprints {
			before := other.Contents.Fingerprints[module]
			if before == now {
				continue
			}
			o.markChanged(module)
			hasServed := func(repeated *deployAll) bool {
				_, unserved := repeated.Pusher.Unserved[module]
				return repeated.Request.Commit == d.Request.Commit && repeated.Order.Concluded && !unserved
			}
			if before.Source == now.Source && !slices.ContainsFunc(earlier, hasServed) {
				set(&o.Restated, module, true)
			}
		}
		return
	}
}

func (o *commitOrder) markChanged(module string) {
	if module != "" {
		set(&o.Changed, module, true)
	}
}

// findNewerRelease returns a later commit from which one of the modules was released by another command, or "".
func findNewerRelease(ctx context.Context, q extension.Queryer, c *commitReader) (string, error) {
	if len(c.Newer) == 0 {
		return "", nil
	}
	var modules []string
	for _, s := range c.Sources {
		modules = append(modules, s.Module)
	}
	replicas, err := readReplicas(ctx, q, modules)
	if err != nil {
		return "", err
	}
	for _, module := range modules {
		for _, replica := range replicas[module] {
			if slices.Contains(c.Newer, replica.source.Commit) && !replica.pinned {
				return replica.source.Commit, nil
			}
		}
	}
	return "", nil
}
