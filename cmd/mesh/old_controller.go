package main

import (
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
)

// Released controllers have no error code for a method or field that they do not know, but their messages name it.

// isMissingMethod reports whether err is an older controller's response to a call that it does not have.
func isMissingMethod[In, Out any](err error, call api.Call[In, Out]) bool {
	return isMissingPath(err, call.Path())
}

// isMissingPath is like [isMissingMethod], given the call's URL path.
func isMissingPath(err error, path string) bool {
	return hasErrorCode(err, api.CodeNotFound) && strings.HasSuffix(err.Error(), strings.TrimPrefix(path, "/api/mesh/"))
}

// isUnknownField reports whether err is an older controller's response to a request with the given field.
func isUnknownField(err error, field string) bool {
	return hasErrorCode(err, api.CodeInvalidInput) && strings.HasPrefix(err.Error(), "/"+field+": ")
}

// controllerTooOldError reports a feature that needs a newer controller. alternative may be empty.
func controllerTooOldError(feature, alternative string) error {
	return &exitError{
		code: exitFailed, message: "the controller is too old for " + feature,
		hints: []string{"upgrade the mesh; see docs/operations/upgrade.md", alternative},
	}
}
