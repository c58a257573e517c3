package operations

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/releases"
	"github.com/mesh-control/mesh/cmd/mesh/internal/views"
	"github.com/mesh-control/mesh/reconcile/api"
)

// ModuleChanges holds a module's unfinished changes. The lists are newest first.
type ModuleChanges struct {
	Operations []api.Operation `json:"operations,omitempty"` // without those whose release is listed
	Releases   []api.Release   `json:"releases,omitempty"`
	Run        *api.BackupRun  `json:"run,omitempty"` // a restore, move or deletion of data
}

// ListChanges returns a module's unfinished changes. heldBy is its [api.ModuleDetail.HeldBy].
func ListChanges(ctx context.Context, client api.Caller, module string, heldBy *api.BackupRunRef) (changes ModuleChanges, _ error) {
	const limit = 1000
	started, err := api.OperationList.Do(ctx, client, api.OperationListIn{Module: module, Active: true, Limit: limit})
	if err != nil {
		return changes, err
	}
	active, err := api.ReleaseList.Do(ctx, client, api.ReleaseListIn{Module: module, Active: true, Limit: limit})
	if err != nil {
		return changes, err
	}
	changes.Releases = active.Releases
	changes.Operations = slices.DeleteFunc(started.Operations, func(op api.Operation) bool {
		return slices.ContainsFunc(active.Releases, func(r api.Release) bool { return slices.Contains(op.Releases, r.ID) })
	})
	if heldBy == nil {
		return changes, nil
	}
	run, err := api.BackupRunShow.Do(ctx, client, *heldBy)
	if api.HasCode(err, api.CodeForbidden) || api.HasCode(err, api.CodeNotFound) {
		return changes, nil
	}
	changes.Run = &run
	return changes, err
}

// Describe returns a line for each change with what it waits for, oldest first.
func (c ModuleChanges) Describe() []string {
	type change struct {
		text, by string
		created  time.Time
	}
	var all []change
	for _, op := range c.Operations {
		state := cmp.Or(op.Message, strings.TrimSuffix("running: "+string(op.Step), ": "))
		if op.State == api.OperationConfirming {
			state = "waiting for " + op.By + " to confirm the plan"
		}
		all = append(all, change{op.Name() + ": " + state, op.By, op.Created})
	}
	for _, release := range c.Releases {
		all = append(all, change{releases.DescribeRelease(release), release.By, release.Created})
	}
	if run := c.Run; run != nil {
		all = append(all, change{"the " + run.Kind + " of " + run.Module + ": " + cmp.Or(run.Message, run.State), run.By, run.Started})
	}
	slices.SortStableFunc(all, func(a, b change) int { return a.created.Compare(b.created) })
	return cli.Collect(all, func(c change) string {
		return fmt.Sprintf("%s (%s, %s)", cli.FirstLine(c.text), views.StartedBy(api.Release{By: c.by}), cli.TimeAgo(c.created))
	})
}
