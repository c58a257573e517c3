package streams

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"
	"time"
	"unicode"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/release/restorepoint"
)

const (
	maxPathBytes      = 4096
	pointPollInterval = 250 * time.Millisecond
	// pointReportInterval also keeps the client's connection from being idle.
	pointReportInterval = 20 * time.Second
)

func (t *Streams) copyMethod() extension.Method {
	return extension.Handle(api.TunnelCopy, extension.Options{
		Resources: extension.On("module", func(in api.TunnelCopyIn) string { return in.Module }), Validate: extension.Valid(validateCopy), Secret: true,
	}, t.requestCopy)
}

func validateCopy(in api.TunnelCopyIn) error {
	switch {
	case !path.IsAbs(in.Path) || len(in.Path) > maxPathBytes || strings.ContainsFunc(in.Path, unicode.IsControl):
		return fmt.Errorf("%.200q is not an absolute path in the container", in.Path)
	case in.Backup != "" && in.Upload:
		return errors.New("a backup cannot be changed; omit --at to copy into the module")
	case in.NoBackup && (!in.Upload || !in.Overwrite):
		return errors.New("--no-backup applies only to a copy into a module with --overwrite")
	}
	return nil
}

func (t *Streams) requestCopy(ctx context.Context, c *extension.MethodContext, in api.TunnelCopyIn) (none api.None, _ error) {
	if in.Backup != "" {
		return none, t.copyFromPast(ctx, c, in)
	}
	planned, err := t.planCopy(ctx, c, in)
	if err != nil {
		return none, err
	}
	grant := planned.grant
	if planned.hasData && in.Upload && in.Overwrite && !in.NoBackup {
		grant.Copy.RestorePoint, err = t.config.Points.Start(ctx, c.Context, c.Tx, restorepoint.Request{
			Module: in.Module, By: c.Caller.Name, Reason: "before the copy to " + in.Path, Parts: planned.data, Only: api.OnlyFiles, Node: planned.node,
		})
		if errors.Is(err, restorepoint.ErrBusy) {
			return none, &api.Error{Code: api.CodeConflict, Message: "a backup of " + in.Module + " is in progress", Remedy: "wait for it; mesh backup status shows it"}
		}
		if err != nil {
			return none, err
		}
	}
	s, sealed, err := t.reserve(ctx, c, request{kind: command.TunnelCopy, action: api.TunnelCopy.Action, node: planned.node, within: in.Within, grant: grant})
	if err != nil {
		return none, err
	}
	s.prepare = func(ctx context.Context, relay *stream.Relay) error {
		if err := t.awaitPoint(ctx, relay, grant.Copy.RestorePoint); err != nil {
			return err
		}
		return t.host.Transact(ctx, func(tx pgx.Tx) error {
			if err := moduledata.CheckNotHeld(ctx, tx, in.Module); err != nil {
				return err
			}
			if err := t.callHost(ctx, tx, s, sealed); err != nil {
				return err
			}
			return s.publishEvent(ctx, t.host.Events, tx, "resource.copy", map[string]any{"path": in.Path, "upload": in.Upload})
		})
	}
	return none, nil
}

// awaitPoint waits until a restore point has been written, unless id is empty.
func (t *Streams) awaitPoint(ctx context.Context, relay *stream.Relay, id string) error {
	for reported := (time.Time{}); id != ""; backoff.Sleep(ctx, pointPollInterval) {
		switch status, err := t.config.Points.Status(ctx, t.host.Store, id); {
		case err != nil: // also once ctx has ended
			return err
		case status.Done && status.Failure != "":
			return stream.Errorf(command.Failed, "nothing was copied, because the restore point failed: %s; --no-backup skips it", status.Failure)
		case status.Done:
			return nil
		case time.Since(reported) > pointReportInterval:
			reported = time.Now()
			if err := relay.ReportWaiting("restore point " + id); err != nil {
				return stream.ErrClientClosed
			}
		}
	}
	return nil
}
