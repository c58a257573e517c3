package extension

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/contract/parent"
)

// Prepare authorises and validates a call, so that a stored operation can make it part of another transaction. run calls the
// handler, and may be repeated in transactions that are rolled back. The transaction that commits must also call audit.
func (c inProcessCaller) Prepare(ctx context.Context, caller Caller, path string, body []byte) (run, audit func(pgx.Tx) error, _ error) {
	call, err := c.host.newNestedCall(caller, path, body)
	if err != nil {
		return nil, nil, err
	}
	if err := call.decodeAndCheckRequest(ctx); err != nil {
		c.host.auditOutcome(ctx, call, err)
		return nil, nil, err
	}
	run = func(tx pgx.Tx) error {
		_, err := call.method.callHandler(ctx, call.nestedContext(tx), call.in)
		return err
	}
	audit = func(tx pgx.Tx) error {
		call.queueAuditNumber(ctx, tx)
		return c.host.writeAudit(ctx, tx, call, AuditDone)
	}
	return run, audit, nil
}

func (h *Host) newNestedCall(caller Caller, path string, body []byte) (*apiCall, error) {
	method, known := h.methods[strings.TrimPrefix(path, DefaultBasePath+"/")]
	if !known || method.Options.LongPoll {
		return nil, &api.Error{Code: api.CodeUnsupported, Message: path + " cannot be called within a transaction"}
	}
	return &apiCall{host: h, method: method, caller: caller, body: body}, nil
}

func (c *apiCall) nestedContext(tx pgx.Tx) *MethodContext {
	callContext := *c.host.contexts[c.method.owner]
	callContext.Parent = c.parent
	return &MethodContext{Context: &callContext, Tx: tx, Caller: c.caller, Scope: c.scope}
}

// Within returns an API whose calls are authorised, run and audited in tx, and an IAM that reads from tx. It is for calls that
// depend on what the transaction has read. A dry run is not audited, and its caller must roll tx back.
func (c inProcessCaller) Within(tx pgx.Tx, caller Caller, dryRun bool) (api.Caller, IAM) {
	iam := c.host.context.IAM
	if builtIn, ok := iam.(interface{ Within(pgx.Tx) IAM }); ok {
		iam = builtIn.Within(tx)
	}
	return nestedCaller{host: c.host, tx: tx, caller: caller, iam: iam, dryRun: dryRun}, iam
}

type nestedCaller struct {
	host   *Host
	tx     pgx.Tx
	caller Caller
	iam    IAM
	dryRun bool
	parent parent.Operation
}

// WithParent implements [parent.Carrier].
func (c nestedCaller) WithParent(operation parent.Operation) api.Caller {
	c.parent = operation
	return c
}

func (c nestedCaller) Post(ctx context.Context, path string, body []byte) ([]byte, error) {
	call, err := c.host.newNestedCall(c.caller, path, body)
	if err != nil {
		return nil, err
	}
	call.iam = c.iam
	call.parent = c.parent
	if err := call.decodeAndCheckRequest(ctx); err != nil {
		return nil, err
	}
	var out any
	if c.dryRun {
		out, err = call.method.callHandler(ctx, call.nestedContext(c.tx), call.in)
	} else {
		out, err = call.runHandlerInTx(ctx, call.nestedContext(c.tx))
	}
	if err != nil {
		return nil, err
	}
	return encodeJSON(out)
}
