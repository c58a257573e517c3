package appbackup

import (
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// authorize refuses a limited operator a run that relocates anything, or that stops a module outside its scope.
func (r *run) authorize(c *extension.MethodContext) error {
	var reason string
	switch {
	case !c.Scope.Limited:
		return nil
	case r.Kind == api.RunMove, slices.ContainsFunc(r.Plan, func(s step) bool { return s.Action == actionRelocate && !s.Move.OnlyCreates }):
		reason = "moves the module or its database"
	case slices.ContainsFunc(r.Plan, func(s step) bool { return s.Action == actionEnvironment }):
		reason = "adds an environment"
	case len(slices.DeleteFunc(r.modules(), c.Scope.Module)) > 0:
		reason = "stops another module that uses the data"
	default:
		return nil
	}
	return &api.Error{
		Code:    api.CodeForbidden,
		Message: fmt.Sprintf("%s lacks permission %s on the whole mesh: this %s %s", c.Caller.Name, api.BackupRestore.Action, r.Kind, reason),
		Remedy:  "ask an administrator to run the command",
	}
}
