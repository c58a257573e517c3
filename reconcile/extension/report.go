package extension

import (
	"context"
	"fmt"
	"runtime/debug"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/schema"
)

// HandleReport passes a node's report to every status handler in registration order, and then to
// Config.Report. It returns an error only if tx itself fails.
//
// If a handler fails or panics, the failure is logged and only that handler's writes are rolled back.
func (h *Host) HandleReport(ctx context.Context, tx pgx.Tx, report schema.Report) error {
	// A savepoint costs more than most handlers, so the built-in ones share one. If any fails, each runs again alone.
	builtIn := h.extensions
	if i := slices.IndexFunc(builtIn, func(e Extension) bool { return e.plugin }); i >= 0 {
		builtIn = builtIn[:i]
	}
	handlerErr, err := withSavepoint(ctx, tx, func(savepoint pgx.Tx) error {
		return eachStatusHandler(builtIn, func(extension string, handler StatusHandler) error {
			return callStatusHandlerRecoveringPanic(ctx, h.contexts[extension], handler, savepoint, report)
		})
	})
	if err != nil {
		return fmt.Errorf("process the report from node %s: %w", report.Node, err)
	}
	remaining := h.extensions
	if handlerErr == nil {
		remaining = remaining[len(builtIn):]
	}
	err = eachStatusHandler(remaining, func(extension string, handler StatusHandler) error {
		return h.runStatusHandler(ctx, extension, handler, tx, report)
	})
	if err != nil || h.config.Report == nil {
		return err
	}
	return h.runStatusHandler(ctx, h.extensions[0].Name, h.config.Report, tx, report)
}

// eachStatusHandler calls fn for the extensions' status handlers in order, until it returns an error.
func eachStatusHandler(extensions []Extension, fn func(extension string, handler StatusHandler) error) error {
	for _, e := range extensions {
		for _, handler := range e.StatusHandlers {
			if err := fn(e.Name, handler); err != nil {
				return err
			}
		}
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
