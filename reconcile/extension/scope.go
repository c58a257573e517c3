package extension

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
)

// Scope is the set of resources on which a caller may perform one action. The zero value covers the whole mesh.
type Scope struct {
	Limited bool
	// Granted lists the scopes of the roles that allow the action, such as label/zone=eu, and Resources holds the
	// resources that they cover now. Both are empty unless Limited is set.
	Granted   []string
	Resources map[Resource]bool
}

// Denied reports whether the caller has no role that allows the action.
func (s Scope) Denied() bool { return s.Limited && len(s.Granted) == 0 }

// Covers reports whether the scope includes a resource.
func (s Scope) Covers(kind, id string) bool { return !s.Limited || s.Resources[Resource{kind, id}] }

// Module reports whether the scope includes a module.
func (s Scope) Module(name string) bool { return s.Covers("module", name) }

// Node reports whether the scope includes a node.
func (s Scope) Node(name string) bool { return s.Covers("node", name) }

// IDs returns the covered resources of one type. The result is nil only if the scope is not limited, so a query can
// test it with "$1::text[] IS NULL OR id = ANY($1)".
func (s Scope) IDs(kind string) []string {
	if !s.Limited {
		return nil
	}
	ids := []string{}
	for r := range s.Resources {
		if r.Type == kind {
			ids = append(ids, r.ID)
		}
	}
	return ids
}

// Names is like [Scope.IDs], but returns all covered resources, as TYPE/ID.
func (s Scope) Names() []string {
	if !s.Limited {
		return nil
	}
	names := []string{}
	for r := range s.Resources {
		names = append(names, r.String())
	}
	return names
}

// KeepModules removes the items whose module is outside the scope, in place.
func KeepModules[T any](s Scope, items []T, module func(T) string) []T {
	return slices.DeleteFunc(items, func(item T) bool { return !s.Module(module(item)) })
}

// ScopedIAM is an optional interface of an [IAM]. Without it, [Options.Filtered] methods need their permission for
// the whole mesh. Like Decide, its methods use their own connection.
type ScopedIAM interface {
	// Scopes returns the caller's scope for each action.
	Scopes(ctx context.Context, caller Caller, actions ...string) (map[string]Scope, error)
	// Grants returns the roles that were granted to an operator.
	Grants(ctx context.Context, operator string) ([]api.Grant, error)
}

// Scopes returns the caller's scope for each action. It cannot be used inside a transaction.
func (c *MethodContext) Scopes(ctx context.Context, actions ...string) (map[string]Scope, error) {
	iam, err := c.unguardedIAM()
	if err != nil {
		return nil, err
	}
	if scoped, ok := iam.(ScopedIAM); ok {
		return scoped.Scopes(ctx, c.Caller, actions...)
	}
	scopes := map[string]Scope{}
	for _, action := range actions {
		err := decide(ctx, iam, c.Caller, action)
		if err != nil && !api.HasCode(err, api.CodeForbidden) {
			return nil, err
		}
		scopes[action] = Scope{Limited: err != nil}
	}
	return scopes, nil
}

// Grants returns the caller's roles. It cannot be used inside a transaction.
func (c *MethodContext) Grants(ctx context.Context) ([]api.Grant, error) {
	iam, err := c.unguardedIAM()
	if err != nil {
		return nil, err
	}
	if scoped, ok := iam.(ScopedIAM); ok {
		return scoped.Grants(ctx, c.Caller.Name)
	}
	return []api.Grant{}, nil
}

// unguardedIAM returns the registered IAM, whose optional interfaces [guardedIAM] hides.
func (c *MethodContext) unguardedIAM() (IAM, error) {
	guarded, ok := c.IAM.(guardedIAM)
	switch {
	case !ok:
		return c.IAM, nil
	case guarded.open.Load() > 0:
		return nil, errInTransaction
	}
	return guarded.IAM, nil
}

// decide checks a permission. If iam is nil, only the caller's own actions count.
func decide(ctx context.Context, iam IAM, caller Caller, action string, resources ...Resource) error {
	if iam != nil {
		return iam.Decide(ctx, caller, action, resources...)
	}
	if caller.Allows(action) {
		return nil
	}
	return Forbidden(caller, action, resources...)
}

// authorize checks the caller's permission. For a filtered method, it also stores the caller's scope.
func (c *apiCall) authorize(ctx context.Context) error {
	options, action := c.method.Options, c.method.Action
	if options.Open || options.Own {
		return nil
	}
	iam := c.iam
	if iam == nil {
		iam = c.host.context.IAM
	}
	scoped, ok := iam.(ScopedIAM)
	if !options.Filtered || !ok {
		return decide(ctx, iam, c.caller, action, c.resources...)
	}
	scopes, err := scoped.Scopes(ctx, c.caller, action)
	if err != nil {
		return err
	}
	c.scope = scopes[action]
	if c.scope.Denied() || slices.ContainsFunc(c.resources, func(r Resource) bool { return !c.scope.Covers(r.Type, r.ID) }) {
		return Forbidden(c.caller, action, c.resources...)
	}
	return nil
}
