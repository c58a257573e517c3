package extension

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
)

// Prepare authorises and validates a call, so that a stored operation can make it part of another transaction. run calls the
// handler, and may be repeated in transactions that are rolled back. The transaction that commits must also call audit.
func (c inProcessCaller) Prepare(ctx context.Context, caller Caller, path string, body []byte) (run, audit func(pgx.Tx) error, _ error) {
	method, known := c.host.methods[strings.TrimPrefix(path, DefaultBasePath+"/")]
	if !known || method.Options.LongPoll {
		return nil, nil, &api.Error{Code: api.CodeUnsupported, Message: path + " cannot be called within a transaction"}
	}
	call := &apiCall{host: c.host, method: method, caller: caller, body: body}
	if err := call.decodeAndCheckRequest(ctx); err != nil {
		c.host.auditOutcome(ctx, call, err)
		return nil, nil, err
	}
	run = func(tx pgx.Tx) error {
		m := &MethodContext{Context: c.host.contexts[method.owner], Tx: tx, Caller: caller, Scope: call.scope}
		_, err := method.callHandler(ctx, m, call.in)
		return err
	}
	audit = func(tx pgx.Tx) error {
		call.queueAuditNumber(ctx, tx)
		return c.host.writeAudit(ctx, tx, call, AuditDone)
	}
	return run, audit, nil
}
