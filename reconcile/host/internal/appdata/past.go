package appdata

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/docker/go-units"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/data/restic"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/internal/mirror"
)

const pastProgressInterval = 2 * time.Second

// readPast calls read with a task whose store has a backup or restore point. It takes no slot and supersedes no command, so the
// module's backups and deploys continue.
func (r *Runner) readPast(ctx context.Context, grant command.PastGrant, read func(context.Context, *task) error) error {
	if !namePattern.MatchString(grant.Module) || (grant.Point != "" && !namePattern.MatchString(grant.Point)) {
		return command.Refuse(command.Malformed, "invalid module %q or restore point %q", grant.Module, grant.Point)
	}
	t := &task{Runner: r, Module: grant.Module, Run: newScratchID(), Point: grant.Point, access: grant.Access}
	ctx, done := r.supersede(ctx, "/"+t.Run, t.Point) // keeps the point from being evicted
	defer done()
	if err := t.openPastStore(); err != nil {
		return err
	}
	err := read(ctx, t)
	if errors.Is(err, mirror.ErrNoSpace) {
		return command.Refuse(command.Refused, "%s has no room for a copy of backup %s; free space there, and try again", r.Node, grant.Backup)
	}
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return addRemedy(err)
}

func (t *task) openPastStore() error {
	if t.Point == "" {
		target := backupstore.Target(t.access.Target)
		t.store = backupstore.Open(target, t.Module, t.access.Password, t.CacheDir)
		return backupstore.CheckMounted(target, true)
	}
	dir := t.pointDirectory(t.Module, t.Point)
	if !exists(dir) {
		return fmt.Errorf("restore point %s is not on %s; choose a backup from mesh backup ls %s", t.Point, t.Node, t.Module)
	}
	t.store = backupstore.Open(backupstore.Target{Location: dir}, t.Module, restic.PublicPassword, "")
	return nil
}

// reportProgress prints how many bytes are done until stop is called, which can be repeated. total is 0 if it is unknown.
func reportProgress(ctx context.Context, to io.Writer, backup string, total int64, done func() int64) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var reporting sync.WaitGroup
	reporting.Go(func() {
		for started := time.Now(); backoff.Sleep(ctx, pastProgressInterval); {
			amount := units.HumanSize(float64(done()))
			if total > 0 {
				amount = units.HumanSize(float64(min(done(), total))) + " of " + units.HumanSize(float64(total))
			}
			fmt.Fprintf(to, "  loading backup %s: read %s in %s\n", backup, amount, time.Since(started).Round(time.Second))
		}
	})
	return func() {
		cancel()
		reporting.Wait()
	}
}
