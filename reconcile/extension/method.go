package extension

import (
	"context"
	"reflect"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/placement"
)

// Method is an API method and its handler. Create one with [Handle].
type Method struct {
	Group   string
	Name    string
	Action  string
	Kind    string // api.Query or api.Mutation
	Options Options

	in, out reflect.Type
	decode  func(body []byte) (any, error)
	call    func(ctx context.Context, c *MethodContext, in any) (any, error)
	// prepare replaces call in a method of [HandleInTwoSteps].
	prepare func(ctx context.Context, c *MethodContext, in any) (func(pgx.Tx) (any, error), error)
}

// Options configures a [Method].
type Options struct {
	// LongPoll marks a handler that may block. It runs without a transaction, so MethodContext.Tx is nil.
	LongPoll bool
	// Own lets any authenticated operator call the method, without a permission check. The handler must
	// therefore return only data that belongs to the caller.
	Own bool
	// Filtered also admits a caller who has the permission for some resources only. The handler must neither return
	// nor change anything outside [MethodContext.Scope]. Any Resources that the input names are checked as usual.
	Filtered bool
	// Secret marks a method whose response contains a secret. The method accepts no idempotency key, because
	// that would require storing the response.
	Secret bool
	// Open allows calls without an operator token. The handler must then authenticate the caller itself,
	// using a credential in the request body.
	Open bool
	// Resources selects the resources to authorise against; see [On] and [OnAll]. If there are none, the
	// caller needs the permission for the whole mesh.
	Resources Resources
	// Validate checks the input before the handler runs; see [Valid].
	Validate func(in any) error
}

// Resource identifies the object of an action, for authorisation.
type Resource struct {
	Type string
	ID   string
}

// String formats the resource as type/id, for example node/n1.
func (r Resource) String() string { return r.Type + "/" + r.ID }

// Resources determines from an API method's input which objects, such as nodes or modules, the caller needs
// permission for.
type Resources struct {
	types   []string // resource types, for the OpenAPI description of the method
	extract func(in any) []Resource
}

// On declares that an API method requires permission on one object of the given kind, such as a node. id
// extracts the object's ID from the method's input. If the ID is empty, the caller needs the permission for
// the whole mesh.
func On[In any](kind string, id func(In) string) Resources {
	return OnAll(func(in In) []Resource { return []Resource{{kind, id(in)}} }, kind)
}

// OnAll authorises a call against several resources of the given types. The caller needs the permission on
// every resource. If any ID is empty, the caller needs the permission for the whole mesh.
func OnAll[In any](f func(In) []Resource, types ...string) Resources {
	return Resources{types, func(in any) []Resource {
		all := f(in.(In))
		if slices.ContainsFunc(all, func(r Resource) bool { return r.ID == "" }) {
			return nil
		}
		return all
	}}
}

// OnEach declares that calling a method requires permission on several objects of the given kind. ids
// extracts their IDs from the method's input. For objects of different kinds, use [OnAll].
func OnEach[In any](kind string, ids func(In) []string) Resources {
	return OnAll(func(in In) []Resource {
		var all []Resource
		for _, id := range ids(in) {
			all = append(all, Resource{kind, id})
		}
		return all
	}, kind)
}

// Valid adapts a typed function for use as Options.Validate. Errors other than [api.Error] are reported as
// INVALID_INPUT.
func Valid[In any](f func(In) error) func(any) error {
	return func(in any) error { return f(in.(In)) }
}

// MethodContext is passed to the handler of an API call. Tx is the call's database transaction. It is
// read-only for query methods, and nil for long-polling methods.
type MethodContext struct {
	*Context
	Tx     pgx.Tx
	Caller Caller
	Scope  Scope // set only for an [Options.Filtered] method
}

// Caller is the authenticated identity that makes a call.
type Caller struct {
	Name    string
	Actions []string // permission patterns, such as mesh:*:read; see [Caller.Allows]
	// Extension is the name of the calling extension, if the API call was made in-process. Operator is the
	// operator on whose behalf that extension is acting, if any.
	Extension, Operator string
}

// Admission describes the caller and the action it is performing. Pass the result to [Capacity], so that
// scheduler plugins can accept or reject the request.
func (c *MethodContext) Admission(tenant, action string, resource Resource) placement.Admission {
	a := placement.Admission{
		Tenant: tenant, Identity: c.Caller.Name, IdentityKind: placement.IdentityOperator, SessionKind: placement.SessionToken,
		Action: action, Resource: resource.String(),
	}
	if c.Caller.Extension != "" {
		a.Identity, a.IdentityKind, a.SessionKind = c.Caller.Extension, placement.IdentityExtension, placement.SessionInternal
	}
	if c.Caller.Operator != "" {
		a.Identity, a.IdentityKind, a.Agent, a.Delegation = c.Caller.Operator, placement.IdentityAgent, c.Caller.Extension, c.Caller.Name
	}
	return a
}

// Handle creates a Method from an API call and its handler. The handler is retried after a deadlock, so it
// must have no side effects outside its transaction.
func Handle[In, Out any](call api.Call[In, Out], options Options, handler func(ctx context.Context, c *MethodContext, in In) (Out, error)) Method {
	return Method{
		Group: call.Group, Name: call.Method, Action: call.Action, Kind: call.Kind, Options: options,
		in: reflect.TypeFor[In](), out: reflect.TypeFor[Out](),
		decode: func(body []byte) (any, error) {
			var in In
			err := decodeBody(body, &in)
			return in, err
		},
		call: func(ctx context.Context, c *MethodContext, in any) (any, error) {
			return handler(ctx, c, in.(In))
		},
	}
}
