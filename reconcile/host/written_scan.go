package host

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/nodescan"
	"github.com/mesh-control/mesh/schema"
)

// concurrentScans keeps a module with very many files from using up the time of the others.
const concurrentScans = 8

func (wf *writtenFiles) handleScanWritten(ctx context.Context, order command.Order) (any, error) {
	var in written.ScanIn
	if err := command.Decode(order.Payload, &in); err != nil {
		return nil, err
	}
	return wf.scanModule(ctx, in)
}

func (wf *writtenFiles) handleNodeScan(ctx context.Context, order command.Order) (any, error) {
	var in nodescan.In
	if err := command.Decode(order.Payload, &in); err != nil {
		return nil, err
	}
	return scanEach(ctx, in.Modules, wf.scanModule), nil
}

func scanEach(ctx context.Context, modules []written.ScanIn, scan func(context.Context, written.ScanIn) ([]written.Path, error)) nodescan.Out {
	ctx, cancel := context.WithTimeout(ctx, nodescan.Timeout)
	defer cancel()
	results := make([]nodescan.Result, len(modules))
	var group errgroup.Group
	group.SetLimit(concurrentScans)
	for i, module := range modules {
		group.Go(func() error {
			paths, err := scan(ctx, module)
			results[i].Paths = paths
			if err != nil {
				results[i] = nodescan.Result{Failure: err.Error(), TimedOut: errors.Is(ctx.Err(), context.DeadlineExceeded)}
			}
			return nil
		})
	}
	_ = group.Wait() // the results have the errors
	out := nodescan.Out{}
	for i, module := range modules {
		out[module.Module] = results[i]
	}
	return out
}

// scanModule lists the data that a release would delete or a backup must save, and records whether a release wants a restore point of it.
func (wf *writtenFiles) scanModule(ctx context.Context, in written.ScanIn) ([]written.Path, error) {
	containers, err := wf.currentContainers(ctx, in.Module)
	if err != nil {
		return nil, err
	}
	all := []written.Path{}
	for _, c := range containers {
		settled, affected := in.Containers[c.Resource()]
		if in.All {
			settled = schema.PathRulesOf(c.Labels).Discard
		} else {
			wf.noPoint.Delete(c.ID)
		}
		if !affected && !in.All {
			continue
		}
		if in.NoPoint {
			wf.noPoint.Store(c.ID, time.Now().Add(noPointTimeout))
		}
		paths, err := wf.describeData(ctx, c, settled)
		if err != nil {
			return nil, err
		}
		all = append(all, paths...)
		if len(paths) > 0 {
			wf.refreshFoundData(ctx, c)
		}
	}
	return all, nil
}
