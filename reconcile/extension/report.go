package extension

import (
	"context"
	"fmt"
	"runtime/debug"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/schema"
)

// HandleReport passes a node's report to every status handler in registration order, and then to
// Config.Report. It returns an error only if tx itself fails.
//
// Each handler runs in its own savepoint. If a handler fails or panics, the failure is logged and only that
// handler's writes are rolled back.
func (h *Host) HandleReport(ctx context.Context, tx pgx.Tx, report schema.Report) error {
	for _, e := range h.extensions {
		for _, handler := range e.StatusHandlers {
			if err := h.runStatusHandler(ctx, e.Name, handler, tx, report); err != nil {
				return err
			}
		}
	}
	if h.config.Report != nil {
		return h.runStatusHandler(ctx, h.extensions[0].Name, h.config.Report, tx, report)
	}
	return nil
}

// runStatusHandler calls handler in a savepoint and logs its error.
func (h *Host) runStatusHandler(ctx context.Context, extension string, handler StatusHandler, tx pgx.Tx, report schema.Report) error {
	handlerErr, err := withSavepoint(ctx, tx, func(savepoint pgx.Tx) error {
		return callStatusHandlerRecoveringPanic(ctx, h.contexts[extension], handler, savepoint, report)
	})
	if err != nil {
		return fmt.Errorf("process the report from node %s: %w", report.Node, err)
	}
	if handlerErr != nil {
		h.config.Log.Warn("status handler failed", "extension", extension, "node", report.Node, "error", handlerErr)
	}
	return nil
}

// withSavepoint runs fn in a savepoint. fnErr means that fn, or a statement that it queued, failed and the
// savepoint was rolled back. err means that tx itself is no longer usable.
func withSavepoint(ctx context.Context, tx pgx.Tx, fn func(savepoint pgx.Tx) error) (fnErr, err error) {
	savepoint, err := tx.Begin(ctx)
	if err != nil {
		return nil, err
	}
	if fnErr = fn(savepoint); fnErr == nil {
		fnErr = savepoint.Commit(ctx)
	}
	if fnErr != nil {
		err = savepoint.Rollback(ctx)
	}
	return fnErr, err
}

func callStatusHandlerRecoveringPanic(ctx context.Context, c *Context, handler StatusHandler, tx pgx.Tx, report schema.Report) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	return handler(ctx, c, tx, report)
}
