package extension

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/contract/parent"
)

// maxResourceID limits the length of resource IDs used for authorisation and auditing. It is large because a
// repository's ID is its URL.
const maxResourceID = 2048

// maxAttempts limits how often a call is tried after deadlocks and serialisation failures.
const maxAttempts = 4

// Invoke calls an API method on behalf of caller, and returns the handler's result. path is "group/method" or
// "plugins/id/group/method", and body is JSON. All errors are of type [api.Error].
func (h *Host) Invoke(ctx context.Context, caller Caller, path string, body []byte) (any, error) {
	return h.InvokeOnce(ctx, caller, path, "", body)
}

// InvokeOnce is like [Host.Invoke] with an idempotency key. For one day, repeating the call with the same key
// returns the stored response without running the handler.
func (h *Host) InvokeOnce(ctx context.Context, caller Caller, path, key string, body []byte) (any, error) {
	return h.invoke(ctx, path, &apiCall{caller: caller, key: key, body: body})
}

func (h *Host) invoke(ctx context.Context, path string, call *apiCall) (any, error) {
	m, ok := h.methods[path]
	if !ok {
		return nil, &api.Error{
			Code: api.CodeNotFound, Message: "unknown method " + path, Remedy: "see /api/openapi.json", Reason: api.ReasonUnknownMethod, Subject: path,
		}
	}
	if !h.Ready() {
		return nil, errNotReady
	}
	started := time.Now()
	call.host = h
	call.method = m
	out, err := h.executeAPICall(ctx, call)
	code := "OK"
	if err != nil {
		apiErr := h.toAPIError(m, call.caller, err)
		code, err = apiErr.Code, apiErr
	} else {
		out = hideOutput(ctx, &MethodContext{Context: h.contexts[m.owner], Caller: call.caller}, out)
	}
	h.metrics.observeCall(path, code, time.Since(started))
	return out, err
}

// Refuse audits a request that a front end, such as the dashboard, refused before it called the method at path. It returns
// the error that the call would have returned.
func (h *Host) Refuse(ctx context.Context, caller Caller, path string, resources ...Resource) error {
	m, ok := h.methods[path]
	if !ok {
		return Forbidden(caller, path, resources...)
	}
	err := Forbidden(caller, m.Action, resources...)
	h.auditOutcome(ctx, &apiCall{host: h, method: m, caller: caller, resources: resources}, err)
	return err
}

// apiCall holds the state of one method invocation.
type apiCall struct {
	host      *Host
	method    *route
	caller    Caller
	parent    parent.Operation
	steps     parent.Steps // may be nil
	key       string       // idempotency key; may be empty
	body      []byte
	in        any
	resources []Resource
	scope     Scope // set only for a filtered method
	iam       IAM   // replaces the host's, if set

	awaitAuditNumber func() error // waits until auditNumber and auditTime are set
	auditNumber      int64
	auditTime        time.Time
	auditBegun       bool // the call has a record with the outcome [AuditBegun]
}

func (h *Host) executeAPICall(ctx context.Context, c *apiCall) (out any, err error) {
	defer func() { h.auditOutcome(ctx, c, err) }()
	if err := c.decodeAndCheckRequest(ctx); err != nil {
		return nil, err
	}
	callContext := *h.contexts[c.method.owner]
	callContext.Parent = c.parent
	m := &MethodContext{Context: &callContext, Caller: c.caller, Scope: c.scope}
	if c.method.Options.LongPoll {
		if c.needsAudit() { // audit first, so that no change goes unrecorded
			if err := h.auditInNewTx(ctx, c, AuditBegun); err != nil {
				return nil, err
			}
			c.auditBegun = true
		}
		callContext.Transact = callContext.forbidAPICallsInTransactions(callContext.Transact)
		if c.method.prepare != nil {
			return c.runInTwoSteps(ctx, m)
		}
		if c.steps != nil {
			return nil, errors.New("the method has no single transaction to add steps to")
		}
		return c.method.callHandler(ctx, m, c.in)
	}
	transact := h.transact
	if c.method.Kind == api.Query {
		transact = func(ctx context.Context, fn func(pgx.Tx) error) error {
			return work.TransactRead(ctx, h.config.Store, fn)
		}
	}
	transact = callContext.forbidAPICallsInTransactions(transact)
	err = store.RetryTx(maxAttempts, func() error {
		out = nil
		return transact(ctx, func(tx pgx.Tx) (err error) {
			m.Tx = tx
			out, err = c.withinSteps(tx, func() (any, error) { return c.runHandlerInTx(ctx, m) })
			return err
		})
	})
	return out, err
}

// withinSteps runs a handler between the steps that the caller has added to its transaction.
func (c *apiCall) withinSteps(tx pgx.Tx, handler func() (any, error)) (out any, _ error) {
	if c.steps == nil {
		return handler()
	}
	err := c.steps(tx, func() (_ any, err error) {
		out, err = handler()
		return out, err
	})
	return out, err
}

// decodeAndCheckRequest decodes, authorises and validates the call's input.
func (c *apiCall) decodeAndCheckRequest(ctx context.Context) (err error) {
	if c.in, err = c.method.decode(c.body); err != nil {
		return err
	}
	if extract := c.method.Options.Resources.extract; extract != nil {
		c.resources = extract(c.in)
	}
	if i := slices.IndexFunc(c.resources, func(r Resource) bool { return len(r.ID) > maxResourceID }); i >= 0 {
		return &api.Error{Code: api.CodeInvalidInput, Message: fmt.Sprintf("%s name must be at most %d bytes", c.resources[i].Type, maxResourceID)}
	}
	if err := c.authorize(ctx); err != nil {
		return err
	}
	if c.method.Options.Validate != nil {
		if err := c.method.Options.Validate(c.in); err != nil {
			return asInvalidInputError(err)
		}
	}
	return validateIdempotencyKey(c.method, c.key)
}

