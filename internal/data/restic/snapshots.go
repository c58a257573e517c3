package restic

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
)

// maxFailedReads ends the search for readable snapshots. Each damaged one among a thousand costs about ten failed reads.
const maxFailedReads = 50

// Snapshot is an entry of [Repository.Snapshots].
type Snapshot struct {
	ID   string   `json:"id"`
	Tags []string `json:"tags"`
}

// Snapshots lists the snapshots that have one of the tags. Like all reads it takes no lock, so it works on a full or
// read-only repository. If only some snapshots cannot be read, it returns the others together with [ErrUnreadable].
func (r Repository) Snapshots(ctx context.Context, tags ...string) ([]Snapshot, error) {
	snapshots, warned, err := r.readSnapshots(ctx, nil)
	// Whether the listing or one snapshot has failed, version 0.20 returns nothing, and earlier ones only warn.
	if warned && (err == nil || isUnexplainedExit(err)) {
		snapshots, err = r.readIntactSnapshots(ctx)
	}
	lacksTags := func(s Snapshot) bool {
		return !slices.ContainsFunc(tags, func(tag string) bool { return slices.Contains(s.Tags, tag) })
	}
	return slices.DeleteFunc(snapshots, lacksTags), err
}

// readSnapshots reads the snapshots with the given IDs, or all if there are none. They can be incomplete if restic has warned.
func (r Repository) readSnapshots(ctx context.Context, ids []string) (snapshots []Snapshot, warned bool, err error) {
	var out bytes.Buffer
	onError := func(string) bool {
		warned = true
		return true
	}
	args := append([]string{"snapshots", "--no-lock", "--json"}, ids...)
	if err := r.run(ctx, call{args: args, stdout: &out, onError: onError, failFast: true}); err != nil {
		return nil, warned, err
	}
	if err := json.Unmarshal(out.Bytes(), &snapshots); err != nil {
		return nil, warned, fmt.Errorf("decode restic's list of snapshots: %w", err)
	}
	return snapshots, warned, nil
}

// readIntactSnapshots lists the IDs, which fails in every version if the listing does, and halves each group that it cannot read.
func (r Repository) readIntactSnapshots(ctx context.Context) ([]Snapshot, error) {
	var out bytes.Buffer
	if err := r.run(ctx, call{args: []string{"list", "--no-lock", "snapshots"}, stdout: &out, failFast: true}); err != nil {
		return nil, err
	}
	ids := strings.Fields(out.String())
	if len(ids) == 0 {
		return nil, nil
	}
	var intact []Snapshot
	failedReads := 0
	for groups := [][]string{ids}; len(groups) > 0; groups = groups[1:] {
		group := groups[0]
		snapshots, _, err := r.readSnapshots(ctx, group)
		if err == nil {
			intact = append(intact, snapshots...)
			continue
		}
		failedReads++
		if !isUnexplainedExit(err) || failedReads > maxFailedReads {
			return nil, err
		}
		if half := len(group) / 2; half > 0 {
			groups = append(groups, group[:half], group[half:])
		}
	}
	if len(intact) == 0 {
		return nil, fmt.Errorf("cannot read any of the repository's %d snapshots; check the permissions on the target, and run restic check", len(ids))
	}
	for _, id := range ids {
		if !slices.ContainsFunc(intact, func(s Snapshot) bool { return s.ID == id }) {
			return intact, fmt.Errorf("%w: %s; run restic check", ErrUnreadable, id)
		}
	}
	return intact, nil
}

// isUnexplainedExit reports whether restic has failed for none of the causes that have their own error.
func isUnexplainedExit(err error) bool {
	_, exited := errors.AsType[*exec.ExitError](err)
	return exited
}
