package releases

import (
	"context"
	"fmt"
	"strings"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/queue"
)

// entryOf returns a release's entry in its module's queue.
func entryOf(r api.Release) queue.Entry {
	entry := queue.Entry{Number: queue.Number{Release: r.ID}, Kind: queue.Adjustment, Phase: queue.Running, Name: r.Name(), By: r.By}
	if r.ID == 0 {
		entry.Number = queue.Last()
	}
	if r.Manifest != r.Previous {
		entry.Manifest = r.Manifest
	}
	switch r.Kind {
	case api.ReleaseDeploy:
		entry.Kind = queue.Release
	case api.ReleaseRollback:
		entry.Kind = queue.Rollback
		entry.Name = fmt.Sprintf("the rollback (v%d)", r.Version)
	}
	switch r.State {
	case api.ReleaseQueued:
		entry.Phase = queue.Ready
	case api.ReleaseSucceeded, api.ReleaseUnconfirmed:
		entry.Phase = queue.Succeeded
	case api.ReleaseFailed, api.ReleaseRolledBack:
		entry.Phase = queue.Failed
	}
	return entry
}

func entriesOf(all []api.Release) (entries []queue.Entry) {
	for _, r := range all {
		entries = append(entries, entryOf(r))
	}
	return entries
}

func (r *release) entry() queue.Entry {
	entry := entryOf(r.Release)
	if r.WithData {
		entry.Kind = queue.DataStep
	}
	return entry
}

// Entries returns the releases that can affect a change of some modules: the unfinished ones, and those requested after it.
func Entries(ctx context.Context, q extension.Queryer, change queue.Number, modules ...string) ([]queue.Entry, error) {
	found, err := store.Value[[]api.Release](ctx, q, "list the releases of "+strings.Join(modules, ", "), `
SELECT to_jsonb(ARRAY(SELECT status - 'steps' FROM mesh.releases
  WHERE (finished_at IS NULL AND locks && $1) OR (module = ANY($1) AND id > $2) ORDER BY id))`, modules, change.Release)
	if err != nil {
		return nil, err
	}
	return entriesOf(found), nil
}
