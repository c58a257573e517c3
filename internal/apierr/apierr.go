// Package apierr classifies the errors of the controller's API.
package apierr

import (
	"errors"

	"github.com/mesh-control/mesh/reconcile/api"
)

// HasCode reports whether err wraps an [api.Error] with the given code.
func HasCode(err error, code string) bool {
	problem, ok := errors.AsType[*api.Error](err)
	return ok && problem.Code == code
}
