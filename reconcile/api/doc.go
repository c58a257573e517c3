// Package api defines the controller's HTTP API: the route, permission, request and response type of every
// method. The types are shared by the server (the extensions) and its clients (the CLI). The package imports
// no server code, so clients do not link a database driver.
//
// Methods are served at POST /api/mesh/{group}/{method} and authenticated with an operator's bearer token.
// Requests and responses are JSON. Errors are problem+json; see [Error].
package api

import "errors"

// Values of [Call.Kind]: whether an API method only reads or also changes state.
const (
	Query    = "query"
	Mutation = "mutation"
)

// Values of the User-Agent header. A controller refuses the CLI of an earlier protocol, and no other client that names itself.
const (
	UserAgentCLI     = "mesh-cli/" // followed by the protocol number
	UserAgentLibrary = "mesh-apiclient"
)

// Call declares one API method. In and Out are its request and response body types.
type Call[In, Out any] struct {
	Group  string
	Method string
	Action string // permission that the caller needs, in the form mesh:<area>:<verb>
	Kind   string // Query or Mutation
}

// None is an input or output without fields.
type None struct{}

// Error is the problem+json response of a failed call.
type Error struct {
	Code    string `json:"code"` // INVALID_INPUT, NOT_FOUND, CONFLICT, BLOCKED, UNAUTHENTICATED, FORBIDDEN, UNAVAILABLE, INTERNAL, INVALID_CONFIG, UNSUPPORTED
	Message string `json:"message"`
	Remedy  string `json:"remedy,omitempty"`
	// Later reports that the call had no effect and is safe to retry shortly.
	Later bool `json:"later,omitempty"`
	// Reason refines Code for the errors that a client may need to tell apart: UnknownMethod, UnknownField,
	// InvalidField, UnknownNode, ScheduledBackup, Composing or HostOutdated. Other errors have none.
	Reason string `json:"reason,omitempty"`
	// Subject is the method, field, node or module that Reason is about.
	Subject string `json:"subject,omitempty"`
}

// Error implements error.
func (e *Error) Error() string { return e.Message }

// HasCode reports whether err wraps an [Error] with the given code.
func HasCode(err error, code string) bool {
	problem, ok := errors.AsType[*Error](err)
	return ok && problem.Code == code
}

// NoNode returns the error for an unknown node.
func NoNode(name string) *Error {
	return &Error{Code: CodeNotFound, Message: "node " + name + " not found", Remedy: "mesh node ls", Reason: ReasonUnknownNode, Subject: name}
}

// Codes of [Error].
const (
	CodeInvalidInput    = "INVALID_INPUT"
	CodeInvalidConfig   = "INVALID_CONFIG"
	CodeNotFound        = "NOT_FOUND"
	CodeConflict        = "CONFLICT"
	CodeBlocked         = "BLOCKED"
	CodeUnauthenticated = "UNAUTHENTICATED"
	CodeForbidden       = "FORBIDDEN"
	CodeUnavailable     = "UNAVAILABLE"
	CodeUnsupported     = "UNSUPPORTED"
	CodeInternal        = "INTERNAL"
)

// Values of [Error.Reason].
const (
	ReasonUnknownMethod = "UnknownMethod" // with [CodeNotFound]; the subject is a route, such as nodes/list
	ReasonUnknownField  = "UnknownField"  // with [CodeInvalidInput]; the subject is a JSON pointer into the request, such as /node
	ReasonInvalidField  = "InvalidField"  // with [CodeInvalidInput]; the subject is the name of the request's field, such as scope
	ReasonUnknownNode   = "UnknownNode"   // with [CodeNotFound]; the subject is the node's name
	// ReasonScheduledBackup comes with [CodeConflict]. The call can be repeated once the scheduled backup of the subject has ended.
	ReasonScheduledBackup = "ScheduledBackup"
	// ReasonComposing comes with [CodeBlocked]. The call can be repeated once a busy controller has computed the subject's declaration.
	ReasonComposing = "Composing"
)

// ReasonHostOutdated comes with [CodeUnsupported]; the subject is a node whose host must be upgraded first. It is also the reason
// of such a node, of a module that is held back there, and of a command that it does not get.
const ReasonHostOutdated = "HostOutdated"