// runHandlerInTx runs the API method's handler in m.Tx, and writes the audit record in the same transaction.
// If the call has an idempotency key, the response is stored, and a repeated call gets that response.
func (c *apiCall) runHandlerInTx(ctx context.Context, m *MethodContext) (any, error) {
	if c.needsAudit() {
		c.queueAuditNumber(ctx, m.Tx)
	}
	key := idempotencyKey{c.caller.Name, c.key}
	if c.key != "" {
		if response, err := key.claimKeyOrLoadResponse(ctx, m.Tx, c.method, c.body); err != nil || response != nil {
			return response, err
		}
	}
	out, err := c.method.callHandler(ctx, m, c.in)
	if err != nil {
		return nil, err
	}
	if c.key != "" {
		if err := key.storeResponse(ctx, m.Tx, out); err != nil {
			return nil, err
		}
	}
	if c.needsAudit() {
		err = c.host.writeAudit(ctx, m.Tx, c, AuditDone)
	}
	return out, err
}

// needsAudit reports whether the call gets an audit record. All mutations are audited, except those that
// require only a :read or :logs permission.
func (c *apiCall) needsAudit() bool {
	return c.method.Kind == api.Mutation && !strings.HasSuffix(c.method.Action, ":read") && !strings.HasSuffix(c.method.Action, ":logs")
}

func (m *route) acceptsIdempotencyKey() bool {
	return m.Kind == api.Mutation && !m.Options.LongPoll && !m.Options.Secret
}

func validateIdempotencyKey(m *route, key string) error {
	switch {
	case key == "":
		return nil
	case len(key) > maxIdempotencyKey || store.SanitizeText(key) != key:
		return &api.Error{Code: api.CodeInvalidInput, Message: fmt.Sprintf("idempotency key must be valid text of at most %d bytes", maxIdempotencyKey)}
	case !m.acceptsIdempotencyKey():
		return &api.Error{Code: api.CodeUnsupported, Message: m.path + " does not accept an idempotency key", Remedy: "omit the Idempotency-Key header"}
	}
	return nil
}

// Forbidden returns the error for a caller that lacks permission for action.
func Forbidden(caller Caller, action string, resources ...Resource) error {
	on := ""
	for i, r := range resources {
		on += []string{" on ", " and "}[min(i, 1)] + r.String()
	}
	return &api.Error{
		Code:    api.CodeForbidden,
		Message: fmt.Sprintf("%s lacks permission %s%s", caller.Name, action, on),
		Remedy:  "ask an administrator for a role with this permission: mesh operator grant " + caller.Name + " ROLE" + scopeFlag(resources),
	}
}

// scopeFlag returns the flag that limits a grant to the resources, so that a copied hint does not cover the whole mesh.
func scopeFlag(resources []Resource) string {
	if len(resources) == 0 {
		return ""
	}
	var scopes []string
	for _, r := range resources {
		if r.ID == "" || r.ID == "*" {
			return ""
		}
		scopes = append(scopes, r.String())
	}
	return " --on " + strings.Join(scopes, ",")
}

func asInvalidInputError(err error) error {
	if apiErr := (*api.Error)(nil); errors.As(err, &apiErr) {
		return err
	}
	return &api.Error{Code: api.CodeInvalidInput, Message: err.Error()}
}

// callHandler runs the handler and converts a panic into an error with a stack trace.
func (m *route) callHandler(ctx context.Context, c *MethodContext, in any) (out any, err error) {
	defer recoverAsError(&err)
	return m.call(ctx, c, in)
}

var errNotReady = &api.Error{Code: api.CodeUnavailable, Message: "the controller is starting or stopping", Remedy: "try again in a few seconds", Later: true}

var errDatabaseDiskFull = &api.Error{
	Code: api.CodeUnavailable, Message: "no space left on the disk of the mesh's database", Remedy: "run mesh-genesis repair as root on its machine",
}

// databaseUnreachableError returns the API error for an unreachable database. It marks the error as retryable
// only if the API call cannot have written anything: either the call is read-only, or its only transaction
// failed to connect.
func databaseUnreachableError(isQuery, singleTx bool, err error) *api.Error {
	var connect *pgconn.ConnectError
	return &api.Error{
		Code: api.CodeUnavailable, Message: "the database is unreachable", Remedy: "try again; if the error persists, check PostgreSQL and its disk with mesh-genesis status",
		Later: isQuery || (singleTx && errors.As(err, &connect)),
	}
}

// toAPIError returns the error to send to the caller. Only an [api.Error] is passed through, because other
// errors may reveal internal details.
func (h *Host) toAPIError(m *route, caller Caller, err error) *api.Error {
	if apiErr := (*api.Error)(nil); errors.As(err, &apiErr) {
		return apiErr
	}
	h.config.Log.Error("method failed", "method", m.path, "caller", caller.Name, "error", err)
	if store.DiskFull(err) {
		return errDatabaseDiskFull
	}
	if store.Unreachable(err) {
		return databaseUnreachableError(m.Kind == api.Query, !m.Options.LongPoll, err)
	}
	return &api.Error{Code: api.CodeInternal, Message: "internal controller error", Remedy: "look for method " + m.path + " in the controller's log"}
}
